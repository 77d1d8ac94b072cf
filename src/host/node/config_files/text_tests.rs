//! Tests the configuration files rendered for each role, upstream and data directory state.
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use super::*;
use crate::node::testing::FakeNode;
use crate::postgres::testing::Process;
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::standby_cluster::remote_slot::SlotState;
use surus_pure::flow::node::Node;
use surus_pure::machine::Machine;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::postgres::format::slot_state;
use surus_pure::postgres::hba::file_text;
use surus_pure::postgres::state::PgState;

fn node(more: &str) -> FakeNode {
    let node = FakeNode::new(more);
    node.install_programs();
    node
}

/// Installs a fake `postgres` that prints its version for `--version` and otherwise runs `script`.
fn install_postgres(node: &FakeNode, script: &str) {
    node.install("postgres", &format!("test $1 = --version && echo 16.1 && exit\n{script}"));
}

/// Returns postgresql.conf for a primary (`None`) or for a standby with the given upstream.
async fn conf(node: &FakeNode, standby: Option<Option<Source>>) -> String {
    let server = node.context.server().expect("the node has a server");
    let files = files(&node.context, &server, standby.as_ref()).await.expect("files");
    files.postgresql_conf.expect("postgresql.conf is rendered")
}

/// Files written during a promotion are in effect when the server accepts its first write.
#[actix::test]
async fn promotion_starts_with_primary_settings() {
    let node = node("  parameters: {work_mem: 1MB}\n  parameters_primary: {work_mem: 9MB}\n");
    let work_mem =
        async |standby: Option<Option<Source>>| setting_in(&conf(&node, standby).await, "work_mem");
    assert_eq!(work_mem(None).await.as_deref(), Some("9MB"));
    assert_eq!(work_mem(Some(None)).await.as_deref(), Some("1MB"));

    let server = node.context.server().expect("the node has a server");
    let applied = apply_as_primary(&node.context, &server).await;
    assert!(applied.is_err(), "no PostgreSQL is running to reload the files");
    let written = server.files().read(&server.data_dir.join("postgresql.conf"));
    let written = written.expect("the file is readable").expect("the file exists");
    assert_eq!(setting_in(&written, "work_mem").as_deref(), Some("9MB"));

    node.context.seen.borrow_mut().node_state = Some(State::Promoting);
    assert_eq!(work_mem(Some(None)).await.as_deref(), Some("9MB"));
}

/// A running server reads only the file that it was started with.
/// Spec: PR-8.
#[actix::test]
async fn postgresql_conf_uses_configured_base_name() {
    let node = node("");
    node.context.server.borrow_mut().as_mut().expect("the node has a server").conf_name =
        "main".into();
    let server = node.context.server().expect("the node has a server");
    let at = |name: &str| server.data_dir.join(name);
    std::fs::write(at("main.conf"), "work_mem = 7MB\n").expect("written");
    let files = files(&node.context, &server, None).await.expect("files");
    server.write_conf_files(&files).expect("written");
    let read = |name: &str| std::fs::read_to_string(at(name)).expect("the file exists");
    assert_eq!(read("main.base.conf"), "work_mem = 7MB\n");
    assert_eq!(setting_in(&read("main.conf"), "include").as_deref(), Some("main.base.conf"));
    assert!(!at("postgresql.conf").exists());
}

/// The operator can give separate settings to the server that feeds an entire site. Rule PR-5.
#[actix::test]
async fn standby_leader_uses_role_specific_settings() {
    let more = "  parameters: {work_mem: 1MB}\n  parameters_standby_leader: {work_mem: 9MB}\n";
    let node = node(more);
    node.configure(&json!({"standby_cluster": {"host": "10.1.0.1"}}));
    let work_mem = async || setting_in(&conf(&node, Some(None)).await, "work_mem");
    node.lease(1);
    assert_eq!(work_mem().await.as_deref(), Some("9MB"));
    node.lease(2);
    assert_eq!(work_mem().await.as_deref(), Some("1MB"), "the node follows n2");
}

