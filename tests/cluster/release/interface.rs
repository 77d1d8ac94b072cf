//! Compares the status codes, JSON fields, metrics and `surus ctl` results of a cluster with those
//! that were recorded for each release.
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::{run_on, start_with_program, switch_to};
use crate::harness::cluster::{Cluster, Node, Spec, wait_until};
use crate::harness::http;

/// The recording of 0.4.0 also has every code and field that 0.2.0 returns for these requests.
const RELEASES: [&str; 8] =
    ["0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0"];
const ROLES: [&str; 4] = ["leader", "synchronous replica", "replica", "witness"];
const LATER: &str = "2099-01-01T00:00:00+00:00";

/// Only the status codes of these routes are compared. They have the body of `/patroni`.
const HEALTH_CHECKS: &str = "/ /primary /master /leader /read-write /replica /replica?lag=16MB \
    /read-only /standby-leader /standby_leader /sync /synchronous /async /asynchronous \
    /read-only-sync /quorum /read-only-quorum /health /liveness /readiness";
const READS: &str = "/patroni /cluster /members /history /config /config/warnings /metrics /dump \
    /why /why/switchover /why/promotion /why/reinitialize /leader-changes /rollout /replica-build \
    /doctor /events /snapshot /tokens /failsafe /dcs/initialize /dcs/leader /dcs/config \
    /dcs/history /dcs/status /dcs/sync /dcs/failover /dcs/members/n2 /dcs/absent";
/// Requests that are sent in this order, with the node that receives each.
const CHANGES: &str = r#"2 DELETE /switchover
    1 DELETE /switchover
    2 DELETE /restart
    2 POST /reload
    2 PATCH /config {"ttl":"long"}
    2 POST /check-config {"ttl":30}
    2 POST /switchover {"leader":"n2"}
    2 POST /failover {"candidate":"absent"}
    2 POST /restart {"role":"primary"}
    2 POST /rollout {"dry_run":true}
    2 DELETE /reinitialize
    2 DELETE /members/absent
    2 POST /promote-cluster {"even_if_remote_writes":true}
    2 POST /cutover {"action":"finish"}
    2 POST /cutover {"action":"absent"}
    2 POST /check-upgrade {"to":12}
    2 POST /absent
    0 POST /reinitialize {"force":true}
    3 POST /sigterm"#;
const COMMANDS: &str = "list, list -e -t, list -f json, list -e -f json, list -f yaml, \
    list -f tsv, topology, history, history -f json, history -f tsv, members -f json, \
    why -f json, show-config, dsn, dsn -r replica, dsn -m absent, version, version e2e, \
    dcs-get leader, dcs-get absent, list other, reload e2e --force, \
    edit-config --force -s loop_wait=1, edit-config --force -p work_mem=5MB, \
    edit-config --force -s ttl=1, restart e2e absent --force, reinit e2e n1 --force, \
    reinit e2e n3 --cancel --force, flush e2e switchover --force, flush e2e restart --force, \
    failover e2e --force, switchover e2e --candidate absent --force, \
    switchover e2e --candidate n1 --force, promote-cluster e2e --force, \
    restore --cancel --force, restore --verify --force, upgrade postgresql --undo --force, \
    demote-cluster e2e --force, restart e2e n3 --force";

/// The commands that reported a failure with the exit code 0 before 0.11.0.
const FAILURES: [&str; 2] = ["surus ctl list other", "surus ctl reinit e2e n1 --force"];

/// A status code or an exit code, and the fields of the output.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Response {
    code: Option<i32>,
    #[serde(default, skip_serializing_if = "Fields::is_empty")]
    fields: Fields,
}

impl Response {
    fn losses(&self, now: &Response) -> Vec<String> {
        match self.code == now.code {
            true => fields::losses(&self.fields, &now.fields),
            false => vec![format!("the code was {:?} and is {:?}", self.code, now.code)],
        }
    }
}

type Interface = BTreeMap<String, Response>;

/// Receives the name of each request, whether it may be repeated, and a function that sends it.
type Observer<'a> = &'a mut dyn FnMut(String, bool, &dyn Fn() -> Response);

fn recording(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(release).join("interface.json")
}

fn load(release: &str) -> Interface {
    let text = fs::read_to_string(recording(release)).expect("the release was recorded");
    let mut interface: Interface = serde_json::from_str(&text).expect("a valid recording");
    for command in FAILURES {
        interface.entry(command.into()).and_modify(|response| response.code = Some(1));
    }
    interface
}

/// Each member learns of a change a moment later, so a read is repeated until it is as recorded.
#[test]
fn responses_have_the_codes_and_fields_of_all_releases() {
    let (releases, mut breaks) = (RELEASES.map(load), Vec::new());
    observe(&mut |request, is_read, send| {
        let losses = || {
            let (now, recorded) = (send(), releases.iter().filter_map(|it| it.get(&request)));
            recorded.flat_map(|before| before.losses(&now)).collect::<Vec<_>>()
        };
        let mut found = losses();
        if is_read && !found.is_empty() {
            eprintln!("{request}: {found:#?}");
            wait_until(&format!("the recorded response to {request}"), 60, || losses().is_empty());
            found.clear();
        }
        breaks.extend(found.iter().map(|loss| format!("{request}: {loss}")));
    });
    assert!(breaks.is_empty(), "{breaks:#?}");
}

