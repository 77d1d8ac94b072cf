//! Runs the loss of a synchronous standby, a switchover and a failover while the database is in
//! trouble. Each kind of trouble affects the primary and both replicas. The tests print the write
//! pauses, for comparison with the rows `healthy_*`.
mod kinds;

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::writers::Writers;
use crate::harness::{http, process};
use crate::replication::sync::in_role;
use kinds::Trouble;

/// Two kept sessions, two waiting logins, and one session for a long statement.
const BACKENDS_MAX: usize = 5;
/// Longer than the timeout of a poll.
const OBSERVATION: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    Priority,
    Quorum,
    Strict,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    StandbyLoss,
    Switchover,
    Failover,
}

macro_rules! table {
    ($($name:ident: $trouble:ident $mode:ident;)*) => {$(
        #[test]
        fn $name() {
            run(Trouble::$trouble, Mode::$mode);
        }
    )*};
}

table! {
    healthy_priority: None Priority;
    healthy_quorum: None Quorum;
    connection_limit_priority: ConnectionLimit Priority;
    connection_limit_quorum: ConnectionLimit Quorum;
    connection_limit_strict: ConnectionLimit Strict;
    locked_catalogs_priority: LockedCatalogs Priority;
    locked_catalogs_quorum: LockedCatalogs Quorum;
    locked_catalogs_strict: LockedCatalogs Strict;
    hung_control_file_priority: HungControlFile Priority;
    hung_control_file_quorum: HungControlFile Quorum;
    wraparound_priority: Wraparound Priority;
    wraparound_quorum: Wraparound Quorum;
    wraparound_strict: Wraparound Strict;
    unusual_values_priority: UnusualValues Priority;
    unusual_values_quorum: UnusualValues Quorum;
}

fn run(trouble: Trouble, mode: Mode) {
    let dcs = json!({
        "synchronous_mode": if mode == Mode::Quorum { "quorum" } else { "on" },
        "synchronous_mode_strict": mode == Mode::Strict,
        "postgresql": {"parameters": {"max_connections": 25, "wal_level": "logical"}},
        // A slot in a database whose name is not UTF-8 gets no copy, and would block a switchover.
        "ignore_slots": [{"type": "logical"}],
    });
    let spec = Spec { ttl_s: 10, file: json!({"bootstrap": {"dcs": dcs}}), ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    trouble.prepare(&cluster);
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    cluster.wait_settled(120);
    cluster.make_table();
    for event in [Event::StandbyLoss, Event::Switchover, Event::Failover] {
        run_event(&mut cluster, (trouble, mode), event);
    }
    if !trouble.allows_writes() {
        // The comparison needs a commit.
        cluster.skip_final_check();
    }
}

fn run_event(cluster: &mut Cluster, (trouble, mode): (Trouble, Mode), event: Event) {
    let old = cluster.wait_settled(120);
    let mut standbys = Vec::new();
    wait_until("the synchronous set", 60, || {
        standbys = synchronous(cluster, old);
        standbys.len() == 1 + usize::from(mode == Mode::Quorum)
    });
    let emptied = cluster.nodes[old].column("DELETE FROM acked");
    assert!(emptied.is_some() || !trouble.allows_writes());
    let addresses = if trouble.allows_writes() { cluster.addresses() } else { Vec::new() };
    let writers = Writers::with_long_timeout(&addresses);
    let has_session = |k: usize| writers.log().iter().any(|attempt| attempt.node == k);
    wait_until("the writers' sessions", 30, || (0..addresses.len()).all(has_session));

    let mut ongoing = trouble.begin(cluster, old);
    let began = Instant::now();
    while began.elapsed() < OBSERVATION {
        for (k, node) in cluster.nodes.iter().enumerate() {
            let response = http::get(&node.rest(), if k == old { "/primary" } else { "/replica" });
            assert!(matches!(response, Some((200, _))), "{}: {response:?}", node.name);
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    if event != Event::StandbyLoss {
        // PostgreSQL itself must write the file for a shutdown or a promotion.
        ongoing.release_control_files();
    }
    let lost = match event {
        Event::StandbyLoss => Some(standbys[0]),
        Event::Failover => Some(old),
        Event::Switchover => {
            let response = cluster.request_switchover(old, Some(standbys[0]));
            assert_eq!(response.0, 200, "{response:?}");
            None
        }
    };
    lost.into_iter().for_each(|k| cluster.nodes[k].kill());
    let new = wait_for_protected_primary(cluster, lost);
    assert_eq!(new == old, event == Event::StandbyLoss, "{event:?}");
    let since = Instant::now();
    wait_until("a commit", 30, || !trouble.allows_writes() || writers.acked_since(since) > 0);
    for (k, node) in cluster.nodes.iter().enumerate() {
        let titles = process::of(&node.dir).into_iter().map(process::title);
        let backends = Vec::from_iter(titles.filter(|it| it.contains(" postgres postgres ")));
        let clients = ongoing.sessions_on(k) + usize::from(trouble.allows_writes());
        assert!(backends.len() <= clients + BACKENDS_MAX, "{event:?}: {backends:#?}");
    }

    drop(ongoing);
    let log = writers.stop();
    lost.into_iter().for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(120), new, "{event:?}");
    if trouble.allows_writes() {
        cluster.assert_has_rows(new, &log.acked());
        assert_eq!(log.overlap_ms(), 0, "{event:?}");
        println!("write pause: {trouble:?} {mode:?} {event:?} {:.2?}", log.longest_gap());
    }
}

/// Returns the synchronous standbys in the replicated state.
fn synchronous(cluster: &Cluster, k: usize) -> Vec<usize> {
    let names = ["sync_standby", "quorum_standby"].map(|role| in_role(cluster, k, role)).concat();
    cluster.numbers().into_iter().filter(|k| names.contains(&cluster.nodes[*k].name)).collect()
}

/// Waits for a primary whose synchronous standbys are all running. This needs no login.
fn wait_for_protected_primary(cluster: &Cluster, lost: Option<usize>) -> usize {
    let is_protected = |k: &usize| {
        let leads = matches!(http::get(&cluster.nodes[*k].rest(), "/primary"), Some((200, _)));
        let standbys = if leads { synchronous(cluster, *k) } else { Vec::new() };
        !standbys.is_empty() && lost.is_none_or(|lost| !standbys.contains(&lost))
    };
    let mut found = None;
    wait_until("a primary with a synchronous standby", 60, || {
        found = cluster.numbers().into_iter().find(is_protected);
        found.is_some()
    });
    found.expect("there is a primary")
}
