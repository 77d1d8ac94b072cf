//! Gives a node its part in a cutover, and does the leader's work for it.
use crate::model::cutover::UPGRADED;
use surus_pure::cluster::cutover::{Change, Stage, Step};
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::io::Input;
use surus_pure::node::cutover_files::{Action, Goal};
use surus_pure::node::cutover_part::Cue;
use surus_pure::node::situation::Situation;

use crate::check::Checks;
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::host::Host;

pub(super) fn cue(host: &Host, situation: &Situation, ctx: &Context) -> Option<Cue> {
    let core = &host.daemon.as_ref()?.core;
    let reports = core.reports(host.local(ctx));
    Some(Cue::of((core.id(), situation), (core.cluster(), core.dynamic()), |id| reports.get(id)))
}

/// Deletes the directories that a finished operation has left, as the daemon's task does.
pub(super) fn delete_leftovers(host: &mut Host, checks: &mut Checks) {
    let record = host.daemon.as_ref().and_then(|daemon| daemon.core.cluster().cutover());
    let Some((record, goal)) = record.and_then(|it| Some((it, Goal::after(it)?))) else { return };
    match goal.next_action(&host.cutover.survey(&host.postgres, record.id)) {
        Some(Action::DeletePrevious) => host.cutover.previous = None,
        Some(Action::DeleteUpgraded) => host.cutover.upgraded = None,
        _ => return,
    }
    if record.is_active() {
        checks
            .violate("P4", format!("{} deletes data before the operation is finished", host.name));
    }
}

/// Reports the leader's work as done, because a simulated restore reads no archive, and there are
/// no callbacks.
pub(super) fn do_duties(host: &Host, ctx: &mut Context) {
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    let record = core.and_then(|core| core.cluster().cutover());
    let Some(record) = record.filter(|_| host.postgres.accepts_writes()) else { return };
    let change = match &record.origin {
        _ if record.stage == Stage::Archiving => Change::new(record.version, Step::Archived),
        _ if record.stage == Stage::Preparing && record.upgrade().is_some() => {
            let system_identifier = (UPGRADED + record.id).to_string();
            Change::new(record.version, Step::Staged { system_identifier })
        }
        Some(origin) if record.needs_follow_up => {
            Change::new(origin.index, Step::FollowedUp { problem: None })
        }
        _ => return,
    };
    let input = Box::new(Input::Propose { ticket: 0, command: Command::Cutover(change) });
    ctx.for_daemon(host.at, 0, DaemonEvent::Input(input));
}
