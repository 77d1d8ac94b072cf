//! Runs the `postgres` binary on a configuration in a scratch directory.
//!
//! For a trial start, the directory has a control file but no data and no WAL. The postmaster
//! performs all of its start-up checks and launches the startup process, which fails immediately.
//! The trial opens no TCP port, loads no library and runs no command from the configuration.
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};

use super::known::is_include;
use super::output::{PREFIX, errors, reached_startup, unknown_parameters};
use super::{Scope, reason};
use crate::os::fs::is_absent;
use crate::os::fs::raw_text;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::conf::prerequisites::exceeds_memory;
use crate::state_files;
use surus_pure::postgres::default_tls::{KEY_PAIR, OperatorTls, Supply};
use surus_pure::postgres::guc::entries::{Entry, Kind};
use surus_pure::postgres::guc::inherited::Setting;
use surus_pure::postgres::guc::settings::{Parameters, command_line, conf_settings, quoted};
use surus_pure::postgres::version::Feature;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Serializes trials, because they all use the same directory.
static TRIAL_LOCK: Mutex<()> = Mutex::const_new(());
const TRIAL_TIMEOUT: Duration = Duration::from_secs(10);
const CONTROL_FILE: &str = "global/pg_control";
/// The directories that a postmaster opens before it launches the startup process.
const DIRECTORIES: [&str; 5] = ["base", "global", "pg_dynshmem", "pg_notify", "pg_tblspc"];
/// Options that isolate a trial start from the real server's ports, files and logs.
const ISOLATION: [&str; 12] = [
    "--listen_addresses=",
    "--unix_socket_directories=.",
    "--external_pid_file=external.pid",
    "--dynamic_shared_memory_type=mmap",
    "--cluster_name=surus-check",
    "--shared_preload_libraries=",
    "--ssl_passphrase_command=false",
    "--logging_collector=off",
    "--log_destination=stderr",
    "--log_min_messages=warning",
    "--log_error_verbosity=default",
    "--lc_messages=C",
];
/// Options that keep a trial start from competing with the real server for memory.
const LOW_MEMORY_OPTIONS: [&str; 6] = [
    "--shared_buffers=1MB",
    "--wal_buffers=64kB",
    "--huge_pages=off",
    "--max_locks_per_transaction=10",
    "--max_pred_locks_per_transaction=10",
    "--track_activity_query_size=100",
];
/// The parameters whose paths are relative to the data directory.
const TLS_PATHS: [&str; 6] = [
    "ssl_cert_file",
    "ssl_key_file",
    "ssl_ca_file",
    "ssl_crl_file",
    "ssl_crl_dir",
    "ssl_dh_params_file",
];
const PASSPHRASE_COMMAND: &str = "ssl_passphrase_command";

/// The kind of check that the binary runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Read the settings and exit.
    Read,
    /// Start with the settings and the rules of pg_hba.conf, on top of the operator's own files.
    Start,
    /// Start with the rules of pg_ident.conf. On an error, PostgreSQL logs it and ignores them all.
    LoadMaps,
}

/// Exclusive use of the scratch directory, which is removed on drop.
pub(super) struct Trial<'a> {
    server: &'a Server,
    pub scope: Scope,
    dir: PathBuf,
    /// The operator's file, which the real postgresql.conf includes.
    base: PathBuf,
    /// The contents of the real postgresql.auto.conf.
    auto_conf: String,
    /// The real server's TLS files as absolute paths; `None` if a start is tried without TLS.
    tls_paths: Option<Parameters>,
    _lock: MutexGuard<'static, ()>,
}

