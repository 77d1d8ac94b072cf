//! Interrupts the copier before each step that changes the local data.
//!
//! The steps come from a trace of a complete run, so a new step of the copier is tested as well.
//! The copier is killed before each call that changes or flushes `pg_control` or `backup_label`,
//! and before one call of every other kind. Without `SURUS_ALL`, three of these calls are used. A
//! power failure keeps either the unflushed file contents or the unflushed metadata of an ext4 file
//! system. The directory must then be unchanged, unable to start, or correct, and another run must
//! complete the copy.
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};

use surus_pure::postgres::delta::protocol::Request;
use surus_pure::postgres::wal::lsn::Lsn;

use super::copier::{Copier, copy, copy_with_size_limit, has_strace, request_with_baseline};
use super::lab::{Files, Lab, Node, PAGE, Protection, differences};
use super::trace::{Call, record};
use super::verify::assert_correct;
use crate::disk::{Loop, large_disk_with_power, run, text};

const CONTROL_FILE: &str = "global/pg_control";

/// A stale replica that can be reset to its state before the copy.
struct Scene {
    primary: Node,
    target: Node,
    request: Request,
    original: Files,
    /// The directory that contains the target's data directory and tablespace.
    root: PathBuf,
}

/// The unflushed changes that reach the disk before a power failure.
#[derive(Clone, Copy, Debug)]
enum Survivors {
    FileContents,
    Metadata,
}

impl Scene {
    fn new(lab: &Lab, mut target: Node, parent: &Path, protection: Protection) -> Scene {
        let root = parent.join("root");
        target.create_dir(&root);
        (target.data, target.tablespace) = (root.join("data"), root.join("tablespace"));
        let primary = lab.primary("primary", protection);
        target.base_backup(&primary, &[]);
        target.start_standby("");
        target.follow(&primary);
        target.stop_after_checkpoint_of(&primary);
        primary.sql(include_str!("changes.sql"));
        run("cp", &["-a", text(&root), text(&target.home.join("saved"))]).expect("save the data");
        let request = Request { jobs: Some(1), ..request_with_baseline(&target, &primary) };
        Scene { original: target.files(), primary, target, request, root }
    }

    fn reset(&self) {
        fs::remove_dir_all(&self.root).expect("remove the data");
        run("cp", &["-a", text(&self.target.home.join("saved")), text(&self.root)]).expect("copy");
    }

    /// Returns the calls that affect `pg_control` or `backup_label`, the writes to a changed table,
    /// and the first call of each other kind. Without `SURUS_ALL`, only three of them are returned.
    fn steps(&self) -> Vec<Call> {
        let table = self.target.data.join(self.primary.file_of("frozen"));
        let mut kinds = BTreeSet::new();
        let mut steps = record(&self.target, &self.request, &self.root);
        steps.retain(|call| {
            let path = text(&call.path);
            let is_critical = path.contains("pg_control") || path.contains("backup_label");
            let is_directory = call.path == self.target.data || path.ends_with("/global");
            let kind = (call.name.clone(), call.path == table, path.contains("/pg_wal/"));
            // Each copy fetches WAL segments with new names, so such a call cannot be repeated.
            let name = call.path.strip_prefix(&self.target.data).map_or("", text);
            let is_new_wal = name.starts_with("pg_wal/0") && !self.original.contains_key(name);
            !is_new_wal && (is_critical || is_directory || (call.number == 1 && kinds.insert(kind)))
        });
        assert!(steps.len() >= 8, "{steps:#?}");
        if std::env::var_os("SURUS_ALL").is_none() {
            let is_flush = |call: &&Call| call.name == "syncfs";
            let flush = steps.iter().find(is_flush).expect("the copier flushes the file system");
            return vec![steps[1].clone(), flush.clone(), steps[steps.len() - 1].clone()];
        }
        steps
    }

    fn kill_before(&self, step: &Call) {
        eprintln!("killing the copier before {step:?}");
        let action = format!("signal=KILL:when={}", step.number);
        let copier =
            Copier::start_traced(&self.target, &self.request, &step.name, &step.path, &action);
        let outcome = copier.finish();
        assert_eq!(outcome.status.signal(), Some(libc::SIGKILL), "{outcome:?}");
    }

    /// Asserts that the data is unchanged, unusable or correct, and that another run completes it.
    fn assert_recoverable(&self) {
        let files = self.target.files();
        if !files.contains_key(CONTROL_FILE) {
            let started = self.target.program("postgres").arg("--single").output();
            let stderr = String::from_utf8(started.expect("postgres runs").stderr).expect("UTF-8");
            // PostgreSQL reads its configuration first, and a power failure can damage that too.
            let reasons = ["pg_control", "configuration file"];
            assert!(reasons.iter().any(|reason| stderr.contains(reason)), "{stderr}");
        } else if !differences(&self.original, &files).is_empty() {
            // The check promotes the copy, which invalidates the baseline.
            assert_correct(&self.target, &self.primary);
            copy(&self.target, &Request { baseline: None, ..self.request.clone() }).success();
            return assert_correct(&self.target, &self.primary);
        }
        assert!(copy(&self.target, &self.request).success().uses_baseline);
        assert_correct(&self.target, &self.primary);
    }

