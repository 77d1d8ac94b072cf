//! Compares `synchronous_mode: quorum` with `on` while one of two standbys is slow.
//!
//! Commits wait until a standby has replayed them (`remote_apply`), and the slow standby replays
//! each commit 50 ms late. The delay uses PostgreSQL's `recovery_min_apply_delay`, so no kernel
//! module is needed.
use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::{Cluster, wait_until};
use super::http;
use super::load::Load;

const WARM_UP: Duration = Duration::from_secs(1);
const MEASURED: Duration = Duration::from_secs(8);
const NAMES: &str = "SHOW synchronous_standby_names";
const DELAY: &str = "SHOW recovery_min_apply_delay";

/// Returns a Markdown table with one row per mode, measured in turn on the same cluster.
pub fn compare_with_on(cluster: &mut Cluster) -> String {
    let leader = cluster.leader();
    let parameters = json!({"synchronous_commit": "remote_apply", "fsync": true});
    let on = json!({"synchronous_mode": "on", "postgresql": {"parameters": parameters}});
    set(cluster, leader, &on);
    let chosen = || cluster.others(leader).into_iter().find(|k| waits_for(cluster, leader, &[*k]));
    wait_until("one synchronous standby", 30, || chosen().is_some());
    let synchronous = chosen().expect("the synchronous standby was just observed");
    let others = cluster.others(leader);
    let other = others.iter().copied().find(|k| *k != synchronous).expect("there are two standbys");
    delay(cluster, other, "50ms");
    let mut rows = vec![row(cluster, "`on`, and the other standby is slow")];
    delay(cluster, other, "0");
    delay(cluster, synchronous, "50ms");
    rows.push(row(cluster, "`on`, and the synchronous standby is slow"));
    set(cluster, leader, &json!({"synchronous_mode": "quorum"}));
    wait_until("quorum commit", 30, || waits_for(cluster, leader, &others));
    rows.push(row(cluster, "`quorum`, whichever is slow"));
    delay(cluster, synchronous, "0");
    let head = "| synchronous_mode | commits a second | median, ms | p99, ms |\n|---|---|---|---|";
    format!("eight clients\n{head}\n{}", rows.join("\n"))
}

fn set(cluster: &Cluster, k: usize, change: &Value) {
    let (status, output) =
        http::patch(&cluster.nodes[k].rest(), "/config", &change.to_string()).expect("a response");
    assert_eq!(status, 200, "{output}");
}

/// Returns true if commits wait for these standbys (or any one of them) and the replicated state
/// lists all of them as synchronous.
fn waits_for(cluster: &Cluster, leader: usize, standbys: &[usize]) -> bool {
    let setting = cluster.nodes[leader].sql(NAMES).unwrap_or_default();
    let cluster_body =
        http::get_json(&cluster.nodes[leader].rest(), "/cluster").unwrap_or_default();
    let is_synchronous = |member: &Value| {
        ["sync_standby", "quorum_standby"].iter().any(|role| member["role"] == *role)
    };
    let members = cluster_body["members"].as_array().cloned().unwrap_or_default();
    let synchronous_count = members.iter().filter(|member| is_synchronous(member)).count();
    synchronous_count == standbys.len()
        && setting.starts_with("ANY") == (standbys.len() > 1)
        && standbys.iter().all(|k| setting.contains(&cluster.nodes[*k].name))
}

/// Delays this standby's replay of each commit by `time`.
fn delay(cluster: &Cluster, k: usize, time: &str) {
    let conf = json!({"recovery_min_apply_delay": time});
    cluster.edit(k, &json!({"postgresql": {"recovery_conf": conf}}));
    let name = cluster.nodes[k].name.clone();
    let (code, output) = cluster.ctl(k, &["reload", "e2e", &name, "--force"]);
    assert_eq!(code, 0, "{output}");
    wait_until("the delay", 20, || cluster.nodes[k].sql(DELAY).as_deref() == Some(time));
}

fn row(cluster: &Cluster, what: &str) -> String {
    let load = Load::start(cluster);
    std::thread::sleep(WARM_UP + MEASURED);
    let statistics = load.stop(WARM_UP);
    let ms = |time: Duration| time.as_secs_f64() * 1000.0;
    let (median, p99) = (ms(statistics.median), ms(statistics.p99));
    format!("| {what} | {:.0} | {median:.1} | {p99:.1} |", statistics.per_second)
}
