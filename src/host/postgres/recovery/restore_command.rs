//! Detects a recovery that is blocked by a hung command.
//!
//! While restore_command runs, PostgreSQL ignores a promotion request. While recovery_end_command
//! runs, it accepts no writes. PostgreSQL exits if the command is killed by a signal, so the only
//! remedy is a restart. During promotion, it also exits if an archived file has the wrong size.
use std::time::{Duration, Instant};

use crate::log::warn_once::OrUnknown;
use crate::os::procfs::{blocking, parent, pids, read, start_ticks};
use crate::postgres::{Postmaster, Server};
use surus_pure::cluster::failover::promotion_progress::has_begun;
use surus_pure::postgres::format::process_title::{awaited_file, is_startup_process};
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Time after which a segment that recovery waits for counts as missing. It is long because a base
/// backup that may have taken hours is at stake, and the upstream's outage may be temporary.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(600);

/// Identifies one execution of a command by PID and start time, because a PID can be reused.
pub(crate) type Run = (i32, u64);

impl Server {
    /// Waits until the startup process has been waiting for the same restore_command for `timeout`,
    /// and returns that child's PID. A failed poll restarts the timer.
    pub async fn restore_command_hangs(&self, timeout: Duration) -> i32 {
        self.wait_for_hang(timeout, |server| server.postmaster().child_of_recovery(false)).await
    }

    /// Like [`Server::restore_command_hangs`], for recovery_end_command.
    pub async fn recovery_end_command_hangs(&self, timeout: Duration) -> i32 {
        self.wait_for_hang(timeout, |server| server.postmaster().child_of_recovery(true)).await
    }

    /// Returns true if PostgreSQL exited during archive recovery, before it started a new timeline.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub async fn exited_in_archive_recovery(&self) -> Result<bool, Problem> {
        if self.postmaster_handle().await?.is_some() || self.postmaster().is_out_of_archive()? {
            return Ok(false);
        }
        Ok(!self.configured("restore_command").await?.is_empty())
    }

    /// Returns true if PostgreSQL exited during promotion after it had started `timeline`, as
    /// recorded in its control file. If it is restarted without signal files, it then continues on
    /// that timeline; before that point it would write on the previous leader's timeline. Always
    /// false if `timeline` is 0, which means unknown.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub async fn exited_on_new_timeline(&self, timeline: u32) -> Result<bool, Problem> {
        if self.postmaster_handle().await?.is_some() || !self.postmaster().is_out_of_archive()? {
            return Ok(false);
        }
        Ok(has_begun(timeline, self.control().await?.min_recovery_timeline))
    }

    /// Waits until recovery has waited too long for one WAL segment, and returns its name. Time in
    /// restore_command is not counted, because it may be fetching the segment from a slow archive.
    pub async fn wait_for_missing_segment(&self) -> String {
        let mut wait = SegmentWait::default();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let (wanted, fetches) = self.wanted_segment().await;
            if wait.has_timed_out(wanted.as_deref(), fetches) {
                return wait.segment;
            }
        }
    }

    /// Returns the segment that recovery is waiting for, if any, and whether restore_command may be
    /// fetching it.
    async fn wanted_segment(&self) -> (Option<String>, bool) {
        let activity = self.startup_activity().await.unwrap_or_default();
        let fetches = self.running_restore_command().await != Ok(None);
        (awaited_file(&activity).map(str::to_owned), fetches)
    }

    /// Returns the PID of the restore_command that recovery is waiting for, if any.
    pub(crate) async fn running_restore_command(&self) -> Result<Option<i32>, Problem> {
        let server = self.clone();
        Ok(blocking(move || server.postmaster().child_of_recovery(false))
            .await??
            .map(|(pid, _)| pid))
    }

    /// Waits until `find` has returned the same process for `timeout`, and returns its PID.
    pub(crate) async fn wait_for_hang(
        &self,
        timeout: Duration,
        find: fn(&Server) -> Result<Option<Run>, Problem>,
    ) -> i32 {
        let mut since: Option<(Run, Instant)> = None;
        loop {
            // Sleep first, because a stop or promotion has usually finished by then and each
            // process scan would slow it down.
            tokio::time::sleep(POLL_INTERVAL).await;
            let server = self.clone();
            let child = blocking(move || find(&server)).await;
            let child = child.and_then(|found| found).or_unknown("check for a hanging command");
            since = match (child.flatten(), since) {
                (Some(run), Some((known, started))) if run == known => {
                    if started.elapsed() >= timeout {
                        return run.0;
                    }
                    Some((known, started))
                }
                (Some(run), _) => Some((run, Instant::now())),
                (None, _) => None,
            };
        }
    }
}

