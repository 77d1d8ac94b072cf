//! Builds the responses of `GET /why`, which explain the last change of primary, a missing primary,
//! and whether each member could be promoted. `surus ctl why` prints them.
mod advice;
pub(crate) mod change;
mod cutover;
pub mod diagnosis;
pub(crate) mod loss;
pub mod milestones;
pub(crate) mod origin;
pub(crate) mod outage;
mod promotion;
pub(crate) mod saved_wal;
#[cfg(test)]
mod tests;
pub mod wait;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::change::{Candidate, Change, Phase, Requester};
pub use self::loss::{Certainty, DataLoss};
pub use self::outage::{MemberReason, Outage, OutageKind};
pub use self::promotion::{Check, DryRun, Promotion, dry_run};
pub use self::saved_wal::SavedCommits;
use super::api::bodies::diagnosis::Diagnosis;
use super::api::format::strip_output::without_output;
use super::api::snapshot::Snapshot;

/// The body of `GET /why`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    pub scope: String,
    /// The member that responded.
    pub node: String,
    /// False if that member cannot reach a majority, so that its information may be outdated.
    pub quorum: bool,
    /// The member that is in service as the primary or standby leader, if one is known.
    pub primary: Option<String>,
    /// The reason why there is no primary. Set exactly if `primary` is not.
    pub no_primary: Option<Outage>,
    /// The last change of primary, or `None` if there never was a primary.
    pub last_change: Option<Change>,
    /// Whether each member could be promoted now, ordered by name.
    pub members: Vec<Promotion>,
    /// The diverged WAL that the members have saved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub saved_wal: Vec<SavedCommits>,
}

/// Explains the state of the cluster. Only a `trusted` reader sees error messages, which may contain
/// the output of PostgreSQL or of a script, and the author of a request.
pub fn explain(snapshot: &Snapshot, trusted: bool) -> Explanation {
    let no_primary = outage::current(snapshot, trusted);
    let primary = snapshot.view.cluster.leader().filter(|_| no_primary.is_none());
    Explanation {
        scope: snapshot.config.scope.clone(),
        node: snapshot.config.name.clone(),
        quorum: snapshot.fresh(),
        primary: primary.map(str::to_owned),
        no_primary,
        last_change: change::last(snapshot, trusted)
            .map(|it| cutover::explain(&snapshot.view.cluster, it)),
        members: promotion::all(snapshot),
        saved_wal: saved_wal::all(snapshot),
    }
}

/// Returns the diagnosis of each member that is out of service, by name.
pub fn out_of_service(snapshot: &Snapshot, trusted: bool) -> BTreeMap<String, Diagnosis> {
    let found = snapshot.view.cluster.members.iter().filter_map(|(id, member)| {
        let mut found = diagnosis::diagnose(snapshot, *id)?;
        if !trusted {
            (found.description, found.error) = (without_output(&found.description).into(), None);
            found.last_lines.clear();
        }
        Some((member.name.clone(), found))
    });
    found.collect()
}

/// Returns the waits that [`out_of_service`] does not include, by the member's name.
pub fn waits(snapshot: &Snapshot, trusted: bool) -> BTreeMap<String, Vec<Diagnosis>> {
    let found = snapshot.view.cluster.members.iter().filter_map(|(id, member)| {
        let mut waits = diagnosis::other_waits(snapshot, *id);
        if !trusted {
            waits.iter_mut().for_each(|wait| wait.last_lines.clear());
        }
        (!waits.is_empty()).then(|| (member.name.clone(), waits))
    });
    found.collect()
}

/// Returns the command that ends the wait of commits for a standby, while they wait.
pub fn commit_remedy(snapshot: &Snapshot) -> Option<&'static str> {
    if !snapshot.fresh() && (snapshot.commits_are_blocked() || snapshot.commits_wait()) {
        return Some("to commit without a standby, first start enough voters for a majority");
    }
    if snapshot.commits_are_blocked() {
        return Some(
            "to commit without a standby, run `surus ctl edit-config -s \
             synchronous_mode_strict=false`",
        );
    }
    snapshot.commits_wait().then_some(match snapshot.dynamic.synchronous_mode {
        crate::config::SynchronousMode::Off => {
            "to commit without a standby, run `surus ctl edit-config -p \
             synchronous_standby_names=`, or remove that parameter where ALTER SYSTEM or a local \
             file sets it"
        }
        _ => "to commit without a standby, run `surus ctl edit-config -s synchronous_mode=false`",
    })
}
