//! Ends the work on a new cluster when it stands still (P9).
//!
//! pg_upgrade reports no progress, and its servers are not its descendants. The work of all processes
//! whose working directory is in the new cluster is measured instead.
use std::fs;
use std::path::Path;
use std::time::Duration;

use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::problem::Problem;

use super::NewCluster;
use crate::os::activity;
use crate::os::procfs::{blocking, pids, read};
use crate::progress::RunningStep;

/// The interval between measurements, each of which scans all processes.
const INTERVAL: Duration = Duration::from_secs(5);
/// The permitted standstill while the old server is running. Its work is not measured, because it
/// serves clients too.
const CHECK_STANDSTILL: Duration = Duration::from_secs(1800);
/// The permitted standstill while the cluster has no primary.
const CONVERSION_STANDSTILL: Duration = Duration::from_secs(600);

impl NewCluster {
    /// Runs checks that use the running old server.
    pub(super) async fn supervise_check(
        &self,
        work: impl Future<Output = Result<(), Problem>>,
    ) -> Result<(), Problem> {
        let step = RunningStep::begin_in_background(Step::Upgrade);
        step.supervise((INTERVAL, CHECK_STANDSTILL), || self.measure(false), Box::pin(work)).await?
    }

    /// Runs the work of the `programs` on the stopped old cluster, and then Surus's own on its `files`.
    pub(super) async fn supervise_conversion(
        &self,
        programs: impl Future<Output = Result<(), Problem>>,
        files: impl Future<Output = Result<(), Problem>>,
    ) -> Result<(), Problem> {
        let (step, limits) = (RunningStep::begin(Step::Upgrade), (INTERVAL, CONVERSION_STANDSTILL));
        step.supervise(limits, || self.measure(true), Box::pin(programs)).await??;
        step.supervise(limits, || self.new.disk_work(), Box::pin(files)).await?
    }

    async fn measure(&self, with_old_server: bool) -> Measure {
        let old = self.old.data_dir().await.ok().filter(|_| with_old_server);
        let new = self.new.data_dir.clone();
        let work = blocking(move || work_in(&new, old.as_deref())).await;
        Measure { work: work.ok().flatten(), share: None }
    }
}

/// Returns a number that changes while a process in these directories works. This call blocks.
fn work_in(new: &Path, old: Option<&Path>) -> Option<u64> {
    let of_process = |pid: i32| {
        let dir = fs::read_link(format!("/proc/{pid}/cwd")).ok();
        dir.filter(|dir| dir.starts_with(new) || old == Some(dir.as_path()))?;
        let is_backend = read(pid, "cmdline").ok()??.starts_with(b"postgres: ");
        match read(pid, "comm").ok()??.trim_ascii() {
            _ if is_backend => activity::work(&[pid]),
            // These read the lock file periodically, also while nothing happens.
            b"postgres" | b"postmaster" | b"pg_ctl" => None,
            _ => Some(activity::work(&[pid])?.wrapping_add(activity::wakeups(pid)?)),
        }
    };
    pids().ok()?.into_iter().filter_map(of_process).reduce(u64::wrapping_add)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn only_processes_in_upgraded_directories_are_measured() {
        let [new, old] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let mut cat = Command::new("cat");
        cat.current_dir(old.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut cat = cat.spawn().expect("cat starts");
        let mut work_after_request = || {
            cat.stdin.as_mut().expect("a pipe").write_all(b"x").expect("written");
            cat.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("read");
            work_in(new.path(), Some(old.path())).expect("cat is measured")
        };
        assert_ne!(work_after_request(), work_after_request());
        assert_eq!(work_in(new.path(), None), None);
        cat.wait().expect("cat exits at the end of its input");
    }
}
