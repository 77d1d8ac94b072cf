//! Power failures of all nodes during the switch of a restore, and during a major upgrade.
use serde_json::json;

use super::{Machines, durable, selected_cases};
use crate::cutover::fixture::{
    self, Tool, assert_no_leftovers, assert_replicas_match, back_up, ctl, progress, run,
};
use crate::cutover::upgrade::{link_versions, use_versions};
use crate::harness::cluster::{Spec, major_version, wait_until};
use crate::harness::http;

/// The node that writes a journal record.
#[derive(Clone, Copy, Debug)]
enum Writer {
    OldPrimary,
    NewPrimary,
}

/// The records of a switch. The first follows the release of the restored data.
const SWITCH: [(Writer, &str); 4] = [
    (Writer::NewPrimary, "cutover:keeping"),
    (Writer::NewPrimary, "cutover:releasing"),
    (Writer::OldPrimary, "cutover:keeping"),
    (Writer::NewPrimary, "promote:promoting"),
];
/// The leader's records of an upgrade, each with whether the cluster has switched by then.
const UPGRADE: [(&str, bool); 3] =
    [("cutover:installing", true), ("cutover:stopping", false), ("cutover:left", true)];

/// The lease must outlast the restart of the leader's daemon in [`Machines::crash_at`].
fn spec() -> Spec {
    Spec { ttl_s: Spec::steady().ttl_s, ..durable(3) }
}

impl Machines {
    /// Restarts a daemon so that it crashes after `record`.
    fn crash_at(&mut self, k: usize, record: &str) {
        self.cluster.nodes[k].kill_daemon();
        self.cluster.start_with(k, &[("SURUS_CRASH_AT", record)]);
    }

    /// Waits for the crash of node `k`, and then cuts and restores the power of all nodes.
    fn lose_power_after(&mut self, k: usize, record: &str) {
        self.wait_for_crash(&[k], record);
        self.power_cut(&[0, 1, 2]);
        self.boot(&[0, 1, 2]);
    }

    #[track_caller]
    fn request(&self, k: usize, body: &serde_json::Value) {
        let answer = http::post(&self.cluster.nodes[k].rest(), "/cutover", &body.to_string());
        assert_eq!(answer.as_ref().map(|(code, _)| *code), Some(202), "{answer:?}");
    }

    /// Waits for the state of the operation and for a primary, and returns that node.
    #[track_caller]
    fn wait_for_state(&self, state: &str) -> usize {
        wait_until(state, 180, || progress(&self.cluster, 0)["state"] == state);
        self.cluster.wait_writable(120)
    }

    fn reserve(&self) -> Option<usize> {
        let name = progress(&self.cluster, 0)["reserve"].clone();
        self.cluster.nodes.iter().position(|node| name == node.name)
    }
}

/// The restored data and the previous data must both survive. Promises P3, P4 and P6.
#[test]
fn switch_completes_and_can_be_undone_after_power_failure() {
    selected_cases(&SWITCH).iter().for_each(|(writer, record)| cut_switch(*writer, record));
}

fn cut_switch(writer: Writer, record: &str) {
    let Some(mut machines) = fixture::plan(Tool::Script, spec()).and_then(Machines::of) else {
        return;
    };
    let old = fixture::start(&mut machines.cluster);
    back_up(&machines.cluster, Tool::Script, old);
    let new = machines.cluster.others(old)[0];
    let crashing = if matches!(writer, Writer::OldPrimary) { old } else { new };
    machines.crash_at(crashing, record);
    let cluster = &machines.cluster;
    assert_eq!(cluster.ctl(old, &["wait", "streaming=2", "--timeout", "60"]).0, 0);
    run(cluster, old, "SELECT pg_create_restore_point('before')::text");
    run(cluster, old, "INSERT INTO kept VALUES (0, 'after the target')");
    let on = &cluster.nodes[new].name;
    ctl(
        cluster,
        old,
        0,
        &["restore", "--to-name", "before", "--on", on, "--drain", "0", "--force"],
    );
    machines.request(old, &json!({"action": "switch"}));
    machines.lose_power_after(crashing, record);

    let cluster = &machines.cluster;
    let rows = |k: usize| cluster.nodes[k].sql("SELECT count(*)::text FROM kept");
    assert_eq!(machines.wait_for_state("switched"), new, "{record}");
    assert_eq!(rows(new).as_deref(), Some("20000"), "{record}");
    let reserve = machines.reserve().expect("a member keeps the previous data");
    assert_replicas_match(cluster, new, Some(reserve));
    ctl(cluster, new, 0, &["restore", "--undo", "--force"]);
    assert_eq!(rows(reserve).as_deref(), Some("20001"), "{record}");
    assert_replicas_match(cluster, reserve, Some(new));
    ctl(cluster, reserve, 0, &["restore", "--finish", "--force"]);
    assert_replicas_match(cluster, reserve, None);
    assert_no_leftovers(cluster);
}

/// One of the two versions must start with every commit. Promises P2, P3 and P6.
#[test]
fn upgrade_completes_or_is_reverted_after_power_failure() {
    selected_cases(&UPGRADE).iter().for_each(|(record, completes)| cut_upgrade(record, *completes));
}

fn cut_upgrade(record: &str, completes: bool) {
    let Some(mut machines) = fixture::plan(Tool::Script, spec()).and_then(Machines::of) else {
        return;
    };
    let Some((versions, new)) = link_versions(&machines.cluster) else { return };
    let old = major_version().expect("a version");
    use_versions(&machines.cluster, &versions, &old.to_string());
    let leader = fixture::start(&mut machines.cluster);
    use_versions(&machines.cluster, &versions, "{major}");
    ctl(&machines.cluster, leader, 0, &["reload", "e2e", "--force"]);
    // The edited configuration files must survive.
    for node in &machines.cluster.nodes {
        crate::disk::run("sync", &["-f", crate::disk::text(&node.dir)]).expect("synced");
    }
    machines.crash_at(leader, record);
    assert_eq!(machines.cluster.ctl(leader, &["wait", "streaming=2", "--timeout", "60"]).0, 0);
    run(&machines.cluster, leader, "INSERT INTO kept VALUES (0, 'before the upgrade')");
    machines.request(leader, &json!({"action": "upgrade", "to": new}));
    machines.lose_power_after(leader, record);

    let cluster = &machines.cluster;
    let leader = machines.wait_for_state(if completes { "switched" } else { "canceled" });
    let query = "SELECT current_setting('server_version_num')::int / 10000 || ' ' || count(*) \
        FROM kept";
    let wanted = format!("{} 20001", if completes { new } else { old });
    assert_eq!(cluster.nodes[leader].sql(query), Some(wanted), "{record}");
    assert_replicas_match(cluster, leader, machines.reserve());
    if completes {
        ctl(cluster, leader, 0, &["upgrade", "postgresql", "--finish", "--force"]);
        assert_replicas_match(cluster, leader, None);
    }
    assert_no_leftovers(cluster);
}