    fn cut_power(&self, disk: &Loop, survivors: Survivors) {
        match survivors {
            Survivors::FileContents => {
                let paths = self.target.files().into_keys().filter(|path| !path.ends_with('/'));
                paths.for_each(|path| write_back(&self.target.data.join(path)));
            }
            // Flushing any new file commits the journal of ext4.
            Survivors::Metadata => {
                let file = tempfile::NamedTempFile::new_in(&disk.mount).expect("create a file");
                file.as_file().sync_all().expect("flush the file");
            }
        }
        disk.cut_power().and_then(|()| disk.restore_power()).expect("cycle the power");
    }
}

/// Writes a file's dirty pages to the disk without committing the file system's journal.
fn write_back(path: &Path) {
    let file = File::open(path).expect("open the file");
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the system call takes no pointers.
    assert_eq!(unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) }, 0);
}

fn scene_without_disk(lab: &Lab, protection: Protection) -> Scene {
    let target = lab.node("target");
    let home = target.home.clone();
    Scene::new(lab, target, &home, protection)
}

/// Spec: CPY-8, CPY-9, CPY-10.
#[test]
fn copy_resumes_after_kill_at_each_step() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let scene = scene_without_disk(&lab, Protection::WalLogHints);
    for step in scene.steps() {
        scene.reset();
        scene.kill_before(&step);
        scene.assert_recoverable();
    }
}

fn check_power_failures(survivors: Survivors) {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let target = lab.node("target");
    let Some(disk) = large_disk_with_power(&target.home, 192) else { return };
    let scene = Scene::new(&lab, target, &disk.mount, Protection::Checksums);
    let reset = || {
        scene.reset();
        run("sync", &["--file-system", text(&disk.mount)]).expect("flush the disk");
    };
    for step in scene.steps() {
        reset();
        scene.kill_before(&step);
        scene.cut_power(&disk, survivors);
        scene.assert_recoverable();
    }
    reset();
    copy(&scene.target, &scene.request).success();
    let finished = scene.target.files();
    scene.cut_power(&disk, survivors);
    assert_eq!(differences(&finished, &scene.target.files()), [""; 0]);
}

/// Spec: CPY-8, CPY-9, CPY-10.
#[test]
fn copy_resumes_after_power_failure_that_loses_metadata() {
    check_power_failures(Survivors::FileContents);
}

/// Spec: CPY-8, CPY-9, CPY-10.
#[test]
fn copy_resumes_after_power_failure_that_loses_file_contents() {
    check_power_failures(Survivors::Metadata);
}

/// Spec: CPY-9.
#[test]
fn failed_flush_fails_copy() {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let scene = scene_without_disk(&lab, Protection::Checksums);
    let options = ["--trace=syncfs", "--inject=syncfs:error=EIO"];
    let copier = Copier::start_under_strace(&scene.target, &scene.request, &options);
    copier.finish().assert_error(&["could not flush", "Input/output error"]);
    assert!(!scene.target.data.join(CONTROL_FILE).exists());
    scene.assert_recoverable();
}

/// Lets the first attempt write half of a page whose LSN is below the bound. Without checksums,
/// nothing shows that such a page is incomplete.
fn check_short_write(is_source_behind_at_first: bool) {
    const BLOCK: usize = 100;
    let Some(lab) = Lab::new() else { return };
    let primary = lab.primary("primary", Protection::WalLogHints);
    let replica = lab.stopped_standby("replica", &primary);
    let path = replica.data.join(primary.file_of("accounts"));
    let table = File::options().write(true).open(&path).expect("open the table");
    table.write_all_at(&[0; PAGE], (BLOCK * PAGE) as u64).expect("erase the page");
    let request = Request { jobs: Some(1), ..request_with_baseline(&replica, &primary) };
    let mut first = request.clone();
    if is_source_behind_at_first {
        // The same pages on both sides make the erased page the first one that is written.
        let mut pages = fs::read(primary.data.join(primary.file_of("accounts"))).expect("read");
        pages[BLOCK * PAGE..][..PAGE].fill(0);
        replica.write(&path, pages);
        first.baseline.as_mut().expect("a baseline").wal_end = Lsn(u64::MAX);
    }
    let outcome = copy_with_size_limit(&replica, &first, BLOCK * PAGE + PAGE / 2);
    assert_eq!(outcome.status.signal(), Some(libc::SIGXFSZ), "{outcome:?}");
    let pages = fs::read(&path).expect("read the table");
    let (written, missing) = pages[BLOCK * PAGE..][..PAGE].split_at(PAGE / 2);
    assert!(written != [0; PAGE / 2] && missing == [0; PAGE / 2], "the page is torn");
    copy(&replica, &request).success();
    assert_correct(&replica, &primary);
}

/// Spec: CPY-10.
#[test]
fn page_torn_by_short_write_is_fetched_again() {
    check_short_write(false);
}

/// Spec: CPY-10.
#[test]
fn page_torn_by_short_write_of_attempt_without_bound_is_fetched_again() {
    check_short_write(true);
}
