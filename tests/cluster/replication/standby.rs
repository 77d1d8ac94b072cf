//! Tests two real sites on one machine: a standby cluster that follows a primary cluster.
use std::fs;

use serde_json::{Value, json};

use crate::admin::scripts::{plain_script, scripts};
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::http;
use crate::harness::incident::Incident;
use crate::harness::sql::PASSWORD;
use crate::provision::origin::tool;

/// Short timeouts, and no more connections than the primary cluster has. Otherwise the other site
/// could not follow this one after the roles are swapped.
const DCS: &str = "    ttl: 6\n    loop_wait: 1\n    retry_timeout: 1\n    postgresql: {parameters: \
                   {max_connections: 40}}\n";

/// Starts a single-node primary cluster and creates the test table.
fn primary(file: Value) -> Option<Cluster> {
    let mut cluster = Cluster::plan(Spec { nodes: 1, file, ..Spec::default() })?;
    cluster.start(0);
    wait_until("the primary cluster", 60, || code(&cluster, 0, "/primary") == 200);
    cluster.make_table();
    Some(cluster)
}

/// Starts a standby cluster of `nodes` nodes that follows `remote` through a slot. It uses the
/// documented recipe with this test's addresses, directories and passwords, and with traced
/// callbacks. `dcs` adds lines to `bootstrap.dcs`.
fn standby(nodes: usize, remote: &Cluster, dcs: &str) -> Cluster {
    let spec = Spec { nodes, ..Spec::default() };
    let mut cluster =
        Cluster::plan(spec).expect("the primary cluster has already found PostgreSQL");
    for k in cluster.numbers() {
        let text = recipe(&cluster, k, remote, dcs);
        fs::write(cluster.nodes[k].config(), text).expect("write the configuration file");
    }
    (0..nodes).for_each(|k| cluster.start(k));
    cluster
}

fn recipe(cluster: &Cluster, k: usize, remote: &Cluster, dcs: &str) -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/recipes/standby-cluster.yml");
    let (node, remote_site) = (&cluster.nodes[k], remote.address(0));
    let at = |port: u16| format!("{}:{port}", node.at.host);
    let others = cluster.others(k).into_iter().map(|other| cluster.address(other));
    let others: Vec<String> =
        others.map(|other| format!("{}:{}", other.host, other.raft)).collect();
    let mut text = fs::read_to_string(path).expect("the recipe");
    for (from, to) in [
        ("name: b1", format!("name: {}", node.name)),
        ("10.2.0.1:8008", at(node.at.rest)),
        ("10.2.0.1:2222", at(node.at.raft)),
        ("[10.2.0.2:2222, 10.2.0.3:2222]", format!("[{}]", others.join(", "))),
        ("/var/lib/surus", node.state().display().to_string()),
        ("10.1.0.1", remote_site.host.clone()),
        ("port: 5432", format!("port: {}", remote_site.postgresql)),
        ("10.2.0.1:5432", at(node.at.postgresql)),
        ("/var/lib/postgresql/data", node.data().display().to_string()),
        ("postgres, password: change-me", format!("postgres, password: {PASSWORD}")),
        ("password: change-me", String::from("password: repl-geheim")),
        ("  dcs:\n", format!("  dcs:\n{DCS}{dcs}")),
    ] {
        assert!(text.contains(from), "the recipe has no `{from}`");
        text = text.replace(from, &to);
    }
    let trace = script(cluster, k);
    let pgpass = node.dir.join("pgpass");
    let bin_dir = bin_dir().expect("PostgreSQL is installed").display().to_string();
    text + &format!(
        "  bin_dir: {bin_dir}\n  pgpass: {}\n  parameters: {{unix_socket_directories: ''}}\n  callbacks: {{on_start: \
         {trace}, on_stop: {trace}, on_role_change: {trace}, on_restart: {trace}}}\n",
        pgpass.display()
    )
}

fn script(cluster: &Cluster, k: usize) -> String {
    let text = "echo \"$1 $2\" >> \"$(dirname \"$0\")/trace.log\"";
    plain_script(&cluster.nodes[k].dir, "trace.sh", text)
}

