//! Determines which members have the data of a cutover, and can use it.
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::cutover::Cutover;
use crate::cluster::facts::Facts;
use crate::cluster::failover::eligibility::is_promotable;

/// Whether the cluster's data survives the loss of the leader once the reserve is given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SecondCopy {
    Exists,
    /// No reserve is given up, or no member except the reserve can get the data.
    Impossible,
    /// These members are running, and are getting the data.
    Coming(Vec<String>),
    /// These members could get the data, but are down.
    Down(Vec<String>),
    /// The data is not in service.
    NoPrimary,
}

/// Returns the facts of a member whose daemon responds and is not stopping.
pub(super) fn running<'a>(snapshot: &Snapshot<'a>, name: &str) -> Option<&'a Facts> {
    let id = snapshot.id_of(name).filter(|id| snapshot.is_responsive(*id))?;
    Some(&*snapshot.heard(id)?.facts).filter(|facts| !facts.leaving)
}

/// Checks that a switch to this member would give the cluster a primary.
pub(super) fn check_successor(snapshot: &Snapshot, name: &str) -> Result<(), String> {
    match running(snapshot, name) {
        None => Err(format!("{name} is down or unreachable; start it")),
        Some(facts) if facts.nofailover() => {
            Err(format!("{name} is tagged nofailover; remove the tag"))
        }
        Some(facts) if !is_promotable(facts, &snapshot.view.cluster) => {
            Err(format!("{name} could not be promoted; see `surus doctor`"))
        }
        Some(_) => Ok(()),
    }
}

/// Returns the reserve, unless it was removed from the cluster.
pub(super) fn reserve<'a>(snapshot: &Snapshot, record: &'a Cutover) -> Option<&'a str> {
    let name = &record.reserve.as_ref()?.member;
    snapshot.id_of(name).map(|_| name.as_str())
}

/// Returns the servers other than the leader and the reserve, ordered by name.
fn others<'a>(snapshot: &Snapshot<'a>, record: &Cutover) -> Vec<&'a str> {
    let cluster = &snapshot.view.cluster;
    let names = cluster.members.values().filter(|it| !it.witness).map(|it| it.name.as_str());
    let is_other = |name: &&str| cluster.leader() != Some(*name) && !record.is_reserve(name);
    let mut names: Vec<&str> = names.filter(is_other).collect();
    names.sort_unstable();
    names
}

/// Returns a running replica that has the data of the last switch.
pub(super) fn current_replica<'a>(snapshot: &Snapshot<'a>, record: &Cutover) -> Option<&'a str> {
    others(snapshot, record).into_iter().find(|name| {
        let facts = running(snapshot, name).filter(|facts| valid_sql_facts(facts).is_some());
        facts.is_some_and(|facts| snapshot.view.cluster.cutover_obstacle(name, facts).is_none())
    })
}

pub(super) fn second_copy(snapshot: &Snapshot, record: &Cutover) -> SecondCopy {
    let leader = snapshot.leader().and_then(|name| running(snapshot, name));
    let (up, down): (Vec<String>, Vec<String>) = others(snapshot, record)
        .into_iter()
        .map(String::from)
        .partition(|name| running(snapshot, name).is_some());
    match () {
        () if reserve(snapshot, record).is_none() => SecondCopy::Impossible,
        () if !leader.is_some_and(Facts::is_writable) => SecondCopy::NoPrimary,
        () if current_replica(snapshot, record).is_some() => SecondCopy::Exists,
        () if !up.is_empty() => SecondCopy::Coming(up),
        () if !down.is_empty() => SecondCopy::Down(down),
        () => SecondCopy::Impossible,
    }
}

/// Returns a member with outdated data that could restore a backup and become the leader.
pub(super) fn outdated_candidate<'a>(snapshot: &Snapshot<'a>) -> Option<&'a str> {
    let cluster = &snapshot.view.cluster;
    let mut names = cluster.cutover()?.outdated.iter().map(String::as_str);
    let found = names.find(|it| cluster.is_outdated(it) && check_successor(snapshot, it).is_ok());
    found.filter(|_| cluster.lease.is_none())
}
