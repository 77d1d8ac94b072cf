use super::*;
use crate::cluster::cutover::Step;
use crate::cluster::cutover::tests::{restore_steps, take, three};
use crate::cluster::state::{Lease, Member, Purpose};
use crate::postgres::wal::DEFAULT_SEGMENT_BYTES;

const FORK: Switch = Switch { timeline: 1, at: Lsn(100) };

fn led_by(id: u64) -> ClusterState {
    let mut cluster = ClusterState::default();
    let member = |id| (id, Member { name: format!("n{id}"), ..Member::default() });
    cluster.members.extend((1..=3).map(member));
    cluster.lease = Some(Lease::new(id, id, 6_000, Purpose::Lead));
    cluster
}

fn server(id: u64, in_recovery: bool, timeline: u32, end: u64) -> Facts {
    let sql = SqlFacts {
        in_recovery,
        timeline,
        left: (timeline > 1).then_some(FORK),
        flush_lsn: Lsn(end),
        replay_lsn: Lsn(end),
        replication_state: Some("streaming".into()),
        ..SqlFacts::default()
    };
    Facts { name: format!("n{id}"), copy: id, sql: Some(sql), ..Facts::default() }
}

fn primary(id: u64, timeline: u32, end: u64) -> Facts {
    server(id, false, timeline, end)
}

fn standby(id: u64, timeline: u32, end: u64) -> Facts {
    server(id, true, timeline, end)
}

/// Returns the first report of a daemon that has received `earlier`.
fn report(leader: u64, mut own: Facts, earlier: &[&Facts]) -> Facts {
    let (cluster, polled) = (led_by(leader), Polled::of(&own).expect("the server responds"));
    let known =
        review(&Contradictions::default(), &cluster, polled, earlier, DEFAULT_SEGMENT_BYTES);
    add_to_report(&known, &cluster, &mut own);
    own
}

fn is_clear(report: &Facts) -> bool {
    report.contradictions.is_empty()
}

#[test]
fn replay_past_fork_contradicts_primary() {
    let leader = primary(1, 2, 900);
    let found = report(1, standby(2, 1, 108), &[&leader]);
    assert_eq!(Contradiction::of(&found, &led_by(1)), Some(Contradiction::PastFork(FORK)));
    assert_eq!(found.remarks.len(), 1);

    let mut delayed = standby(2, 1, 100);
    delayed.sql.as_mut().expect("facts").receive_lsn = Lsn(500);
    assert!(is_clear(&report(1, delayed, &[&leader])), "the WAL has not been replayed");
    assert!(is_clear(&report(1, standby(2, 2, 108), &[&leader])));
}

/// The reserve has seen the restored primary before it learned of the switch.
#[test]
fn undo_ends_finding_of_reserve() {
    let known = Contradictions { past_fork: Some(FORK), ..Contradictions::default() };
    let reserve = standby(1, 1, 108);
    let finding = |cluster: &ClusterState| {
        let own = Polled::of(&reserve).expect("the server responds");
        review(&known, cluster, own, &[], DEFAULT_SEGMENT_BYTES).past_fork
    };
    let mut cluster = three(serde_json::json!({}));
    take(&mut cluster, restore_steps());
    assert_eq!(finding(&cluster), Some(FORK));
    let switch = Step::Switch { epoch: None, reserve: Some("n2".into()) };
    take(&mut cluster, [Step::Undo, Step::Released { copy: 1 }, switch]);
    assert_eq!(finding(&cluster), None);
}

#[test]
fn being_ahead_of_old_report_or_of_standby_is_harmless() {
    let replica = standby(2, 2, 500);
    assert!(is_clear(&report(1, replica.clone(), &[&primary(1, 1, 90)])));
    assert!(is_clear(&report(1, primary(1, 2, 500), &[&replica])));
    assert!(is_clear(&report(1, standby(1, 2, 400), &[&replica])), "a standby leader");
    assert!(is_clear(&report(3, primary(1, 1, 90), &[&replica])), "a former primary");
}

/// A base backup and `archive_timeout` switch the segment. A slow disk needs seconds for its rest.
#[test]
fn replay_of_segment_switch_is_not_ahead_of_primary_that_flushes_the_rest() {
    let is_ahead = |flushed, replayed| {
        !is_clear(&report(1, primary(1, 2, flushed), &[&standby(2, 2, replayed)]))
    };
    assert!(!is_ahead(0x7BC_E000, 0x800_0000));
    assert!(is_ahead(0x7BC_E000, 0x800_0060), "the standby has a record of the next segment");
    assert!(is_ahead(0x7BC_E028, 0x800_0000), "the primary has not switched");
    assert!(is_ahead(0x700_0000, 0x800_0000), "the primary has not begun this segment");
}

