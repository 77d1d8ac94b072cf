//! Simulates `CheckDivergence` and `AwaitLeader`.
use crate::check::safety::durability;
use crate::driver::facts::{self, of_remote, sql};
use crate::engine::event::DaemonEvent;
use crate::engine::world::World;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::model::remote_site::REMOTE;
use crate::postgres::data_directory::Cluster;
use crate::postgres::replication::{copy_of, responding_source};
use crate::postgres::wal::{RECORD_BYTES, Wal};
use surus_pure::cluster::divergence::{Collision, Counterpart, decide};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::failover::data_loss::{Found, Loss, divergence_point};
use surus_pure::cluster::standby_cluster::remote::leader_lacks_timeline;
use surus_pure::cluster::standby_cluster::repair::{is_repair_source, is_under_repair};
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::io::Input;
use surus_pure::node::standby::recovery::may_rejoin;
use surus_pure::operation::{Report, Source};
use surus_pure::postgres::wal::local::LocalWal;
use surus_pure::postgres::wal::timeline_history::{LastRun, Lineage, concurrent_writes};

pub fn await_leader(world: &World, at: usize, work: &Work, source: &Source) -> Progress {
    let host = &world.hosts[at];
    let Some(core) = host.daemon.as_ref().map(|daemon| &daemon.core) else { return Again(100) };
    let is_other = work.polls == 1 && core.cluster().leader() != Some(source.member.as_str());
    let leader = core.reports(host.local(&world.ctx)).named(&source.member);
    match is_other || leader.is_some_and(|leader| may_rejoin(leader, follows_remote(host))) {
        true => Done(Report::Done),
        false => Again(100),
    }
}

pub fn check_divergence(world: &mut World, at: usize, source: &Source) -> Progress {
    let host = &world.hosts[at];
    let follows = follows_remote(host);
    if follows && !source.is_remote() && report_of(host, None).is_some_and(is_under_repair) {
        return undecided(host);
    }
    if source.is_remote() && world.remote.is_available() && !may_repair_from_remote(world, at) {
        return Done(Report::Diverged { yes: false, because: "the remote is a standby".into() });
    }
    let from = responding_source(world, at, source);
    let from = from.filter(|from| follows || world.hosts[*from].postgres.is_writable());
    let Some(from) = from.or(world.remote.is_source(source).then_some(REMOTE)) else {
        return Progress::failed("the leader does not respond");
    };
    let (Some(ours), Some(theirs)) = (host.postgres.cluster(), copy_of(world, from)) else {
        return Progress::failed("there is no data to compare");
    };
    if ours.system_identifier != theirs.system_identifier {
        return Progress::failed(
            "the local cluster and the leader have different system identifiers",
        );
    }
    let (mine, lineage) = (ours.wal.history(), theirs.lineage());
    let shown = sql(host, &world.ctx).map_or(0, |sql| sql.timeline);
    if from != REMOTE && leader_lacks(world, at, (lineage.timeline, shown)) {
        return Progress::failed("the leader has not received the local timeline yet");
    }
    let local =
        LocalWal { timeline: ours.wal.timeline(), history: Some(mine), end: ours.last_run() };
    let (collision, beside_on) = compare(world, at, from, &lineage, false).unwrap_or_default();
    if let Some(timeline) = beside_on {
        let copy = ours.copy;
        world.hosts[at].disk.beside = Some((copy, timeline));
    }
    let host = &world.hosts[at];
    let is_conflicting = collision.is_some();
    let (report, leader) = (report_of(host, Some(&source.member)), report_of(host, None));
    let counterpart = match from {
        REMOTE => Counterpart::Remote,
        _ => Counterpart::Member { report, leader, in_standby_cluster: follows },
    };
    let Some(found) = decide(&local, collision, (counterpart, &lineage)) else {
        return undecided(host);
    };
    if found.yes && !follows && from != REMOTE {
        report_loss(world, at, &theirs, is_conflicting);
    }
    Done(Report::Diverged { yes: found.yes, because: found.because })
}

