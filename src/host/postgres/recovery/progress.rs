//! Measures the progress of a recovery, including the work before and after the replay of WAL.
//!
//! PostgreSQL reports a position only during replay, and only once per segment until it accepts
//! connections. The processes are therefore observed as well. A startup process that waits for WAL
//! rereads the last page at every attempt, so its work does not count while it waits.
use std::cell::Cell;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::os::activity::transferred_bytes;
use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::process::backends::ServerProcess;
use crate::progress::{self, RunningStep};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::progress::{Measure, Share, Step};
use surus_pure::node::standby::catch_up::segment_in;
use surus_pure::postgres::format::process_title::{is_checkpointer, is_startup_process};
use surus_pure::postgres::wal::DEFAULT_SEGMENT_BYTES;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

pub(crate) const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// The units in which I/O and system time count. A process that only handles signals or sleeps in
/// a loop needs many minutes for one unit.
const PAGE_BYTES: u64 = 8192;
const SYSTEM_TICKS: u64 = 10;
/// The indexes of `state` and `stime` among the fields of /proc/PID/stat that follow the name.
const STATE_INDEX: usize = 0;
const SYSTEM_TIME_INDEX: usize = 12;

/// A recovery or a promotion as a running step.
pub(crate) struct Recovery {
    pub(crate) step: RunningStep,
    /// The first observed position.
    origin: Cell<Option<Lsn>>,
    /// The size of a segment, and the position at which the server should accept connections.
    goal: Cell<Option<(u64, Lsn)>>,
}

impl Recovery {
    pub(crate) fn begin(step: Step) -> Recovery {
        Recovery { step: RunningStep::begin(step), origin: Cell::new(None), goal: Cell::new(None) }
    }

    /// Awaits `work`, which promotes `server`. `sql` returns the latest facts.
    ///
    /// # Errors
    /// Returns the error of `work`, or an error if there is no progress for `standstill_ms`.
    pub(crate) async fn supervise<T>(
        &self,
        (server, sql): (&Server, impl Fn() -> Option<SqlFacts>),
        standstill_ms: Millis,
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let limits = (MEASURE_INTERVAL, Duration::from_millis(standstill_ms));
        let measure = async || self.measure(server, sql()).await;
        let supervised = self.step.supervise(limits, measure, work).await;
        supervised
            .map_err(|stall| problem!("{stall}; see {}", server.log().log_path().display()))?
    }

    pub(crate) async fn measure(&self, server: &Server, sql: Option<SqlFacts>) -> Measure {
        let sample = server.sample_recovery().await;
        let replay = match (sql.filter(|sql| sql.in_recovery), &sample) {
            (Some(sql), _) => Some((sql.replay_lsn, sql.position())),
            (None, Some(sample)) => self.replay_by_title(server, &sample.title).await,
            (None, None) => None,
        };
        let share = replay.map(|(position, end)| {
            let origin = self.origin.get().map_or(position, |origin| origin.min(position));
            self.origin.set(Some(origin));
            Share { done: position.since(origin), total: end.max(position).since(origin) }
        });
        Measure { work: sample.map(|sample| sample.work).or_else(work_of_shutdown), share }
    }

    /// Returns the start of the segment that is being replayed, and the end of the recovery.
    async fn replay_by_title(&self, server: &Server, title: &str) -> Option<(Lsn, Lsn)> {
        segment_in(title, DEFAULT_SEGMENT_BYTES)?;
        if self.goal.get().is_none() {
            let control = server.control().await.or_unknown("read the control file")?;
            let end = match control.min_recovery_end {
                Lsn(0) => server.end_of_segments().await.ok()??,
                consistent => consistent,
            };
            self.goal.set(Some((control.wal_segment_bytes, end)));
        }
        let (segment_bytes, end) = self.goal.get()?;
        Some((segment_in(title, segment_bytes)?, end))
    }
}

/// Returns a growing number while a promotion restarts the server. A shutdown detects its own
/// standstill.
fn work_of_shutdown() -> Option<u64> {
    let inner = progress::current()?;
    (inner.step == Step::Shutdown).then_some(inner.elapsed_s)
}

/// One observation of the processes of a recovery.
pub(crate) struct Sample {
    /// The title of the startup process.
    title: String,
    /// A number that changes when the recovery has done work.
    work: u64,
}

impl Server {
    /// Returns `None` if no startup process was found.
    pub(crate) async fn sample_recovery(&self) -> Option<Sample> {
        let server = self.clone();
        let scan =
            move || sample(&server.postmaster().place(None).ok()?.processes().ok()?, is_waiting);
        blocking(scan).await.ok()?
    }
}