/// Returns the callback invocations of this node, excluding reloads.
fn trace(cluster: &Cluster, k: usize) -> Vec<String> {
    let text = fs::read_to_string(cluster.nodes[k].dir.join("trace.log")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Waits for the expected callback invocations, because callbacks run asynchronously.
#[track_caller]
fn wait_trace(cluster: &Cluster, k: usize, wanted: &[&str]) {
    wait_until(&format!("the callbacks {wanted:?}"), 10, || trace(cluster, k) == wanted);
}

fn code(cluster: &Cluster, k: usize, path: &str) -> u16 {
    http::get(&cluster.nodes[k].rest(), path).map_or(0, |(code, _)| code)
}

fn cluster_body(cluster: &Cluster, k: usize) -> Value {
    http::get_json(&cluster.nodes[k].rest(), "/cluster").unwrap_or_default()
}

/// Returns the standby leader, if it is streaming and all other members stream from it.
fn standby_leader(cluster: &Cluster) -> Option<usize> {
    let rows =
        cluster.numbers().into_iter().map(|k| cluster_body(cluster, k)).find(|b| b.is_object())?;
    let members = rows["members"].as_array()?.clone();
    let settled = members.iter().all(|member| member["state"] == "streaming");
    let leader = members.iter().find(|member| member["role"] == "standby_leader")?;
    let leads = |k: &usize| cluster.nodes[*k].name == *leader["name"].as_str().unwrap_or_default();
    let k = cluster.numbers().into_iter().find(leads).filter(|_| settled)?;
    (code(cluster, k, "/standby_leader") == 200).then_some(k)
}

#[track_caller]
fn wait_standby_leader(cluster: &Cluster, seconds: u64) -> usize {
    let mut found = None;
    wait_until("a standby leader and its replicas", seconds, || {
        found = standby_leader(cluster);
        found.is_some()
    });
    found.expect("a standby leader was found")
}

fn waits_for(cluster: &Cluster, k: usize) -> Option<String> {
    let own = cluster_body(cluster, k)["surus"]["standby"]["promotion_waits_for"].clone();
    own.as_str().map(str::to_owned)
}

fn problems(cluster: &Cluster, k: usize) -> String {
    cluster_body(cluster, k)["surus"]["standby"]["problems"].to_string()
}

fn patch(cluster: &Cluster, k: usize, change: Value) -> (u16, String) {
    http::patch(&cluster.nodes[k].rest(), "/config", &change.to_string()).expect("a response")
}

fn rows(cluster: &Cluster, k: usize) -> usize {
    cluster.stored(k).len()
}

fn write(cluster: &Cluster, k: usize, ids: std::ops::Range<u64>) {
    let (from, to) = (ids.start, ids.end - 1);
    let insert = format!("INSERT INTO acked SELECT generate_series({from}, {to})");
    cluster.nodes[k].column(&insert).expect("the leader accepts writes");
}

/// Spec: SC-3, SC-6, SC-10, SC-12, SC-13, SC-20, SC-21, SC-22, SC-26, EX-90, EX-94, EX-95, SW-11.
#[test]
fn standby_cluster_follows_and_is_not_promoted_by_accident() {
    let Some(mut remote_site) = primary(json!({})) else { return };
    let mut local_site = standby(2, &remote_site, "");
    let first = wait_standby_leader(&local_site, 60);
    let second = 1 - first;
    assert_eq!(local_site.system_identifier(first), remote_site.system_identifier(0));
    wait_trace(&local_site, first, &["on_start standby_leader"]);
    let slots = "SELECT active FROM pg_replication_slots WHERE slot_name = 'site_b'";
    assert_eq!(
        remote_site.nodes[0].sql(slots).as_deref(),
        Some("t"),
        "the slot was created on the remote and is in use"
    );
    let codes = |k: usize| {
        [
            "/standby_leader",
            "/standby-leader",
            "/leader",
            "/read-only",
            "/health",
            "/readiness",
            "/primary",
            "/replica",
            "/sync",
            "/async",
        ]
        .map(|path| code(&local_site, k, path))
    };
    assert_eq!(codes(first), [200, 200, 200, 200, 200, 200, 503, 503, 503, 503]);
    assert_eq!(codes(second)[..4], [503, 503, 503, 200]);
    assert_eq!(code(&local_site, second, "/replica"), 200);
    write(&remote_site, 0, 0..10);
    wait_until("the rows on the standby site", 10, || rows(&local_site, second) == 10);

    assert_promotion_waits_for_remote(&remote_site, &local_site, first);
    let third = switch_and_fail_over(&mut local_site, first);
    assert_remote_outage_is_tolerated(&mut remote_site, &local_site, third);
}

/// Removes the `standby_cluster` section while the remote accepts writes. The only effect must be a
/// message that the promotion is held.
fn assert_promotion_waits_for_remote(remote_site: &Cluster, local_site: &Cluster, leader: usize) {
    let section =
        http::get_json(&local_site.nodes[leader].rest(), "/config").expect("one")["standby_cluster"]
            .clone();
    assert_eq!(patch(local_site, 1 - leader, json!({"standby_cluster": null})).0, 200);
    wait_until("the reason for the waiting promotion", 10, || {
        waits_for(local_site, 1 - leader).is_some_and(|why| why.contains("still accepts writes"))
    });
    write(remote_site, 0, 10..20);
    wait_until("the rows on the standby site", 10, || rows(local_site, leader) == 20);
    assert_eq!(code(local_site, leader, "/standby_leader"), 200);
    assert_eq!(local_site.writable(), None);
    let (failed, output) = local_site.ctl(leader, &["promote-cluster", "site-b", "--force"]);
    assert!(failed == 1 && output.contains("was not promoted: the remote"), "{output}");
    let findings = local_site.ctl(leader, &["doctor"]).1;
    assert!(findings.contains("is held") && findings.contains("demote-cluster"), "{findings}");
    assert!(local_site.ctl(leader, &["list"]).1.contains("Promotion pending: the remote"));
    assert_eq!(patch(local_site, leader, json!({"standby_cluster": section})).0, 200);
    wait_until("the pending promotion to be withdrawn", 10, || {
        waits_for(local_site, leader).is_none()
    });
    wait_standby_leader(local_site, 20);
}

/// Tests a switchover and a failover within the standby cluster.
fn switch_and_fail_over(local_site: &mut Cluster, first: usize) -> usize {
    let second = 1 - first;
    let names = [local_site.nodes[first].name.clone(), local_site.nodes[second].name.clone()];
    let body = json!({"leader": names[0], "candidate": names[1]}).to_string();
    let pid = local_site.nodes[first].postmaster();
    let answer =
        http::post(&local_site.nodes[first].rest(), "/switchover", &body).expect("a response");
    assert_eq!(answer, (200, format!("Successfully switched over to \"{}\"", names[1])));
    wait_until("the other node to become standby leader", 20, || {
        standby_leader(local_site) == Some(second)
    });
    assert_eq!(local_site.nodes[first].postmaster(), pid, "the switchover required no restart");
    wait_trace(local_site, first, &["on_start standby_leader", "on_role_change replica"]);
    wait_trace(local_site, second, &["on_start replica", "on_role_change standby_leader"]);
    local_site.nodes[second].stop(30);
    wait_until("the first node to become standby leader again", 30, || {
        code(local_site, first, "/standby_leader") == 200
    });
    local_site.start(second);
    assert_eq!(wait_standby_leader(local_site, 40), first);
    assert_eq!(
        trace(local_site, first).last().map(String::as_str),
        Some("on_role_change standby_leader")
    );
    first
}

/// The standby leader keeps its lease and serves reads. The member list reports the outage.
fn assert_remote_outage_is_tolerated(
    remote_site: &mut Cluster,
    local_site: &Cluster,
    leader: usize,
) {
    remote_site.nodes[0].stop(30);
    wait_until("the list to report the problem", 20, || {
        problems(local_site, leader).contains("does not respond")
    });
    wait_until("streaming to stop", 20, || {
        cluster_body(local_site, leader)["members"][leader]["state"] == "running"
    });
    assert_eq!(code(local_site, leader, "/standby_leader"), 200);
    assert_eq!(rows(local_site, leader), 20);
    remote_site.start(0);
    wait_until("the remote", 30, || code(remote_site, 0, "/primary") == 200);
    assert_eq!(wait_standby_leader(local_site, 30), leader);
    wait_until("the problem to clear", 20, || problems(local_site, leader) == "[]");
    let events =
        || http::get(&local_site.nodes[1 - leader].rest(), "/events").unwrap_or_default().1;
    wait_until("the event", 20, || events().contains("responds again"));
    let incident = Incident::dump(local_site, 1 - leader);
    incident.assert_shows(&["POST /switchover", ", does not respond", ", responds again"]);
    incident.assert_shows(&["replication terminated by primary server", "started streaming WAL"]);
    incident.assert_shows_once(", does not respond");
}

/// Spec: SC-7, SC-30, SC-31, SC-32, SC-34, EX-92.
#[test]
fn sites_swap_roles_without_data_loss() {
    let archive = scripts();
    let archive_command = format!("cp %p {}/%f", archive.path().display());
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": {
        "archive_mode": "on", "archive_command": archive_command}}}}});
    let Some(remote_site) = primary(file) else { return };
    let local_site = standby(1, &remote_site, "    synchronous_mode: true\n");
    wait_standby_leader(&local_site, 60);
    write(&remote_site, 0, 0..10);

    let port = local_site.address(0).postgresql.to_string();
    let args = ["demote-cluster", "e2e", "--host", "127.0.0.1", "--port", &port, "--force"];
    let (exit_code, output) = remote_site.ctl(0, &args);
    assert_eq!(exit_code, 0, "{output}");
    let token = output.split("Handover token: ").nth(1).and_then(|t| t.split_whitespace().next());
    let token = token.unwrap_or_else(|| panic!("no token in: {output}"));
    assert!(token.starts_with(&remote_site.system_identifier(0).expect("the server responds")));
    wait_until("the standby leader", 60, || code(&remote_site, 0, "/standby_leader") == 200);
    let file = wal_file_of(&remote_site);
    assert!(archive.path().join(&file).exists(), "{file} is not in the archive");
    let (again, output) = remote_site.ctl(0, &args);
    assert!(again == 1 && output.contains("already in the required state"), "{output}");

    let late = token.replace(":0/", ":F/");
    let (exit_code, output) =
        local_site.ctl(0, &["promote-cluster", "--token", &late, "--force", "--timeout", "2"]);
    assert!(exit_code == 1 && output.contains("has not passed"), "{output}");
    assert_eq!((local_site.writable(), remote_site.writable()), (None, None));
    let (exit_code, output) = local_site.ctl(0, &["promote-cluster", "--token", token, "--force"]);
    assert_eq!(exit_code, 0, "{output}");
    assert_eq!(local_site.wait_writable(60), 0);
    write(&local_site, 0, 10..20);
    wait_until("the rows on the demoted site", 60, || rows(&remote_site, 0) == 20);
    // The control file shows the new timeline only after the checkpoint that follows a promotion.
    wait_until("the second timeline", 30, || local_site.timeline(0) == 2);
    assert_eq!(remote_site.nodes[0].log_count("pg_rewind"), 0);
    wait_until("the primary", 60, || code(&local_site, 0, "/primary") == 200);
    wait_trace(&local_site, 0, &["on_start standby_leader", "on_role_change primary"]);
    let (exit_code, output) = local_site.ctl(0, &["promote-cluster", "--force"]);
    assert!(exit_code == 1 && output.contains("already in the required state"), "{output}");
}