/// Returns true if the data of the node `at` may be rewound to the other site.
pub fn may_repair_from_remote(world: &World, at: usize) -> bool {
    let host = &world.hosts[at];
    let Some((daemon, ours)) = host.daemon.as_ref().zip(host.postgres.cluster()) else {
        return world.remote.writable;
    };
    let remote = facts::poll_remote(&world.remote, String::new(), 0);
    is_repair_source(daemon.core.cluster(), &remote, ours.wal.timeline())
}

/// Returns the last report that `host` has of the member `name`, or of the leader.
fn report_of<'a>(host: &'a Host, name: Option<&str>) -> Option<&'a Facts> {
    let core = &host.daemon.as_ref()?.core;
    let (id, _) = core.cluster().member_named(name.or(core.cluster().leader())?)?;
    core.received_facts().get(&id).map(|it| &*it.facts)
}

/// Returns the result of a comparison that must wait until the source follows the other site.
fn undecided(host: &Host) -> Progress {
    let because = "the source does not follow the remote";
    match host.postgres.runs() {
        true => Progress::failed(because),
        false => Done(Report::Diverged { yes: false, because: because.into() }),
    }
}

/// Returns true while the standby leader can still receive this node's timeline.
fn leader_lacks(world: &World, at: usize, timelines: (u32, u32)) -> bool {
    let Some(daemon) = &world.hosts[at].daemon else { return false };
    let leader = world.holder().map(|leader| &world.hosts[leader]);
    let remote = leader.and_then(|leader| of_remote(leader, &world.remote, &world.ctx));
    let polled = (remote.as_ref(), daemon.core.cluster().system_identifier());
    leader_lacks_timeline(daemon.core.dynamic().standby_cluster.as_ref(), polled, timelines)
}

/// Describes the conflict if the source is or was on a different timeline with the same ID as the
/// local one.
pub(super) fn conflicting_history(
    world: &World,
    at: usize,
    from: usize,
    theirs: &Lineage,
    is_rewinding: bool,
) -> Option<String> {
    compare(world, at, from, theirs, is_rewinding)?.0
}

/// Returns that conflict, and the timeline that this node has written as a second primary.
fn compare(
    world: &World,
    at: usize,
    from: usize,
    theirs: &Lineage,
    is_rewinding: bool,
) -> Option<(Option<String>, Option<u32>)> {
    let host = &world.hosts[at];
    let ours = host.postgres.cluster()?;
    let (timeline, way) = (ours.wal.timeline(), ours.wal.history());
    let (daemon, member) = (host.daemon.as_ref()?, world.hosts.get(from));
    let writes = |it: &Host| sql(it, &world.ctx).is_some_and(|sql| sql.writes_on(theirs.timeline));
    let was_second_primary = host.disk.beside == Some((ours.copy, timeline));
    let left = if was_second_primary { LastRun::CrashedPrimary } else { ours.last_run() };
    let by_hand = facts::second_primary_timeline(host) == timeline;
    let observed = Collision {
        cluster: daemon.core.cluster(),
        in_standby_cluster: follows_remote(host),
        source: member.map(|it| it.name.as_str()),
        lineage: theirs,
        source_beside_on: member.map_or(0, facts::second_primary_timeline),
        source_writes: member.is_none_or(writes),
        timeline,
        history: Some(&way),
        end: ours.wal.lsn(),
        segment_bytes: 1,
        concurrent_writes: concurrent_writes(timeline, left, by_hand, theirs),
        is_disputed: is_rewinding && daemon.contradictions.disputes(ours.copy, timeline),
    };
    let compared = copy_of(world, from).filter(|_| observed.needs_wal());
    let verdict = observed.verdict(&Ok(compared.map(|theirs| !has_other_wal(ours, &theirs))));
    Some((verdict.evidence(), observed.written_beside_leader()))
}

/// Returns true if the first record of the local timeline differs from the record that the source
/// has for that timeline. The daemon compares the same record.
fn has_other_wal(ours: &Cluster, theirs: &Cluster) -> bool {
    let first = |wal: &Wal| {
        wal.after(0, wal.len()).into_iter().find(|it| it.timeline == ours.wal.timeline())
    };
    first(&ours.wal).zip(first(&theirs.wal)).is_some_and(|(ours, theirs)| ours != theirs)
}

