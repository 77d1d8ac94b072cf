use std::os::unix::fs::symlink;
use std::path::Path;

use super::*;
use crate::node::testing::FakeNode;
use crate::postgres::testing::server_with_row;
use surus_pure::cluster::facts::sql::SqlFacts;

/// Otherwise, after one failed query, no pending setting would be shown until the next reload.
#[actix::test]
async fn pending_settings_query_is_retried_until_it_succeeds() {
    let node = FakeNode::new("");
    let shown = async |conf_load_time: &str, answer: &'static str| {
        node.runs_at(server_with_row(move |_| vec![answer.to_owned()]).await);
        let conf_load_time = conf_load_time.to_owned();
        node.set_sql_facts(SqlFacts { conf_load_time, ..SqlFacts::default() });
        refresh_pending_restart(&node.context).await;
        let seen = node.context.seen.borrow();
        seen.settings.pending_restart.keys().cloned().collect::<String>()
    };
    assert_eq!(shown("at 1", "{\"jit\": 1}").await, "jit");
    assert_eq!(shown("at 2", "").await, "jit", "the query fails");
    assert_eq!(shown("at 2", "{\"port\": 1}").await, "port");
    assert_eq!(shown("at 2", "{}").await, "port", "the server has not reloaded since");
}

/// Otherwise, with a different `config_base_name`, the server would silently ignore all further
/// changes. Rule PR-8.
#[actix::test]
async fn server_reading_other_config_file_is_pending_restart() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.conf().conf_file(), "").expect("written");
    let is_pending = async |reads: &Path| {
        let reads = reads.display().to_string();
        let answer = move |query: &str| match query.contains("config_file") {
            true => vec![reads.clone()],
            false => vec![String::from("{}")],
        };
        let server = Server { connection: server_with_row(answer).await, ..server.clone() };
        pending_on(&server, &[]).await.expect("the server responds").contains_key("config_file")
    };
    let link = node.dir.path().join("link");
    symlink(&server.data_dir, &link).expect("a link");
    assert!(
        !is_pending(&server.conf().conf_file()).await
            && !is_pending(&link.join("postgresql.conf")).await
    );
    assert!(is_pending(&server.data_dir.join("main.conf")).await);
}

/// Otherwise, right after a reload, a check of the previous addresses would send the standbys to
/// the new ones.
#[actix::test]
async fn new_listen_addresses_apply_only_after_they_are_checked() {
    let node = FakeNode::new("");
    let wanted =
        node.context.postgresql().expect("the node has a postgresql section").listen_addresses;
    node.context.seen.borrow_mut().settings.listens_elsewhere = true;
    let is_elsewhere = async |conf_load_time: &str, checked_addresses: &str| {
        let running = checked_addresses.to_owned();
        let answer = move |query: &str| match query.contains("pg_file_settings") {
            true => vec![String::from("{}")],
            false => vec![running.clone()],
        };
        node.runs_at(server_with_row(answer).await);
        let arguments = vec![format!("--listen_addresses={checked_addresses}")];
        node.context.seen.borrow_mut().settings.arguments = arguments;
        let conf_load_time = conf_load_time.to_owned();
        node.set_sql_facts(SqlFacts { conf_load_time, ..SqlFacts::default() });
        refresh_pending_restart(&node.context).await;
        node.context.seen.borrow().settings.listens_elsewhere
    };
    assert!(
        is_elsewhere("at 1", "10.9.9.9").await,
        "the server still listens on the old addresses"
    );
    assert!(!is_elsewhere("at 2", &wanted).await);
}

/// ALTER SYSTEM cannot override the command line, so a restart would change nothing.
#[actix::test]
async fn overridden_value_in_files_is_not_pending_restart() {
    let node = FakeNode::new("");
    let answer = |query: &str| match query.contains("pg_file_settings") {
        true => vec![String::from(r#"{"max_connections": 1, "shared_buffers": 1}"#)],
        false => vec![String::from("50")],
    };
    let server = node.context.server().expect("the node has a server");
    let server = Server { connection: server_with_row(answer).await, ..server };
    let pending = pending_on(&server, &["--max_connections=50".into()]).await;
    let pending = pending.expect("the server responds");
    assert!(pending.contains_key("shared_buffers") && !pending.contains_key("max_connections"));
}
