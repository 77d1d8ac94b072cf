//! Applies the listing of the backups to the request for a restore.
use super::request::{Action, Request};
use crate::api::bodies::cutover::Plan;
use crate::api::snapshot::Snapshot;
use crate::cluster::backups::source::Source;
use crate::cluster::backups::{Ancestry, choice};
use crate::cluster::cutover::{Job, Step};

/// Returns the source whose listing this member must add to the request before it is accepted. Only
/// the restoring member reads it for a dry run, so that `surus ctl` waits for no other member.
pub fn source_to_list(snapshot: &Snapshot, request: &Request, plan: &Plan) -> Option<Source> {
    let is_due = !plan.resumes && (!request.dry_run || plan.member == snapshot.config.name);
    source(snapshot, request).filter(|_| is_due)
}

fn source(snapshot: &Snapshot, request: &Request) -> Option<Source> {
    let Action::Restore(wanted) = &request.action else { return None };
    Source::of_method(snapshot.config, wanted.restore.method.as_deref())
}

/// Puts the chosen backup into the `step` that starts a restore, and returns the warnings.
///
/// # Errors
/// Returns the reason why no backup can reach the target.
pub(super) fn choose(
    snapshot: &Snapshot,
    request: &Request,
    step: &mut Step,
) -> Result<Vec<String>, String> {
    let Step::Start { job: Job::Restore(restore), member } = step else { return Ok(Vec::new()) };
    let Some(listing) = &request.listing else {
        let warning = |_| format!("the backups were not checked; send the dry run to {member}");
        return Ok(Vec::from_iter(source(snapshot, request).map(warning)));
    };
    let history = Ancestry::of(&snapshot.view.cluster.timelines, restore.timeline);
    let chosen = choice::choose(listing, &history, restore)?;
    if snapshot.config.restore.passes_backup() {
        restore.backup = chosen.backup.map(|backup| backup.label).or(restore.backup.take());
    }
    Ok(chosen.warnings)
}
