//! Checks P3: a scope forms one Raft cluster and is initialized at most once.
use crate::check::Checks;
use crate::engine::world::World;
use crate::model::cutover::UPGRADED;
use crate::model::host::Host;
use surus_pure::consensus::membership::founding::FoundingRecord;

/// Checks a new cluster formation record. A node may move its vote only from itself to a lower
/// address, or away from a founder that now supports another node and can therefore never form the
/// cluster. A scope also has only one Raft cluster.
pub fn founding_record(world: &mut World, at: usize, record: &FoundingRecord) {
    if let Some(what) = moved_vote(&world.hosts, at, record) {
        world.checks.violate("P3", what);
    }
    let Some(id) = &record.cluster_id else { return };
    let known = world.checks.cluster_id.get_or_insert_with(|| id.clone()).clone();
    if known != *id {
        let what = format!("n{at} belongs to cluster {id}, but other nodes belong to {known}");
        world.checks.violate("P3", what);
    }
}

fn moved_vote(hosts: &[Host], at: usize, record: &FoundingRecord) -> Option<String> {
    let before = hosts[at].disk.founding_record.voted_for?;
    let now = record.voted_for.filter(|now| *now != before)?;
    let founder = hosts.iter().find(|host| host.raft_id == before)?;
    let votes_for_itself =
        founder.at != at && founder.disk.founding_record.voted_for == Some(before);
    votes_for_itself
        .then(|| format!("n{at} voted for {before} to form the cluster and now votes for {now}"))
}

/// Checks that every data directory in a standby cluster is a copy of the other site, or the result
/// of a major upgrade after the promotion of the cluster.
pub fn copies_of_remote(world: &World) -> Option<String> {
    if !world.ctx.plan.standby {
        return None;
    }
    let is_foreign = |host: &&Host| {
        let identifier = host.postgres.cluster().map(|cluster| cluster.system_identifier);
        identifier.is_some_and(|it| it != world.remote.system_identifier && it < UPGRADED)
    };
    let host = world.hosts.iter().find(is_foreign)?;
    Some(format!("{} copied a foreign cluster", host.name))
}

/// Checks that every bootstrap step is complete before a node publishes its new cluster.
pub fn published(checks: &mut Checks, host: &Host) {
    let cluster = host.postgres.cluster();
    let is_complete = cluster.is_some_and(|c| c.sealed && c.scripted && !c.recovers);
    if !is_complete {
        let what = format!("{} publishes a cluster whose bootstrap is incomplete", host.name);
        checks.violate("P3", what);
    }
}

/// Checks that the system identifier in the Raft log never changes once it is set.
pub fn identity(checks: &mut Checks, identity: Option<&str>) {
    let identity: Option<u64> = identity.and_then(|text| text.parse().ok());
    match (checks.identity, identity) {
        (None, new) => checks.identity = new,
        (Some(old), new) if new != Some(old) => {
            let new = new.map_or_else(|| String::from("none"), |new| new.to_string());
            let what = format!("the system identifier changed from {old} to {new}");
            checks.violate("P3", what);
        }
        (Some(_), _) => {}
    }
}
