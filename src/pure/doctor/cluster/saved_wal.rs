//! Findings about saved WAL that only the operator may remove.
use crate::api::snapshot::Snapshot;
use crate::doctor::{Finding, warning};
use crate::why::saved_wal::{self, SavedCommits};

pub(super) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    saved_wal::all(snapshot).into_iter().filter(|it| it.permanent).map(finding).collect()
}

fn finding(saved: SavedCommits) -> Finding {
    let text = format!(
        "{} has WAL that the cluster has lost and that clients may have seen acknowledged: {}",
        saved.path, saved.description
    );
    warning("saved_wal", text, saved.remedy).of(&saved.member)
}
