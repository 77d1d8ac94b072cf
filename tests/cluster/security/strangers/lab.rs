//! Starts two members from each kind of configuration file, and runs programs as a given OS user.
//!
//! Only paths and the size of the shared memory are added to the files.
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use serde_json::{Value, json};
use surus_host::os::account::Account;

use crate::harness::cluster::{bin_dir, merge, open_to_all, wait_until};
use crate::harness::network::Network;
use crate::harness::node::Node;
use crate::harness::process;

/// The host that runs no member.
pub const STRANGER_HOST: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Files {
    /// A handwritten file with only the required keys, on two hosts.
    Minimal,
    /// The same on loopback, where Raft needs no password.
    OneHost,
    Init,
    Demo,
}

pub struct Member {
    pub host: usize,
    /// The address at which other hosts reach it, unless it listens only on loopback.
    pub public: Option<String>,
    pub dir: PathBuf,
    /// PostgreSQL's socket directory, if it has one.
    pub sockets: Option<String>,
    postgresql: u16,
    rest: u16,
    pub raft: u16,
}

pub struct Lab {
    pub members: Vec<Member>,
    pub scope: String,
    pub superuser: String,
    pub replication: String,
    /// The REST API's `user:password`, if the files have one.
    login: Option<String>,
    bin_dir: PathBuf,
    children: Vec<Child>,
    temp_dir: tempfile::TempDir,
    network: Network,
}

/// An OS user on a host. Only root knows the passwords.
pub struct User<'a> {
    lab: &'a Lab,
    host: usize,
    account: Option<Account>,
}

impl Lab {
    /// Returns once the replica streams, or `None` if the test is skipped.
    pub fn start(files: Files) -> Option<Lab> {
        let (bin_dir, network) = (bin_dir()?, Network::make(STRANGER_HOST + 1)?);
        let temp_dir =
            tempfile::Builder::new().prefix("surus-e2e-").tempdir().expect("a directory");
        open_to_all(temp_dir.path());
        // Other OS users may be unable to reach the build directory.
        fs::copy(Node::program(), temp_dir.path().join("surus")).expect("copy the program");
        let members = (0..2).map(|k| Member::of(files, k, temp_dir.path(), &network)).collect();
        let (scope, superuser, replication) = Default::default();
        let children = Vec::new();
        let mut lab = Lab {
            members,
            scope,
            superuser,
            replication,
            login: None,
            bin_dir,
            children,
            temp_dir,
            network,
        };
        lab.children =
            if files == Files::Demo { lab.start_demo() } else { lab.start_members(files) };
        lab.read_passwords();
        let streams = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' \
                       AND application_name IN ('n1', 'n2')";
        wait_until("the replica to stream", 120, || lab.on_each(streams) == ["0", "1"]);
        Some(lab)
    }

    fn start_demo(&self) -> Vec<Child> {
        let mut demo = self.root(0).command(&self.program());
        demo.args(["demo", "--nodes=2", "--dir"]).arg(self.dir().join("nodes"));
        let log = File::create(self.dir().join("demo.log")).expect("a log file");
        log.set_permissions(fs::Permissions::from_mode(0o600)).expect("chmod");
        let demo = demo.arg("--bin-dir").arg(&self.bin_dir).stdout(log).spawn();
        wait_until("the demo's files", 30, || self.members[1].dir.join("surus.log").exists());
        vec![demo.expect("the demo starts")]
    }

    fn start_members(&self, files: Files) -> Vec<Child> {
        let generated = self.dir().join("generated");
        if files == Files::Init {
            let hosts = (0..2).map(|k| format!("n{}={}", k + 1, self.network.host(k)));
            let mut init = Command::new(self.program());
            let output = init.args(["init", "--output"]).arg(&generated).args(hosts).output();
            assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
        }
        let start = |(k, member): (usize, &Member)| {
            let mut file = match files {
                Files::Init => read_yaml(&generated.join(format!("n{}/surus.yml", k + 1))),
                _ => self.handwritten(k),
            };
            let dir = &member.dir;
            let parameters = json!({"unix_socket_directories": dir, "shared_buffers": "16MB"});
            let postgresql = json!({"data_dir": dir.join("data"), "bin_dir": self.bin_dir,
                "pgpass": dir.join("pgpass"), "parameters": parameters});
            merge(
                &mut file,
                &json!({"raft": {"data_dir": dir.join("raft")}, "postgresql": postgresql,
                "watchdog": {"mode": "off"}}),
            );
            fs::create_dir_all(dir).expect("a directory");
            let path = dir.join("surus.yml");
            fs::write(&path, file.to_string()).expect("written");
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("chmod");
            let postgres = Account::by_name("postgres").expect("the OS user exists");
            [dir, &path].into_iter().for_each(|it| postgres.own(it).expect("chown"));
            let daemon_user = User { lab: self, host: member.host, account: Some(postgres) };
            daemon_user.daemon(&path, &dir.join("surus.log"))
        };
        self.members.iter().enumerate().map(start).collect()
    }

    fn handwritten(&self, k: usize) -> Value {
        let (own, other) = (&self.members[k], &self.members[1 - k]);
        let at = |it: &Member, port: u16| {
            format!("{}:{port}", it.public.as_deref().unwrap_or("127.0.0.1"))
        };
        let listen = |port: u16| {
            if own.public.is_some() { format!("0.0.0.0:{port}") } else { at(own, port) }
        };
        let mut file = json!({
            "scope": "minimal", "name": format!("n{}", k + 1),
            "restapi": {"listen": listen(own.rest), "connect_address": at(own, own.rest)},
            "raft": {"self_addr": at(own, own.raft), "partner_addrs": [at(other, other.raft)]},
            "bootstrap": {"pg_hba": [
                "host replication replicator samenet scram-sha-256",
                "host all all samenet scram-sha-256",
            ]},
            "postgresql": {
                "listen": listen(own.postgresql), "connect_address": at(own, own.postgresql),
                "authentication": {
                    "superuser": {"username": "postgres", "password": "super-geheim"},
                    "replication": {"username": "replicator", "password": "repl-geheim"},
                },
            },
        });
        if own.public.is_some() {
            let raft = json!({"password": "a-password-for-raft", "bind_addr": listen(own.raft)});
            merge(&mut file, &json!({ "raft": raft }));
        }
        file
    }

