//! Drops root privileges. A daemon that was started as root continues as the OS user that owns
//! `raft.data_dir`, provided that PostgreSQL runs as that user (SEC-30).
//!
//! The owner of the state directory decides, because root-owned files in it would lock that user
//! out at the next start. The daemon re-executes itself in the same process, so that no root
//! privileges remain and nothing else differs from a start by that user. `surus validate`, run as
//! that user, determines whether the user can do everything that the configuration requires.
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{
    Resource, Rlimit, getrlimit, parent_process_death_signal, set_parent_process_death_signal,
    setrlimit,
};

use crate::config::load_file;
use crate::guard::orphans::{is_called_guard, kill_orphaned_guards};
use crate::os::account::Account;
use crate::os::fs::Files;
use crate::state_files;
use surus_pure::config::Config;
use surus_pure::problem::{Problem, ResultExt};
use surus_pure::quoting::CommandLine;

/// The resource limits that the guard needs, as in docs/surus.service: locked memory in bytes, and
/// 20 minus its nice value.
const GUARD_LIMITS: [(Resource, u64); 2] = [(Resource::Memlock, 64 << 20), (Resource::Nice, 40)];
/// OOM score adjustment that makes the kernel unlikely to kill the daemon and its guard.
const OOM_SCORE: &str = "-900";
/// The lowest port that an unprivileged user may listen on.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Drops root privileges by re-executing the daemon. Returns only if the daemon keeps its current
/// user or on error. Call this while there is only one thread.
///
/// # Errors
/// Returns an error if root privileges were dropped but the daemon could not be re-executed.
pub fn drop_root_privileges(path: &Path) -> Result<(), Problem> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    // Configuration errors are reported later.
    let Ok(config) = load_file(path) else { return Ok(()) };
    let Some(account) = owner(&config) else { return Ok(()) };
    let obstacle = match has_guard(Files::of(Some(&account)), &config.raft.data_dir, account.uid) {
        true => None,
        false => obstacle(&config, path, &account),
    };
    match obstacle {
        None => reexec_as(&account),
        Some(why) => {
            let name = &account.name;
            eprintln!(
                "the daemon keeps running as root although raft.data_dir belongs to {name}: {why}"
            );
            Ok(())
        }
    }
}

/// Returns the OS user that owns `raft.data_dir` and runs PostgreSQL, or `None` if root or an
/// unrelated user owns the directory.
fn owner(config: &Config) -> Option<Account> {
    let uid = fs::metadata(&config.raft.data_dir).ok()?.uid();
    let account = Account::by_uid(uid).ok().filter(|_| uid != 0)?;
    let runs_postgres = match &config.postgresql {
        Some(own) => Account::for_data_dir(&own.data_dir).ok()??.uid == uid,
        None => true,
    };
    runs_postgres.then_some(account)
}

/// Returns true if a guard that a daemon of this OS user left behind is still running. A daemon
/// running as root would not recognize that guard, which would then stop PostgreSQL at its
/// deadline. There is no time to validate the configuration first, either.
fn has_guard(files: Files<'_>, state: &Path, uid: u32) -> bool {
    let pid_file = files.read(&state.join(state_files::GUARD)).ok().flatten().unwrap_or_default();
    let recorded_pid = pid_file.lines().next().and_then(|pid| pid.parse::<i32>().ok());
    let runs_as = |pid: i32| fs::metadata(format!("/proc/{pid}")).map(|meta| meta.uid()).ok();
    recorded_pid.is_some_and(|pid| is_called_guard(pid) && runs_as(pid) == Some(uid))
}

/// Returns true if a guard that a daemon started as root is still running. The unprivileged user
/// could neither find nor kill it, and after its deadline it stops every PostgreSQL that is started
/// here. A guard with nothing left to guard is killed instead.
fn has_root_guard(data_dir: Option<&Path>, state: &Path, files: Files<'_>) -> bool {
    data_dir.map_or(0, |dir| kill_orphaned_guards(dir, None, None)) == 0
        && has_guard(files, state, 0)
}