/// Returns the name of the WAL segment that contains the shutdown checkpoint.
fn wal_file_of(cluster: &Cluster) -> String {
    let dump = cluster.nodes[0].dump().expect("a dump");
    let token = &dump["cluster"]["handover"];
    let (timeline, lsn) = (token["timeline"].as_u64(), token["lsn"].as_u64());
    let (timeline, lsn) = (timeline.expect("a number"), lsn.expect("a number"));
    format!("{timeline:08X}{:08X}{:08X}", lsn >> 32, (lsn & 0xFFFF_FFFF) >> 24)
}

/// Spec: SC-24, SC-25, SC-30, SC-33, EX-91, EX-95.
#[test]
fn diverged_site_is_rewound_after_both_accepted_writes() {
    let Some(mut remote_site) = primary(json!({})) else { return };
    let local_site = standby(2, &remote_site, "");
    let leader = wait_standby_leader(&local_site, 60);
    write(&remote_site, 0, 0..10);
    wait_until("the rows on the standby site", 10, || rows(&local_site, leader) == 10);
    let args = ["promote-cluster", "--even-if-remote-writes", "--force"];
    let (exit_code, output) = local_site.ctl(leader, &args);
    assert_eq!(exit_code, 0, "{output}");
    write(&remote_site, 0, 10..13);
    write(&local_site, leader, 20..30);
    let at = local_site.address(leader).postgresql;
    let (exit_code, _) =
        patch(&remote_site, 0, json!({"standby_cluster": {"host": "127.0.0.1", "port": at}}));
    assert_eq!(exit_code, 200);
    wait_until("the other site to follow", 60, || standby_leader(&remote_site) == Some(0));
    wait_until("the same rows", 20, || remote_site.stored(0) == local_site.stored(leader));
    assert_eq!(rows(&remote_site, 0), 20);

    // A remote that returns as another cluster is not followed, and the local data is untouched.
    let before = remote_site.system_identifier(0);
    let (host, port) = ("127.0.0.1", at);
    drop(local_site);
    let spec = Spec { nodes: 1, ttl_s: 4, ..Spec::default() };
    let mut other_cluster =
        Cluster::plan(spec).expect("the first cluster has already found PostgreSQL");
    other_cluster.nodes[0].at.postgresql = port;
    let at = format!("{host}:{port}");
    other_cluster.edit(0, &json!({"postgresql": {"listen": at, "connect_address": at}}));
    other_cluster.start(0);
    wait_until("the list to report the other cluster", 30, || {
        problems(&remote_site, 0).contains("it is a different cluster")
    });
    wait_until("the readiness check to fail", 10, || code(&remote_site, 0, "/readiness") == 503);
    wait_until("primary_conninfo to be cleared", 10, || {
        remote_site.nodes[0].sql("SHOW primary_conninfo").as_deref() == Some("")
    });
    assert_eq!((remote_site.system_identifier(0), rows(&remote_site, 0)), (before, 20));
    assert_eq!(code(&remote_site, 0, "/standby_leader"), 200);
    let other = other_cluster.address(0).postgresql;
    let change = json!({"standby_cluster": {"host": "localhost", "port": other}});
    let (exit_code, output) = patch(&remote_site, 0, change);
    assert!(exit_code == 400 && output.contains("nothing was changed"), "{exit_code}: {output}");
    remote_site.nodes[0].kill_daemon();
    remote_site.start(0);
    wait_until("the same problem after the restart", 30, || {
        problems(&remote_site, 0).contains("it is a different cluster")
    });
    assert_eq!(rows(&remote_site, 0), 20);
}