impl<'a> Trial<'a> {
    pub async fn begin(server: &'a Server, scope: Scope) -> Result<Trial<'a>, Problem> {
        let lock = TRIAL_LOCK.lock().await;
        let dir = server.state_dir.join(state_files::SETTINGS_TRIAL);
        let base = server.config_dir().join(server.conf().base_conf());
        let trial = Trial {
            server,
            scope,
            dir,
            base,
            auto_conf: String::new(),
            tls_paths: None,
            _lock: lock,
        };
        let (files, dir) = (server.files(), &trial.dir);
        trial.remove().and_then(|()| files.make_scratch_dir(dir)).context(dir.display())?;
        let private = || fs::set_permissions(dir, fs::Permissions::from_mode(0o700));
        files.at(dir, private).context(dir.display())?;
        Ok(trial)
    }

    /// Creates the files that [`Step::Start`] and [`Step::LoadMaps`] need. Returns false if a
    /// start cannot be tried because no control file is available.
    pub async fn prepare_start(
        &mut self,
        parameters: &[Entry],
        base: Option<&Path>,
    ) -> Result<bool, Problem> {
        if let Some(base) = base {
            self.base = self.server.config_dir().join(base);
        }
        let server = self.server.clone();
        let (control, auto_conf) = blocking(move || {
            let control = server.files().read_bytes(&server.data_dir.join(CONTROL_FILE));
            (control, server.files().read(&server.data_dir.join("postgresql.auto.conf")))
        })
        .await?;
        self.auto_conf = auto_conf?.unwrap_or_default();
        DIRECTORIES.iter().try_for_each(|name| self.make_dir(name))?;
        self.write("PG_VERSION", format!("{}\n", self.server.major().await?))?;
        if let Some(control) = control? {
            self.write(CONTROL_FILE, control)?;
        } else if let Err(problem) = self.create_control_file().await {
            tracing::warn!(%problem, "could not test whether PostgreSQL starts, because the node has no data yet");
            return Ok(false);
        }
        if self.scope == (Scope::Host { tls: true }) {
            self.tls_paths = self.find_tls_paths(parameters).await;
        }
        Ok(true)
    }

    /// Creates a control file for a node that has no data yet. The smallest WAL segment size puts
    /// no constraint on the settings.
    async fn create_control_file(&self) -> Result<(), Problem> {
        self.write(CONTROL_FILE, "")?;
        self.make_dir("pg_wal/archive_status")?;
        self.make_dir("pg_wal/summaries")?;
        let reset = self.server.tool("pg_resetwal").args(["-f", "--wal-segsize=1", "-D"]);
        reset.arg(&self.dir).timeout(TRIAL_TIMEOUT).run().await?;
        let wal = self.dir.join("pg_wal");
        self.server.files().at(&wal, || fs::remove_dir_all(&wal)).context(wal.display())
    }

    /// Returns the real server's TLS file paths. Returns `None` if the key may be encrypted, because
    /// a trial must not prompt for a passphrase, and if the paths are in `hosts_file`.
    async fn find_tls_paths(&self, parameters: &[Entry]) -> Option<Parameters> {
        let is_given = |it: &Entry| it.is_parameter(PASSPHRASE_COMMAND) && !it.text.is_empty();
        let configured = self.server.configured(PASSPHRASE_COMMAND).await.ok()?;
        if parameters.iter().any(is_given) || !configured.is_empty() {
            return None;
        }
        let given = parameters.iter().map(|it| (it.name.clone(), it.text.clone())).collect();
        if self.server.uses_sni(&given).await {
            return None;
        }
        let mut paths = Parameters::new();
        for name in TLS_PATHS {
            // PostgreSQL 13 does not have all of these parameters.
            if let Ok(path) = self.server.configured(name).await {
                paths.insert(name.to_owned(), self.in_data_dir(&path));
            }
        }
        let is_generated = |path: &String| Path::new(path).starts_with(self.server.tls_dir());
        if paths.values().any(is_generated) {
            paths.extend(self.default_tls(parameters));
        }
        Some(paths)
    }

    /// Returns the settings that Surus would supply to a server with the generated certificate
    /// once it has these `parameters`.
    fn default_tls(&self, parameters: &[Entry]) -> Parameters {
        let (files, dir) = (self.server.files(), &self.server.data_dir);
        let given = parameters.iter().map(|it| Setting {
            name: it.name.to_lowercase(),
            value: it.text.clone(),
            ..Setting::default()
        });
        let operator = OperatorTls::of(&[], &given.collect::<Vec<_>>());
        // With a missing file, the trial must fail instead of disabling TLS.
        let supply = operator.supply(|file| files.exists(&dir.join(file)) == Ok(true));
        let usual = KEY_PAIR.map(|(name, file)| (name.to_owned(), self.in_data_dir(file)));
        let supplied = supply.unwrap_or(Supply::Everything).parameters(&self.server.tls_dir());
        usual.into_iter().chain(supplied).collect()
    }

    /// Runs [`Step::Read`]. Returns `None` if PostgreSQL accepts the `settings`, and otherwise the
    /// reason for each name that it does not know.
    pub async fn unknown_parameters(
        &self,
        settings: &[Entry],
    ) -> Result<Option<BTreeMap<String, String>>, Problem> {
        self.write_files(Step::Read, &Vec::from_iter(settings))?;
        let (code, lines) = self.postgres(&["-C", "data_directory"], &[]).await?;
        Ok((code != 0).then(|| unknown_parameters(&lines)))
    }

    /// Returns the reason if PostgreSQL rejects the combined entries of both lists.
    pub async fn run(
        &self,
        step: Step,
        accepted: &[Entry],
        suspects: &[Entry],
    ) -> Result<Option<String>, Problem> {
        let settings = self.write_files(step, &Vec::from_iter(accepted.iter().chain(suspects)))?;
        if step == Step::Read {
            let (code, lines) = self.postgres(&["-C", "data_directory"], &[]).await?;
            return Ok((code != 0).then(|| explain(code, &lines, &lines)));
        }
        let mut options = command_line(&settings);
        options.extend(ISOLATION.map(String::from));
        options.push(format!("--log_line_prefix={PREFIX}"));
        options.push(format!("--data_directory={}", self.dir.display()));
        options.push(format!("--ident_file={}", self.dir.join("pg_ident.conf").display()));
        if self.tls_paths.is_none() {
            options.push("--ssl=off".into());
        }
        if let Some(reason) = self.lacks_memory(step, &options).await? {
            return Ok(Some(reason));
        }
        options.extend(LOW_MEMORY_OPTIONS.map(String::from));
        let (code, lines) = self.postgres(&[], &options).await?;
        let errors = errors(&lines);
        let has_started = code == 0 || reached_startup(&lines);
        let is_accepted = has_started && (step == Step::Start || errors.is_empty());
        Ok((!is_accepted).then(|| explain(code, &errors, &lines)))
    }

    /// Returns a reason if PostgreSQL needs more shared memory than the host has. PostgreSQL
    /// computes the size without allocating the memory.
    async fn lacks_memory(
        &self,
        step: Step,
        options: &[String],
    ) -> Result<Option<String>, Problem> {
        let is_wanted = step == Step::Start && matches!(self.scope, Scope::Host { .. });
        if !is_wanted || !self.server.version().await?.has(Feature::SHARED_MEMORY_SIZE) {
            return Ok(None);
        }
        let (code, lines) = self.postgres(&["-C", "shared_memory_size"], options).await?;
        if code != 0 {
            return Ok(Some(explain(code, &errors(&lines), &lines)));
        }
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let megabytes = lines.iter().find_map(|line| line.parse::<u64>().ok());
        let excessive = megabytes.filter(|size| exceeds_memory(&format!("{size}MB"), &meminfo));
        Ok(excessive.map(|size| {
            format!("PostgreSQL would need {size} MB of shared memory, more than this host has")
        }))
    }

    /// Writes the configuration files, and returns the settings in them.
    fn write_files(&self, step: Step, entries: &[&Entry]) -> Result<Parameters, Problem> {
        let settings = entries.iter().filter(|entry| !entry.is_rule());
        let settings: Parameters = settings.map(|it| (it.name.clone(), self.value(it))).collect();
        // initdb adapts these settings to the WAL segment size, but its file may not be included.
        let mut conf = String::from("min_wal_size = 2GB\nmax_wal_size = 2GB\n");
        if step == Step::Start {
            let base = self.base.display().to_string();
            conf.push_str(&format!("include_if_exists {}\n", quoted(&base)));
            conf.push_str(&self.tls_paths.as_ref().map(conf_settings).unwrap_or_default());
        }
        if step != Step::Read {
            let rules = |kind: Kind| -> String {
                let rules = entries.iter().filter(|entry| entry.kind == kind);
                rules.flat_map(|entry| [entry.text.as_str(), "\n"]).collect()
            };
            // PostgreSQL rejects a pg_hba.conf without rules.
            self.write("pg_hba.conf", format!("local all all reject\n{}", rules(Kind::Hba)))?;
            self.write("pg_ident.conf", rules(Kind::Ident))?;
            let hba_file = self.dir.join("pg_hba.conf").display().to_string();
            conf.push_str(&format!("hba_file = {}\n", quoted(&hba_file)));
        }
        let auto_conf = if step == Step::Start { self.auto_conf.as_str() } else { "" };
        self.write("postgresql.auto.conf", raw_text::encode(auto_conf))?;
        self.write("postgresql.conf", raw_text::encode(&(conf + &conf_settings(&settings))))?;
        Ok(settings)
    }

    /// Returns the value of a setting, with a relative path resolved as the real server would.
    fn value(&self, entry: &Entry) -> String {
        if is_include(entry) && !entry.text.trim().is_empty() {
            self.server.config_dir().join(&entry.text).display().to_string()
        } else if TLS_PATHS.iter().any(|name| entry.is_parameter(name)) {
            self.in_data_dir(&entry.text)
        } else {
            entry.text.clone()
        }
    }

    fn in_data_dir(&self, path: &str) -> String {
        match path.is_empty() {
            true => String::new(),
            false => self.server.data_dir.join(path).display().to_string(),
        }
    }

    /// Runs `postgres` and returns its exit code and output. PostgreSQL requires `mode` first.
    async fn postgres(
        &self,
        mode: &[&str],
        options: &[String],
    ) -> Result<(i32, Vec<String>), Problem> {
        let program = self.server.tool("postgres").args(mode).arg("-D").arg(&self.dir);
        let mut lines = Vec::new();
        let mut collect = |_, line: &str| {
            lines.push(line.to_owned());
            true
        };
        let code = program.args(options).timeout(TRIAL_TIMEOUT).run_any(&mut collect).await?.code;
        match code == -libc::SIGKILL {
            true => Err(problem!("postgres was killed while checking the configuration")),
            false => Ok((code, lines)),
        }
    }

    /// Writes a file without fsync, because the directory is recreated for every check.
    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<(), Problem> {
        let path = self.dir.join(name);
        self.server.files().at(&path, || fs::write(&path, content)).context(path.display())
    }

    fn make_dir(&self, name: &str) -> Result<(), Problem> {
        let path = self.dir.join(name);
        self.server.files().make_scratch_dir(&path).context(path.display())
    }

    fn remove(&self) -> std::io::Result<()> {
        match self.server.files().at(&self.dir, || fs::remove_dir_all(&self.dir)) {
            Err(error) if is_absent(&error) => Ok(()),
            removed => removed,
        }
    }
}

impl Drop for Trial<'_> {
    fn drop(&mut self) {
        // The next trial removes whatever is left.
        self.remove().ok();
    }
}

/// Returns the reason for a rejection: the first message in `errors`, or else the last output line.
fn explain(code: i32, errors: &[String], lines: &[String]) -> String {
    let last = || lines.last().cloned();
    reason(errors).or_else(last).unwrap_or_else(|| format!("postgres exited with code {code}"))
}
