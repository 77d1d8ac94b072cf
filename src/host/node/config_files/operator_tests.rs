//! Tests that the operator's settings stay in effect, or that the log reports the override.
use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;

/// Renders and writes the files of a primary, and returns postgresql.conf.
async fn written(node: &FakeNode) -> String {
    let server = node.context.server().expect("the node has a server");
    let files = files(&node.context, &server, None).await.expect("files");
    server.write_conf_files(&files).expect("written");
    files.postgresql_conf.expect("postgresql.conf is rendered")
}

fn node(more: &str) -> FakeNode {
    let node = FakeNode::new(more);
    node.install_programs();
    node
}

#[actix::test]
async fn defaults_precede_operators_file() {
    let node = node("");
    let above_include = async |name: &str| {
        let text = written(&node).await;
        let (above, below) = text.split_once("\ninclude ").expect("the file has an include");
        [above, below].map(|part| setting_in(part, name).is_some()) == [true, false]
    };
    assert!(above_include("wal_retrieve_retry_interval").await);
    assert!(above_include("wal_keep_size").await);
    node.configure(&json!({"postgresql": {"parameters": {"wal_keep_segments": 9}}}));
    assert!(!above_include("wal_keep_size").await);
}

#[actix::test]
async fn override_of_included_file_is_logged() {
    let node = node("");
    let data = node.dir.path().join("data");
    std::fs::write(data.join("postgresql.base.conf"), "include 'more.conf'\n").expect("written");
    std::fs::write(data.join("more.conf"), "\nwal_level = logical\n").expect("written");
    written(&node).await;
    let warned = node.context.seen.borrow().warned.clone();
    let expected = "more.conf:2: wal_level: Surus uses 'replica' instead of 'logical'";
    assert!(warned.contains(expected), "{warned}");
    let server = node.context.server().expect("the node has a server");
    assert!(may_be_set(&node.context, &server, "wal_level").await);
    assert!(!may_be_set(&node.context, &server, "recovery_init_sync_method").await);
}

/// The fake `postgres` rejects the value `bad`.
#[actix::test]
async fn rejected_value_keeps_earlier_value() {
    let node = node("  parameters: {work_mem: bad}\n");
    let work_mem = async || setting_in(&written(&node).await, "work_mem");
    node.configure(&json!({"postgresql": {"parameters": {"work_mem": "2MB"}}}));
    assert_eq!(work_mem().await.as_deref(), Some("2MB"), "the dynamic value applies");
    let conf = node.dir.path().join("data/postgresql.conf");
    let write = |scope: &str| {
        let text = format!("include 'base.conf'\ncluster_name = '{scope}'\nwork_mem = '8MB'\n");
        std::fs::write(&conf, text).expect("written");
    };
    write("other");
    assert_eq!(work_mem().await.as_deref(), Some("2MB"), "the file is from another cluster");
    write("demo");
    for _ in 0..2 {
        assert_eq!(work_mem().await.as_deref(), Some("8MB"));
    }
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.ends_with("the previous value of work_mem remains in effect"), "{warned}");
}
