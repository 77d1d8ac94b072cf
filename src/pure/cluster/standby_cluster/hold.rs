//! Holds a promotion that was requested while the other site accepted writes. The request would
//! otherwise take effect in that site's next failover (P1).
//!
//! The arbiter stores the hold as a request whose token no cluster can reach. Every version
//! therefore honors it, and replaces it with the next request or the restored section.
use super::handover::Token;
use crate::cluster::facts::{FactAdditions, Facts};
use crate::cluster::state::command::Command;
use crate::cluster::state::{ClusterState, Order};
use crate::config::StandbyCluster;
use crate::problem::{Problem, problem};

/// The system identifier in the token of a held promotion. It is stored in the Raft log. The token
/// of an operator has only digits in its place.
const HELD: &str = "held";

/// Returns true if `order` is the record of a held promotion.
pub fn is_hold(order: &Order) -> bool {
    order.token.as_ref().is_some_and(|token| token.system_identifier == HELD)
}

fn order(cluster: &ClusterState) -> Option<&Order> {
    cluster.standby.as_ref()?.order.as_ref()
}

/// Returns true if only another request can promote this standby cluster.
pub fn is_held(cluster: &ClusterState) -> bool {
    order(cluster).is_some_and(is_hold)
}

/// Returns the handover token of the pending promotion, if it has one.
pub fn awaited_token(cluster: &ClusterState) -> Option<&Token> {
    order(cluster).filter(|order| !is_hold(order))?.token.as_ref()
}

/// Returns the command that holds the pending promotion, if one of the `reports` calls for it.
///
/// The command has no precondition. It must directly follow the last entry that `cluster` has
/// applied, because it would otherwise replace a newer request.
pub(crate) fn due_command<'a>(
    cluster: &ClusterState,
    mut reports: impl Iterator<Item = &'a Facts>,
) -> Option<Command> {
    let standby = cluster.standby.as_ref()?;
    let is_plain = standby.order.as_ref().is_none_or(|order| *order == Order::default());
    let is_requested = super::section(cluster.config.as_ref()).is_none();
    if !is_requested || !is_plain || !reports.any(|facts| has_found_primary(cluster, facts)) {
        return None;
    }
    let token = Token { system_identifier: HELD.into(), ..Token::default() };
    let order = Order { token: Some(token), even_if_remote_writes: false };
    Some(Command::PromoteCluster { order })
}

/// Returns true if a writable server has answered a poll that began after the request. Advancing
/// WAL does not count, because standbys can still receive WAL after the loss of their primary.
fn has_found_primary(cluster: &ClusterState, facts: &Facts) -> bool {
    let Some(poll) = facts.remote.as_deref() else { return false };
    poll.config_version == cluster.config_version
        && (cluster.has_other_primary(poll) || FactAdditions::of(facts).unlisted_primary_responds)
}

/// Describes a held promotion, and what the `leader` currently finds at the other site.
pub(super) fn problem(
    cluster: &ClusterState,
    section: &StandbyCluster,
    leader: Option<&Facts>,
) -> Problem {
    let poll = leader.and_then(|facts| facts.remote.as_deref());
    let activity = leader.and_then(|facts| FactAdditions::of(facts).remote_activity.as_ref());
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
    let mut cancel = format!("surus ctl demote-cluster --host {hosts} --port {port}");
    if let Some(slot) = &section.primary_slot_name {
        cancel += &format!(" --primary-slot-name {slot}");
    }
    // The command itself can contain a password.
    let archive = if section.restore_command.is_some() { " with --restore-command" } else { "" };
    format!(
        "to promote this cluster, stop or demote the other site and run `surus ctl \
         promote-cluster` again; to cancel the request, run `{cancel}`{archive}"
    )
}