/// Otherwise PostgreSQL would run without any setting from the operator's file. Rule PR-6.
#[actix::test]
async fn custom_conf_is_included() {
    let node = node("  custom_conf: /etc/ours.conf\n");
    let included = setting_in(&conf(&node, None).await, "include");
    assert_eq!(included.as_deref(), Some("/etc/ours.conf"));
}

#[actix::test]
async fn promotion_skips_reload_without_role_specific_settings() {
    let node = node("");
    let server = node.context.server().expect("the node has a server");
    assert!(apply_as_primary(&node.context, &server).await.is_ok_and(|files| files.is_none()));
}

/// Otherwise PostgreSQL would not start with these settings.
#[actix::test]
async fn settings_are_adjusted_to_control_file_and_binary() {
    let node = node("  parameters: {log_line_prefix: bad, work_mem: 1MB}\n");
    let server = node.context.server().expect("the node has a server");
    let standby = conf(&node, Some(None)).await;
    let shown = ["log_line_prefix", "work_mem", "max_connections"].map(|n| setting_in(&standby, n));
    assert_eq!(shown, [None, Some("1MB".into()), Some("300".into())]);
    assert_eq!(node.context.seen.borrow().settings.raised.len(), 1);
    let primary = conf(&node, None).await;
    assert_eq!(setting_in(&primary, "max_connections").as_deref(), Some("100"));
    assert!(node.context.seen.borrow().settings.raised.is_empty(), "no restart is pending");

    node.install("pg_controldata", "exit 1");
    conf(&node, None).await;
    std::fs::create_dir(server.data_dir.join("global")).expect("mkdir");
    std::fs::write(server.data_dir.join("global/pg_control"), "").expect("written");
    let unknown = files(&node.context, &server, None).await;
    assert!(unknown.is_err(), "the control file exists but cannot be read");
}

/// Clients wait until the names take effect, and running the binary costs half a switchover.
#[actix::test]
async fn sync_standby_names_are_written_without_validation() {
    let node = node("");
    *node.context.sync_names.borrow_mut() = Some("bad".into());
    assert_eq!(setting_in(&conf(&node, None).await, SETTING).as_deref(), Some("bad"));
}

/// Otherwise commits would not wait for the standbys that the replicated state relies on (P2).
#[actix::test]
async fn managed_sync_names_override_alter_system() {
    let node = node("");
    let server = node.context.server().expect("the node has a server");
    let win = async || files(&node.context, &server, None).await.expect("files").owns_sync_names;
    assert!(!win().await, "the operator's value applies");
    *node.context.sync_names.borrow_mut() = Some("n2".into());
    assert!(win().await);
}

/// After promotion the standby's own slot would be listed, and its consumers would wait forever.
#[actix::test]
async fn standby_omits_synchronized_standby_slots() {
    let node = node("");
    node.context.seen.borrow_mut().settings.awaited_slots = Some("n2".into());
    let named = async |standby: Option<Option<Source>>| {
        setting_in(&conf(&node, standby).await, AWAITED_SLOTS)
    };
    assert_eq!(named(None).await.as_deref(), Some("n2"));
    assert_eq!(named(Some(None)).await, None);
}

/// Otherwise a user who was removed from a map could still log in.
#[actix::test]
async fn hba_and_ident_files_match_configuration() {
    let node = node("  pg_hba: [local all all peer map=ours]\n  pg_ident: [ours joe boss]\n");
    let server = node.context.server().expect("the node has a server");
    let files = files(&node.context, &server, None).await.expect("files");
    let text = |line: &str| Some(file_text(&[line.to_owned()]));
    assert_eq!(files.pg_hba, text("local all all peer map=ours"));
    assert_eq!(files.pg_ident, text("ours joe boss"));
}

#[actix::test]
async fn changed_settings_are_validated_in_advance() {
    let node = node("");
    let server = node.context.server().expect("the node has a server");
    let change = |value: &str| json!({"postgresql": {"parameters": {"log_line_prefix": value}}});
    assert_eq!(check_settings(&node.context, &change("good")).await, Ok(()));
    let refused =
        check_settings(&node.context, &change("bad")).await.expect_err("the change is rejected");
    assert!(refused.says("postgresql.parameters.log_line_prefix: "), "{refused}");
    let source = Source { member: "n2".into(), ..Source::default() };
    assert!(node.context.seen.borrow().settings.vetted.is_none());
    prevalidate(&node.context, &server, &source).await;
    assert!(node.context.seen.borrow().settings.vetted.is_some());
}

