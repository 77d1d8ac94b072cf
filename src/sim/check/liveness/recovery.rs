//! Checks P7: after faults stop, the cluster becomes writable and every replica streams within a
//! bounded time.
use std::fmt;

use crate::check::Checks;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::flow::node::{Node as NodeFlow, State};
use surus_pure::machine::Flow;

/// The longest time in ms that an undisturbed cluster may need to become healthy.
pub(crate) const RECOVERY_MS_MAX: Millis = 150_000;
/// The longest time without a message, in ms, for which a standby still counts as streaming.
const STREAMS_MS: Millis = 2000;

pub enum Missing<'a> {
    /// No server accepts writes.
    Leader,
    /// The first host does not stream from the second.
    Stream(&'a Host, &'a Host),
}

impl fmt::Display for Missing<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Missing::Leader => f.write_str("no server accepts writes"),
            Missing::Stream(host, leader) => {
                write!(f, "{} does not stream from {}", host.name, leader.name)
            }
        }
    }
}

/// Returns the first reason why the cluster is not healthy, or `None` if it is healthy.
pub fn missing(hosts: &[Host], now: Millis) -> Option<Missing<'_>> {
    let Some(leader) = hosts.iter().find(|host| host.postgres.accepts_writes()) else {
        return Some(Missing::Leader);
    };
    let theirs = leader.postgres.cluster()?;
    // The restoring member and the reserve wait for the operator.
    let record = leader.daemon.as_ref().and_then(|daemon| daemon.core.cluster().cutover());
    let is_exempt =
        |host: &Host| host.member.witness || record.is_some_and(|it| it.parks(&host.name));
    for host in hosts.iter().filter(|host| host.at != leader.at && !is_exempt(host)) {
        let is_prefix = host.postgres.cluster().is_some_and(|c| c.wal.is_prefix_of(&theirs.wal));
        if !streams(host, now) || !is_prefix {
            return Some(Missing::Stream(host, leader));
        }
    }
    None
}

/// Returns true if the host's standby has recently received a message from its upstream server.
pub fn streams(host: &Host, now: Millis) -> bool {
    let server = host.postgres.server.as_ref().filter(|server| server.in_recovery);
    server.and_then(|server| server.streamed_at).is_some_and(|at| now < at + STREAMS_MS)
}

/// Checks I-PR-2: a leader whose PostgreSQL starts too slowly steps down only if another can lead.
pub fn another_can_lead(checks: &mut Checks, host: &Host, now: Millis) {
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    let leads = core.filter(|core| core.live_lease(host.clock.at(now)).is_some());
    if leads.is_some_and(|core| !core.another_can_lead()) {
        let name = &host.name;
        let what = format!("leader {name} abandoned its start although no other member can lead");
        checks.violate("P7", what);
    }
}

/// Checks that a daemon exits cleanly only on request, because it is then not restarted.
pub fn check_stop_was_requested(checks: &mut Checks, host: &Host) {
    if host.daemon.as_ref().is_some_and(|daemon| !daemon.requests.stop) {
        checks.violate("P7", format!("the daemon of {} exited without a stop request", host.name));
    }
}

/// Checks that a node forgets its previous upstream after a build, which chooses its own. Otherwise
/// the node would see nothing to do while its server waits for WAL from a different server.
pub fn upstream_is_forgotten(checks: &mut Checks, host: &Host, (from, to): (State, State)) {
    let is_left =
        from == State::Building && matches!(to, State::Inspecting | State::WaitingToRetry);
    let record = is_left.then(|| host.disk.last_record(NodeFlow::ID)).flatten();
    let upstream = record.as_ref().map(|record| &record["knowledge"]["upstream"]);
    if let Some(upstream) = upstream.filter(|upstream| !upstream.is_null()) {
        let name = &host.name;
        checks.violate(
            "P7",
            format!("{name} left a build but still records {upstream} as its upstream server"),
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::engine::rng::Rng;
    use crate::plan::Plan;
    use surus_pure::machine::any::JournalEntry;

    #[test]
    fn upstream_is_remembered_only_if_build_continues() {
        let is_violation = |upstream: Value, to: State| {
            let mut host = Host::new(0, &Plan::quiet(1, 1), &mut Rng::new(1));
            let entry = JournalEntry {
                flow: NodeFlow::ID,
                seq: 2,
                visit: 2,
                from: None,
                to: to.to_string(),
                cause: String::new(),
                value: json!({"knowledge": {"upstream": upstream}}).into(),
            };
            host.disk.journal.insert(NodeFlow::ID, entry);
            let mut checks = Checks::default();
            upstream_is_forgotten(&mut checks, &host, (State::Building, to));
            checks.end_event().is_err()
        };
        let upstream = || json!({"member": "n1"});
        assert!(
            is_violation(upstream(), State::Inspecting)
                && is_violation(upstream(), State::WaitingToRetry)
        );
        assert!(!is_violation(upstream(), State::Rebuilding), "the next build uses the upstream");
        assert!(!is_violation(Value::Null, State::Inspecting));
    }
}