/// Existing data with the same system identifier is reused without a base backup. It is started as
/// a standby regardless of its previous role, and follows the remote.
/// Spec: SC-14.
#[test]
fn existing_data_follows_remote_without_base_backup() {
    let Some(remote_site) = primary(json!({})) else { return };
    write(&remote_site, 0, 0..10);
    for was_standby in [false, true] {
        let spec = Spec { nodes: 1, ttl_s: 4, ..Spec::default() };
        let mut local_site =
            Cluster::plan(spec).expect("the primary cluster has already found PostgreSQL");
        let text = recipe(&local_site, 0, &remote_site, "").replace("site_b", "site_c");
        fs::write(local_site.nodes[0].config(), text).expect("write the configuration file");
        let data = local_site.nodes[0].data();
        let to = format!(
            "host=127.0.0.1 port={} user=replicator password=repl-geheim",
            remote_site.address(0).postgresql
        );
        fs::remove_dir(&data).expect("the data directory is empty");
        let data_dir = data.display().to_string();
        tool("pg_basebackup", &["-D", &data_dir, "-d", &to, "-c", "fast", "--no-sync"]);
        if was_standby {
            fs::write(data.join("standby.signal"), "").expect("written");
        }
        fs::write(data.join("a_mark"), "").expect("written");
        local_site.start(0);
        wait_standby_leader(&local_site, 40);
        assert!(data.join("a_mark").exists(), "the data was not replaced");
        assert_eq!(local_site.system_identifier(0), remote_site.system_identifier(0));
        wait_until("the rows on the standby site", 10, || rows(&local_site, 0) == 10);
        assert_eq!(
            (local_site.timeline(0), local_site.nodes[0].log_count("pg_basebackup")),
            (1, 0)
        );
    }
}

