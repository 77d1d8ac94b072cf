//! Holds a promotion that was requested while the other site accepted writes. The request would
//! otherwise take effect in that site's next failover (P1).
//!
//! The hold is not in the Raft log, because a new kind of entry would prevent a downgrade. Every
//! member repeats the newest [`HoldRecord`] in its reports, and saves a hold in a file. A
//! majority therefore knows of the hold after a restart or a change of the leader.
use super::handover::Token;
use crate::cluster::facts::Facts;
use crate::cluster::facts::promotion_hold::HoldRecord;
use crate::cluster::state::{ClusterState, PromotionOrder};
use crate::config::StandbyCluster;
use crate::problem::{Problem, problem};
use crate::quoting::ctl;

/// Merges what one member learns about the hold from its log, its file and all reports.
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    newest: HoldRecord,
    /// Whether there has been a hold. Otherwise the member reports nothing.
    is_reported: bool,
}

impl Tracker {
    /// Adopts a hold of the configuration with this version, unless it has ended.
    pub(crate) fn hold(&mut self, config_version: u64) {
        self.merge(HoldRecord { config_version, is_held: true });
    }

    fn merge(&mut self, record: HoldRecord) {
        self.newest = self.newest.max(record);
        self.is_reported |= record.is_held;
    }

    /// Ends the hold after a new request for a promotion, and in a state without a plain request.
    pub(crate) fn state_changed(&mut self, cluster: &ClusterState, is_new_request: bool) {
        if is_new_request || !has_plain_request(cluster) {
            self.merge(HoldRecord { config_version: cluster.config_version, is_held: false });
        }
    }

    /// Learns from the report of any member, including this one.
    pub(crate) fn observe(&mut self, cluster: &ClusterState, facts: &Facts) {
        if let Some(record) = facts.derived.promotion_hold {
            self.merge(record);
        }
        self.observe_poll(cluster, facts);
    }

    fn observe_poll(&mut self, cluster: &ClusterState, facts: &Facts) {
        if has_found_primary(cluster, facts) && has_plain_request(cluster) {
            self.hold(cluster.config_version);
        }
    }

    /// Returns the record for this member's next report, which may itself cause a hold.
    pub(crate) fn report(&mut self, cluster: &ClusterState, own: &Facts) -> Option<HoldRecord> {
        self.observe_poll(cluster, own);
        // A daemon's first report can precede the replay of its log.
        let is_sent = self.newest.is_held || self.is_reported && cluster.standby.is_some();
        is_sent.then_some(self.newest)
    }
}

/// Returns true if a promotion is pending that has no token and is not forced.
fn has_plain_request(cluster: &ClusterState) -> bool {
    let Some(standby) = &cluster.standby else { return false };
    let is_plain = standby.order.as_ref().is_none_or(|order| *order == PromotionOrder::default());
    is_plain && super::section(cluster.config.as_ref()).is_none()
}

/// Returns the version of the configuration at which the member with this `report` knows the
/// pending promotion to be held. Only another request can then promote the cluster.
pub fn held_version(cluster: &ClusterState, report: Option<&Facts>) -> Option<u64> {
    let record = report?.derived.promotion_hold?;
    (record.is_held && has_plain_request(cluster)).then_some(record.config_version)
}

/// Returns true if the member with this `report` knows the pending promotion to be held.
pub fn is_held(cluster: &ClusterState, report: Option<&Facts>) -> bool {
    held_version(cluster, report).is_some()
}

/// Returns the handover token of the pending promotion, if it has one.
pub fn awaited_token(cluster: &ClusterState) -> Option<&Token> {
    cluster.standby.as_ref()?.order.as_ref()?.token.as_ref()
}

/// Returns true if a writable server has answered a poll that began after the request. Advancing
/// WAL does not count, because standbys can still receive WAL after the loss of their primary.
fn has_found_primary(cluster: &ClusterState, facts: &Facts) -> bool {
    let Some(poll) = facts.remote.as_deref() else { return false };
    poll.config_version == cluster.config_version
        && (cluster.has_other_primary(poll) || facts.unlisted_primary_responds)
}

/// Describes a held promotion, and what the `leader` currently finds at the other site.
pub(super) fn problem(
    cluster: &ClusterState,
    section: &StandbyCluster,
    leader: Option<&Facts>,
) -> Problem {
    let poll = leader.and_then(|facts| facts.remote.as_deref());
    let activity = leader.and_then(|facts| facts.remote_activity.as_ref());
    let cause = if poll.is_some_and(|poll| cluster.has_other_primary(poll)) {
        format!("the remote {} still accepts writes", section.address())
    } else if let Some(evidence) = activity.and_then(|it| it.evidence_of_writes()) {
        format!("the other site still accepts writes ({evidence})")
    } else {
        String::from("the other site accepted writes after the request")
    };
    problem!("{cause}, so the promotion is held; {}", remedy(section))
}

/// Returns the two ways to end a hold.
pub(crate) fn remedy(section: &StandbyCluster) -> String {
    let hosts: Vec<String> = section.hosts().into_iter().map(|at| at.host).collect();
    let (hosts, port) = (hosts.join(","), section.port.unwrap_or(5432));
    let mut cancel = ctl("demote-cluster").option("--host", hosts).option("--port", port);
    if let Some(slot) = &section.primary_slot_name {
        cancel = cancel.option("--primary-slot-name", slot);
    }
    // The command itself can contain a password.
    let archive = if section.restore_command.is_some() { " with --restore-command" } else { "" };
    format!(
        "to promote this cluster, stop or demote the other site and run `surus ctl \
         promote-cluster` again; to cancel the request, run `{cancel}`{archive}"
    )
}
