//! Reads this host's memory state from the kernel, for `doctor`.
use std::fs;

use surus_pure::doctor::Memory;

/// Returns the memory state. `guard` is the PID of the node's guard, if it has one.
pub fn read_memory_facts(guard: Option<u32>) -> Memory {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let status = guard.map(|pid| read(&format!("/proc/{pid}/status"))).unwrap_or_default();
    Memory {
        guard_is_unlocked: has_no_locked_memory(&status),
        waits_percent: waits_percent(&read("/proc/pressure/memory")).unwrap_or_default(),
        refuses_nothing: read("/proc/sys/vm/overcommit_memory").trim() == "1",
    }
}

/// Returns true if the contents of /proc/PID/status show no locked memory.
fn has_no_locked_memory(status: &str) -> bool {
    status.lines().any(|line| {
        let locked = line.strip_prefix("VmLck:");
        locked.is_some_and(|size| size.trim() == "0 kB")
    })
}

/// Returns the percentage of time in which all processes were stalled on memory, from the contents
/// of /proc/pressure/memory. Some kernels lack that file.
fn waits_percent(pressure: &str) -> Option<u64> {
    let line = pressure.lines().find_map(|line| line.strip_prefix("full "))?;
    let average = line.split_whitespace().find_map(|word| word.strip_prefix("avg300="))?;
    average.split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;
    use crate::guard::Guard;
    use crate::node::diagnostics::host;
    use crate::node::testing::FakeNode;
    use crate::os::clock;

    /// Spec: CON-18.
    #[actix::test]
    async fn guard_without_locked_memory_is_detected() {
        let node = FakeNode::new("");
        let is_unlocked =
            async || host::collect_host_facts(&node.context).await.memory.guard_is_unlocked;
        assert!(!is_unlocked().await, "there is no guard");
        // The test process stands in for the guard.
        let guard = Rc::new(Guard::without_process(1, clock::now() + 60_000));
        *node.context.guarding.process.borrow_mut() = Some(guard);
        assert!(is_unlocked().await);
        assert!(!has_no_locked_memory(
            "VmSize:\t   27196 kB\nVmLck:\t   27164 kB\nVmPin:\t       0 kB\n"
        ));
    }

    #[test]
    fn full_memory_pressure_is_parsed() {
        let some = "some avg10=90.01 avg60=80.02 avg300=70.03 total=9\n";
        let full = "full avg10=4.46 avg60=3.40 avg300=12.58 total=5\n";
        assert_eq!(waits_percent(&[some, full].concat()), Some(12));
        assert_eq!(waits_percent(""), None);
    }
}
