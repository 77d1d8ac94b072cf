//! Copies a busy source into an empty directory, a stale replica and a diverged former primary.
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use surus_pure::postgres::delta::protocol::{Progress, Request};

use super::copier::{Copier, has_strace, request};
use super::lab::{Lab, Node, Protection};
use super::verify::assert_correct;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Primary,
    Standby,
}

fn run_load_round(primary: &Node) {
    static ROUND: AtomicU32 = AtomicU32::new(0);
    primary.sql(&format!(
        "\\set round {}\n{}",
        ROUND.fetch_add(1, SeqCst),
        include_str!("load.sql")
    ));
}

/// Gives the page of `twin` the same LSN but different contents on two primaries.
pub fn write_twin_pages(nodes: [&Node; 2]) {
    // The first update, or a background process, may write additional records on one server.
    let have_same_lsn = (0..10).any(|_| {
        let mut positions = nodes.map(Node::switch_wal);
        while positions[0] != positions[1] {
            let behind = usize::from(positions[1] < positions[0]);
            positions[behind] = nodes[behind].switch_wal();
        }
        // The SELECT sets the hint bits now. After a checkpoint, that would advance the LSN.
        let [first, second] = [0, 1].map(|k| {
            nodes[k].sql(&format!(
                "UPDATE twin SET writer = 'server{k}';
                 SELECT count(*) FROM twin;
                 SELECT lsn FROM page_header(get_raw_page('twin', 0))"
            ))
        });
        first == second
    });
    assert!(have_same_lsn, "could not create two pages with the same LSN");
}

/// Runs one round of the load between the listing of the files and their transfer, so that listed
/// files vanish, and further rounds concurrently with the transfer.
fn copy_under_load(target: &Node, request: &Request, primary: &Node, source: &Node) -> Progress {
    let flush_source = || {
        primary.sql("CHECKPOINT");
        if source.port != primary.port {
            source.catch_up(primary);
            source.sql("CHECKPOINT");
        }
    };
    flush_source();
    let copier = Copier::start_paused(target, request);
    run_load_round(primary);
    flush_source();
    std::thread::scope(|scope| {
        let copy = scope.spawn(|| copier.finish());
        // The limit keeps a slow copier from producing an unbounded amount of WAL.
        (0..3).take_while(|_| !copy.is_finished()).for_each(|_| run_load_round(primary));
        copy.join().expect("the thread does not panic").success()
    })
}

fn check_all_targets(source: Source, protection: Protection) {
    let Some(lab) = Lab::new().filter(|_| has_strace()) else { return };
    let diverged = lab.primary("diverged", protection);
    let primary = lab.standby("primary", &diverged);
    let stale = lab.stopped_standby("stale", &diverged);
    primary.catch_up(&diverged);
    primary.promote();
    write_twin_pages([&diverged, &primary]);
    diverged.sql("CREATE TABLE lost AS TABLE frozen; DELETE FROM spaced WHERE id < 100");
    diverged.stop();
    primary.sql(include_str!("changes.sql"));
    run_load_round(&primary);
    // Only its timeline, and not its position, shows that the former primary has diverged.
    while primary.switch_wal() <= diverged.baseline().wal_end {}
    let standby = (source == Source::Standby).then(|| lab.standby("standby", &primary));
    let source = standby.as_ref().unwrap_or(&primary);

    let empty = lab.node("empty");
    let targets = [
        (&diverged, Some(diverged.baseline()), false),
        (&stale, Some(stale.baseline()), protection != Protection::Neither),
        (&empty, None, false),
    ];
    for (target, baseline, is_ancestor) in targets {
        let request = Request { baseline, ..request(target, source) };
        let progress = copy_under_load(target, &request, &primary, source);
        assert_correct(target, &primary);
        assert_eq!(progress.uses_baseline, is_ancestor, "{:?}", target.home);
    }
}

/// Spec: CPY-4, CPY-5, CPY-7.
#[test]
fn copies_of_primary_with_checksums_are_correct() {
    check_all_targets(Source::Primary, Protection::Checksums);
}

/// Spec: CPY-4, CPY-5, CPY-7.
#[test]
fn copies_of_primary_with_wal_log_hints_are_correct() {
    check_all_targets(Source::Primary, Protection::WalLogHints);
}

/// Spec: CPY-4, CPY-5, CPY-7.
#[test]
fn copies_of_primary_without_logged_hints_are_correct() {
    check_all_targets(Source::Primary, Protection::Neither);
}

/// Spec: CPY-4, CPY-5, CPY-7.
#[test]
fn copies_of_standby_with_checksums_are_correct() {
    check_all_targets(Source::Standby, Protection::Checksums);
}

/// Spec: CPY-4, CPY-5, CPY-7.
#[test]
fn copies_of_standby_with_wal_log_hints_are_correct() {
    check_all_targets(Source::Standby, Protection::WalLogHints);
}
