//! The process group of a program, followed until its leader has ended; what is left of it is killed then.
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::process::Child;
use tokio::time::{Instant, sleep_until};

use super::output::{Lines, OnLine, Output, Stream};
use crate::postgres::process::pidfd::Hold;

/// Time that descendants outside of a program's group may keep its output open. What has been written by then is read,
/// however long that takes.
const PIPES_AFTER_END: Duration = Duration::from_millis(500);

/// A process group that is killed when this value is dropped.
pub(super) struct Group {
    leader: Option<Pid>,
    /// What is left of it when its leader has ended lives on.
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

    /// The leader has ended, and is not reaped yet: the group's number is still its own.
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

/// Reads the output of the program until it has ended.
pub(super) async fn watch(
    child: &mut Child,
    group: &mut Group,
    output: &mut Output,
    on_line: OnLine<'_>,
) -> std::io::Result<ExitStatus> {
    let mut stdout = Lines::new(child.stdout.take());
    let mut stderr = Lines::new(child.stderr.take());
    let hold = child.id().and_then(|pid| Hold::open(pid as i32).ok().flatten());
    // Set when the program ends: whatever its descendants say does not move it.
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
        // One read may bring thousands of lines, and each is searched for secrets: other work gets its turn between them.
        tokio::task::coop::consume_budget().await;
    }
    if closes_at.is_none() && hold.is_some() {
        gone(hold.as_ref()).await;
        group.leader_ended();
    }
    let status = child.wait().await;
    group.leader_ended();
    if group.lives_on {
        // Without a reader the next word of a program in the background would end it.
        tokio::spawn(async move { tokio::join!(stdout.drain(), stderr.drain()) });
    }
    status
}

/// Resolves when the process ends; without a hold never: then the end of its output counts.
async fn gone(hold: Option<&Hold>) {
    match hold {
        Some(hold) => hold.ended().await,
        None => std::future::pending().await,
    }
}