#[test]
fn standby_ahead_of_primary_stays_contradicted_when_primary_passes_it() {
    let replica = standby(2, 2, 500);
    let leader = report(1, primary(1, 2, 400), &[&replica]);
    assert!(matches!(verdict(&replica, Some("n1"), &[&leader]), HistoryComparison::Diverged(_)));
    assert_eq!(verdict(&standby(3, 2, 400), Some("n1"), &[&leader]), HistoryComparison::Same);

    let replica = report(1, replica, &[&leader]);
    assert!(matches!(Contradiction::of(&replica, &led_by(1)), Some(Contradiction::Ahead(_))));
    let restarted = report(1, primary(1, 2, 900), &[&replica]);
    assert!(!is_clear(&report(1, standby(2, 2, 500), &[&restarted])));

    let rebuilt = Facts { copy: 9, ..standby(2, 2, 500) };
    assert!(is_clear(&report(1, rebuilt, &[&restarted])));
    assert!(is_clear(&report(3, standby(2, 2, 508), &[&restarted])), "it follows another primary");
}

/// The former primary's WAL ends before the fork, so the timeline histories show no divergence.
#[test]
fn primary_that_was_behind_is_contradicted_after_failover() {
    let leader = report(1, primary(1, 1, 60), &[&standby(2, 1, 100)]);
    let promoted = report(2, primary(2, 2, 200), &[&leader]);
    assert_eq!(Contradiction::of(&promoted, &led_by(2)), None);
    let former = report(2, standby(1, 1, 80), &[&promoted]);
    assert!(matches!(Contradiction::of(&former, &led_by(2)), Some(Contradiction::Replaced(_))));
    assert!(is_clear(&report(2, Facts { copy: 9, ..standby(1, 2, 200) }, &[&promoted])));
}

#[test]
fn standby_may_replace_reverted_primary_until_that_commits() {
    let at_stage = |stage| {
        let mut leader = report(1, primary(1, 1, 60), &[&standby(2, 1, 100)]);
        leader.contradictions.undecided("n1").for_each(|it| it.stage = stage);
        leader
    };
    let [found, idle, written] = [None, Some(Stage::Idle), Some(Stage::Written)].map(at_stage);
    let is_refused = |leader, earlier: &[&Facts]| {
        must_be_named(&report(leader, standby(2, 1, 100), earlier), &led_by(leader))
    };
    assert!(is_refused(1, &[&found]) && !is_refused(1, &[&found, &idle]));
    assert!(is_refused(1, &[&idle, &written]));
    assert!(is_refused(3, &[&idle, &primary(3, 2, 200)]), "another member has taken over");
}

#[test]
fn standby_that_is_ahead_takes_no_wal() {
    let leader = report(1, primary(1, 1, 60), &[&standby(2, 1, 100), &standby(3, 1, 100)]);
    let is_protected = |cluster: &ClusterState, stage, copy| {
        let mut known = leader.contradictions.clone();
        known.ahead[0].stage = Some(stage);
        wal_to_protect(&known, cluster, ("n2", copy)).is_some()
    };
    assert!(is_protected(&led_by(1), Stage::Idle, 2));
    assert!(is_protected(&led_by(2), Stage::Written, 2), "a promotion reads the archive");
    assert!(!is_protected(&led_by(1), Stage::Written, 9), "the member has a new copy");
    assert!(!is_protected(&led_by(3), Stage::Written, 2), "the leader was ahead too");
    assert!(!is_protected(&led_by(1), Stage::Replaced, 2));
    let demoted = ClusterState { standby: Some(Default::default()), ..led_by(2) };
    assert!(!is_protected(&demoted, Stage::Written, 2));
    let mut synchronous = led_by(1);
    synchronous.sync.get_or_insert_default().sync_standby.push("n2".into());
    assert!(!is_protected(&synchronous, Stage::Idle, 2));
    assert!(is_protected(&synchronous, Stage::Written, 2));
}

#[test]
fn findings_outlast_the_primary() {
    let cluster = ClusterState { lease: None, ..led_by(1) };
    let leader = report(1, primary(1, 1, 60), &[&standby(2, 1, 100)]);
    let promoted = report(2, primary(2, 2, 200), &[&leader]);
    for mut own in [standby(1, 1, 80), standby(3, 1, 108)] {
        let before = report(2, own.clone(), &[&promoted]);
        let known = &before.contradictions;
        assert!(known.disputes(own.copy, 1) && !known.disputes(own.copy, 2));
        let polled = Polled::of(&before).expect("the server responds");
        add_to_report(
            &review(known, &cluster, polled, &[&standby(2, 2, 300)], 1),
            &cluster,
            &mut own,
        );
        assert!(must_be_named(&own, &cluster), "{}", own.name);
    }
}

#[test]
fn unknown_timeline_is_no_divergence() {
    let (mut own, cluster) = (standby(2, 1, 108), led_by(1));
    let known = Contradictions { is_timeline_unknown: true, ..Contradictions::default() };
    let polled = Polled::of(&own).expect("the server responds");
    let known = review(&known, &cluster, polled, &[&primary(1, 2, 900)], 1);
    add_to_report(&known, &cluster, &mut own);
    assert_eq!(verdict(&own, Some("n1"), &[]), HistoryComparison::Unknown);
    assert!(!must_be_named(&own, &cluster));
}