#[actix::test]
async fn failed_check_blocks_only_new_values_and_reloads() {
    let node = node("  parameters: {log_line_prefix: bad, work_mem: 1MB}\n");
    conf(&node, None).await;
    install_postgres(&node, "exit 127");
    let check = async |change: Value| check_settings(&node.context, &change).await;
    let work_mem = |value: Value| json!({"postgresql": {"parameters": {"work_mem": value}}});
    let problem = check(work_mem("2MB".into())).await.expect_err("the check fails");
    assert!(problem.says("could not check the change"), "{problem}");
    node.update_view(|view| view.cluster.config = Some(work_mem("2MB".into())));
    assert_eq!(
        [check(json!({"ttl": 9})).await, check(work_mem(Value::Null)).await],
        [Ok(()), Ok(())]
    );

    let text = conf(&node, None).await;
    let written = ["log_line_prefix", "work_mem"].map(|name| setting_in(&text, name));
    assert_eq!(written, [None, Some("1MB".into())], "the earlier rejection still applies");
    let server = node.context.server().expect("the node has a server");
    let _running = Process::start(&server, "postgres", "trap : HUP");
    apply_configuration(&node.context, true).await.expect_err("the files are kept");
    assert!(!server.conf().conf_file().exists());
}

/// Otherwise the change would be accepted, but every node would keep its previous rules.
#[actix::test]
async fn rule_valid_only_in_other_version_is_rejected() {
    let node = node("");
    let check = async |rule: &str| {
        check_settings(&node.context, &json!({"postgresql": {"pg_hba_replica": [rule]}})).await
    };
    assert_eq!(check("include_if_exists more.conf").await, Ok(()));
    let old = "hostssl all all all md5 clientcert=1";
    let refused =
        check(old).await.expect_err("PostgreSQL 13 is the last version that accepts this rule");
    assert!(refused.says("postgresql.pg_hba_replica: PostgreSQL could not load `hostssl"));
    node.update_view(|view| {
        view.cluster.config = Some(json!({"postgresql": {"pg_hba_replica": [old]}}));
    });
    assert_eq!(check(old).await, Ok(()), "the rule is already stored");
}

/// Otherwise the next restart would cause an outage on every node. Source: patroni/patroni#190.
#[actix::test]
async fn missing_shared_preload_library_is_rejected() {
    let node = node("");
    install_postgres(&node, "echo '$libdir'");
    let lib = node.dir.path().join("lib");
    std::fs::create_dir(&lib).expect("mkdir");
    let check = async |libraries: &str| {
        let parameters = json!({"shared_preload_libraries": libraries});
        check_settings(&node.context, &json!({"postgresql": {"parameters": parameters}})).await
    };
    assert_eq!(check("timescaledb").await, Ok(()), "the library directory is unknown");
    for name in ["libpqwalreceiver.so", "pg_cron.so"] {
        std::fs::write(lib.join(name), "").expect("written");
    }
    assert_eq!(check("pg_cron, \"$libdir/pg_cron.so\"").await, Ok(()));
    let refused = check("pg_cron, timescaledb").await.expect_err("the change is rejected");
    assert!(refused.says("`timescaledb` is not installed on this node"), "{refused}");
    std::fs::write(node.dir.path().join("timescaledb.so"), "").expect("written");
    install_postgres(&node, &format!("echo '{}:$libdir'", node.dir.path().display()));
    assert_eq!(check("timescaledb").await, Ok(()), "the library is in the other directory");
    assert!(check("other").await.is_err());
}

