//! Passes a symptom of this standby to [`surus_pure::node::repair`], and requests the restart that
//! it decides.
use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::node::repair::{Repair, Standby, Symptom};
use surus_pure::postgres::version::Version;

/// Returns the repair for `symptom`, after logging its reason. A restart has then been requested,
/// and the caller must carry out any other repair.
pub(crate) fn report(context: &NodeContext, symptom: Symptom) -> Option<Repair> {
    let (config, dynamic, view) = (context.config(), context.dynamic(), context.view());
    let (repair, reason) = {
        let seen = &mut *context.seen.borrow_mut();
        let sql = seen.server.sql.as_ref()?;
        let standby = Standby {
            now: clock::now(),
            tags: &config.tags,
            dynamic: &dynamic,
            cluster: &view.cluster,
            is_failsafe: view.lease.failsafe,
            phase: seen.phase(),
            copy: seen.local_copy.id,
            version: Version(sql.server_version),
            sql,
        };
        seen.repairs.decide(&mut seen.archive_bypass, standby, symptom)?
    };
    match (repair, symptom) {
        (Repair::Postpone, _) => context.warn_once(&reason),
        (Repair::BeginTimeline(_), _) | (_, Symptom::StagedSlots { .. }) => {
            tracing::info!("{reason}");
        }
        _ => tracing::warn!("{reason}"),
    }
    if repair == Repair::Restart {
        context.asked.requests.borrow_mut().restart = true;
        context.wake.cycle.notify_one();
    }
    Some(repair)
}
