//! Checks a node's description when it joins, and whenever a start or a reload changes it, so that
//! a mistake in one configuration file cannot take another member out of service.
use crate::cluster::facts::Facts;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::{Millis, RaftId};
use crate::config::{HostPort, is_loopback};
use crate::consensus::context::Context;
use crate::consensus::raft::encoding::check_depth;
use crate::postgres::slot::names_collide;
use crate::problem::{Problem, problem};
use crate::view::View;

/// Maximum size of a description, in bytes of JSON. The entry that records it must fit into one
/// message, and the description remains in every snapshot.
const MEMBER_BYTES_MAX: usize = 64 * 1024;

/// The time in ms for which a conflict must persist while an arbiter is known. A member that was
/// down needs this time to update its copy of the state and to receive the other members' reports.
const CONFIRMATION_MS: Millis = 5000;

/// Checks that the description fits into a Raft log entry.
pub(super) fn check_size(member: &Member) -> Result<(), Problem> {
    let json = serde_json::to_vec(member).unwrap_or_default();
    let bytes = json.len();
    if bytes > MEMBER_BYTES_MAX {
        return Err(problem!(
            "the description of a node is {bytes} bytes, but the limit is {MEMBER_BYTES_MAX}; \
             shorten its name, addresses and tags"
        ));
    }
    check_depth(&json)
}

/// Checks that the member `id` may change its description to `member`. Values that the cluster has
/// already recorded are accepted. `report_of` returns the current report of a running member.
///
/// # Errors
/// Returns the conflict and its remedy.
pub fn check_change<'a>(
    cluster: &ClusterState,
    (id, member): (RaftId, &Member),
    report_of: impl Fn(RaftId) -> Option<&'a Facts>,
) -> Result<(), Problem> {
    check_against(cluster, (id, member), |other| uses_recorded_addresses(report_of(other)))
}

fn check_against(
    cluster: &ClusterState,
    (id, member): (RaftId, &Member),
    is_in_use: impl Fn(RaftId) -> bool,
) -> Result<(), Problem> {
    let Some(known) = cluster.members.get(&id) else { return Ok(()) };
    check_size(member)?;
    cluster.check_capacity_for_change(known, member)?;
    if let Some(owner) = name_owner(cluster, id, &member.name) {
        return Err(problem!(
            "the name {} conflicts with the member {} at {}; this node is the member {}, so \
             restore that name in its configuration file or choose an unused one",
            member.name,
            owner.name,
            owner.raft_addr,
            known.name
        ));
    }
    check_addresses(cluster, (id, member), is_in_use)
}

/// Returns the other member that prevents the member `id` from changing its name to `name`. A node
/// that returned under a new ID shares its recorded name with its old ID, which is no conflict.
pub(crate) fn name_owner<'a>(
    cluster: &'a ClusterState,
    id: RaftId,
    name: &str,
) -> Option<&'a Member> {
    cluster.name_of(id).filter(|known| *known != name)?;
    let mut others = cluster.members.iter().filter(|(other, _)| **other != id);
    others.find_map(|(_, other)| names_collide(&other.name, name).then_some(other))
}

/// Returns true if a member with this report runs at its recorded addresses. The addresses of a
/// member that is down or is moving may have been reassigned.
pub(super) fn uses_recorded_addresses(report: Option<&Facts>) -> bool {
    report.is_some_and(|facts| !facts.derived.has_outdated_record)
}

/// Checks that no new address of the node `id` belongs to a member for which `is_in_use` is true.
/// Replication and operators' requests would otherwise reach the wrong member.
pub(super) fn check_addresses(
    cluster: &ClusterState,
    (id, member): (RaftId, &Member),
    is_in_use: impl Fn(RaftId) -> bool,
) -> Result<(), Problem> {
    const KEYS: [&str; 3] =
        ["raft.self_addr", "restapi.connect_address", "postgresql.connect_address"];
    let (wanted, known) = (addresses(member), cluster.members.get(&id).map(addresses));
    // A loopback address identifies a node only if the whole cluster runs on one host.
    let is_one_host = wanted[0].as_ref().is_some_and(|raft| is_loopback(&raft.host));
    for (index, (key, address)) in KEYS.into_iter().zip(&wanted).enumerate() {
        let Some(address) = address else { continue };
        let is_listed =
            |all: &[Option<HostPort>; 3]| all[index].as_ref().is_some_and(|it| it.is_same(address));
        if known.as_ref().is_some_and(is_listed) || is_loopback(&address.host) && !is_one_host {
            continue;
        }
        let mut others = cluster.members.iter().filter(|(other, _)| **other != id);
        let owner = others.find(|(other, it)| is_listed(&addresses(it)) && is_in_use(**other));
        if let Some((_, owner)) = owner {
            return Err(problem!(
                "{key} of {} is {address}, which the running member {} uses; set it to an address \
                 of the node itself",
                member.name,
                owner.name
            ));
        }
    }
    Ok(())
}

/// Returns the member's Raft, REST and PostgreSQL addresses.
fn addresses(member: &Member) -> [Option<HostPort>; 3] {
    let raft = HostPort::parse(&member.raft_addr, 2380).ok();
    [raft, HostPort::of_url(&member.api_url, 8008), member.host_port()]
}

/// Returns true once the cluster has accepted the name of a renamed member. Until then the member
/// must neither report nor start PostgreSQL, which would use the slot and the synchronous role of
/// whichever member has that name.
pub fn is_name_recorded(view: &View) -> bool {
    !view.is_returning && view.cluster.name_of(view.own_id) == Some(view.own_name.as_str())
}

/// The result of checking this node's changed description.
#[derive(Debug, PartialEq)]
pub(super) enum DescriptionCheck {
    Accepted,
    /// There is a conflict, but the local copy of the state may be outdated.
    Undecided,
    Refused(Problem),
}

/// Checks this node's own description, which a start or a reload has changed. It is used only
/// while an arbiter is known.
#[derive(Default)]
pub(super) struct Review {
    /// The time since which a conflict has existed.
    conflict_since: Option<Millis>,
}

impl Review {
    /// `report_of` returns the current report of a running member.
    pub(super) fn verdict<'a>(
        &mut self,
        ctx: &Context,
        report_of: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> DescriptionCheck {
        let own = (ctx.own.id, &ctx.own.member);
        if check_against(ctx.cluster, own, |_| true).is_ok() {
            self.conflict_since = None;
            return DescriptionCheck::Accepted;
        }
        if ctx.now < *self.conflict_since.get_or_insert(ctx.now) + CONFIRMATION_MS {
            return DescriptionCheck::Undecided;
        }
        let checked = check_change(ctx.cluster, own, report_of);
        checked.map_or_else(DescriptionCheck::Refused, |()| DescriptionCheck::Accepted)
    }
}

#[cfg(test)]
mod tests;
