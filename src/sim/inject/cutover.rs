//! The simulated operator's requests for a restore or a major upgrade.
use surus_pure::cluster::cutover::{Change, Job, Restore, Step, Target, TargetKind, Upgrade};
use surus_pure::cluster::state::command::Command;

use crate::driver::consensus;
use crate::engine::world::World;
use crate::plan::long_steps::Kind;
use crate::postgres::wal::lsn_of;

/// Requests a restore on a replica, to a point `records` before the end of the leader's WAL.
/// `options` supplies everything except the target.
pub fn restore(world: &mut World, replica: usize, records: usize, options: Restore) {
    let furthest = world.hosts.iter().filter_map(|host| host.postgres.cluster());
    let Some(wal) = furthest.map(|it| &it.wal).max_by_key(|wal| (wal.timeline(), wal.len())) else {
        return;
    };
    let value = lsn_of(wal.len().saturating_sub(records).max(1)).to_string();
    let target = Target { kind: TargetKind::Lsn, value };
    let job = Job::Restore(Restore { target, timeline: wal.timeline(), ..options });
    request(world, Step::Start { job, member: world.hosts[replica].name.clone() });
}

/// Requests a major upgrade, for which this replica keeps the old data.
pub fn upgrade(world: &mut World, reserve: usize) {
    let Some(leader) = world.leader() else { return };
    let reserve = Some(world.hosts[reserve].name.clone());
    // For most seeds, the operator allows a long upgrade the time that it needs.
    let is_long = world.ctx.long_steps.pending.iter().any(|it| it.step == Kind::Upgrade);
    let is_patient = is_long && !world.ctx.plan.seed.is_multiple_of(4);
    let timeout_ms = if is_patient { 24 * 3_600_000 } else { 20_000 };
    let job = Job::Upgrade(Upgrade { reserve, timeout_ms, ..Upgrade::default() });
    request(world, Step::Start { job, member: world.hosts[leader].name.clone() });
}

/// Proposes a step of the operator on the arbiter. Without an arbiter the request is lost.
pub fn request(world: &mut World, step: Step) {
    let Some(at) = world.arbiter() else { return };
    let cluster = world.hosts[at].daemon.as_ref().map(|daemon| daemon.core.cluster());
    let version = cluster.and_then(|it| it.cutover()).map_or(0, |record| record.version);
    consensus::propose(world, at, Command::Cutover(Change::new(version, step)));
}