/// Otherwise every new connection would fail immediately, while load balancers continued to route
/// clients to the node.
#[actix::test]
async fn missing_session_preload_library_is_rejected() {
    let node = node("");
    install_postgres(&node, "case $* in *dynamic_library_path*) echo '$libdir';; esac");
    let lib = node.dir.path().join("lib");
    std::fs::create_dir_all(lib.join("plugins")).expect("mkdir");
    for name in ["libpqwalreceiver.so", "hints.so", "plugins/own.so"] {
        std::fs::write(lib.join(name), "").expect("written");
    }
    let check = async |setting: &str, libraries: &str| {
        let parameters = json!({ setting: libraries });
        check_settings(&node.context, &json!({"postgresql": {"parameters": parameters}})).await
    };
    let (session, local) = ("session_preload_libraries", "Local_Preload_Libraries");
    assert_eq!((check(session, "hints").await, check(local, "own").await), (Ok(()), Ok(())));
    for (setting, missing) in [(session, "own"), (local, "hints")] {
        let refused = check(setting, missing).await.expect_err("the change is rejected");
        assert!(refused.says("PostgreSQL would reject all client connections"), "{refused}");
    }
    let parameters = json!({"dynamic_library_path": "$libdir/plugins:$libdir", session: "own"});
    let both = json!({"postgresql": {"parameters": parameters}});
    assert_eq!(
        check_settings(&node.context, &both).await,
        Ok(()),
        "the library is in the other directory"
    );
}

/// Otherwise running servers would continue, and the next restart of each would cause an outage.
/// Source: zalando/postgres-operator#2852.
#[actix::test]
async fn settings_with_unmet_host_requirements_are_rejected() {
    let node = node("  parameters: {ssl_ca_file: ''}\n");
    let named = "case $2 in ssl) echo off;; ssl_cert_file) echo server.crt;; esac";
    install_postgres(&node, named);
    let check = async |parameters: Value| {
        check_settings(&node.context, &json!({"postgresql": {"parameters": parameters}})).await
    };
    assert_eq!(check(json!({"ssl_key_file": "gone"})).await, Ok(()), "TLS is off");
    let refused = check(json!({"ssl": true})).await.expect_err("the change is rejected");
    assert!(refused.says("postgresql.parameters.ssl_cert_file: file "), "{refused}");
    assert_eq!(check(json!({"ssl": true, "ssl_sni": true})).await, Ok(()), "hosts_file applies");
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("server.crt"), "").expect("written");
    assert_eq!(check(json!({"ssl": "on"})).await, Ok(()));
    let key = node.dir.path().join("open.key");
    let with_key = || json!({"ssl": "on", "ssl_key_file": key.display().to_string()});
    std::fs::write(&key, "").expect("written");
    for (mode, accepted) in [(0o644, false), (0o600, true)] {
        std::fs::set_permissions(&key, Permissions::from_mode(mode)).expect("chmod");
        assert_eq!(check(with_key()).await.is_ok(), accepted, "{mode:o}");
    }
    let own = json!({"ssl": true, "ssl_ca_file": "gone"});
    assert_eq!(check(own).await, Ok(()), "the node's local file clears the setting");
    let log = |place: &str| {
        let place = node.dir.path().join(place).display().to_string();
        json!({"logging_collector": "on", "log_directory": place})
    };
    assert_eq!(check(log("new/log")).await, Ok(()), "the directory can be created");
    let refused = check(log("surus.yml/log")).await.expect_err("the parent is a file");
    assert!(refused.says("log_directory: the PostgreSQL OS user cannot write to"), "{refused}");
    let sockets = |place: &str| {
        let place = node.dir.path().join(place).display().to_string();
        json!({"unix_socket_directories": format!("@abstract, {place}")})
    };
    assert_eq!(check(sockets("new/run")).await, Ok(()), "the directory can be created");
    let refused = check(sockets("surus.yml/run")).await.expect_err("the parent is a file");
    assert!(refused.says("unix_socket_directories: the PostgreSQL OS user cannot"), "{refused}");
    let refused =
        check(json!({"shared_buffers": "9000TB"})).await.expect_err("the change is rejected");
    assert!(refused.says("does not have that much memory"), "{refused}");
}

