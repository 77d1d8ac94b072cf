//! Runs each file operation once per fallible system call. Afterwards every file must have its old
//! or new contents, an operation that reported success must be complete, and a retry must succeed.
//!
//! The faults are injected into this test binary, which is re-executed with environment variables
//! that name the operation and the directory.
mod operations;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use surus_host::postgres::{Connection, Server};

use crate::failing_disk::{ALL_FAILURE_MODES, FailingDisk, How};
use operations::{MOVE, MOVE_OF_ENTRIES, OPERATIONS, Operation, Parts, WAITING};

const OPERATION: &str = "SURUS_REFUSED_OPERATION";
const HOME: &str = "SURUS_REFUSED_HOME";
const HOW: &str = "SURUS_REFUSED_HOW";

fn operation(wanted: &str) -> &'static Operation {
    match wanted {
        "move" => return &MOVE,
        "move of entries" => return &MOVE_OF_ENTRIES,
        _ => {}
    }
    let found = OPERATIONS.iter().find(|(name, ..)| *name == wanted);
    found.map(|(_, operation, _)| operation).expect("a known operation")
}

/// Returns a server owned by the current OS user. It has no binaries and cannot be started.
fn server_in(home: &Path) -> Server {
    Server {
        data_dir: home.join("data"),
        bin_dir: PathBuf::new(),
        bin_names: Default::default(),
        config_dir: None,
        conf_name: "postgresql".into(),
        run_as: None,
        pgpass: home.join("pgpass"),
        connection: Connection::default(),
        state_dir: home.join("state"),
        held: Default::default(),
    }
}

/// Not a real test: a process that is terminated just before a system call.
#[test]
#[ignore = "a helper process, not a test"]
fn worker() {
    let Some(home) = std::env::var_os(HOME).map(PathBuf::from) else { return };
    let wanted = std::env::var(OPERATION).expect("the operation is specified");
    (operation(&wanted).run)(&server_in(&home)).expect("no call has failed");
}

/// Not a real test: the process that continues after each injected failure.
#[test]
#[ignore = "a helper process, not a test"]
fn survivor() {
    let Ok(fault_name) = std::env::var(HOW) else { return };
    let how = ALL_FAILURE_MODES
        .into_iter()
        .find(|how| format!("{how:?}") == fault_name)
        .expect("a known fault type");
    let home = PathBuf::from(std::env::var_os(HOME).expect("the directory is specified"));
    fail_each_call(&FailingDisk::from_environment(), &home, how);
}

/// Promise P6.
#[test]
fn failed_call_leaves_each_file_old_or_new() {
    fail_every_call([How::Fails, How::NoDescriptor]);
}

/// Promise P6.
#[test]
fn crash_or_full_disk_leaves_each_file_old_or_new() {
    fail_every_call([How::Ends, How::IsFull]);
}

fn fail_every_call(each: [How; 2]) {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let disk = FailingDisk::make(temp_dir.path());
    // Use tmpfs, because several hundred processes flush their files, which is slow on a busy disk.
    let memory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let home = memory.as_ref().expect("a directory").path().join("home");
    for how in each {
        disk.fail_call(0, how);
        if matches!(how, How::Ends) {
            fail_each_call(&disk, &home, how);
            continue;
        }
        // Use one process for all cases, because starting one takes longer than any operation.
        let mut survivor = reexec("survivor", &home);
        let ended = survivor.env(HOW, format!("{how:?}")).envs(disk.variables(&home)).status();
        assert!(
            ended.expect("the process starts").success(),
            "{how:?}: see the output above for the reason"
        );
    }
}

/// Injects a fault into each system call of each operation in turn.
fn fail_each_call(disk: &FailingDisk, home: &Path, how: How) {
    for (name, operation, min_calls) in &OPERATIONS {
        let server = fresh(home, operation);
        let before = (operation.parts)(&server);
        (operation.run)(&server).expect("no fault is injected");
        let after = (operation.parts)(&server);
        assert_ne!(before, after, "{name}");
        let known = [&before, &after];
        let refused =
            |call: &i64| fail_one_call(disk, home, (*name, operation), (*call, how), known);
        let calls = (1..).take_while(refused).count();
        let counted = matches!(how, How::NoDescriptor) || calls >= *min_calls;
        assert!(counted, "{name} {how:?}: only {calls} calls");
    }
}

/// Otherwise a power failure could bring back the marker file of finished work, leave a partial
/// data directory without its marker, or lose WAL that is recorded as preserved. Promise P6.
#[test]
fn removals_and_moves_are_flushed() {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let disk = FailingDisk::make(temp_dir.path());
    let home = temp_dir.path().join("home");
    for (name, dir) in [("end of work", ""), ("removal", "/data"), ("kept WAL", "/data.unarchived")]
    {
        fresh(&home, operation(name));
        let calls = disk.calls_of(&mut process(&home, name), &home);
        let flush = format!("fsync {}{dir}", home.display());
        assert!(calls.contains(&flush), "{name}: {calls:?}");
    }
}