/// Returns the first reason why the daemon needs root privileges.
fn obstacle(config: &Config, path: &Path, account: &Account) -> Option<String> {
    let state = &config.raft.data_dir;
    let files = Files::of(Some(account));
    let found = files.as_postgres_user(|| foreign_file(state, account.uid));
    if let Some(file) = found.unwrap_or_else(|_| Some(state.clone())) {
        let chown = CommandLine::new("chown -R").operand(&account.name).operand(state.display());
        return Some(format!(
            "{} has a different owner (run `{chown}` while the daemon is stopped)",
            file.display()
        ));
    }
    if has_root_guard(config.postgresql.as_ref().map(|own| own.data_dir.as_path()), state, files) {
        let why = "the previous guard is still running as root; stop the daemon once while the cluster \
             is not paused";
        return Some(why.to_owned());
    }
    let ports = [config.restapi.listen.port, config.raft.bind_addr.port];
    if let Some(port) = ports.into_iter().find(|port| *port < FIRST_UNPRIVILEGED_PORT) {
        return Some(format!("only root may listen on port {port}"));
    }
    if let Some(log) = unwritable_log(config.log.dir.as_deref(), files) {
        let log = log.display();
        let chown = CommandLine::new("chown").operand(&account.name).operand(&log);
        return Some(format!("only root may write to {log} (`{chown}`)"));
    }
    let device = &config.watchdog.device;
    // A witness does not open the watchdog.
    let is_used = config.postgresql.is_some() && config.watchdog.mode != "off" && device.exists();
    if is_used && !may_write(device, account) {
        return Some(format!("only root may write to {} (watchdog)", device.display()));
    }
    let mut keys = config.restapi.tls.iter().flat_map(|tls| [&tls.certfile, &tls.keyfile]);
    if let Some(file) = keys.find(|file| files.as_postgres_user(|| File::open(file)).is_err()) {
        return Some(format!("only root may read {}", file.display()));
    }
    let is_valid = validates(path, account).unwrap_or(false);
    let why = || {
        format!(
            "the configuration does not work for that user; run `surus validate` as {} for details",
            account.name
        )
    };
    (!is_valid).then(why)
}

