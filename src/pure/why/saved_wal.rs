//! Names the places of the diverged WAL that the members have saved, for `why` and `doctor`.
use serde::{Deserialize, Serialize};

use crate::api::backups::has_backup_before;
use crate::api::format::units::size;
use crate::api::snapshot::Snapshot;
use crate::cluster::diverged_wal::is_restorable;
use crate::cluster::diverged_wal::lost_rows::Lost;
use crate::cluster::diverged_wal::saved::{EXPIRY_DAYS, SavedWal};
use crate::postgres::drops::time_text;
use crate::quoting::{CommandLine, ctl};

/// One directory of saved WAL.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedCommits {
    pub member: String,
    /// The directory on that member's host.
    pub path: String,
    /// Whether the WAL stays until the operator removes it.
    pub permanent: bool,
    /// The contents as a phrase.
    pub description: String,
    /// The times of the first and the last commit, if they are known.
    pub period: Option<[String; 2]>,
    pub remedy: String,
}

/// Returns the saves of all members. An expired report counts, because its files still exist.
pub(crate) fn all(snapshot: &Snapshot) -> Vec<SavedCommits> {
    let view = snapshot.view;
    let reports = view.cluster.members.keys().filter_map(|id| view.facts.get(id));
    let saves = reports.flat_map(|last| {
        last.facts.saves().iter().map(move |save| explain(snapshot, &last.facts.name, save))
    });
    saves.collect()
}

fn explain(snapshot: &Snapshot, member: &str, save: &SavedWal) -> SavedCommits {
    let commits = match save.commits.map(|it| it.count) {
        Some(1) => "1 commit".into(),
        Some(count) => format!("{count} commits"),
        None => "an unknown number of commits".into(),
    };
    let after = save.fork.map(|fork| format!(" after {}", fork.at)).unwrap_or_default();
    let (wal, timeline) = (size(save.bytes), save.timeline);
    let can_restore = is_restorable(&snapshot.view.cluster, save) && !snapshot.in_standby_cluster();
    let has_backup = |lost: Lost| has_backup_before(snapshot, timeline, lost.last);
    let read = match Lost::of(save).filter(|_| can_restore).map(has_backup) {
        Some(Some(false)) => {
            "the rows cannot be exported, because there is no backup from before the fork".into()
        }
        Some(has_backup) => {
            let restore = ctl("restore").flags("--lost").option("--timeline", timeline);
            let condition =
                has_backup.map_or(", which needs a backup from before the fork", |_| "");
            format!("to export the rows, run `{restore}`{condition}")
        }
        None => "to read the WAL, see after-a-failover.md".into(),
    };
    let period = save.commits.and_then(|it| it.period).map(|times| times.map(time_text));
    let remove = CommandLine::new("rm -r").operand(&save.path);
    let end = match save.is_permanent() {
        true => format!("when you no longer need it, run `{remove}` on {member}"),
        false => {
            format!("no synchronous commit is lost, so the WAL expires after {EXPIRY_DAYS} days")
        }
    };
    SavedCommits {
        member: member.to_owned(),
        path: save.path.clone(),
        permanent: save.is_permanent(),
        description: format!("{commits} in {wal} of WAL{after} on timeline {timeline}"),
        period,
        remedy: format!("{read}; {end}"),
    }
}
