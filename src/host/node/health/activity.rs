//! Tells a process that is busy from one that is blocked.
use crate::os::procfs;

/// The fields of /proc/PID/stat that count page faults and CPU time. The postmaster incurs page
/// faults after every fork.
const WORK_FIELDS: [usize; 4] = [10, 12, 14, 15];
/// The number of the first field after the name of the process.
const STATE_FIELD: usize = 3;

/// One sample of the scheduling state and the counters of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Activity {
    state: char,
    /// A sum of counters that grows when the process does any work.
    work: u64,
}

impl Activity {
    /// Returns `None` if the process has exited or cannot be inspected. The files that this function
    /// reads do not depend on a disk.
    pub(super) fn of(pid: i32) -> Option<Activity> {
        let text =
            |file| Some(String::from_utf8_lossy(&procfs::read(pid, file).ok()??).to_string());
        // A kernel without I/O accounting has no file `io`.
        Activity::parse(&text("stat")?, &text("io").unwrap_or_default())
    }

    fn parse(stat: &str, io: &str) -> Option<Activity> {
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let counters = WORK_FIELDS.iter().filter_map(|at| fields.get(at - STATE_FIELD).copied());
        let written = io.lines().filter_map(|line| line.strip_prefix("wchar: "));
        let work = counters.chain(written).filter_map(|it| it.parse::<u64>().ok()).sum();
        Some(Activity { state: fields.first()?.chars().next()?, work })
    }

    /// Returns true if the process is running or is only waiting for a CPU.
    pub(super) fn is_runnable(self) -> bool {
        self.state == 'R'
    }

    /// Returns true if a signal or a debugger has stopped the process.
    pub(super) fn is_stopped(self) -> bool {
        matches!(self.state, 'T' | 't')
    }
}

/// Returns true if both samples exist, and the process was unable to work between them.
pub(super) fn was_blocked(before: Option<Activity>, now: Option<Activity>) -> bool {
    before.zip(now).is_some_and(|(before, now)| before.work == now.work && !now.is_runnable())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_blocked_only_without_work_and_without_demand_for_cpu() {
        let sample = |state, faults: u32, written: u32| {
            let stat = format!("7 (a) R b) {state} 1 7 7 0 -1 4194560 {faults} 9 0 0 3 4 0 0 20");
            Activity::parse(&stat, &format!("rchar: 5\nwchar: {written}\n"))
        };
        let before = sample('S', 100, 50);
        assert!(['S', 'D', 'T'].iter().all(|it| was_blocked(before, sample(*it, 100, 50))));
        assert!(!was_blocked(before, sample('R', 100, 50)), "a CPU limit");
        assert!(!was_blocked(before, sample('S', 101, 50)), "a fork");
        assert!(!was_blocked(before, sample('D', 100, 51)), "a slow disk");
        assert!(!was_blocked(before, None) && !was_blocked(None, before));
    }
}
