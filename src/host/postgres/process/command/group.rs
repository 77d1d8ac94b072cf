//! Watches the process group of a command, and kills the remaining processes when the group leader
//! exits.
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::process::Child;
use tokio::time::{Instant, sleep_until};

use super::output::{Lines, OnLine, Output, Stream};
use crate::postgres::process::pidfd::Hold;

/// Time for which descendants outside the process group may keep the output pipes open. Everything
/// written by then is read, however long that takes.
const PIPES_AFTER_END: Duration = Duration::from_millis(500);

/// A process group that is killed when this value is dropped.
pub(super) struct Group {
    leader: Option<Pid>,
    /// Whether the remaining processes keep running after the leader exits.
    lives_on: bool,
}

impl Group {
    pub(super) fn of(child: &Child, lives_on: bool) -> Group {
        let leader = child.id().and_then(|pid| Pid::from_raw(pid as i32));
        Group { leader, lives_on }
    }

    fn kill(&mut self) {
        if let Some(group) = self.leader.take() {
            let _ = rustix::process::kill_process_group(group, Signal::KILL);
        }
    }

    /// Handles the leader's exit. Call it before the leader is reaped, while the group ID cannot be
    /// reused.
    fn leader_ended(&mut self) {
        match self.lives_on {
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

/// Reads the command's output until the command has exited.
pub(super) async fn watch(
    child: &mut Child,
    group: &mut Group,
    output: &mut Output,
    on_line: OnLine<'_>,
) -> std::io::Result<ExitStatus> {
    let mut stdout = Lines::new(child.stdout.take());
    let mut stderr = Lines::new(child.stderr.take());
    let hold = child.id().and_then(|pid| Hold::open(pid as i32).ok().flatten());
    // Set when the command exits. Further output from its descendants does not extend this
    // deadline.
    let mut closes_at = None;
    let mut is_closed = false;
    while !(stdout.done && stderr.done) {
        let (stream, line) = tokio::select! {
            line = stdout.next(), if !stdout.done => (Stream::Stdout, line?),
            line = stderr.next(), if !stderr.done => (Stream::Stderr, line?),
            () = gone(hold.as_ref()), if closes_at.is_none() => {
                group.leader_ended();
                closes_at = Some(Instant::now() + PIPES_AFTER_END);
                continue;
            }
            () = sleep_until(closes_at.unwrap_or_else(Instant::now)), if closes_at.is_some() && !is_closed => {
                stdout.end_after_present()?;
                stderr.end_after_present()?;
                is_closed = true;
                continue;
            }
        };
        if let Some(line) = line {
            output.take(stream, &line, on_line);
        }
        // A single read may return thousands of lines, and each is scanned for secrets, so yield to
        // other tasks between lines.
        tokio::task::coop::consume_budget().await;
    }
    if closes_at.is_none() && hold.is_some() {
        gone(hold.as_ref()).await;
        group.leader_ended();
    }
    let status = child.wait().await;
    group.leader_ended();
    if group.lives_on {
        // Keep draining the pipes, or the next write would kill a background process with SIGPIPE.
        tokio::spawn(async move { tokio::join!(stdout.drain(), stderr.drain()) });
    }
    status
}

/// Waits until the process exits. Without a handle this never resolves, and the end of the output
/// is used instead.
async fn gone(hold: Option<&Hold>) {
    match hold {
        Some(hold) => hold.ended().await,
        None => std::future::pending().await,
    }
}