/// Otherwise running servers would accept the value, and the next restart of each would cause an
/// outage. The same applies to a value in a node's local file.
#[actix::test]
async fn settings_that_fail_only_at_start_are_rejected_or_omitted() {
    let node = node("  parameters: {max_wal_size: 16MB, work_mem: 1MB}\n");
    let check = async |parameters: Value| {
        check_settings(&node.context, &json!({"postgresql": {"parameters": parameters}})).await
    };
    let refused = check(json!({"min_wal_size": "16MB"})).await.expect_err("the change is rejected");
    assert!(
        refused.says(
            "min_wal_size: 16MB is less than the size of two WAL \
                          segments"
        ),
        "{refused}"
    );
    assert_eq!(check(json!({"min_wal_size": "32MB", "max_connections": 30})).await, Ok(()));
    let full = json!({"superuser_reserved_connections": 30, "max_connections": 30});
    let refused = check(full.clone()).await.expect_err("no unreserved connection remains");
    assert!(refused.says("30 connections are reserved, but max_connections is 30"), "{refused}");
    let store = |parameters: &Value| {
        let config = json!({"postgresql": {"parameters": parameters}});
        node.update_view(|view| view.cluster.config = Some(config));
    };
    store(&json!({"max_connections": 30}));
    let reserve =
        |max: Option<u8>| json!({"superuser_reserved_connections": 30, "max_connections": max});
    check(json!({"superuser_reserved_connections": 30}))
        .await
        .expect_err("the stored max_connections applies");
    assert_eq!(check(reserve(None)).await, Ok(()), "the stored max_connections is removed");
    assert_eq!(check(reserve(Some(40))).await, Ok(()));
    store(&full);
    assert_eq!(check(full.clone()).await, Ok(()), "the values are already stored");
    let text = conf(&node, None).await;
    let written = ["max_wal_size", "work_mem"].map(|name| setting_in(&text, name));
    assert_eq!(written, [None, Some("1MB".into())]);
}

#[actix::test]
async fn wal_level_is_logical_when_logical_slot_is_needed() {
    let node = node("");
    let level = async || setting_in(&conf(&node, None).await, "wal_level");
    assert_ne!(level().await.as_deref(), Some("logical"));
    let slot = node.dir.path().join("data/pg_replslot/left");
    std::fs::create_dir_all(&slot).expect("mkdir");
    std::fs::write(slot.join("state"), slot_state::example()).expect("written");
    assert_eq!(
        level().await.as_deref(),
        Some("logical"),
        "PostgreSQL would not start with the existing slot"
    );
    std::fs::remove_dir_all(&slot).expect("the slot directory exists");
    assert_ne!(level().await.as_deref(), Some("logical"));
    let logical = json!({"type": "logical", "database": "db", "plugin": "pgoutput"});
    node.configure(&json!({"slots": {"cdc": logical}}));
    assert_eq!(level().await.as_deref(), Some("logical"));
}

/// Every node has a slot for each other member, so with a lower limit none could restart (PR-2).
#[actix::test]
async fn limits_are_raised_to_fit_data_directory() {
    let node = node("");
    let low = json!({"max_replication_slots": 4, "max_prepared_transactions": 0});
    node.configure(&json!({"postgresql": {"parameters": low}}));
    let limits = async |standby: Option<Option<Source>>| {
        let text = conf(&node, standby).await;
        ["max_replication_slots", "max_prepared_transactions"]
            .map(|name| setting_in(&text, name).unwrap_or_default())
    };
    assert_eq!(limits(None).await, ["4", "0"]);
    let data = node.dir.path().join("data");
    for number in 1..6 {
        std::fs::create_dir_all(data.join(format!("pg_replslot/n{number}"))).expect("mkdir");
    }
    std::fs::create_dir(data.join("pg_twophase")).expect("mkdir");
    std::fs::write(data.join("pg_twophase/000002E5"), "").expect("written");
    assert_eq!(limits(None).await, ["5", "1"]);
    assert_eq!(limits(Some(None)).await, ["5", "1"]);
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.contains("max_prepared_transactions: using 1 instead of 0"), "{warned}");
}

