//! Findings about the memory of a member's host. A process that waits for memory may miss a lease
//! deadline, and a kernel that runs out of memory kills processes.
use super::{Finding, Severity, warning};

/// The percentage of time stalled on memory at which a host is reported.
const WAITS_MAX: u64 = 10;

/// Memory facts of a node's host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Memory {
    /// Whether a guard is running whose memory is not locked and may be paged out.
    pub guard_is_unlocked: bool,
    /// The percentage of the last five minutes during which all non-idle tasks were stalled on
    /// memory. It is 0 if the kernel does not report it.
    pub waits_percent: u64,
    /// Whether the kernel never refuses an allocation, that is, `vm.overcommit_memory` is 1.
    pub refuses_nothing: bool,
}

pub fn findings(memory: &Memory) -> Vec<Finding> {
    [guard(memory), shortage(memory), overcommit(memory)].into_iter().flatten().collect()
}

fn guard(memory: &Memory) -> Option<Finding> {
    let text = "its guard is not locked in memory: where it has to wait for swap or for a disk, it stops PostgreSQL late";
    let remedy = "LimitMEMLOCK=64M in the daemon's unit, or `ulimit -l 65536` before a start by hand; it counts from \
                  the daemon's next orderly stop and start";
    let found = || Finding::new(Severity::Info, "guard_unlocked", text.into(), remedy);
    memory.guard_is_unlocked.then(found)
}

fn shortage(memory: &Memory) -> Option<Finding> {
    let text = format!(
        "its host is short of memory: for {} % of the time nothing goes on there until something is read back from swap \
         or from a disk, and a lease may be renewed too late",
        memory.waits_percent
    );
    let remedy = "lower shared_buffers, work_mem or max_connections, or move what else runs there; `vmstat 1` shows the \
                  swapping";
    (memory.waits_percent >= WAITS_MAX).then(|| warning("memory_short", text, remedy))
}

/// The kernel's default, 0, refuses allocations that could never be satisfied.
fn overcommit(memory: &Memory) -> Option<Finding> {
    let text = "its kernel refuses no program any memory (vm.overcommit_memory=1), and ends one when there is none left";
    let remedy = "`sysctl vm.overcommit_memory=0`, and the same below /etc/sysctl.d; PostgreSQL's manual says when 2 is \
                  better (Linux Memory Overcommit)";
    let found = || Finding::new(Severity::Info, "overcommit", text.into(), remedy);
    memory.refuses_nothing.then(found)
}
