//! Runs the two-site procedures of the manual with two clusters that name each other by host lists.
use std::collections::BTreeSet;
use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::writers::Writers;

const MANUAL: &str = include_str!("../../../docs/standby-cluster.md");

/// Plans a site whose nodes have the addresses `127.0.NETWORK.n` and share PostgreSQL's port.
fn plan(network: u8, nodes: usize) -> Option<Cluster> {
    let hosts = (1..=nodes).map(|n| format!("127.0.{network}.{n}")).collect();
    let mut site = Cluster::plan_at(Spec { nodes, ..Spec::default() }, hosts, |_| Vec::new())?;
    let port = site.address(0).postgresql;
    for k in site.numbers() {
        site.nodes[k].at.postgresql = port;
        let at = format!("{}:{port}", site.address(k).host);
        let basebackup = json!(["no-sync", {"checkpoint": "fast"}]);
        let own = json!({"listen": at, "connect_address": at, "basebackup": basebackup});
        site.edit(k, &json!({"postgresql": own}));
    }
    Some(site)
}

fn address(site: &Cluster) -> Value {
    let hosts: Vec<&str> = site.servers().iter().map(|k| &*site.address(*k).host).collect();
    json!({"host": hosts.join(","), "port": site.address(0).postgresql})
}

/// Starts site A, and site B as its standby cluster. `dcs` returns more settings for a site, given
/// the other site.
fn set_up(a: &mut Cluster, b: &mut Cluster, dcs: impl Fn(&Cluster) -> Value) {
    let slot = json!({"type": "physical", "cluster_type": "primary"});
    let mut section = address(a);
    section["primary_slot_name"] = "site_b".into();
    let of_b = json!({"slots": {"site_a": slot}, "standby_cluster": section});
    let settings = [[json!({"slots": {"site_b": slot}}), dcs(b)], [of_b, dcs(a)]];
    for (site, settings) in [&mut *a, &mut *b].into_iter().zip(settings) {
        for (k, dcs) in site.servers().into_iter().flat_map(|k| settings.clone().map(|it| (k, it)))
        {
            site.edit(k, &json!({"bootstrap": {"dcs": dcs}}));
        }
    }
    start(a);
    a.wait_settled(120);
    a.make_table();
    start(b);
    insert(a, -1);
    wait_follows(b, a);
}

fn start(site: &mut Cluster) {
    site.numbers().into_iter().for_each(|k| site.start(k));
}

/// Inserts a row whose ID no writer uses.
fn insert(site: &Cluster, id: i64) {
    let statement = format!("INSERT INTO acked VALUES ({id})");
    site.nodes[site.leader()].column(&statement).expect("the primary accepts writes");
}

fn rows(site: &Cluster, k: usize) -> Option<BTreeSet<Option<String>>> {
    site.nodes[k].column("SELECT id FROM acked").map(BTreeSet::from_iter)
}

/// Waits until every member of `standby` streams and has exactly the rows of `primary`.
#[track_caller]
fn wait_follows(standby: &Cluster, primary: &Cluster) {
    let streams = "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'";
    wait_until("the standby cluster to follow", 120, || {
        let wanted = primary.writable().and_then(|leader| rows(primary, leader));
        let follows =
            |k: usize| standby.nodes[k].sql(streams).is_some() && rows(standby, k) == wanted;
        let body = http::get_json(&standby.nodes[0].rest(), "/cluster").unwrap_or_default();
        let members = body["surus"]["members"].as_object().cloned().unwrap_or_default();
        let is_idle = |member: &Value| member["node_state"] != "building";
        wanted.is_some()
            && standby.servers().into_iter().all(follows)
            && members.values().all(is_idle)
    });
}