impl Postmaster<'_> {
    /// Returns the child of the startup process, if any. With `ended`, only a child that runs after
    /// archive recovery has ended is returned, and otherwise only a child that runs before.
    fn child_of_recovery(&self, ended: bool) -> Result<Option<Run>, Problem> {
        let child = self.child_of(is_startup_process)?;
        Ok(if child.is_some() && self.is_out_of_archive()? == ended { child } else { None })
    }

    /// Returns a child of the server process whose title satisfies the predicate, if any.
    pub(crate) fn child_of(&self, matches_title: fn(&str) -> bool) -> Result<Option<Run>, Problem> {
        let Some(process) = self.process(matches_title)? else { return Ok(None) };
        for pid in pids()? {
            if parent(pid)? == Some(process) {
                return Ok(start_ticks(pid)?.map(|started| (pid, started)));
            }
        }
        Ok(None)
    }

    /// Returns true if the signal files are gone. PostgreSQL removes them when it has finished
    /// reading from the archive, and then runs recovery_end_command.
    fn is_out_of_archive(&self) -> Result<bool, Problem> {
        let exists = |name| self.files().exists(&self.data_dir.join(name));
        Ok(!exists("standby.signal")? && !exists("recovery.signal")?)
    }

    /// Returns the server process whose title satisfies the predicate, if any.
    pub(crate) fn process(&self, matches_title: fn(&str) -> bool) -> Result<Option<i32>, Problem> {
        for pid in self.presence()?.others {
            let title = read(pid, "cmdline")?.unwrap_or_default();
            if matches_title(&String::from_utf8_lossy(&title)) {
                return Ok(Some(pid));
            }
        }
        Ok(None)
    }
}

/// Tracks how long recovery has waited for one WAL segment.
#[derive(Default)]
struct SegmentWait {
    segment: String,
    /// Number of polls that found recovery waiting while restore_command was not running.
    idle: u32,
}

