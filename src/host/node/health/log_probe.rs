//! Detects a logging collector that no longer reads its pipe, so that every session that logs hangs.
//! Surus's own sessions log nothing and keep working.
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::rc::Rc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::node::NodeContext;
use crate::node::health::activity::{Activity, was_blocked};
use crate::node::health::detector::{Detector, REPEAT};
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::{self, blocking};
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::problem::Problem;

/// Inspects the pipe while PostgreSQL is running, without writing to it.
#[derive(Default)]
pub(crate) struct LogProbe {
    detector: Detector,
    /// The collector's last sample, while the pipe is full.
    collector: Option<Activity>,
}

impl Task for LogProbe {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(REPEAT)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let postmaster = context.server()?.held.alive().map(|held| held.pid);
        // A pipe that cannot be inspected is no symptom.
        let collector = match postmaster.filter(|pid| is_output_full(*pid).unwrap_or(false)) {
            Some(pid) => blocking(move || collector_of(pid).and_then(Activity::of)).await?,
            None => None,
        };
        match was_blocked(std::mem::replace(&mut self.collector, collector), collector) {
            true => self.detector.record(context, Symptom::LogHangs, ""),
            false => self.detector.clear(context),
        }
        Ok(())
    }
}

/// Returns true if the standard error of the process is a pipe without free space.
fn is_output_full(pid: i32) -> io::Result<bool> {
    let path = format!("/proc/{pid}/fd/2");
    // Opening a file could block on its disk.
    if !fs::read_link(&path)?.to_string_lossy().starts_with("pipe:") {
        return Ok(false);
    }
    let pipe = OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let no_wait = Timespec { tv_sec: 0, tv_nsec: 0 };
    Ok(poll(&mut [PollFd::new(&pipe, PollFlags::OUT)], Some(&no_wait))? == 0)
}

/// Returns the postmaster's logging collector. Without one, the pipe leads to the log relay and
/// never blocks a session. This call blocks.
fn collector_of(postmaster: i32) -> Option<i32> {
    let is_child = |pid: &i32| procfs::parent(*pid) == Ok(Some(postmaster));
    procfs::pids().ok()?.into_iter().filter(is_child).find(|pid| {
        let title = procfs::read(*pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title);
        title.split('\0').next().is_some_and(|it| it.trim_end().ends_with(": logger"))
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::process::CommandExt;
    use std::process::{Child, Command, Stdio};

    use rustix::fs::{OFlags, fcntl_setfl};

    use super::*;

    fn start(title: &str, stderr: impl Into<Stdio>) -> Child {
        let mut command = Command::new("sh");
        command.arg0(title).stdin(Stdio::piped()).stderr(stderr).spawn().expect("sh starts")
    }

    #[test]
    fn only_a_pipe_without_space_is_full() {
        let (mut reader, mut writer) = io::pipe().expect("a pipe");
        let mut child = start("sh", writer.try_clone().expect("a descriptor"));
        let is_full = || is_output_full(child.id() as i32).expect("the process can be inspected");
        assert!(!is_full());
        fcntl_setfl(&writer, OFlags::NONBLOCK).expect("a flag");
        while writer.write(&[0; 4096]).is_ok() {}
        assert!(is_full());
        reader.read_exact(&mut [0; 4096]).expect("the pipe has data");
        assert!(!is_full());
        child.wait().expect("sh exits when its input is closed");
    }

    #[test]
    fn session_of_a_user_named_logger_is_not_the_collector() {
        for (title, is_collector) in
            [("postgres: demo: logger ", true), ("postgres: demo: logger app [local] idle", false)]
        {
            let mut child = start(title, Stdio::piped());
            // The title is set when the shell has run a command.
            child.stdin.as_mut().expect("a pipe").write_all(b"echo >&2\n").expect("written");
            child.stderr.as_mut().expect("a pipe").read_exact(&mut [0]).expect("a line");
            let found = collector_of(std::process::id() as i32);
            assert_eq!(found, is_collector.then_some(child.id() as i32));
            child.wait().expect("sh exits when its input is closed");
        }
    }
}
