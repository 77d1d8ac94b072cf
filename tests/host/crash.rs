//! Checks that no acknowledged write is lost under kill -9, power loss or file corruption.
//!
//! Each writer is this test binary, re-executed with an environment variable that names the
//! directory to write to.
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::json;
use surus_host::node::state::scheduled_restart::ScheduledRestart;
use surus_host::os::private_file;
use surus_host::storage::journal::Journal;
use surus_host::storage::raft_log::{LogStore, LogWrite, SledLog};
use tempfile::TempDir;

use crate::disk::{Loop, disk_with_power, make_image, run, text};
use crate::failing_disk::{ALL_FAILURE_MODES, FailingDisk, How};
use crate::prerequisite::require;

const ROLE: &str = "SURUS_CRASH_WRITER";
const WRITES: &str = "SURUS_CRASH_WRITES";
const AT_ONCE: &str = "SURUS_CRASH_AT_ONCE";

/// Not a test: the child process that writes until it is killed or has made the requested writes.
#[test]
#[ignore = "a helper process, not a test"]
fn writer() {
    let Some(home) = std::env::var_os(ROLE).map(PathBuf::from) else { return };
    let writes = std::env::var(WRITES).ok().map(|n| n.parse().expect("a number"));
    let done = write_entries(&home, writes.unwrap_or(u64::MAX));
    assert!(writes.is_some() || done.is_ok(), "{done:?}");
}

fn write_entries(home: &Path, writes: u64) -> io::Result<()> {
    let (mut log, loaded) = SledLog::open(&home.join("log"))?;
    let mut journal = Journal::open(&home.join("journal"))?;
    let first = loaded.entries.last().map_or(1, |entry| entry.0 + 1);
    for next in first..first.saturating_add(writes) {
        let entry = (next, next / 10, body(next));
        let write = LogWrite {
            entries: vec![entry],
            hard_state: Some(next.to_be_bytes().to_vec()),
            compact_to: next.checked_sub(60),
            ..LogWrite::default()
        };
        if let Err(error) = log.write(write.clone()) {
            assert!(log.write(write).is_err(), "writes keep failing after an error");
            return Err(error);
        }
        journal.append("node", next, &json!({ "n": next }))?;
        // Write directly to the pipe, because libtest captures the output of println!.
        io::stderr().write_all(format!("{next}\n").as_bytes()).expect("the parent reads the pipe");
    }
    // Do not close the stores. sled panics if its final flush fails, and every write is already
    // acknowledged.
    std::mem::forget((log, journal));
    Ok(())
}

fn body(index: u64) -> Vec<u8> {
    vec![index as u8; (index as usize * 37) % 5_000]
}

type Pipe = BufReader<std::process::ChildStderr>;

fn start_writer(home: &Path) -> (Child, Pipe) {
    start_writer_with(home, &[])
}

fn writer_in(home: &Path) -> Command {
    let mut writer = Command::new(std::env::current_exe().expect("the test binary has a path"));
    writer
        .args(["crash::writer", "--exact", "--ignored", "--nocapture"])
        .env(ROLE, home)
        .stdout(Stdio::null());
    writer
}

fn start_writer_with(home: &Path, variables: &[(&str, PathBuf)]) -> (Child, Pipe) {
    let mut child = writer_in(home)
        .envs(variables.iter().cloned())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the writer starts");
    let acknowledged = BufReader::new(child.stderr.take().expect("stderr is piped"));
    (child, acknowledged)
}

/// Reads up to `count` acknowledgments, or until the pipe closes, and returns the last one.
fn read_numbers(from: &mut impl BufRead, count: usize) -> u64 {
    let mut last = 0;
    for line in from.lines().map_while(Result::ok).take(count) {
        last = line
            .trim()
            .parse()
            .unwrap_or_else(|_| panic!("unexpected output from the writer: {line}"));
    }
    last
}