fn follows_remote(host: &Host) -> bool {
    let daemon = host.daemon.as_ref();
    daemon.is_some_and(|daemon| daemon.core.dynamic().standby_cluster.is_some())
}

/// Records in the Raft log how much local WAL the leader lacks. The leader may have a different
/// timeline with the same ID.
fn report_loss(world: &mut World, at: usize, leader: &Cluster, is_conflicting: bool) {
    let host = &world.hosts[at];
    let (Some(ours), Some(daemon)) = (host.postgres.cluster(), &host.daemon) else { return };
    let history = ours.wal.history();
    let left =
        divergence_point(ours.wal.timeline(), Some(&history), &leader.lineage(), is_conflicting);
    let Some(left) = left else { return };
    let bytes = ours.wal.lsn().since(left.at);
    let commits = bytes / RECORD_BYTES;
    let found = Some(Found { member: host.name.clone(), commits });
    let loss = Loss { at: String::new(), left, bytes, found };
    let is_new = daemon.core.cluster().check_loss(&loss).is_ok();
    let finding = durability::counted(world, (&ours.wal, &leader.wal), commits);
    world.checks.record("P2", finding);
    if is_new {
        let input = Box::new(Input::Propose { ticket: 0, command: Command::NoteLoss { loss } });
        world.ctx.for_daemon(at, 0, DaemonEvent::Input(input));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{quiet_cluster, quiet_standby_cluster};

    /// Both servers were promoted manually at the same LSN, and the leader has since started the
    /// next timeline.
    #[test]
    fn manually_written_wal_is_not_leader_history() {
        let (mut world, leader) = quiet_cluster();
        let (at, host) = ((leader + 1) % 3, format!("10.0.0.{}", leader + 1));
        let source = Source { host, ..Source::default() };
        let common = world.hosts[leader]
            .postgres
            .cluster()
            .expect("the leader has a data directory")
            .wal
            .clone();
        let begun = common.timeline() + 1;
        let mut write = |node: usize, timelines: &[u32]| {
            let postgres = &mut world.hosts[node].postgres;
            let cluster = postgres.cluster_mut().expect("the host has a data directory");
            cluster.wal = common.clone();
            for timeline in timelines {
                let id = 900_000_000 + 10 * node as u64 + cluster.wal.len() as u64;
                cluster.wal.push(*timeline, id);
            }
            let copy = cluster.copy;
            postgres.flush_all();
            copy
        };
        write(leader, &[begun, begun, begun + 1]);
        let copy = write(at, &[begun]);
        let mut has_diverged = |beside: Option<(u64, u32)>| {
            world.hosts[at].disk.beside = beside;
            let compared = check_divergence(&mut world, at, &source);
            matches!(compared, Done(Report::Diverged { yes: true, .. }))
        };
        assert!(!has_diverged(None), "the WAL was streamed");
        assert!(!has_diverged(Some((copy + 1, begun))), "an earlier copy wrote the WAL");
        assert!(has_diverged(Some((copy, begun))));
    }

    /// As in production, a running standby continues, but a stopped one is compared immediately.
    #[test]
    fn standby_waits_for_leader_that_is_receiving_its_timeline() {
        let (mut world, leader) = quiet_standby_cluster();
        let (at, host) = ((leader + 1) % 3, format!("10.0.0.{}", leader + 1));
        let source = Source { host, member: world.hosts[leader].name.clone(), ..Source::default() };
        let copy = world.hosts[at].postgres.cluster_mut().expect("the host has a data directory");
        let timeline = copy.wal.timeline() + 1;
        copy.wal.push(timeline, 900_000_000);
        let has_diverged = |world: &mut World| {
            let compared = check_divergence(world, at, &source);
            matches!(compared, Done(Report::Diverged { yes: true, .. }))
        };
        assert!(has_diverged(&mut world), "the other site has no such timeline");
        world.remote.promote(timeline, 900_000_001);
        assert!(matches!(check_divergence(&mut world, at, &source), Progress::Failed(_)));
        world.hosts[at].postgres.terminate(true);
        assert!(has_diverged(&mut world));
    }
}
