//! Watches a command's process group, and kills the remaining processes when its leader exits.
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::process::Child;
use tokio::time::{Instant, sleep_until};

use super::output::{Lines, OnLine, Output, Stream};
use crate::postgres::process::pidfd::ProcessHandle;
use crate::progress::INTERVAL;
use crate::progress::commands::RunningCommand;

/// Time for which descendants outside the process group may keep the output pipes open. Everything
/// written by then is read, however long that takes.
const PIPE_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// A process group that is killed when this value is dropped.
pub(super) struct Group {
    leader: Option<Pid>,
    /// Whether the remaining processes keep running after the leader exits.
    outlives_leader: bool,
}

impl Group {
    pub(super) fn of(child: &Child, outlives_leader: bool) -> Group {
        let leader = child.id().and_then(|pid| Pid::from_raw(pid as i32));
        Group { leader, outlives_leader }
    }

    fn kill(&mut self) {
        if let Some(group) = self.leader.take() {
            let _ = rustix::process::kill_process_group(group, Signal::KILL);
        }
    }

    /// Handles the leader's exit. Call it before reaping, while the group ID cannot be reused.
    fn on_leader_exit(&mut self) {
        match self.outlives_leader {
            true => self.leader = None,
            false => self.kill(),
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Reads the command's output until the command has exited. `reported` receives the last lines.
pub(super) async fn watch(
    child: &mut Child,
    group: &mut Group,
    output: &mut Output,
    on_line: OnLine<'_>,
    reported: Option<&RunningCommand>,
) -> std::io::Result<ExitStatus> {
    let mut stdout = Lines::new(child.stdout.take());
    let mut stderr = Lines::new(child.stderr.take());
    let handle = child.id().and_then(|pid| ProcessHandle::open(pid as i32).ok().flatten());
    // Set when the command exits. Output from its descendants does not extend this deadline.
    let mut closes_at = None;
    let mut is_closed = false;
    let mut reports_at = Instant::now() + INTERVAL;
    while !(stdout.done && stderr.done) {
        let (stream, line) = tokio::select! {
            line = stdout.next(), if !stdout.done => (Stream::Stdout, line?),
            line = stderr.next(), if !stderr.done => (Stream::Stderr, line?),
            () = sleep_until(reports_at), if reported.is_some() => {
                output.last_lines.set_unfinished([stdout.unfinished(), stderr.unfinished()]);
                report(output, reported);
                reports_at = Instant::now() + INTERVAL;
                continue;
            }
            () = wait_for_exit(handle.as_ref()), if closes_at.is_none() => {
                group.on_leader_exit();
                closes_at = Some(Instant::now() + PIPE_GRACE_PERIOD);
                continue;
            }
            () = sleep_until(closes_at.unwrap_or_else(Instant::now)), if closes_at.is_some() && !is_closed => {
                stdout.stop_after_pending()?;
                stderr.stop_after_pending()?;
                is_closed = true;
                continue;
            }
        };
        if let Some(line) = line {
            output.take(stream, &line, on_line);
        }
        // A read may return thousands of lines, each scanned for secrets, so yield between lines.
        tokio::task::coop::consume_budget().await;
    }
    // A command can close its output and keep running.
    output.last_lines.unfinished.clear();
    report(output, reported);
    if closes_at.is_none() && handle.is_some() {
        wait_for_exit(handle.as_ref()).await;
        group.on_leader_exit();
    }
    let status = child.wait().await;
    group.on_leader_exit();
    if group.outlives_leader {
        // Keep draining the pipes, or the next write would kill a background process with SIGPIPE.
        tokio::spawn(async move { tokio::join!(stdout.drain(), stderr.drain()) });
    }
    status
}

fn report(output: &Output, reported: Option<&RunningCommand>) {
    if let Some(command) = reported {
        command.set_last_lines(output.last_lines.shown());
    }
}

/// Waits until the process exits. Without a handle this never resolves, and the end of the output
/// is used instead.
async fn wait_for_exit(handle: Option<&ProcessHandle>) {
    match handle {
        Some(handle) => handle.exited().await,
        None => std::future::pending().await,
    }
}
