//! Determines this node's lead. [`surus_pure::suspension::lead`] explains it.
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use super::deadline::Deadline;
use surus_pure::cluster::Millis;
use surus_pure::config::Dynamic;
use surus_pure::consensus::Consensus;
use surus_pure::suspension::lead::{lead_ms, max_connections};

/// The number of CPUs that the daemon and its server may use.
static CPUS: AtomicU64 = AtomicU64::new(1);
/// The server's `max_connections` while another value is pending a restart, and otherwise 0.
static FORMER_SESSIONS: AtomicU64 = AtomicU64::new(0);

/// Records the conditions that can change while the server runs. The number of CPUs respects the
/// affinity mask and the cgroup's quota.
pub(crate) fn record_conditions(former_max_connections: Option<u64>) {
    let cpus = std::thread::available_parallelism().map_or(1, |cpus| cpus.get() as u64);
    CPUS.store(cpus, SeqCst);
    FORMER_SESSIONS.store(former_max_connections.unwrap_or(0), SeqCst);
}

/// Returns the lead under the recorded conditions.
pub(crate) fn current_ms(dynamic: &Dynamic, ttl_ms: Millis) -> Millis {
    let sessions = max_connections(dynamic).max(FORMER_SESSIONS.load(SeqCst));
    lead_ms(sessions, CPUS.load(SeqCst), ttl_ms)
}

/// Passes the lead for the next deadline to an armed guard, and returns it in ms.
pub(crate) fn update(shared: &Deadline, core: &Consensus) -> Millis {
    let lead_ms = current_ms(core.dynamic(), core.renewal_ttl_ms());
    shared.guard.iter().for_each(|guard| guard.page.lead_ms.store(lead_ms, SeqCst));
    lead_ms
}
