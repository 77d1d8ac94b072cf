//! Lists every failure of one member, one zone or one connection, in the syntax of
//! [`action`](super::action).
use std::collections::BTreeMap;

use super::dump::Dumped;

/// Returns the failure of each member, of each zone that has several but not all members, and of
/// each connection between two members. The last failure isolates the leader, which unlike a dead
/// one continues to acknowledge commits until its lease ends.
pub(super) fn single_failures(dumped: &Dumped) -> Vec<Vec<String>> {
    let names = dumped.names();
    let members = names.iter().map(|name| vec![format!("kill {name}")]);
    let zones = zones(dumped).into_values();
    let zones = zones.filter(|of_one| of_one.len() > 1 && of_one.len() < names.len());
    let links = names.iter().enumerate().flat_map(|(at, one)| {
        names[at + 1..].iter().map(move |other| vec![format!("cut {one} {other}")])
    });
    let leader = dumped.leader().filter(|_| names.len() > 1);
    let isolation = leader.map(|at| vec![format!("cut {}", names[at])]);
    members.chain(zones).chain(links).chain(isolation).collect()
}

/// Returns the actions that kill all members of each zone, by `site` or else by the `zone` tag.
fn zones(dumped: &Dumped) -> BTreeMap<String, Vec<String>> {
    let mut zones: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for member in &dumped.members {
        if let Some(zone) = dumped.cluster.members[&member.id].tags.failure_domain() {
            zones.entry(zone).or_default().push(format!("kill {}", member.name));
        }
    }
    zones
}