/// Without pg_rewind, a site that accepted writes after the other site was promoted moves its data
/// aside and takes a new base backup.
/// Spec: EX-96, SC-33.
#[test]
fn demoted_site_without_pg_rewind_is_reinitialized() {
    let spec = Spec { nodes: 1, ttl_s: 4, use_pg_rewind: false, ..Spec::default() };
    let Some(mut remote_site) = Cluster::plan(spec) else { return };
    remote_site.start(0);
    wait_until("the primary cluster", 60, || code(&remote_site, 0, "/primary") == 200);
    remote_site.make_table();
    let local_site = standby(1, &remote_site, "");
    wait_standby_leader(&local_site, 60);
    write(&remote_site, 0, 0..10);
    wait_until("the rows on the standby site", 10, || rows(&local_site, 0) == 10);
    let args = ["promote-cluster", "--even-if-remote-writes", "--force"];
    let (exit_code, output) = local_site.ctl(0, &args);
    assert_eq!(exit_code, 0, "{output}");
    write(&remote_site, 0, 10..13);
    write(&local_site, 0, 20..30);
    let at = local_site.address(0).postgresql;
    let change = json!({"standby_cluster": {"host": "127.0.0.1", "port": at}});
    assert_eq!(patch(&remote_site, 0, change).0, 200);
    wait_until("the other site to follow", 60, || standby_leader(&remote_site) == Some(0));
    wait_until("the same rows", 20, || remote_site.stored(0) == local_site.stored(0));
    assert_eq!(remote_site.nodes[0].log_count("pg_rewind"), 0);
    let aside = remote_site.nodes[0].dir.join("data.diverged/global/pg_control");
    assert!(aside.exists(), "the data with the diverged writes is kept");
}