/// Returns the modifying system calls of an operation, with `~` in place of its directory.
fn calls_of(name: &str) -> Vec<String> {
    let temp_dir = tempfile::tempdir().expect("a directory");
    let home = temp_dir.path().join("home");
    fresh(&home, operation(name));
    let disk = FailingDisk::make(temp_dir.path());
    let calls = disk.calls_of(&mut process(&home, name), &home);
    calls.iter().map(|call| call.replace(&home.display().to_string(), "~")).collect()
}

/// Otherwise a power failure could leave the data directory under its old name without a marker
/// file. It would then appear complete although its WAL or some of its entries are missing.
#[test]
fn each_move_step_is_flushed_before_next() {
    let [directory_move, entries] = ["move", "move of entries"].map(calls_of);
    let wal = format!("rename ~/wal/{WAITING}");
    let (entry, mark) = ("rename ~/data/PG_VERSION", "unlink ~/data.surus-incomplete");
    for (calls, moved, flush, next) in [
        (&directory_move, wal.as_str(), "fsync ~/wal.failed", "rename ~/data/pg_wal.surus"),
        (&directory_move, "rename ~/data", "fsync ~", mark),
        (&entries, entry, "fsync ~/data/.surus-aside/pgsql_tmp.data.failed", mark),
        (&entries, entry, "fsync ~/data", mark),
    ] {
        let at = |wanted: &str| calls.iter().position(|call| call == wanted);
        let between = at(moved).zip(at(next)).and_then(|(moved, next)| calls.get(moved..next));
        let is_flushed = between.is_some_and(|calls| calls.iter().any(|call| call == flush));
        assert!(is_flushed, "{flush}: {calls:?}");
    }
}

/// Otherwise a power failure could replace the old file with an empty one, or bring the old file
/// back: a marker file, or rules that admit clients which the new rules reject. Promise P6.
#[test]
fn file_is_flushed_before_rename_and_directory_after() {
    for name in ["begin of work", "passfile", "conf files"] {
        let calls = calls_of(name);
        let mut renamed = 0;
        for around in calls.windows(3) {
            let Some(temp_path) = around[1].strip_prefix("rename ") else { continue };
            let (dir, _) = temp_path.rsplit_once('/').expect("the path has a directory");
            let flushes = [temp_path, dir].map(|path| format!("fsync {path}"));
            assert_eq!([&around[0], &around[2]], flushes.each_ref(), "{name}: {calls:?}");
            renamed += 1;
        }
        assert!(renamed > 0, "{name}: {calls:?}");
    }
}

fn fresh(home: &Path, operation: &Operation) -> Server {
    let server = server_in(home);
    fs::remove_dir_all(home).ok();
    fs::create_dir_all(&server.data_dir).expect("mkdir");
    fs::create_dir_all(&server.state_dir).expect("mkdir");
    (operation.prepare)(&server);
    server
}

/// Runs the operation with a fault injected at the given call. Returns false if the operation
/// finished before that call.
fn fail_one_call(
    disk: &FailingDisk,
    home: &Path,
    (name, operation): (&str, &Operation),
    (call, how): (i64, How),
    [before, after]: [&Parts; 2],
) -> bool {
    let server = fresh(home, operation);
    disk.fail_call(call, how);
    let is_done = if matches!(how, How::Ends) {
        process(home, name)
            .envs(disk.variables(home))
            .status()
            .expect("the process starts")
            .success()
    } else {
        let run = AssertUnwindSafe(|| (operation.run)(&server_in(home)));
        catch_unwind(run).is_ok_and(|done| done.is_ok())
    };
    let calls = disk.call_count();
    disk.fail_call(0, how);
    let keeps_temp_files = matches!(how, How::Ends);
    let parts = || {
        let mut parts = (operation.parts)(&server);
        parts.retain(|name, _| !keeps_temp_files || !is_temp_file(name));
        parts
    };
    let now = parts();
    for part in before.keys().chain(after.keys()).chain(now.keys()) {
        let (is, known) = (now.get(part), [before.get(part), after.get(part)]);
        assert!(known.contains(&is), "{name} {how:?} {call}: {part} is {is:?}, of {known:?}");
    }
    assert!(
        !is_done || now == *after,
        "{name} {how:?} {call}: reported success but is incomplete: {now:?}"
    );
    let next = (operation.run)(&server);
    assert_eq!((next, &parts()), (Ok(()), after), "{name} {how:?} {call}: the retry");
    calls >= call
}

/// Returns a command that runs this operation in a child process.
fn process(home: &Path, name: &str) -> Command {
    let mut process = reexec("worker", home);
    process.env(OPERATION, name).stderr(Stdio::null());
    process
}

/// Returns a command that re-executes this test binary to run one of the helper tests.
fn reexec(test: &str, home: &Path) -> Command {
    let mut process = Command::new(std::env::current_exe().expect("the test binary has a path"));
    let test = format!("refused_calls::{test}");
    process
        .args([test.as_str(), "--exact", "--ignored", "--nocapture"])
        .env(HOME, home)
        .stdout(Stdio::null());
    process
}

/// Returns true for the temporary file of an unfinished write. A killed process leaves it behind
/// under a name that is never read.
fn is_temp_file(name: &str) -> bool {
    name.contains("/.") || name.starts_with('.')
}
