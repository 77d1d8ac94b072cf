use std::fs;

use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;
use surus_pure::postgres::guc::recovery::setting_in;

const LABEL: &str = "START WAL LOCATION: 0/3000028\nCHECKPOINT LOCATION: 0/3000060\n";
const ARCHIVES: &str = "archive_mode = on\narchive_command = 'push'\n";

/// Returns a member of an existing cluster whose data directory contains `files`.
fn member_with(files: &[(&str, &str)]) -> (FakeNode, Server) {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    fs::create_dir(server.data_dir.join("conf.d")).expect("mkdir");
    for (name, text) in files {
        fs::write(server.data_dir.join(name), text).expect("written");
    }
    (node, server)
}

async fn prepare(node: &FakeNode, server: &Server) -> Result<(), Problem> {
    prepare_first_start(&node.context, server, Some(&None), || Ok(())).await
}

fn value(server: &Server, file: &str, name: &str) -> Option<String> {
    setting_in(&fs::read_to_string(server.data_dir.join(file)).expect("the file exists"), name)
}

#[actix::test]
async fn included_archive_command_is_kept_only_in_backup_of_this_cluster() {
    for (cluster, is_standby_cluster, is_kept) in
        [("demo", false, true), ("other", false, false), ("demo", true, false)]
    {
        let conf = format!("include_dir 'conf.d'\ninclude 'absent'\ncluster_name = {cluster}\n");
        let files =
            [("backup_label", LABEL), ("postgresql.conf", &conf), ("conf.d/a.conf", ARCHIVES)];
        let (node, server) = member_with(&files);
        if is_standby_cluster {
            node.configure(&json!({"standby_cluster": {"restore_command": "get"}}));
        }
        prepare(&node, &server).await.expect("the files are prepared");
        assert_eq!(value(&server, "conf.d/a.conf", "archive_command").is_some(), is_kept);
    }
}

/// The origin may run on the same host and read the same file.
#[actix::test]
async fn included_file_outside_data_directory_is_overridden_without_editing_it() {
    let conf = ("postgresql.conf", "include '../shared.conf'\ncluster_name = other");
    let (node, server) =
        member_with(&[("backup_label", LABEL), conf, ("../shared.conf", ARCHIVES)]);
    let contents = async || {
        prepare(&node, &server).await.expect("the files are prepared");
        fs::read_to_string(server.data_dir.join(conf.0)).expect("the file exists")
    };
    assert_eq!(contents().await, contents().await);
    assert_eq!(value(&server, conf.0, "archive_command").as_deref(), Some(""));
    assert_eq!(value(&server, conf.0, "archive_mode").as_deref(), Some("off"));
    assert_eq!(value(&server, "../shared.conf", "archive_command").as_deref(), Some("push"));
}

#[actix::test]
async fn data_on_which_a_server_has_run_is_left_unchanged() {
    let (node, server) = member_with(&[("postgresql.auto.conf", ARCHIVES)]);
    prepare(&node, &server).await.expect("there is nothing to do");
    assert!(value(&server, "postgresql.auto.conf", "archive_command").is_some());
}

/// Source: patroni/patroni#3291.
#[actix::test]
async fn manual_restore_keeps_restore_command_and_gets_new_copy_id() {
    let auto_conf = ("postgresql.auto.conf", "restore_command = 'get'\n");
    let (node, server) = member_with(&[("recovery.signal", ""), auto_conf]);
    let old = server.assign_copy_id().await.expect("an ID is assigned");
    prepare(&node, &server).await.expect("the files are prepared");
    assert_eq!(server.saved_restore_command(), Ok(Some("get".into())));
    assert_ne!(server.copy_id().await, Ok(old));
    assert!(node.context.own_facts().remarks.concat().contains("restored backup"));
}

/// A standby would replay the transaction that the operator wants to undo.
#[actix::test]
async fn manual_restore_with_target_is_not_started_in_existing_cluster() {
    let auto_conf = ("postgresql.auto.conf", "restore_command = 'get'\nrecovery_target_xid = 7\n");
    let (node, server) = member_with(&[("recovery.signal", ""), auto_conf]);
    let refusal = prepare(&node, &server).await.expect_err("the target cannot be honored");
    assert!(refusal.says("surus ctl remove"), "{refusal}");
    assert_eq!(value(&server, auto_conf.0, "recovery_target_xid").as_deref(), Some("7"));
}