/// Checks that both stores contain every write up to `acknowledged` and at most one more.
fn check(home: &Path, acknowledged: u64) {
    let (_, loaded) = SledLog::open(&home.join("log")).expect("the log opens");
    let last = loaded.entries.last().expect("the log has entries").0;
    assert!(last == acknowledged || last == acknowledged + 1, "{last} for {acknowledged}");
    assert_eq!(loaded.hard_state, Some(last.to_be_bytes().to_vec()), "batches are atomic");
    for (index, term, bytes) in &loaded.entries {
        assert_eq!((*term, bytes), (index / 10, &body(*index)));
    }
    let journal = Journal::open(&home.join("journal")).expect("the journal opens");
    let (seq, record) =
        journal.last("node").expect("the journal is readable").expect("the journal has records");
    assert!(seq == acknowledged || seq == acknowledged + 1, "{seq} for {acknowledged}");
    assert_eq!(record, json!({ "n": seq }));
}

#[test]
fn kill_9_loses_no_acknowledged_write() {
    let home = TempDir::new().expect("a directory");
    let mut acknowledged = 0;
    for round in 0..8 {
        let (mut child, mut pipe) = start_writer(home.path());
        let first = read_numbers(&mut pipe, 10 + round * 7);
        assert!(first > acknowledged, "the writer continues after its last write");
        child.kill().expect("kill succeeds");
        child.wait().expect("the writer exits");
        acknowledged = read_numbers(&mut pipe, usize::MAX).max(first);
        check(home.path(), acknowledged);
    }
}

/// Injects a fault at each system call that modifies the stores: the writer dies, the call fails,
/// or the disk is full. Each open call also fails for lack of file descriptors (P6).
#[test]
fn failed_syscall_loses_no_acknowledged_write() {
    fail_each_call(0);
}

/// Reopening the stores repairs them and writes their snapshots. Promise P6.
#[test]
fn failed_syscall_during_reopen_loses_nothing() {
    fail_each_call(2);
}

/// Not a test: the child that writes to both stores concurrently, like the daemon, until one fails.
#[test]
#[ignore = "a helper process, not a test"]
fn writer_at_once() {
    let Some(home) = std::env::var_os(AT_ONCE).map(PathBuf::from) else { return };
    let (mut log, _) = SledLog::open(&home.join("log")).expect("the log opens");
    let mut journal = Journal::open(&home.join("journal")).expect("the journal opens");
    std::thread::spawn(move || {
        let entry =
            |next: u64| LogWrite { entries: vec![(next, 1, body(next))], ..LogWrite::default() };
        write_until_error(|next| log.write(entry(next)).map(drop))
    });
    write_until_error(|next| journal.append("node", next, &json!({ "n": next })));
}

/// Writes repeatedly and exits the process at the first error.
fn write_until_error(mut write: impl FnMut(u64) -> io::Result<()>) {
    for next in 1.. {
        if write(next).is_err() {
            std::process::exit(0);
        }
    }
}

/// If one store's write fails while the other is about to write, both could wait for the same lock
/// and the daemon would hang during shutdown (P6).
#[test]
fn failed_write_does_not_deadlock_with_other_store() {
    let dir = TempDir::new().expect("a directory");
    let disk = FailingDisk::make(dir.path());
    for at in 60..90 {
        let home = TempDir::new_in(dir.path()).expect("a directory");
        disk.fail_call(at, How::Fails);
        let mut writer = Command::new(std::env::current_exe().expect("the test binary has a path"));
        writer.args(["crash::writer_at_once", "--exact", "--ignored"]).env(AT_ONCE, home.path());
        let writer = writer.envs(disk.variables(home.path())).stdout(Stdio::null());
        let mut child = writer.stderr(Stdio::null()).spawn().expect("the writer starts");
        let has_ended = || {
            std::thread::sleep(Duration::from_millis(20));
            child.try_wait().expect("the child can be polled").is_some()
        };
        let ended = std::iter::repeat_with(has_ended).take(3_000).any(|ended| ended);
        child.kill().ok();
        assert!(ended, "the writer hangs after the fault at call {at} ({})", disk.failed_call());
    }
}