/// Runs the manual's command that begins with `start`. `values` replaces the values of options.
fn manual(site: &Cluster, start: &str, values: &[(&str, &str)]) -> (i32, String) {
    let commands = MANUAL.lines().filter_map(|line| Some(line.split_once("sudo surus ctl ")?.1));
    let command = commands.into_iter().find(|it| it.starts_with(start)).expect("it is documented");
    let mut words: Vec<&str> = command.split(' ').collect();
    for (option, value) in values {
        let at = words.iter().position(|word| word == option).expect("the command has the option");
        words[at + 1] = value;
    }
    site.ctl(0, &words)
}

fn demote(site: &Cluster, other: &Cluster, slot: &str) -> (i32, String) {
    let (other, port) = (address(other), other.address(0).postgresql.to_string());
    let hosts = other["host"].as_str().expect("a host list");
    let values = [("--host", hosts), ("--port", &port), ("--primary-slot-name", slot)];
    manual(site, "demote-cluster", &values)
}

#[track_caller]
fn succeeds((code, output): (i32, String)) -> String {
    assert_eq!(code, 0, "{output}");
    output
}

fn hand_over(from: &Cluster, to: &Cluster, slot: &str) {
    let output = succeeds(demote(from, to, slot));
    let token = output.split("Handover token: ").nth(1).and_then(|it| it.lines().next());
    succeeds(manual(to, "promote-cluster --token", &[("--token", token.expect(&output))]));
}

/// Kills the primary after a commit that only the other site has received. Returns its number.
fn lose_commit(site: &mut Cluster, other: &Cluster) -> usize {
    let old = site.wait_settled(60);
    let senders = "SELECT pid FROM pg_stat_replication WHERE application_name NOT LIKE '%/%'";
    let pid = site.nodes[old].sql(senders).and_then(|pid| Pid::from_raw(pid.parse().ok()?));
    let pid = pid.expect("the replica streams");
    kill_process(pid, Signal::STOP).expect("the walsender exists");
    insert(site, -2);
    wait_follows(other, site);
    site.nodes[old].kill();
    kill_process(pid, Signal::KILL).ok();
    old
}

fn kept_copies(site: &Cluster) -> usize {
    let entries = site.nodes.iter().flat_map(|node| fs::read_dir(&node.dir).expect("a directory"));
    entries.flatten().filter(|it| it.file_name().to_string_lossy().contains("diverged")).count()
}

/// Spec: HND-1, HND-2.
#[test]
fn sites_survive_handovers_lossy_failover_and_loss_of_site() {
    let (Some(mut a), Some(mut b)) = (plan(1, 3), plan(2, 2)) else { return };
    a.make_witness(2);
    set_up(&mut a, &mut b, |other| json!({"peer_cluster": address(other)}));

    let writers = Writers::start(&[&a.addresses()[..2], &b.addresses()].concat());
    for (from, to, slot) in [(&a, &b, "site_a"), (&b, &a, "site_b")] {
        hand_over(from, to, slot);
        let (before, k) = (writers.acked(), to.leader());
        wait_until("a write on the promoted site", 30, || writers.acked().len() > before.len());
        to.assert_has_rows(k, &before);
        // The next demotion requires a site that is not behind.
        from.wait_rows_on_all_nodes(&writers.acked());
    }
    let log = writers.stop();
    assert_eq!(log.overlap_ms(), 0);
    wait_follows(&b, &a);
    b.wait_rows_on_all_nodes(&log.acked());

    let old = lose_commit(&mut a, &b);
    insert(&a, -3);
    a.start(old);
    wait_follows(&b, &a);
    assert_eq!((b.nodes[0].sql("SELECT 1 FROM acked WHERE id = -2"), kept_copies(&b)), (None, 0));

    a.wait_settled(60);
    a.numbers().into_iter().for_each(|k| a.nodes[k].kill());
    wait_until("the doctor to name the remote", 30, || {
        let output = b.ctl(0, &["doctor"]).1;
        output.contains("does not respond") && !output.contains("reinit")
    });
    succeeds(manual(&b, "promote-cluster --force", &[]));
    let (code, output) = demote(&b, &a, "site_b");
    assert!(code == 1 && output.contains("nothing was changed"), "{output}");
    insert(&b, -4);

    let writers = Writers::start(&a.addresses()[..2]);
    start(&mut a);
    wait_until("the advice to follow the other site", 60, || {
        a.ctl(0, &["list"]).1.contains("demote-cluster")
    });
    succeeds(demote(&a, &b, "site_a"));
    assert!(writers.stop().acked().is_empty(), "the returning site accepted a write");
    wait_follows(&a, &b);
    hand_over(&b, &a, "site_b");
    insert(&a, -5);
    wait_follows(&b, &a);
}