impl SegmentWait {
    /// Records a poll, given the segment that is `wanted` and whether it is being fetched. Returns
    /// true if the wait has timed out.
    fn has_timed_out(&mut self, wanted: Option<&str>, fetches: bool) -> bool {
        let wanted = wanted.unwrap_or_default();
        if wanted != self.segment {
            *self = SegmentWait { segment: wanted.to_owned(), idle: 0 };
        }
        self.idle += u32::from(!wanted.is_empty() && !fetches);
        POLL_INTERVAL * self.idle > SEGMENT_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::postgres::testing::{Process, control_data, with_programs};

    #[test]
    fn segment_being_fetched_is_not_missing() {
        let polls = SEGMENT_TIMEOUT.as_millis() as u32 / POLL_INTERVAL.as_millis() as u32;
        let mut wait = SegmentWait::default();
        assert!(!(0..10 * polls).any(|_| wait.has_timed_out(Some("1"), true)));
        assert!(!(0..polls).any(|_| wait.has_timed_out(Some("1"), false)));
        assert!(!wait.has_timed_out(Some("2"), false), "recovery has advanced");
        assert!(!(1..polls).any(|_| wait.has_timed_out(Some("2"), false)));
        assert!(wait.has_timed_out(Some("2"), false));
        assert!(!(0..2 * polls).any(|_| wait.has_timed_out(None, false)));
    }

    /// Otherwise a new replica would wait forever for WAL that is permanently gone, or be abandoned
    /// while the WAL is arriving. Promise P5.
    #[tokio::test]
    async fn awaited_segment_is_read_from_startup_process() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let segment = "000000010000000000000003";
        for (activity, script, wanted) in [
            ("waiting for", "", (Some(segment.to_owned()), false)),
            ("waiting for", "sleep 60 &", (Some(segment.to_owned()), true)),
            ("recovering", "", (None, false)),
        ] {
            let title = format!("postgres: demo: startup {activity} {segment}");
            let _startup = Process::start(&server, &title, script);
            let is_observed = async {
                // The shell may not have started its child yet.
                while server.wanted_segment().await != wanted {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            let observed = tokio::time::timeout(Duration::from_secs(20), is_observed).await;
            assert!(observed.is_ok(), "{title} {script}");
        }
    }

    #[test]
    fn startup_process_is_identified_by_process_title() {
        let title = "postgres: demo: startup recovering 000000010000000000000003\0\0";
        assert!(
            is_startup_process(title)
                && is_startup_process("postgres: startup waiting for 000000020000000000000003")
        );
        assert!(is_startup_process("postgres: demo: startup  \0"));
        assert!(is_startup_process("postgres: startup performing end-of-recovery checkpoint"));
        assert!(
            !is_startup_process("postgres: demo: startup postgres 127.0.0.1(5) idle"),
            "a backend of a role named startup"
        );
        assert!(!is_startup_process("postgres: demo: checkpointer "));
    }

    /// PostgreSQL removes the signal files between restore_command and recovery_end_command.
    #[tokio::test]
    async fn signal_files_identify_which_recovery_command_hangs() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let segment = "000000010000000000000003";
        let title = format!("postgres: demo: startup recovering {segment}");
        let _startup = Process::start(&server, &title, "sleep 60 &");
        assert_eq!(server.startup_activity().await, Some(format!("recovering {segment}")));
        let restores = || server.restore_command_hangs(Duration::ZERO);
        let ends = || server.recovery_end_command_hangs(Duration::ZERO);
        let name = |pid: i32| {
            fs::read_to_string(format!("/proc/{pid}/comm")).expect("the process is running")
        };
        for signal in ["standby.signal", "recovery.signal"] {
            let signal = server.data_dir.join(signal);
            fs::write(&signal, "").expect("written");
            let child = tokio::select! {
                biased;
                _ = ends() => panic!("recovery has not ended"),
                child = restores() => child,
            };
            assert_eq!(name(child), "sleep\n");
            fs::remove_file(&signal).expect("removed");
        }
        let child = tokio::select! {
            biased;
            _ = restores() => panic!("recovery has ended"),
            child = ends() => child,
        };
        assert_eq!(name(child), "sleep\n");
    }

    /// If it were started as a primary before that, the server would write on the previous leader's
    /// timeline. Promise P2.
    #[tokio::test]
    async fn timeline_has_started_once_in_control_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("in archive recovery");
        let control = control.replace("ending loc's timeline: 0", "ending loc's timeline: 3");
        let server = with_programs(dir.path(), &[("pg_controldata", &control)]);
        for (reserved, has_begun) in [(0, false), (3, true), (4, false)] {
            assert_eq!(server.exited_on_new_timeline(reserved).await, Ok(has_begun), "{reserved}");
        }
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        assert_eq!(
            server.exited_on_new_timeline(3).await,
            Ok(false),
            "the server is still a standby"
        );
    }

    /// An archive that delivers one segment after another is not hung, and a PID may be reused.
    #[tokio::test]
    async fn only_same_long_running_process_is_hung() {
        static POLLS: AtomicU64 = AtomicU64::new(0);
        fn find(_: &Server) -> Result<Option<Run>, Problem> {
            Ok(Some((7, POLLS.fetch_add(1, Ordering::SeqCst).min(1))))
        }
        let dir = tempfile::tempdir().expect("a directory");
        let wait_for_hang = Server::example(dir.path()).wait_for_hang(Duration::ZERO, find).await;
        assert_eq!((wait_for_hang, POLLS.load(Ordering::SeqCst)), (7, 3));
    }
}
