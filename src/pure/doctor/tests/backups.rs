//! Tests what `doctor`, the metrics and `why` learn from the listing of the backups.
use super::*;
use crate::api::backups::has_backup_before;
use crate::api::metrics::storage::last_backup;
use crate::cluster::backups::Listing;
use crate::cluster::backups::summary::Summary;
use crate::cluster::backups::tests::{listing, summary};

fn with(summary: Summary) -> Fixture {
    let mut cluster = fixture();
    cluster.facts(1).backups = Some(summary.into());
    cluster
}

fn snapshot(it: &Fixture) -> Snapshot<'_> {
    Snapshot {
        view: &it.view,
        local: &it.local,
        dynamic: &it.dynamic,
        config: &it.config,
        now: NOW,
    }
}

fn kinds(summary: Summary) -> Vec<(Severity, String)> {
    let all = cluster_findings(&snapshot(&with(summary))).into_iter();
    all.filter(|it| it.id.contains("backup")).map(|it| (it.severity, it.id)).collect()
}

#[test]
fn empty_unreadable_and_interrupted_repositories_are_different_findings() {
    let warns = |id: &str| vec![(Severity::Warning, id.to_owned())];
    assert_eq!(kinds(summary(listing(&[4]))), [(Severity::Info, "backups".into())]);
    assert_eq!(kinds(summary(listing(&[10]))), warns("backup_wal_missing"));
    let empty = summary(Listing::default());
    assert_eq!(kinds(empty.clone()), warns("no_backup"));
    assert_eq!(
        kinds(Summary { problem: Some("x".into()), ..empty.clone() }),
        warns("backups_unlisted")
    );
    assert_eq!(kinds(Summary { system_identifier: "6".into(), ..empty }), []);
}

#[test]
fn metric_has_the_later_of_listing_and_file_and_is_zero_without_a_backup() {
    let value = |summary, file| {
        let page = last_backup(&snapshot(&with(summary)), file);
        page.split_whitespace().last().map(String::from)
    };
    assert_eq!(value(summary(listing(&[])), Some(5)).as_deref(), Some("950"));
    assert_eq!(value(summary(listing(&[])), Some(999)).as_deref(), Some("999"));
    assert_eq!(value(summary(Listing::default()), None).as_deref(), Some("0"));
    assert_eq!(value(Summary { listed: None, ..summary(listing(&[])) }, None), None);
}

#[test]
fn earlier_leaders_listing_proves_a_backup_but_not_its_absence() {
    let mut cluster = with(Summary { epoch: 4, ..summary(listing(&[])) });
    let mut answers = |epoch| {
        cluster.view.cluster.epoch = epoch;
        [Lsn(1), Lsn(1 << 32)].map(|lsn| has_backup_before(&snapshot(&cluster), 1, lsn))
    };
    assert_eq!((answers(4), answers(5)), ([Some(false), Some(true)], [None, Some(true)]));
}