    fn read_passwords(&mut self) {
        let file = read_yaml(&self.members[0].dir.join("surus.yml"));
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let password = |role: &str| text(&file["postgresql"]["authentication"][role]["password"]);
        self.scope = text(&file["scope"]).expect("a scope");
        self.superuser = password("superuser").expect("a password");
        self.replication = password("replication").expect("a password");
        let login = &file["restapi"]["authentication"];
        let login = text(&login["username"]).zip(text(&login["password"]));
        self.login = login.map(|(name, password)| format!("{name}:{password}"));
    }

    pub fn dir(&self) -> &Path {
        self.temp_dir.path()
    }

    fn program(&self) -> PathBuf {
        self.dir().join("surus")
    }

    pub fn root(&self, host: usize) -> User<'_> {
        User { lab: self, host, account: None }
    }

    pub fn nobody(&self, host: usize) -> User<'_> {
        let account = Account::by_name("nobody").expect("the OS user exists");
        User { lab: self, host, account: Some(account) }
    }

    /// Runs `surus ctl` as root on the host of `member`, and returns its output.
    #[track_caller]
    pub fn ctl(&self, member: &Member, arguments: &[&str]) -> String {
        let mut ctl = self.root(member.host).command(&self.program());
        let ctl = ctl.args(["ctl", "-c"]).arg(member.dir.join("surus.yml")).args(arguments);
        let output = ctl.output().expect("the program runs");
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Returns the sorted results of a query on the members that respond.
    pub fn on_each(&self, query: &str) -> Vec<String> {
        let ask = |it: &Member| self.root(it.host).psql(it, "127.0.0.1", "user=postgres", query);
        let mut results: Vec<String> = self.members.iter().filter_map(ask).collect();
        results.sort();
        results
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        process::kill_all(self.temp_dir.path());
        self.children.iter_mut().for_each(|child| drop(child.wait()));
        for member in self.members.iter().filter(|_| std::thread::panicking()) {
            eprintln!("{}", fs::read_to_string(member.dir.join("surus.log")).unwrap_or_default());
        }
    }
}

impl Member {
    fn of(files: Files, k: usize, root: &Path, network: &Network) -> Member {
        let dir = root.join(format!("nodes/n{}", k + 1));
        let sockets = (files != Files::Demo).then(|| dir.display().to_string());
        if matches!(files, Files::Minimal | Files::Init) {
            let public = Some(network.host(k));
            return Member {
                host: k,
                public,
                dir,
                sockets,
                postgresql: 5432,
                rest: 8008,
                raft: 2380,
            };
        }
        let [postgresql, rest, raft] = [5442, 8018, 2390].map(|port| port + k as u16);
        Member { host: 0, public: None, dir, sockets, postgresql, rest, raft }
    }
}

impl User<'_> {
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.lab.network.namespace(self.host)]).current_dir("/");
        if let Some(Account { uid, gid, home, .. }) = &self.account {
            let ids = [format!("--reuid={uid}"), format!("--regid={gid}")];
            command.arg("setpriv").args(ids).arg("--clear-groups").env("HOME", home);
        }
        command.arg(program);
        command
    }

    /// Returns the output of a program that succeeds.
    pub fn run(&self, program: &str, arguments: &[&str]) -> Option<String> {
        output_of(self.command(Path::new(program)).args(arguments))
    }

    pub fn daemon(&self, file: &Path, log: &Path) -> Child {
        let log = File::create(log).expect("a log file");
        let mut daemon = self.command(&self.lab.program());
        daemon.arg("run").arg(file).stdout(log.try_clone().expect("a descriptor")).stderr(log);
        daemon.spawn().expect("the daemon starts")
    }

    /// Returns the result of `query` in a session with these connection keywords.
    pub fn psql(&self, to: &Member, host: &str, keywords: &str, query: &str) -> Option<String> {
        let mut psql = self.command(&self.lab.bin_dir.join("psql"));
        if self.account.is_none() {
            let is_replication = keywords.contains("replicator");
            let password = if is_replication { &self.lab.replication } else { &self.lab.superuser };
            psql.env("PGPASSWORD", password);
        }
        let keywords = format!("host={host} port={} dbname=postgres {keywords}", to.postgresql);
        output_of(psql.args(["-XAtw", "-d", &keywords, "-c", query]))
    }

    /// Returns the body of a successful request, with or without TLS.
    pub fn rest(&self, to: &Member, host: &str, path: &str, options: &[&str]) -> Option<String> {
        ["https", "http"].into_iter().find_map(|scheme| {
            let mut curl = self.command(Path::new("curl"));
            if let Some(login) = self.lab.login.as_ref().filter(|_| self.account.is_none()) {
                curl.args(["-u", login]);
            }
            let url = format!("{scheme}://{host}:{}{path}", to.rest);
            output_of(curl.args(["-sfk", "--noproxy", "*"]).args(options).arg(url))
        })
    }
}

fn output_of(command: &mut Command) -> Option<String> {
    let output = command.output().expect("the program runs");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn read_yaml(path: &Path) -> Value {
    serde_saphyr::from_str(&fs::read_to_string(path).expect("the file exists")).expect("YAML")
}
