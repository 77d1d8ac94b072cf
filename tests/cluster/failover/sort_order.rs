//! Tests a cluster whose hosts have different definitions of its locale.
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::prerequisite::require;

const LOCALE: &str = "en_US.UTF-8";
const FOUND: &str = "SET enable_seqscan = off; \
    SELECT count(*) FROM words WHERE (SELECT true FROM indexed WHERE indexed.v = words.v)";

fn locales(cluster: &Cluster, k: usize) -> PathBuf {
    cluster.root().join(format!("locales{k}"))
}

/// Installs the definition `source` under the name [`LOCALE`], as an update of the host does.
fn install(dir: &Path, source: &str) -> Option<()> {
    let script = "mkdir -p \"$1\" && localedef -i \"$2\" -f UTF-8 \"$1/new\" \
        && chmod -R a+rX \"$1\" && rm -rf \"$1/$3\" && mv \"$1/new\" \"$1/$3\"";
    let status =
        Command::new("sh").args(["-c", script, "sh"]).arg(dir).args([source, LOCALE]).status();
    require(
        "localedef",
        status.is_ok_and(|it| it.success()).then_some(()).ok_or("localedef failed"),
    )
}

fn start(cluster: &mut Cluster, k: usize) {
    let dir = locales(cluster, k).display().to_string();
    cluster.start_with(k, &[("LOCPATH", &dir)]);
}

fn wait_for_check(cluster: &Cluster, k: usize, path: &str, code: u16) {
    let responds = || http::get(&cluster.nodes[k].rest(), path).is_some_and(|it| it.0 == code);
    wait_until(&format!("{path} to return {code} on node {k}"), 60, responds);
}

/// Starts a daemon, and checks that the order is known as soon as it reports a running server.
fn start_without_reads(cluster: &mut Cluster, k: usize) {
    start(cluster, k);
    wait_for_check(cluster, k, "/health", 200);
    assert_eq!(http::get(&cluster.nodes[k].rest(), "/replica").map(|it| it.0), Some(503));
}

/// Follows the guide to upgrading the operating system. Danish sorts `aa` last.
#[test]
fn member_with_another_order_leads_only_after_a_confirmation() {
    let initdb = json!([{"encoding": "UTF8"}, {"locale": LOCALE}, "no-sync"]);
    let spec = Spec { file: json!({"bootstrap": {"initdb": initdb}}), ..Spec::steady() };
    let Some(mut cluster) = Cluster::plan(spec.in_default_mode()) else { return };
    let Some(()) = (0..3).try_for_each(|k| install(&locales(&cluster, k), "en_US")) else { return };
    (0..3).for_each(|k| start(&mut cluster, k));
    let old = cluster.wait_settled(90);
    let [new, other] = cluster.others(old)[..] else { panic!("there are two replicas") };
    let fill = "CREATE TABLE words AS SELECT md5(i::text) v FROM generate_series(1, 2000) i; \
        CREATE TABLE indexed (v text PRIMARY KEY); INSERT INTO indexed TABLE words; SELECT 1";
    cluster.nodes[old].sql(fill).expect("the tables are created");
    let is_recorded =
        || cluster.nodes[new].dump().is_some_and(|it| it["cluster"]["sort_order"].is_object());
    wait_until("the order to be recorded", 30, is_recorded);

    // One host is updated while its server is stopped, and the other while it is running.
    assert_eq!(cluster.nodes[new].stop(60), Some(0));
    [new, other].iter().for_each(|k| install(&locales(&cluster, *k), "da_DK").expect("localedef"));
    start_without_reads(&mut cluster, new);
    cluster.nodes[new].kill_daemon();
    start_without_reads(&mut cluster, new);
    wait_for_check(&cluster, other, "/replica", 503);
    cluster.wait_settled(90);
    let (_, refusal) = cluster.ctl(old, &["switchover", "--force"]);
    assert!(refusal.contains("sorts text differently"), "{refusal}");
    assert_eq!(cluster.leader(), old);

    let name = cluster.nodes[new].name.clone();
    let (_, output) = cluster.ctl(old, &["switchover", "--candidate", &name, "--force"]);
    assert!(output.contains("REINDEX"), "{output}");
    wait_for_check(&cluster, new, "/primary", 200);
    wait_for_check(&cluster, new, "/read-only", 503);
    cluster.nodes[new].sql("REINDEX TABLE indexed; SELECT 1").expect("the index is rebuilt");
    let (code, output) = cluster.ctl(new, &["record-sort-order"]);
    assert_eq!(code, 0, "{output}");
    wait_for_check(&cluster, other, "/replica", 200);
    wait_until("the rebuilt index", 30, || {
        cluster.nodes[other].sql(FOUND).as_deref() == Some("2000")
    });
    wait_for_check(&cluster, old, "/health", 200);
    wait_for_check(&cluster, old, "/replica", 503);
}
