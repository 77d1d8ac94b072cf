//! A source cluster for restore tests, with a base backup, a WAL archive, and rows written before
//! and after the backup.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use surus_host::os::account::Account;

use crate::harness::cluster::bin_dir;
use crate::prerequisite::has;

/// A cluster with rows 1 (in the backup), 2 (before the restore point `here`) and 3 (after it).
pub struct Origin {
    dir: tempfile::TempDir,
    pub port: u16,
}

fn run(program: &str, args: &[&str]) -> Output {
    let mut command = if rustix::process::geteuid().is_root() {
        let mut command = Command::new("setpriv");
        command.args(["--reuid=postgres", "--regid=postgres", "--init-groups"]).arg(program);
        command
    } else {
        Command::new(program)
    };
    let output = command.args(args).current_dir("/").stdin(Stdio::null()).output();
    output.expect("the command runs")
}

/// Returns true if the tool is installed. The tool is a prerequisite of the test.
pub fn is_installed(tool: &str) -> bool {
    let found = Command::new(tool).arg("--version").output().is_ok_and(|o| o.status.success())
        || Command::new(tool).arg("version").output().is_ok_and(|o| o.status.success());
    has(tool, found, "the program is not installed")
}

/// Runs a command as PostgreSQL's OS user and returns true if it succeeds.
pub fn succeeds_as_postgres(program: &str, args: &[&str]) -> bool {
    run(program, args).status.success()
}

/// Runs a command as PostgreSQL's OS user and returns its standard output.
#[track_caller]
pub fn as_postgres(program: &str, args: &[&str]) -> String {
    let output = run(program, args);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{program} {args:?}: {stderr}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs one of the PostgreSQL binaries and returns its standard output.
#[track_caller]
pub fn tool(name: &str, args: &[&str]) -> String {
    let program = bin_dir().expect("the PostgreSQL binaries were found earlier").join(name);
    as_postgres(&program.display().to_string(), args)
}

impl Origin {
    /// Creates the source cluster. Returns `None` if the test is skipped.
    pub fn new(port: u16) -> Option<Origin> {
        Origin::archiving(port, "cp %p ARCHIVE/%f", "")
    }

    /// Creates a stopped source cluster with a custom `archive_command` and extra settings.
    pub fn archiving(port: u16, archive_command: &str, conf: &str) -> Option<Origin> {
        bin_dir()?;
        let dir = tempfile::Builder::new().prefix("surus-origin-").tempdir().expect("a directory");
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).expect("chmod");
        let origin = Origin { dir, port };
        for path in [origin.data(), origin.archive(), origin.base(), origin.path("tool")] {
            fs::create_dir(&path).expect("create the directory");
            if let Some(account) = Account::for_data_dir(&path).expect("an OS user") {
                account.own(&path).expect("chown");
            }
        }
        let data = origin.data().display().to_string();
        tool("initdb", &["-D", &data, "-U", "postgres", "--auth=trust", "--no-sync"]);
        let archive_command =
            archive_command.replace("ARCHIVE", &origin.archive().display().to_string());
        let settings = format!(
            "port = {port}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = '{}'\n\
             fsync = off\nmax_connections = 101\narchive_mode = on\nwal_level = replica\n\
             archive_command = '{archive_command}'\n{conf}",
            origin.path("tool").display()
        );
        fs::write(origin.data().join("postgresql.auto.conf"), settings)
            .expect("write postgresql.auto.conf");
        // The source has a password unknown to the new cluster, and another cluster's settings.
        fs::write(origin.data().join("patroni.dynamic.json"), "{\"ttl\": 77}").expect("written");
        if let Some(account) = Account::for_data_dir(&origin.data()).expect("an OS user") {
            account.own(&origin.data().join("patroni.dynamic.json")).expect("chown");
        }
        Some(origin)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn data(&self) -> PathBuf {
        self.path("data")
    }

    pub fn archive(&self) -> PathBuf {
        self.path("archive")
    }

    /// Returns the directory of the base backup.
    pub fn base(&self) -> PathBuf {
        self.path("base")
    }

    pub fn start(&self) {
        let log = self.path("tool/log").display().to_string();
        let data = self.data().display().to_string();
        tool("pg_ctl", &["-D", &data, "-l", &log, "-w", "start"]);
    }

    pub fn stop(&self) {
        let data = self.data().display().to_string();
        tool("pg_ctl", &["-D", &data, "-m", "fast", "-w", "stop"]);
    }

    #[track_caller]
    pub fn sql(&self, text: &str) -> String {
        let port = self.port.to_string();
        let args = ["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-XAtc", text, "postgres"];
        tool("psql", &args).trim().to_owned()
    }

    /// Starts the server, takes a backup with `back_up`, writes the rows and the restore point, and
    /// stops the server.
    pub fn populate(&self, back_up: impl FnOnce(&Origin)) {
        self.start();
        self.sql("ALTER ROLE postgres PASSWORD 'of long ago'");
        self.sql("CREATE TABLE t AS SELECT 1 AS x");
        self.sql(
            "SET password_encryption = 'scram-sha-256'; CREATE ROLE app LOGIN PASSWORD 'of the app'",
        );
        back_up(self);
        self.sql("INSERT INTO t VALUES (2)");
        self.sql("SELECT pg_create_restore_point('here')");
        self.sql("INSERT INTO t VALUES (3)");
        self.sql("SELECT pg_switch_wal()");
        self.stop();
    }

    /// Creates a source cluster with a base backup and an archive of plain files. The backup
    /// requires password authentication.
    pub fn plain(port: u16) -> Option<Origin> {
        let origin = Origin::new(port)?;
        origin.populate(|origin| {
            let (base, port) = (origin.base().display().to_string(), origin.port.to_string());
            let args = ["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-c", "fast"];
            tool("pg_basebackup", &[&args[..], &["-D", &base, "--no-sync"]].concat());
            // pg_basebackup omits slots, but a disk snapshot would include them.
            origin.sql("SELECT pg_create_physical_replication_slot('old', true)");
            let slot = |of: PathBuf| of.join("pg_replslot/old").display().to_string();
            as_postgres("cp", &["-R", "-p", &slot(origin.data()), &slot(origin.base())]);
            let auto = origin.base().join("postgresql.auto.conf");
            fs::write(auto, "# nothing\n").expect("written");
            let hba = "host all all 127.0.0.1/32 scram-sha-256\n\
                       host replication all 127.0.0.1/32 scram-sha-256\n";
            fs::write(origin.base().join("pg_hba.conf.backup"), hba).expect("written");
            fs::remove_file(origin.base().join("pg_hba.conf"))
                .expect("pg_hba.conf is in the backup");
        });
        Some(origin)
    }

    /// Writes a restore script to `dir` that records its arguments, copies the backup, and then
    /// runs `more`. Returns its path.
    pub fn restore_script(&self, dir: &Path, name: &str, more: &str) -> String {
        let path = dir.join(name);
        let text = format!(
            "#!/bin/sh -e\necho \"$@\" >> {}.log\nfor word in \"$@\"; do\n  case $word in\n    \
             --datadir=*) data=${{word#--datadir=}} ;;\n  esac\ndone\necho restoring to $data\n\
             mkdir -p $data\nchmod 700 $data\ncp -R -p {}/. $data/\n{more}\n",
            path.display(),
            self.base().display()
        );
        fs::write(&path, text).expect("write the script");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).expect("chmod");
        path.display().to_string()
    }

    pub fn restore_command(&self) -> String {
        format!("cp {}/%f %p", self.archive().display())
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        crate::harness::process::kill_all(self.dir.path());
    }
}