/// Only the standby leader's daemon dies, and its PostgreSQL keeps using the slot on the remote.
/// The next leader streams without the slot, reports this, and takes the slot as soon as it is
/// free.
/// Spec: SC-3, SC-20, EX-90.
#[test]
fn new_standby_leader_streams_without_slot_while_it_is_in_use() {
    let Some(remote_site) = primary(json!({})) else { return };
    let mut local_site = standby(3, &remote_site, "");
    let first = wait_standby_leader(&local_site, 60);
    let user = "SELECT split_part(application_name, '/', 2) FROM pg_replication_slots s JOIN \
                pg_stat_replication r ON s.active_pid = r.pid WHERE slot_name = 'site_b'";
    let slot_user = |remote_site: &Cluster| remote_site.nodes[0].sql(user);
    let old = local_site.nodes[first].name.clone();
    assert_eq!(slot_user(&remote_site).as_ref(), Some(&old));
    local_site.nodes[first].kill_daemon();
    let next = || {
        local_site
            .others(first)
            .into_iter()
            .find(|k| code(&local_site, *k, "/standby_leader") == 200)
    };
    wait_until("another node to become standby leader", 20, || next().is_some());
    let next = next().expect("the new standby leader was just observed");
    wait_until("the slot problem to be reported", 20, || {
        problems(&local_site, next).contains("in use by another server")
    });
    write(&remote_site, 0, 0..10);
    for k in local_site.others(first) {
        wait_until("the rows", 10, || rows(&local_site, k) == 10);
    }
    assert_eq!(
        slot_user(&remote_site),
        Some(old),
        "the old leader's PostgreSQL keeps streaming and serving reads"
    );
    assert_eq!(rows(&local_site, first), 10);
    local_site.start(first);
    let name = local_site.nodes[next].name.clone();
    wait_until("the slot to be taken over", 30, || slot_user(&remote_site).as_ref() == Some(&name));
    assert_eq!(wait_standby_leader(&local_site, 20), next);
    wait_until("the problem to clear", 20, || problems(&local_site, next) == "[]");
}

/// Spec: ROL-3.
#[test]
fn rolling_restart_restarts_every_member_of_standby_cluster() {
    let Some(remote) = primary(json!({})) else { return };
    let cluster = standby(3, &remote, "");
    let leader = wait_standby_leader(&cluster, 120);
    let before: Vec<_> = cluster.nodes.iter().map(|node| node.postmaster()).collect();
    let command = ["restart", "--rolling", "--force", "--drain", "0", "--timeout", "60"];
    let (code, output) = cluster.ctl(leader, &command);
    assert_eq!(code, 0, "{output}");
    remote.nodes[0].column("INSERT INTO acked VALUES (1, 0)").expect("the primary accepts writes");
    for (node, before) in cluster.nodes.iter().zip(before) {
        wait_until("the row", 60, || {
            node.sql("SELECT count(*) FROM acked").as_deref() == Some("1")
        });
        assert_ne!(node.postmaster(), before, "{output}");
    }
}
