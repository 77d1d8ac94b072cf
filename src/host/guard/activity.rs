//! Finds the backends that compete with the guard for the CPU, so that it can halt them first.
//!
//! An unprivileged guard gets no more CPU time than one active backend. If it halted thousands of
//! idle backends first, the active ones could commit for seconds after the deadline (P1). Reading
//! the CPU time of a process does not wake it, and takes about a quarter as long as halting it.
use rustix::process::Pid;

use super::scan::Scan;
use surus_pure::cluster::Millis;

/// The time in ms before the deadline at which the sample is taken.
const SAMPLE_AHEAD_MS: Millis = 2_000;
/// The size of the table. An idle process that shares its entry with another one appears active.
const ENTRIES: usize = 1 << 14;

/// A sample of the CPU times of the postmaster's children.
pub(super) struct Activity {
    cpu_times: Vec<u32>,
    is_sampled: bool,
}

impl Activity {
    /// Only this function allocates.
    pub(super) fn new() -> Activity {
        // A table of zeros would get its pages only at the first sample.
        Activity { cpu_times: vec![u32::MAX; ENTRIES], is_sampled: false }
    }

    /// Takes one sample when the deadline comes near. Returns false if there was nothing to do.
    pub(super) fn prepare(&mut self, scan: &Scan, postmaster: Pid, remaining_ms: Millis) -> bool {
        let is_near = remaining_ms <= SAMPLE_AHEAD_MS;
        let is_due = is_near && !self.is_sampled;
        self.is_sampled = is_near;
        if is_due {
            scan.visit_children(postmaster, |pid| self.cpu_times[entry(pid)] = cpu_time(pid));
        }
        is_due
    }

    /// Calls `each` for the children that have run since the sample, and discards the sample. The
    /// result only suggests an order, so the caller must then visit all children.
    pub(super) fn visit_active(&mut self, scan: &Scan, postmaster: Pid, mut each: impl FnMut(Pid)) {
        if !std::mem::take(&mut self.is_sampled) {
            return;
        }
        scan.visit_children(postmaster, |pid| {
            if self.cpu_times[entry(pid)] != cpu_time(pid) {
                each(pid);
            }
        });
    }
}

fn entry(pid: Pid) -> usize {
    pid.as_raw_nonzero().get().unsigned_abs() as usize % ENTRIES
}

/// Returns the nanoseconds within the current second of the CPU time, or 0 if the process is gone.
fn cpu_time(pid: Pid) -> u32 {
    // Linux derives the clock's ID from the PID. clock_getcpuclockid(3) returns the same ID, but
    // checks it with another system call.
    let clock = !pid.as_raw_nonzero().get() << 3 | 2;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer refers to a local variable.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    time.tv_nsec as u32
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    use super::*;
    use crate::guard::shared_page::PATH_BYTES_MAX;

    #[test]
    fn only_children_that_ran_since_the_sample_are_active() {
        // The first child is stopped. The second one answers each line with its PID.
        let script = "$| = 1; $idle = fork || do { kill STOP => $$; exit }; waitpid $idle, 2; \
                      fork || do { print qq($$\\n) while <STDIN>; exit }; wait; kill KILL => $idle";
        let mut perl = Command::new("perl");
        perl.args(["-e", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut parent = perl.spawn().expect("perl runs");
        let mut input = parent.stdin.take().expect("the input is piped");
        let mut lines = BufReader::new(parent.stdout.take().expect("the output is piped")).lines();
        let mut ask = || {
            writeln!(input).expect("the child reads");
            lines.next().and_then(|line| Pid::from_raw(line.ok()?.parse().ok()?)).expect("a PID")
        };
        let scan = Scan::new([0; PATH_BYTES_MAX], 0).expect("/proc is mounted");
        let (mut activity, postmaster) = (Activity::new(), Pid::from_child(&parent));
        ask();
        let samples = [2_001, 2_000, 1_000].map(|ms| activity.prepare(&scan, postmaster, ms));
        assert_eq!(samples, [false, true, false]);
        let (busy, mut active) = (ask(), Vec::new());
        // The kernel adds the CPU time of a running process only at a tick or when it sleeps.
        for _ in 0..1_000 {
            ask();
        }
        activity.visit_active(&scan, postmaster, |pid| active.push(pid));
        assert_eq!(active, [busy]);
        drop(input);
        parent.wait().expect("perl exits when its input is closed");
    }
}
