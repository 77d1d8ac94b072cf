//! Tests the TLS files and the report of a member.
use std::fs;

use super::*;
use crate::node::testing::FakeNode;
use crate::postgres::testing::Process;
use surus_pure::config::SafeDefaults;

fn node(ssl: Option<bool>) -> (FakeNode, Server) {
    let node = FakeNode::new("");
    node.install("postgres", "echo OpenSSL");
    node.update_view(|view| {
        view.cluster.config = Some(serde_json::json!({}));
        view.cluster.safe_defaults = Some(SafeDefaults { ssl, ..SafeDefaults::FIRST });
    });
    let server = node.context.server().expect("the node has a server");
    (node, server)
}

fn published(node: &FakeNode) -> String {
    node.context.tls.borrow().report.certificates.clone().expect("the member has published")
}

#[actix::test]
async fn setting_or_rule_in_any_file_is_a_conflict() {
    for (files, may_enable) in [
        (&[("postgresql.conf", "#ssl = off"), ("pg_hba.conf", "include pg_hba.conf")][..], true),
        (&[("postgresql.auto.conf", "ssl = 'off'")], false),
        (&[("postgresql.base.conf", "include_dir 'd'"), ("d/a.conf", "SSL on")], false),
        (&[("pg_hba.conf", "include_dir d"), ("d/a.conf", "hostnossl all all all md5")], false),
        (&[("postgresql.auto.conf", "hba_file = 'd/a'"), ("d/a", "hostssl a a all md5")], false),
        (&[("postgresql.conf", "include 'surus-tls.conf'"), ("surus-tls.conf", "ssl = on")], true),
    ] {
        let (node, server) = node(None);
        fs::create_dir_all(server.data_dir.join("d")).expect("mkdir");
        for (name, text) in files {
            fs::write(server.data_dir.join(name), text).expect("written");
        }
        assess(&node.context).await;
        assert_eq!(node.context.tls.borrow().report.may_enable, Some(may_enable), "{files:?}");
    }
}

#[actix::test]
async fn unreadable_rules_leave_the_decision_open() {
    let (node, server) = node(None);
    fs::create_dir_all(&server.data_dir).expect("mkdir");
    fs::write(server.data_dir.join("pg_hba.conf"), "include loop").expect("written");
    std::os::unix::fs::symlink("loop", server.data_dir.join("loop")).expect("a symlink loop");
    assess(&node.context).await;
    assert_eq!(node.context.tls.borrow().report.may_enable, None);
}

#[actix::test]
async fn certificate_is_replaced_before_a_start() {
    let (node, server) = node(Some(true));
    let start = async || prepare(&node.context, &server, Some(&[])).await;
    assert_eq!(start().await, server.tls_include());
    let first = published(&node);
    start().await;
    assert_eq!(published(&node), first);
    fs::remove_file(server.tls_dir().join("server.key")).expect("the key exists");
    start().await;
    assert_ne!(published(&node), first);
    assert_eq!(server.usable_certificate(clock::epoch_s()), Some(published(&node)));

    fs::remove_dir_all(server.tls_dir()).expect("the directory exists");
    fs::write(server.tls_dir(), "").expect("written");
    assert_eq!([start().await, published(&node)], ["", ""], "the server starts without TLS");
}

#[actix::test]
async fn running_server_gets_only_a_published_certificate() {
    let (node, server) = node(Some(true));
    let render = async || prepare(&node.context, &server, Some(&[])).await;
    render().await;
    let first = published(&node);
    let _running = Process::start(&server, "postgres", "");
    assert!(server.postmaster_handle().await.is_ok_and(|it| it.is_some()));
    fs::remove_dir_all(server.tls_dir()).expect("the directory exists");
    render().await;
    assert!(server.has_tls_settings(Supply::Everything));
    assert_eq!(server.usable_certificate(clock::epoch_s()), None);

    upkeep::inspect(&node.context).await.expect("the files are readable");
    let both = published(&node);
    render().await;
    let second = server.usable_certificate(clock::epoch_s()).expect("a new certificate");
    assert_eq!(both, first + &second);
}

#[actix::test]
async fn cluster_that_decided_against_tls_gets_no_files() {
    let (node, server) = node(Some(false));
    assert_eq!(prepare(&node.context, &server, Some(&[])).await, "");
    assert!(!server.tls_dir().exists() && node.context.tls_facts().is_none());
}