fn peers(site: &Cluster) -> usize {
    let body = http::get_json(&site.nodes[0].rest(), "/cluster").unwrap_or_default();
    body["surus"]["peers"].as_array().map_or(0, Vec::len)
}

#[track_caller]
fn wait_shows(site: &Cluster, command: &str, text: &str) {
    wait_until(text, 60, || site.ctl(0, &[command]).1.contains(text));
}

/// Replaces the rules of `site`, which then admits the other site's replication user or not.
fn admit_replication(site: &Cluster, method: &str) {
    let rules = ["local all all trust", "host all all all trust"].map(String::from);
    let rules = [&rules[..], &[format!("host replication all all {method}")]].concat();
    let change = json!({"postgresql": {"pg_hba": rules}}).to_string();
    assert_eq!(http::patch(&site.nodes[0].rest(), "/config", &change).map(|it| it.0), Some(200));
}

#[test]
fn learned_site_stops_its_source_only_by_a_takeover() {
    let (Some(mut a), Some(mut b)) = (plan(5, 1), plan(6, 1)) else { return };
    set_up(&mut a, &mut b, |_| json!({}));
    wait_until("the sites to learn each other", 30, || (peers(&a), peers(&b)) == (1, 1));

    assert_eq!(a.nodes[0].stop(30), Some(0));
    succeeds(manual(&b, "promote-cluster --even-if-remote-writes", &[]));
    start(&mut a);
    wait_shows(&a, "doctor", "as in a rehearsal");
    insert(&a, -2);
    succeeds(demote(&b, &a, "site_b"));
    wait_follows(&b, &a);

    // The record of the first handover must not stop site A after the second.
    hand_over(&a, &b, "site_a");
    wait_follows(&a, &b);
    hand_over(&b, &a, "site_b");
    wait_follows(&b, &a);

    a.nodes[0].kill();
    succeeds(manual(&b, "promote-cluster --force", &[]));
    admit_replication(&b, "reject");
    wait_shows(&b, "doctor", "could not check whether the other site");
    start(&mut a);
    wait_shows(&a, "doctor", "could not check whether the other site");
    a.wait_settled(60);
    insert(&a, -3);
    admit_replication(&b, "trust");
    wait_shows(&a, "list", "has taken over");

    // The stop is stored, so it outlasts a restart without the other site.
    assert_eq!([b.nodes[0].stop(30), a.nodes[0].stop(30)], [Some(0); 2]);
    start(&mut a);
    let name = a.nodes[0].name.clone();
    wait_shows(&a, "list", &format!("failover --candidate {name}"));
    assert_eq!(a.writable(), None);
    start(&mut b);
    succeeds(a.ctl(0, &["failover", "--candidate", &name, "--force"]));
    wait_shows(&a, "doctor", "both this cluster and");
    insert(&a, -4);
    assert!(a.nodes[0].sql("SELECT 1 FROM acked WHERE id = -3").is_some());

    assert_eq!(a.ctl(0, &["forget-peer", "127.0.9.9"]).0, 1);
    succeeds(a.ctl(0, &["forget-peer", &b.address(0).host]));
    wait_until("the peer to be forgotten", 10, || peers(&a) == 0);
}