fn sample(processes: &[ServerProcess], is_waiting: fn(i32) -> bool) -> Option<Sample> {
    let startup = processes.iter().find(|process| is_startup_process(&process.title))?;
    let title = startup.title.trim_end_matches(['\0', ' ']).to_owned();
    // The startup process also waits while the checkpointer writes the end-of-recovery checkpoint.
    let worker = match is_waiting(startup.pid) {
        true => processes.iter().find(|process| is_checkpointer(&process.title)),
        false => Some(startup),
    };
    let mut hasher = DefaultHasher::new();
    segment_in(&title, DEFAULT_SEGMENT_BYTES).map(|start| start.0).hash(&mut hasher);
    if let Some(&ServerProcess { pid, .. }) = worker {
        transferred_bytes([pid]).map(|bytes| bytes / PAGE_BYTES).hash(&mut hasher);
        // Flushing and removing files transfers no bytes.
        let system_ticks: Option<u64> = stat_field(pid, SYSTEM_TIME_INDEX);
        (open_files(pid), system_ticks.map(|ticks| ticks / SYSTEM_TICKS)).hash(&mut hasher);
    }
    Some(Sample { title, work: hasher.finish() })
}

/// Returns true if the process sleeps on its latch or waits for a command. Source: proc_pid_wchan(5).
fn is_waiting(pid: i32) -> bool {
    let function = read(pid, "wchan").ok().flatten().unwrap_or_default();
    is_waiting_in(pid, &String::from_utf8_lossy(&function))
}

/// Some kernels never name the `function`. Any interruptible sleep then counts as waiting, because
/// a process that waits for a disk is uninterruptible.
fn is_waiting_in(pid: i32, function: &str) -> bool {
    match function.trim() {
        "" | "0" => stat_field::<char>(pid, STATE_INDEX) == Some('S'),
        _ => ["ep_poll", "epoll", "do_wait", "wait4"].iter().any(|name| function.contains(name)),
    }
}

fn open_files(pid: i32) -> BTreeSet<PathBuf> {
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|entry| std::fs::read_link(entry.path()).ok()).collect()
}

fn stat_field<T: std::str::FromStr>(pid: i32, index: usize) -> Option<T> {
    let stat = String::from_utf8(read(pid, "stat").ok()??).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(index)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    const TITLE: &str = "postgres: demo: startup recovering 000000010000000000000003";

    /// Returns true if the sample of a shell that runs `script` differs after it has read a line.
    /// The script must print a line before each read.
    fn is_progress(script: &str, title: &str) -> bool {
        use std::io::{BufRead, BufReader, Write};
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().expect("the shell starts");
        let mut lines = BufReader::new(shell.stdout.take().expect("a pipe")).lines();
        let pid = shell.id() as i32;
        let mut work = |title: &str| {
            lines.next().expect("the shell is running").expect("a line");
            let process = ServerProcess { pid, backend: true, title: title.into() };
            sample(&[process], |_| false).expect("the startup process is found").work
        };
        let before = work(TITLE);
        writeln!(shell.stdin.as_ref().expect("a pipe")).expect("written");
        let after = work(title);
        shell.wait().expect("the shell exits at the end of its input");
        before != after
    }

    /// Promise P9.
    #[test]
    fn pages_files_and_segments_count_as_work() {
        let script = |work: &str| format!("echo; read line; {work}; echo; read line");
        assert!(!is_progress(&script(":"), TITLE));
        assert!(is_progress(&script("printf %20000s x >/dev/null"), TITLE));
        assert!(is_progress(&script("exec 5</proc/version"), TITLE), "the next file is flushed");
        assert!(is_progress(&script(":"), &TITLE.replace("03", "04")));
        let retry = "postgres: demo: startup waiting for 000000020000000000000003";
        assert!(!is_progress(&script(":"), retry), "the same segment is tried on another timeline");
    }

    /// Debian 11's kernel reports 0 for every process, and a kernel without symbols has no `wchan`.
    #[test]
    fn state_decides_if_kernel_names_no_function() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat starts");
        let sleeping = child.id() as i32;
        while stat_field::<char>(sleeping, STATE_INDEX).expect("cat is running") != 'S' {
            std::thread::sleep(Duration::from_millis(5));
        }
        let running = rustix::thread::gettid().as_raw_nonzero().get();
        for unnamed in ["0", ""] {
            assert_eq!([sleeping, running].map(|pid| is_waiting_in(pid, unnamed)), [true, false]);
        }
        assert!(is_waiting_in(sleeping, "do_epoll_wait"));
        assert!(!is_waiting_in(sleeping, "request_wait_answer"), "a read from FUSE is work");
        child.wait().expect("cat exits at the end of its input");
    }

    #[tokio::test]
    async fn share_is_counted_from_first_position_to_end_of_wal() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, recovery) = (Server::example(dir.path()), Recovery::begin(Step::Promotion));
        for (replayed, done) in [(100, 0), (400, 300)] {
            let (receive_lsn, replay_lsn) = (Lsn(900), Lsn(replayed));
            let sql = SqlFacts { in_recovery: true, receive_lsn, replay_lsn, ..Default::default() };
            let measure = recovery.measure(&server, Some(sql)).await;
            assert_eq!(measure.share, Some(Share { done, total: 800 }));
        }
    }
}