/// While another server occupies the slot on the remote, a temporary slot retains the WAL.
#[actix::test]
async fn standby_leader_follows_standby_cluster_section() {
    let node = node("");
    let section = json!({"host": "10.1.0.1", "port": 5432, "primary_slot_name": "site",
        "recovery_min_apply_delay": "1h"});
    let configure = |postgresql: Value| {
        node.configure(&json!({"standby_cluster": section, "postgresql": postgresql}));
    };
    configure(json!({}));
    let of = async |slot: Option<&str>, name: &str| {
        let source = Source::remote("10.1.0.1", 5432, slot.map(str::to_owned));
        setting_in(&conf(&node, Some(Some(source))).await, name)
    };
    node.lease(2);
    assert_eq!(
        of(None, "recovery_min_apply_delay").await,
        None,
        "the replica inherits the delay from its leader"
    );
    node.lease(1);
    assert_eq!(of(None, "recovery_min_apply_delay").await.as_deref(), Some("1h"));
    let temporary = "wal_receiver_create_temp_slot";
    assert_eq!(of(Some("site"), temporary).await, None);
    assert_eq!(of(Some("site"), "primary_slot_name").await.as_deref(), Some("site"));
    // Source: patroni/patroni#3548.
    let conninfo = of(None, "primary_conninfo").await.expect("primary_conninfo is set");
    assert!(
        conninfo.contains("application_name=demo/n1 "),
        "the remote cluster may also have an n1: {conninfo}"
    );
    for now in [0, 60_000] {
        let held = SlotState::Held("PID 1".into());
        node.context.seen.borrow_mut().remote_hosts.slot.record(now, held);
    }
    assert_eq!(of(Some("site"), temporary).await.as_deref(), Some("on"));
    assert_eq!(of(None, temporary).await, None);
}

/// Otherwise the next change of upstream would restore the command, and replay would hang again.
#[actix::test]
async fn hung_restore_command_stays_disabled() {
    let node = node("  recovery_conf: {restore_command: fetch}\n");
    let restores = async || setting_in(&conf(&node, Some(None)).await, "restore_command");
    assert_eq!(restores().await.as_deref(), Some("fetch"));
    crate::node::standby::repair::report(&node.context, Symptom::ArchiveSkipped);
    assert_eq!(restores().await.as_deref(), Some(""));
}

/// Until a leader of this cluster accepts writes, PostgreSQL may need WAL that exists only in that
/// archive.
#[actix::test]
async fn former_archive_stays_configured_until_member_is_writable() {
    let node = node("");
    let server = node.context.server().expect("the node has a server");
    let needs = async |command: &str| {
        let text = format!("include 'postgresql.base.conf'\nrestore_command = '{command}'\n");
        std::fs::write(server.data_dir.join("postgresql.conf"), text).expect("written");
        let restores = setting_in(&conf(&node, Some(None)).await, "restore_command");
        (needs_former_archive(&node.context, &server).await, restores)
    };
    assert_eq!(needs("fetch").await, (Ok(false), None), "the cluster never followed another site");
    node.update_view(|view| view.cluster.binds_from = 2);
    assert_eq!(needs("fetch").await, (Ok(true), Some("fetch".into())));
    let keeps = || node.context.seen.borrow().settings.keeps_left_archive;
    assert!(keeps(), "the files are rewritten once a member is writable");
    assert_eq!(needs("").await, (Ok(false), None));
    let sql = Some(SqlFacts::default());
    node.receive_facts(Facts { raft_id: 2, state: PgState::Running, sql, ..Facts::default() });
    assert_eq!(needs("fetch").await, (Ok(false), None), "n2 is writable");
    assert!(!keeps(), "the files are rewritten only once");
    server.save_restore_command(Some("tool".into())).await.expect("kept");
    assert_eq!(
        needs("fetch").await,
        (Ok(false), Some("tool".into())),
        "the replica method's restore_command is used"
    );
}

/// A former upstream may become the upstream again, and no file may retain an old password.
#[actix::test]
async fn reload_updates_passwords_of_earlier_upstreams() {
    let more = "  authentication:\n    superuser: {username: boss}\n    \
        replication: {username: rep, password: new}\n";
    let node = node(more);
    let pgpass = node.context.server().expect("the node has a server").pgpass;
    let foreign = "10.0.9.9:5432:*:rep:theirs\n";
    std::fs::write(&pgpass, format!("10.0.0.2:5432:*:rep:old\n{foreign}")).expect("written");
    apply_configuration(&node.context, true).await.expect("PostgreSQL is not running");
    let passwords = std::fs::read_to_string(&pgpass).expect("there");
    assert_eq!(passwords, format!("10.0.0.2:5432:*:rep:new\n{foreign}"));
}