/// Returns a file below this directory that another OS user owns. PostgreSQL data directories are
/// skipped, because they always belong to PostgreSQL's user and contain many files.
fn foreign_file(dir: &Path, uid: u32) -> io::Result<Option<PathBuf>> {
    if dir.join("PG_VERSION").exists() {
        return Ok(None);
    }
    for entry in fs::read_dir(dir)? {
        let (path, meta) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if meta.uid() != uid {
            return Ok(Some(path));
        }
        if meta.is_dir()
            && let Some(found) = foreign_file(&path, uid)?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Returns the log file if the unprivileged user cannot append to it, as when an earlier daemon
/// created it as root. The daemon would then fail to start.
fn unwritable_log(dir: Option<&Path>, files: Files<'_>) -> Option<PathBuf> {
    let log = dir?.join("surus.log");
    let opened = files.as_postgres_user(|| File::options().append(true).open(&log));
    opened.is_err_and(|error| error.kind() != io::ErrorKind::NotFound).then_some(log)
}

/// Checks write permission from the file mode, because opening a watchdog would start it.
fn may_write(file: &Path, account: &Account) -> bool {
    let Ok(meta) = fs::metadata(file) else { return false };
    let bit = match (meta.uid() == account.uid, account.groups.contains(&meta.gid())) {
        (true, _) => 0o200,
        (false, true) => 0o020,
        (false, false) => 0o002,
    };
    meta.mode() & bit != 0
}

/// Runs `surus validate` as the given OS user. Skips the port check, because the node's previous
/// daemon may still be using the ports.
fn validates(path: &Path, account: &Account) -> io::Result<bool> {
    let mut command = program(account);
    command.args(["validate", "--ignore-listen-port"]);
    command.args(Some(path).filter(|path| !path.as_os_str().is_empty()));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let account = account.clone();
    // SAFETY: only async-signal-safe calls on memory prepared before the fork.
    unsafe { command.pre_exec(move || account.assume()) };
    Ok(command.status()?.success())
}

/// Returns a command that runs this binary with the OS user's login environment.
fn program(account: &Account) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.env("HOME", &account.home).env("USER", &account.name).env("LOGNAME", &account.name);
    command
}

fn reexec_as(account: &Account) -> Result<(), Problem> {
    for (resource, wanted) in GUARD_LIMITS {
        let least = |limit: Option<u64>| limit.map(|limit| limit.max(wanted));
        let Rlimit { current, maximum } = getrlimit(resource);
        setrlimit(resource, Rlimit { current: least(current), maximum: least(maximum) }).ok();
    }
    fs::write("/proc/self/oom_score_adj", OOM_SCORE).ok();
    let death_signal = parent_process_death_signal().ok().flatten();
    let result = account.assume().and_then(|()| {
        // Changing the user clears the parent death signal, whereas exec preserves it.
        set_parent_process_death_signal(death_signal)?;
        let mut arguments = std::env::args_os();
        let mut command = program(account);
        command.arg0(arguments.next().unwrap_or_default()).args(arguments);
        Err(command.exec())
    });
    result.context(format_args!("could not re-execute the daemon as {}", account.name))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::fs::{PermissionsExt, chown};
    use std::process::Child;

    use super::*;
    use crate::testing::prerequisite::has_root;
    use surus_pure::config::load;

    /// Root-owned files in the state directory would lock the service out at its next start.
    /// Spec: SEC-30.
    #[test]
    fn file_of_other_user_in_state_dir_is_detected() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let own = rustix::process::geteuid();
        let [log, data] = ["log/db", "data"].map(|name| temp_dir.path().join(name));
        [&log, &data].into_iter().try_for_each(fs::create_dir_all).expect("made");
        let foreign =
            || foreign_file(temp_dir.path(), own.as_raw()).expect("the directory is readable");
        assert_eq!(foreign(), None);
        if own.is_root() {
            let give = |file: &Path| {
                fs::write(file, "").and_then(|()| chown(file, Some(65_534), None)).expect("given");
            };
            give(&data.join("PG_VERSION"));
            assert_eq!(foreign(), None, "PostgreSQL data directories are skipped");
            give(&log.join("file"));
            assert_eq!(foreign(), Some(log.join("file")));
        }
    }

    /// The user may have write access to the directory, as with /var/log/postgresql, and every
    /// start would still fail on the root-owned file (SEC-30).
    #[test]
    fn log_file_created_by_root_is_detected() {
        let account = Account::by_name("nobody").expect("the OS user exists");
        if !has_root() {
            return;
        }
        let temp_dir = tempfile::tempdir().expect("a directory");
        let open = |path: &Path, mode: u32| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("chmod succeeds");
        };
        open(temp_dir.path(), 0o777);
        let log = temp_dir.path().join("surus.log");
        let unwritable = || unwritable_log(Some(temp_dir.path()), Files::of(Some(&account)));
        assert_eq!(unwritable(), None, "the log file does not exist yet");
        fs::write(&log, "").expect("written");
        open(&log, 0o644);
        assert_eq!(unwritable(), Some(log.clone()));
        account.own(&log).expect("given");
        assert_eq!(unwritable(), None);
    }

    /// Starts a fake guard process and writes its PID file. It exits when its stdin is closed.
    fn guard_in(temp_dir: &Path) -> Child {
        fs::write(temp_dir.join("guard"), "echo; read line").expect("written");
        let mut guard = Command::new("sh");
        guard.arg("guard").current_dir(temp_dir).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut guard = guard.spawn().expect("the process starts");
        // Until the process prints something, the kernel may still report the old command line.
        guard
            .stdout
            .take()
            .expect("a pipe")
            .read_exact(&mut [0])
            .expect("the process prints a line");
        let pid_file = format!("{}\nits start\n", guard.id());
        fs::write(temp_dir.join("guard.pid"), pid_file).expect("written");
        guard
    }

    /// Otherwise the old guard would stop the leader's PostgreSQL whenever a killed daemon came
    /// back as root.
    /// Spec: SEC-30.
    #[test]
    fn previous_guard_is_identified_by_os_user() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let mut guard = guard_in(temp_dir.path());
        let uid = rustix::process::geteuid().as_raw();
        let is_running = |uid: u32| has_guard(Files::of(None), temp_dir.path(), uid);
        let observed = [is_running(uid), is_running(uid + 1)];
        guard.wait().expect("the process exits when stdin is closed");
        assert_eq!((observed, is_running(uid)), ([true, false], false));
    }

    /// The unprivileged user could not kill that guard, which would stop every PostgreSQL started
    /// there (SEC-30).
    #[test]
    fn guard_started_by_root_keeps_daemon_root() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let mut guard = guard_in(temp_dir.path());
        let is_running = || has_root_guard(None, temp_dir.path(), Files::of(None));
        assert_eq!(is_running(), rustix::process::geteuid().is_root());
        guard.wait().expect("the process exits when stdin is closed");
        assert!(!is_running());
    }

    const FILE: &str = "scope: s\nname: n\nrestapi: {listen: '127.0.0.1:PORT'}\n\
        raft: {data_dir: DIR/state, self_addr: '127.0.0.1:2380'}\n\
        watchdog: {device: DIR/watchdog}\n\
        postgresql:\n  listen: 127.0.0.1:5432\n  data_dir: DIR/data\n  pgpass: DIR/pgpass\n  \
        authentication: {superuser: {username: boss}, replication: {username: rep}}\n";

    /// Without root, the daemon would fail to start or would lead without its watchdog (SEC-30).
    #[test]
    fn daemon_that_needs_root_stays_root() {
        let account = Account::by_name("nobody").expect("the OS user exists");
        if !has_root() {
            return;
        }
        let temp_dir = tempfile::tempdir().expect("a directory");
        fs::set_permissions(temp_dir.path(), fs::Permissions::from_mode(0o755))
            .expect("chmod succeeds");
        let [state, device] = ["state", "watchdog"].map(|name| temp_dir.path().join(name));
        fs::create_dir(&state).and_then(|()| account.own(&state)).expect("given");
        fs::write(&device, "").expect("written");
        let needs = |port: &str| {
            let text = FILE.replace("DIR", &temp_dir.path().display().to_string());
            let text = text.replace("PORT", port);
            let config =
                load("f".as_ref(), &text, &Default::default()).expect("the configuration is valid");
            obstacle(&config, "f".as_ref(), &account).unwrap_or_default()
        };
        let reasons = ["443", "8008"].map(needs);
        assert_eq!(reasons[0], "only root may listen on port 443");
        assert!(reasons[1].starts_with("only root may write to "), "{}", reasons[1]);
    }

    /// Spec: SEC-30.
    #[test]
    fn device_permission_is_derived_from_mode() {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let file = temp_dir.path().join("watchdog");
        fs::write(&file, "").expect("written");
        let meta = fs::metadata(&file).expect("the file exists");
        let is_writable = |mode: u32, uid: u32, groups: Vec<u32>| {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).expect("chmod succeeds");
            let (name, home) = (String::new(), PathBuf::new());
            may_write(&file, &Account { name, uid, gid: 1, groups, home })
        };
        let (own, other) = (meta.uid(), meta.uid() + 1);
        assert!(is_writable(0o600, own, vec![]) && !is_writable(0o600, other, vec![meta.gid()]));
        assert!(is_writable(0o660, other, vec![meta.gid()]) && !is_writable(0o660, other, vec![]));
    }
}