/// A killed process's writes may exist only in the page cache. If a vote were read from there,
/// acted on, and then lost in a power failure, the node could vote twice (P6).
#[test]
fn data_from_previous_run_is_flushed_before_read() {
    let dir = TempDir::new().expect("a directory");
    let disk = FailingDisk::make(dir.path());
    let home = dir.path().join("home");
    fs::create_dir(&home).expect("the directory is new");
    assert_eq!(write_times(1, &home, &[]), 1);
    disk.fail_call(1, How::Fails);
    assert_eq!(write_times(1, &home, &disk.variables(&home)), 0, "the log does not open");
    assert_eq!(disk.failed_call(), format!("fdatasync {}", home.join("log/db").display()));
}

/// Returns, in order, the system calls with which a writer modifies new stores during `writes`
/// writes. Paths are relative to the writer's directory.
fn calls_of_writes(writes: &str) -> Vec<String> {
    let dir = TempDir::new().expect("a directory");
    let home = dir.path().join("home");
    fs::create_dir(&home).expect("the directory is new");
    let mut writer = writer_in(&home);
    writer.env(WRITES, writes).stderr(Stdio::null());
    let calls = FailingDisk::make(dir.path()).calls_of(&mut writer, &home);
    calls.iter().map(|call| call.replace(text(&home), "")).collect()
}

/// If a directory entry or the write counter were not durable, a power failure could lose the
/// entire log and with it the first vote.
#[test]
fn new_log_syncs_directory_entries_and_counter() {
    let calls = calls_of_writes("1");
    // The journal is created after the log.
    let end =
        calls.iter().position(|call| call == "mkdir /journal").expect("the journal is created");
    let last = |wanted: &str| calls[..end].iter().rposition(|call| call == wanted);
    assert!(last("fsync ").is_some(), "{calls:?}");
    assert!(last("fsync /log/acknowledged").is_some(), "{calls:?}");
    let flushed = last("fdatasync /log/db");
    assert!(flushed.is_some() && flushed < last("fsync /log"), "{calls:?}");
}

/// Otherwise a power failure could lose a vote that peers have counted, or the log would appear
/// corrupt because its counter is ahead of its data (P6).
#[test]
fn each_write_is_flushed_before_counter_update() {
    let calls = calls_of_writes("3");
    for store in ["log", "journal"] {
        let [data, count] = ["db", "acknowledged"].map(|file| format!(" /{store}/{file}"));
        let is_one = |call: &&String| call.ends_with(&data) || call.ends_with(&count);
        let calls: Vec<&String> = calls.iter().filter(is_one).collect();
        let made = calls.iter().rposition(|call| **call == format!("fsync{count}"));
        let since = &calls[made.expect("the counter file is created")..];
        let counted = since.windows(2).filter(|pair| pair[1].ends_with(&count));
        let before: Vec<&String> = counted.map(|pair| pair[0]).collect();
        assert_eq!(before, [&format!("fdatasync{data}"); 3]);
    }
}