/// A rule that only the running server rejects makes the next start fail.
#[actix::test]
async fn reload_checks_that_hba_rules_load() {
    let node = node("");
    let server = node.context.server().expect("the node has a server");
    let _running = Process::start(&server, "postgres", "trap : HUP");
    apply_configuration(&node.context, false).await.expect("the reload succeeds");
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.starts_with("could not check whether PostgreSQL can load"), "{warned}");
}

/// Otherwise a restored cluster would lose its restore_command and end recovery before its target.
#[actix::test]
async fn reload_during_bootstrap_keeps_files() {
    let node = node("");
    let server = node.context.server().expect("the node has a server");
    let _running = Process::start(&server, "postgres", "trap : HUP");
    let conf = server.data_dir.join("postgresql.conf");
    std::fs::write(&conf, "restore_command = 'fetch'\n").expect("written");
    let restores = async |state: State| {
        node.context.seen.borrow_mut().node_state = Some(state);
        apply_configuration(&node.context, true).await.expect("the reload succeeds");
        setting_in(&std::fs::read_to_string(&conf).expect("the file exists"), "restore_command")
    };
    assert_eq!(restores(State::Initialising).await.as_deref(), Some("fetch"));
    assert_eq!(restores(State::Leading).await, None, "bootstrap has finished");
}

/// Otherwise streaming would stop: a primary's files contain no upstream, and the replication
/// password may be different.
#[actix::test]
async fn reload_keeps_upstream_of_standby() {
    let more = "  callbacks: {on_reload: 'sleep 0'}\n  authentication:\n    \
        superuser: {username: boss, password: one}\n    \
        replication: {username: rep, password: other}\n";
    let node = node(more);
    node.lease(2);
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
    let _running = Process::start(&server, "postgres", "trap : HUP");
    let callbacks_after_reload = async |requested: bool| {
        apply_configuration(&node.context, requested).await.expect("the reload succeeds");
        node.context.callbacks.borrow_mut().take_running().len()
    };
    assert_eq!(callbacks_after_reload(true).await, 0, "the upstream is not known yet");
    let (member, host) = (String::from("n2"), String::from("10.0.0.2"));
    node.follow(&Source { member, host, port: 5432, slot: None });
    assert_eq!(
        [
            callbacks_after_reload(false).await,
            callbacks_after_reload(false).await,
            callbacks_after_reload(true).await
        ],
        [1, 0, 1]
    );
    let conf = std::fs::read_to_string(server.data_dir.join("postgresql.conf")).expect("written");
    let upstream = setting_in(&conf, "primary_conninfo").expect("primary_conninfo is set");
    assert!(upstream.contains("10.0.0.2"), "{upstream}");
    let passwords = std::fs::read_to_string(&server.pgpass).expect("written");
    assert!(passwords.contains("10.0.0.2:5432:*:rep:other"), "{passwords}");
}

/// Otherwise a daemon that restarts right after a replica build would disconnect the standby from
/// its leader, and a switchover to it would fail.
#[actix::test]
async fn standby_keeps_streaming_while_daemon_looks_for_leader() {
    let node = node("  parameters: {work_mem: 1MB}\n");
    node.lease(2);
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
    let _running = Process::start(&server, "postgres", "trap : HUP");
    node.context.flows.borrow_mut().update(&Machine::start(Node::default()).0);
    let applied = async |upstream: &str| {
        let conf = server.data_dir.join("postgresql.conf");
        std::fs::write(&conf, format!("primary_conninfo = '{upstream}'\n")).expect("written");
        apply_configuration(&node.context, false).await.expect("the reload succeeds");
        let text = std::fs::read_to_string(conf).expect("the file exists");
        ["primary_conninfo", "work_mem"].map(|name| setting_in(&text, name))
    };
    assert_eq!(applied("host=n2").await, [Some("host=n2".into()), None]);
    let without_upstream = [Some(String::new()), Some("1MB".into())];
    assert_eq!(applied("").await, without_upstream, "the standby has no upstream");
}
