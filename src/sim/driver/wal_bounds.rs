//! Saves a member's WAL positions, as the daemon's background task does.
use crate::engine::context::Context;
use crate::model::bounds_file::Contents;
use crate::model::host::Host;
use surus_pure::cluster::failover::bounds::saver::Observed;

/// Runs one round of the task. A round does not begin while the previous write is in progress.
pub(super) fn save(host: &mut Host, ctx: &Context) {
    let now = host.local(ctx);
    let (Some(daemon), file) = (&mut host.daemon, &mut host.disk.bounds_file) else { return };
    if file.flush(ctx.now, host.disk.stuck) {
        daemon.saver.written(file.durable.saved.clone());
    }
    let (core, leader_heard_at) = (&daemon.core, daemon.leader_heard_at);
    let Some(cluster_id) = &core.founding_record().cluster_id else { return };
    if file.is_writing() || now < daemon.saver.ready_at() {
        return;
    }
    let reports = core.reports(now).all().collect();
    let observed =
        Observed { cluster_id, cluster: core.cluster(), dynamic: core.dynamic(), reports };
    let leader_heard_at = leader_heard_at.max(file.durable.leader_heard_at);
    match daemon.saver.next_write(now, &observed) {
        Some(saved) => {
            file.write(Contents { saved, leader_heard_at }, ctx.now + ctx.plan.flush_ms_max);
        }
        None => file.durable.leader_heard_at = leader_heard_at,
    }
}