/// Both sites begin timeline 2 at the same LSN, so their history files are equal.
#[test]
fn site_with_twin_timeline_is_copied_once_and_can_take_over_again() {
    let (Some(mut a), Some(mut b)) = (plan(3, 2), plan(4, 1)) else { return };
    set_up(&mut a, &mut b, |_| json!({"peer_cluster": false}));
    let first = a.leader();
    assert_eq!([1 - first, first].map(|k| a.nodes[k].stop(30)), [Some(0); 2]);
    succeeds(manual(&b, "promote-cluster --force", &[]));
    insert(&b, -2);
    start(&mut a);
    let second = a.wait_settled(60);
    insert(&a, -3);
    let history = |site: &Cluster, k: usize| {
        fs::read(site.nodes[k].data().join("pg_wal/00000002.history")).expect("timeline 2")
    };
    assert_eq!(history(&a, second), history(&b, 0));
    let peer = json!({"peer_cluster": address(&b)}).to_string();
    assert_eq!(http::patch(&a.nodes[0].rest(), "/config", &peer).map(|it| it.0), Some(200));
    wait_until("the finding", 30, || a.ctl(0, &["doctor"]).1.contains("both this cluster and"));

    succeeds(demote(&a, &b, "site_a"));
    wait_follows(&a, &b);
    assert_eq!(kept_copies(&a), 2);
    succeeds(a.ctl(0, &["reinit", "e2e", &a.nodes[second].name, "--force", "--wait"]));
    insert(&b, -4);
    // The new copy begins after the end of the replica's WAL.
    let advice = format!("reinit e2e {} --keep-data", a.nodes[1 - second].name);
    wait_until("the advice", 90, || a.ctl(0, &["doctor"]).1.contains(&advice));
    succeeds(a.ctl(0, &advice.split(' ').chain(["--force", "--wait"]).collect::<Vec<_>>()));
    wait_follows(&a, &b);
    assert_eq!(kept_copies(&a), 2);

    // Without a replica, strict mode must acknowledge no commit after the promotion.
    let strict = json!({"synchronous_mode": true, "synchronous_mode_strict": true}).to_string();
    assert_eq!(http::patch(&a.nodes[0].rest(), "/config", &strict).map(|it| it.0), Some(200));
    a.nodes[1 - second].stop(30);
    b.nodes[0].kill();
    let writers = Writers::start(&a.addresses()[second..=second]);
    succeeds(a.ctl(second, &["promote-cluster", "--force"]));
    let waits = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    wait_until("a waiting commit", 30, || a.nodes[second].sql(waits).is_some());
    assert_eq!(writers.acked(), BTreeSet::new());
}

#[test]
fn doctor_and_demotion_report_differences_between_sites() {
    let (Some(mut a), Some(mut b)) = (plan(7, 1), plan(8, 1)) else { return };
    set_up(
        &mut a,
        &mut b,
        |other| json!({"peer_cluster": address(other), "synchronous_mode": null}),
    );
    let port = b.address(0).postgresql.to_string();
    let demotion = ["demote-cluster", "--host", &b.address(0).host, "--port", &port];
    let plan = || succeeds(a.ctl(0, &[&demotion[..], &["--dry-run"]].concat()));
    wait_until("equal settings", 30, || !plan().contains("Warning"));

    let changes = ["-s", "synchronous_mode=false", "-p", "work_mem=7MB", "-p", "app.key=hunter2"];
    succeeds(b.ctl(0, &[&["edit-config", "--force"], &changes[..]].concat()));
    a.nodes[0].column("CREATE UNLOGGED TABLE cache AS SELECT 1").expect("the table is created");
    let is_reported = |text: String| {
        assert!(!text.contains("hunter2"), "{text}");
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        ["synchronous_mode is quorum on the primary", "7MB", "app.key"]
            .iter()
            .all(|it| text.contains(it))
    };
    wait_until("the warnings", 30, || is_reported(plan()));
    assert!(plan().contains("postgres.public.cache"));
    for site in [&a, &b] {
        wait_until("the findings", 30, || is_reported(site.ctl(0, &["doctor"]).1));
    }
    let (code, output) = a.ctl(0, &demotion);
    assert!(code != 0 && output.contains("hand over anyway?"), "{output}");
}
