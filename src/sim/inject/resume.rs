//! Checks the response to a resume request. While a second primary exists, the request must be
//! refused unless it names that primary.
use serde_json::json;

use crate::driver::rest::CONFIG;
use crate::engine::world::World;
use surus_pure::api::admin::pause::{may_resume, second_primaries};
use surus_pure::api::snapshot::Snapshot;
use surus_pure::view::LocalView;

/// Requests a resume on this node as `ctl resume` does: first without names, then naming all second
/// primaries. If that is also refused, returns the second primary that must lead first.
pub fn must_lead_first(world: &mut World, at: usize) -> Option<usize> {
    let host = &world.hosts[at];
    let core = host.daemon.as_ref().map(|daemon| &daemon.core)?;
    let (now, local, dynamic) = (host.local(&world.ctx), LocalView::default(), core.dynamic());
    let view = core.view(now);
    let snapshot = Snapshot { view: &view, local: &local, dynamic, config: &CONFIG, now };
    let second = second_primaries(&snapshot);
    let names: Vec<&str> = second.iter().map(|one| one.name).collect();
    let next = json!({"pause": null});
    if dynamic.pause && !names.is_empty() && may_resume(&snapshot, &next, &[]).is_ok() {
        let what = format!(
            "{} accepts a resume that does not name the second primaries {names:?}",
            host.name
        );
        world.checks.violate("I-PA", what);
    }
    let first = names.first().filter(|_| may_resume(&snapshot, &next, &names).is_err())?;
    world.hosts.iter().position(|host| host.name == *first)
}