/// Keeps only what three clusters have in common.
#[test]
#[ignore = "records a release; see tests/golden/README.md"]
fn record_this_release() {
    let mut interface = Interface::new();
    for _ in 0..3 {
        observe(&mut |request, _, send| {
            let now = send();
            let code = now.code;
            let fields = now.fields.clone();
            let known = interface.entry(request).or_insert(Response { code, fields });
            known.code.take_if(|known| Some(*known) != now.code);
            known.fields.retain(|path, _| now.fields.contains_key(path));
        });
    }
    interface.retain(|_, response| response.code.is_some());
    let line = |(request, response): (&String, &Response)| {
        format!("{}: {}", json!(request), json!(response))
    };
    let text = format!("{{\n{}\n}}\n", interface.iter().map(line).collect::<Vec<_>>().join(",\n"));
    fs::write(recording(env!("CARGO_PKG_VERSION")), text).expect("the file is writable");
}

/// Starts a cluster whose nodes have the [`ROLES`], after a switchover.
fn start(program: &Path) -> Option<Cluster> {
    let dcs = json!({"synchronous_mode": true, "slots": {"kept": {"type": "physical"}}});
    let file = json!({"bootstrap": {"dcs": dcs}, "tags": {"own": "text"}});
    let mut cluster = Cluster::plan(Spec { nodes: 4, file, ..Spec::steady() })?;
    cluster.edit(2, &json!({"tags": {"nosync": true, "nofailover": true}}));
    cluster.make_witness(3);
    start_with_program(&mut cluster, program, &[1, 2, 3]);
    cluster.wait_settled(120);
    start_with_program(&mut cluster, program, &[0]);
    switch_to(&cluster, 0);
    Some(cluster)
}

fn send(cluster: &Cluster, k: usize, method: &str, path: &str, body: &str) -> Response {
    let Some((status, text)) = http::request(&cluster.nodes[k].rest(), method, path, body) else {
        return Response::default();
    };
    let fields = match serde_json::from_str::<Value>(&text) {
        _ if status >= 300 || HEALTH_CHECKS.split(' ').any(|it| it == path) => Fields::new(),
        Ok(body) => fields::of_json(&body),
        Err(_) => fields::of_metrics(&text),
    };
    Response { code: Some(status.into()), fields }
}

fn ctl(cluster: &Cluster, command: &str) -> Response {
    let args: Vec<&str> = command.split(' ').collect();
    let ended = run_on(cluster, 0, &cluster.nodes[0].program, "ctl", &args);
    let header = ended.stdout.lines().next().filter(|_| command.ends_with("tsv"));
    let columns = header.into_iter().flat_map(|line| line.split('\t'));
    let fields = match serde_json::from_str(&ended.stdout) {
        Ok(output) if command.ends_with("json") => fields::of_json(&output),
        _ => columns.map(|column| (format!(".{column}"), Value::Null)).collect(),
    };
    Response { code: ended.code, fields }
}

fn observe(observer: Observer) {
    let Some(cluster) = start(&Node::program()) else { return };
    let is_synchronous = |k| {
        send(&cluster, k, "GET", "/dcs/sync", "").fields.get(".sync_standby") == Some(&json!("n2"))
    };
    wait_until("the synchronous standby", 60, || (0..4).all(is_synchronous));
    let mut request = |k: usize, method: &str, path: &str, body: &str| {
        let name = format!("{}: {method} {path} {body}", ROLES[k]).trim_end().to_owned();
        let is_read = ["GET", "HEAD", "OPTIONS"].contains(&method);
        observer(name, is_read, &|| send(&cluster, k, method, path, body));
    };
    let switchover = json!({"leader": "n1", "candidate": "n2", "scheduled_at": LATER});
    request(0, "POST", "/switchover", &switchover.to_string());
    request(2, "POST", "/restart", &json!({"schedule": LATER}).to_string());
    request(0, "PATCH", "/config", r#"{"postgresql":{"parameters":{"shared_buffers":"17MB"}}}"#);
    wait_until("all members to show the changes", 60, || {
        cluster.nodes.iter().filter_map(|node| http::get(&node.rest(), "/cluster")).all(|it| {
            it.1.matches("\"pending_restart\"").count() == 3 && it.1.contains("scheduled_restart")
        })
    });
    for k in cluster.numbers() {
        READS.split_whitespace().for_each(|path| request(k, "GET", path, ""));
        for path in HEALTH_CHECKS.split_whitespace() {
            ["GET", "HEAD", "OPTIONS"].iter().for_each(|method| request(k, method, path, ""));
        }
    }
    for line in CHANGES.lines() {
        let words: Vec<&str> = line.split_whitespace().chain([""]).collect();
        let k = words[0].parse().expect("a node");
        request(k, words[1], words[2], words[3]);
        // The response to a second DELETE depends on whether the member has applied the first.
        let shows_switchover = |k| {
            send(&cluster, k, "GET", "/cluster", "").fields.contains_key(".scheduled_switchover")
        };
        wait_until("the switchover to be canceled", 60, || !(0..4).any(shows_switchover));
    }
    for command in COMMANDS.split(", ") {
        let is_read = command.ends_with("json") || command.ends_with("tsv");
        observer(format!("surus ctl {command}"), is_read, &|| ctl(&cluster, command));
    }
}