/// Runs a writer for `writes` writes and returns its last acknowledged write, or 0 if none.
fn write_times(writes: u64, home: &Path, disk: &[(&'static str, PathBuf)]) -> u64 {
    let variables = [disk, &[(WRITES, PathBuf::from(writes.to_string()))]].concat();
    let (mut child, mut pipe) = start_writer_with(home, &variables);
    let acknowledged = read_numbers(&mut pipe, usize::MAX);
    child.wait().expect("the writer exits");
    acknowledged
}

/// Injects a fault at each system call in turn. `earlier` counts a previous writer's writes.
fn fail_each_call(earlier: u64) {
    let dir = TempDir::new().expect("a directory");
    let disk = FailingDisk::make(dir.path());
    let before = dir.path().join("before");
    fs::create_dir(&before).expect("the directory is new");
    if earlier > 0 {
        assert_eq!(write_times(earlier, &before, &[]), earlier);
    }
    for how in ALL_FAILURE_MODES {
        let refused = |at: &i64| fail_one_call(&disk, *at, how, (before.as_path(), earlier));
        let calls = (1..).take_while(refused).count();
        assert!(calls > 15, "{how:?}: only {calls} calls");
    }
}

/// Injects a fault at call number `at`. Returns false if the writer exited before that call.
fn fail_one_call(disk: &FailingDisk, at: i64, how: How, (before, earlier): (&Path, u64)) -> bool {
    // Use tmpfs, because several hundred writers flush their files, which is slow on a busy disk.
    let home = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).expect("a directory");
    run("cp", &["-a", text(&before.join(".")), text(home.path())]).expect("cp succeeds");
    disk.fail_call(at, how);
    let acknowledged = write_times(2, home.path(), &disk.variables(home.path())).max(earlier);
    let (calls, what) = (disk.call_count(), format!("{how:?} {at}: {}", disk.failed_call()));
    let (log, journal) = (home.path().join("log"), home.path().join("journal"));
    let (_, loaded) = SledLog::open(&log).unwrap_or_else(|e| panic!("{what}: {e}"));
    Journal::open(&journal).unwrap_or_else(|e| panic!("{what}: {e}"));
    let last = loaded.entries.last().map_or(0, |entry| entry.0);
    assert!((acknowledged..=acknowledged + 1).contains(&last), "{what}: {last}");
    if acknowledged > 0 {
        check(home.path(), acknowledged);
    }
    calls >= at
}

#[test]
fn power_loss_loses_no_acknowledged_write() {
    let home = TempDir::new().expect("a directory");
    let image = home.path().join("disk");
    let attached =
        make_image(&image, 64).and_then(|()| Loop::attach(&image, home.path().join("mount")));
    let Some(disk) = require("loop-devices", attached) else {
        return;
    };
    for round in 0..6 {
        let stores = disk.mount.join(format!("round{round}"));
        fs::create_dir(&stores).expect("the directory can be created");
        // The administrator, not the store, must make the parent directory entry durable.
        run("sync", &["-f", text(&disk.mount)]).expect("sync succeeds");
        let (mut child, mut pipe) = start_writer(&stores);
        let first = read_numbers(&mut pipe, 5 + round * 20);
        // Freeze the writer and copy the disk image without a sync or unmount, losing dirty pages.
        rustix::process::kill_process(pid(&child), rustix::process::Signal::STOP).expect("stops");
        std::thread::sleep(Duration::from_millis(20));
        let after = home.path().join(format!("after{round}"));
        let (from, to) = (format!("if={}", image.display()), format!("of={}", after.display()));
        run("dd", &[&from, &to, "bs=1M", "iflag=direct"]).expect("dd succeeds");
        child.kill().expect("kill succeeds");
        child.wait().expect("the writer exits");
        let acknowledged = read_numbers(&mut pipe, usize::MAX).max(first);
        let cut = Loop::attach(&after, home.path().join(format!("cut{round}"))).expect("mounts");
        check(&cut.mount.join(format!("round{round}")), acknowledged);
        drop(cut);
        fs::remove_file(after).expect("the image can be removed");
    }
}

/// Such files include the REST API certificate, which clients trust by its content, and the
/// scheduled restart.
#[test]
fn durably_written_file_survives_power_loss() {
    let home = TempDir::new().expect("a directory");
    let Some(disk) = disk_with_power(home.path()) else { return };
    let file = disk.mount.join("rest.pem");
    private_file::write_durably(&file, "trusted").expect("written");
    // An operator schedules the restart only once.
    let restart = json!({ "schedule": "2030-01-01T00:00:00+00:00" });
    ScheduledRestart::load(&disk.mount).set(restart.clone());
    disk.cut_power().expect("the disk is powered");
    disk.restore_power().expect("no process uses the disk");
    assert_eq!(
        private_file::read(&file).expect("the file is readable").as_deref(),
        Some("trusted")
    );
    assert_eq!(ScheduledRestart::load(&disk.mount).get(), Some(&restart));
}

fn pid(child: &Child) -> rustix::process::Pid {
    rustix::process::Pid::from_child(child)
}
