use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;

#[actix::test]
async fn retry_interval_is_shortened_unless_set_or_archive_is_only_source() {
    let interval = async |more: &str, config: serde_json::Value| {
        let node = FakeNode::new(more);
        node.install_programs();
        node.configure(&config);
        let server = node.context.server().expect("the node has a server");
        let text = files(&node.context, &server, Some(&None)).await.expect("files").postgresql_conf;
        let text = text.expect("postgresql.conf is rendered");
        assert!(text.matches("wal_retrieve_retry_interval").count() <= 1);
        setting_in(&text, "wal_retrieve_retry_interval")
    };
    let set = json!({"postgresql": {"parameters": {"wal_retrieve_retry_interval": "5s"}}});
    assert_eq!(interval("", json!({})).await.as_deref(), Some("500ms"));
    assert_eq!(interval("", set).await.as_deref(), Some("5s"));
    assert_eq!(interval("", json!({"standby_cluster": {"restore_command": "get"}})).await, None);
    assert_eq!(interval("tags: {nostream: true}\n", json!({})).await, None);
}

#[actix::test]
async fn limits_of_start_are_rendered_and_keep_added_arguments() {
    let node = FakeNode::new("  recovery_conf: {restore_command: fetch}\n");
    node.install_programs();
    let (context, server) = (&node.context, node.context.server().expect("the node has a server"));
    let mut earlier = files(context, &server, Some(&None)).await.expect("files");
    earlier.arguments.push("--added=1".into());
    let limits = StartLimits { without_archive: true, last_timeline: Some(3) };
    let files = files_with_limits(context, &server, &None, &earlier, limits).await.expect("files");
    let text = files.postgresql_conf.expect("postgresql.conf is rendered");
    assert_eq!(text.matches("restore_command").count(), 1, "{text}");
    assert_eq!(setting_in(&text, "restore_command").as_deref(), Some(""));
    assert_eq!(files.arguments.len(), earlier.arguments.len() + 1);
    assert!(
        files.arguments.ends_with(&["--recovery_target_timeline=3".into(), "--added=1".into()])
    );
}

/// The replicated state relies on commits having waited for the standbys that Surus listed, even
/// after a daemon restart.
#[actix::test]
async fn operator_sync_names_apply_until_surus_manages_them() {
    let node = FakeNode::new("");
    let operator_owns_names = |exists: bool, is_set: bool, is_on: bool| {
        node.configure(&json!({"synchronous_mode": is_on}));
        node.update_view(|view| {
            view.cluster.config = exists.then(|| json!({}));
            view.cluster.sync = is_set.then(Default::default);
        });
        operator_sets_names(&node.context)
    };
    assert!(
        operator_owns_names(false, false, true) && operator_owns_names(false, true, false),
        "the cluster does not exist yet"
    );
    assert!(!operator_owns_names(true, true, false) && !operator_owns_names(true, false, true));
    assert!(operator_owns_names(true, false, false));

    let server = node.context.server().expect("the node has a server");
    let conf = "synchronous_standby_names = 'n2'\n";
    std::fs::write(server.data_dir.join("postgresql.conf"), conf).expect("written");
    assert_eq!(synchronous_standby_names(&node.context, &server), Ok(None));
    assert!(!operator_owns_names(true, true, true));
    let ours = Ok(Some("n2".into()));
    assert_eq!(synchronous_standby_names(&node.context, &server), ours);
}

/// PostgreSQL uses the last value read, and the operator's file is included after Surus's default.
#[actix::test]
async fn operator_synchronized_standby_slots_take_precedence() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    for (slots, expected) in [(Some("n2, n3"), Some("n2, n3")), (Some(""), None), (None, None)] {
        node.context.seen.borrow_mut().settings.awaited_slots = slots.map(str::to_owned);
        let text = files(&node.context, &server, None).await.expect("files").postgresql_conf;
        let text = text.expect("postgresql.conf is rendered");
        let (above, below) = text.split_once("\ninclude ").expect("the file has an include");
        assert_eq!(setting_in(above, AWAITED_SLOTS).as_deref(), expected);
        assert_eq!(setting_in(below, AWAITED_SLOTS), None);
    }
}

#[actix::test]
async fn bootstrap_pg_hba_applies_only_to_default_hba_file() {
    let rules = "bootstrap: {dcs: {ttl: 30}, pg_hba: [local all all trust]}\n";
    let node = FakeNode::new(rules);
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let files = files(&node.context, &server, None).await.expect("files");
    assert_eq!(files.hba_where_missing, ["local all all trust"]);
    let lines = |settings: &PostgresSettings| bootstrap_hba(&node.context, settings);
    let mut settings = PostgresSettings::default();
    assert_eq!(lines(&settings), ["local all all trust"]);
    settings.parameters.insert("Hba_File".into(), "/etc/hba".into());
    assert!(lines(&settings).is_empty());
}

/// Otherwise stale files would replace newer ones, and commits would skip a wait that the
/// replicated state relies on (P2).
#[actix::test]
async fn files_get_sequence_number_before_rendering() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let later = async { server.held.next_conf_generation() };
    let (files, later) = tokio::join!(files(&node.context, &server, None), later);
    assert!(files.expect("files").number < later);
}

/// Otherwise commits would wait for no standby while the replicated state relies on the standbys
/// listed in the file (P2).
#[actix::test]
async fn unreadable_sync_names_are_not_treated_as_empty() {
    let node = FakeNode::new("");
    node.install_programs();
    node.configure(&json!({"synchronous_mode": true}));
    node.update_view(|view| view.cluster.config = Some(json!({})));
    let server = node.context.server().expect("the node has a server");
    let conf = server.data_dir.join("postgresql.conf");
    std::os::unix::fs::symlink(&conf, &conf).expect("a symlink loop");
    assert!(files(&node.context, &server, None).await.is_err());
    std::fs::remove_file(&conf).expect("the symlink exists");
    std::fs::write(&conf, "synchronous_standby_names = 'n2'\n").expect("written");
    let text = files(&node.context, &server, None).await.expect("files").postgresql_conf;
    assert_eq!(
        setting_in(&text.expect("postgresql.conf is rendered"), SETTING).as_deref(),
        Some("n2")
    );
}

#[actix::test]
async fn kept_restore_command_ends_with_its_method() {
    for (listed, section, is_kept) in [
        ("tool", "command: get --other-option", true),
        ("tool", "command: other", false),
        ("tool", "command: get, keep_existing_recovery_conf: false", false),
        ("basebackup", "command: get", false),
        ("basebackup", "command: get, keep_existing_recovery_conf: true", true),
    ] {
        let more = format!("  create_replica_methods: [{listed}]\n  tool: {{{section}}}\n");
        let node = crate::node::testing::FakeNode::new(&more);
        let (context, dynamic) = (&node.context, node.context.dynamic());
        let (server, own) =
            (context.server().expect("a server"), context.postgresql().expect("a section"));
        let applies =
            || sources::kept_restore_command(context, &own, &dynamic).map(|it| it.is_some());
        server.save_restore_command(Some("get %f".into())).await.expect("saved");
        context.tried_methods.borrow_mut().record("tool", 1);
        assert_eq!(applies(), Ok(true), "a manual restore has no method");
        server.save_restore_origin("tool\nget".into()).await.expect("saved");
        assert_eq!(applies(), Ok(is_kept), "{more}");
        // Version 0.8.0 recorded only the name of the last build's method.
        std::fs::remove_file(server.state_dir.join(crate::state_files::RESTORE_ORIGIN))
            .expect("removed");
        assert_eq!(applies(), Ok(is_kept || section == "command: other"), "{more}");
    }
}
