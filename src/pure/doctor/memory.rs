//! Findings about the memory of a member's host. A process that waits for memory may miss a lease
//! deadline, and a kernel that runs out of memory kills processes.
use super::{Finding, Severity, warning};

/// The percentage of time stalled on memory at which a host is reported.
const STALL_PERCENT_MAX: u64 = 10;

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
    let text = "the guard is not locked in memory: if it has to wait for swap or a disk, it will stop \
         PostgreSQL late";
    let remedy = "set LimitMEMLOCK=64M in the daemon's unit, or run `ulimit -l 65536` before starting it \
         manually; the change takes effect after the next clean stop and start of the daemon";
    let found = || Finding::new(Severity::Info, "guard_unlocked", text.into(), remedy);
    memory.guard_is_unlocked.then(found)
}

fn shortage(memory: &Memory) -> Option<Finding> {
    let text = format!(
        "the host is low on memory: for {} % of the time all tasks are stalled reading from swap \
         or disk, so a lease may be renewed too late",
        memory.waits_percent
    );
    let remedy = "lower shared_buffers, work_mem or max_connections, or move other workloads off the host; \
         `vmstat 1` shows swap activity";
    (memory.waits_percent >= STALL_PERCENT_MAX).then(|| warning("memory_short", text, remedy))
}

/// The kernel's default, 0, refuses allocations that could never be satisfied.
fn overcommit(memory: &Memory) -> Option<Finding> {
    let text = "the kernel never refuses a memory allocation (vm.overcommit_memory=1) and kills a \
         process when memory runs out";
    let remedy = "run `sysctl vm.overcommit_memory=0` and persist the setting in /etc/sysctl.d; the \
         PostgreSQL manual explains when 2 is better (Linux Memory Overcommit)";
    let found = || Finding::new(Severity::Info, "overcommit", text.into(), remedy);
    memory.refuses_nothing.then(found)
}
