use std::sync::Arc;

use serde_json::json;

use super::*;
use crate::guard::Guard;
use crate::node::config_files::recovery_files;
use crate::node::testing::FakeNode;
use crate::os::clock;
use crate::postgres::testing::{control_data, install};
use surus_pure::postgres::guc::recovery::Restored;

/// Returns a node that bootstraps its cluster with the method `pitr`, which runs `restore`.
fn restoring() -> FakeNode {
    let more = "bootstrap: {dcs: {ttl: 30}, method: pitr, pitr: {command: DIR/bin/restore}}\n";
    let node = FakeNode::new(more);
    node.install_programs();
    node
}

/// Otherwise a partial restore would be started. A restore made with a different section comes from
/// another backup or point in time.
#[actix::test]
async fn only_complete_restore_of_same_section_is_reused() {
    let node = restoring();
    let ran = node.dir.path().join("ran");
    node.install("restore", &format!("touch {}", ran.display()));
    let server = node.context.server().expect("the node has a server");
    let own = BootstrapMarker::of_method(
        &Mode::Member.method(&node.context, "pitr").expect("the method is configured"),
    );
    let other = CustomMethod { name: "pitr".into(), ..CustomMethod::default() };
    let other = BootstrapMarker::of_method(&other);
    for (found, runs) in [
        (own.at(Phase::Restored), false),
        (own.at(Phase::Restoring), true),
        (other.at(Phase::Restored), true),
    ] {
        std::fs::write(server.data_dir.join("PG_VERSION"), "15").expect("written");
        server.data().mark_unfinished(&found.text()).expect("marked");
        create_cluster(&node.context, &Mode::Member, "pitr").await.expect("the restore succeeds");
        assert_eq!(std::fs::remove_file(&ran).is_ok(), runs, "{}", found.text());
    }
}

/// The backup that the method needs may appear later. If the empty run counted as done, no cluster
/// would ever be created.
#[actix::test]
async fn successful_method_without_data_is_run_again() {
    let node = restoring();
    let ran = node.dir.path().join("ran");
    node.install("restore", &format!("echo >> {}", ran.display()));
    let data = node.dir.path().join("data");
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::create_dir(&data)).expect("emptied");
    for _ in 0..2 {
        create_cluster(&node.context, &Mode::Member, "pitr").await.expect("the method succeeds");
    }
    assert_eq!(std::fs::read_to_string(&ran).expect("the method ran").lines().count(), 2);
}

/// The restored server becomes a primary. The control file is read between the guard checks (P1).
#[actix::test]
async fn restored_server_is_not_started_after_guard_exits() {
    let node = restoring();
    std::fs::write(node.dir.path().join("data/pg_hba.conf"), "").expect("written");
    let [entered, gone] = ["asked", "gone"].map(|name| node.dir.path().join(name));
    let (touch, until) = (entered.display(), gone.display());
    let waits = format!("touch {touch}; until test -e {until}; do sleep 0.01; done");
    node.install("pg_controldata", &format!("{waits}\n{}", control_data("shut down")));
    let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    *node.context.guarding.process.borrow_mut() = Some(guard);
    let ends = async {
        while !entered.exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        *node.context.guarding.process.borrow_mut() = None;
        std::fs::write(&gone, "").expect("written");
    };
    let (started, ()) = tokio::join!(start_restored(&node.context, &Mode::Member, 3, "pitr"), ends);
    let refused = started.expect_err("there is no guard");
    assert!(refused.says("the guard is not armed"), "{refused}");
}

/// Otherwise the next daemon run would start the backup without those files and miss the target.
#[actix::test]
async fn recovery_is_marked_started_only_after_files_are_written() {
    let node = restoring();
    std::fs::write(node.dir.path().join("data/pg_hba.conf"), "").expect("written");
    let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    *node.context.guarding.process.borrow_mut() = Some(guard);
    let server = node.context.server().expect("the node has a server");
    let own = BootstrapMarker::of_method(
        &Mode::Member.method(&node.context, "pitr").expect("the method is configured"),
    );
    server.data().mark_unfinished(&own.at(Phase::Restored).text()).expect("marked");
    std::fs::create_dir(server.data_dir.join("recovery.signal"))
        .expect("a directory blocks the signal file");
    start_restored(&node.context, &Mode::Member, 3, "pitr")
        .await
        .expect_err("the signal file cannot be written");
    assert_eq!(server.data().bootstrap_marker(), Ok(Some(own.at(Phase::Restored))));
}

/// Otherwise clients could write to a cluster that is discarded if its recovery fails. PostgreSQL
/// also refuses to recover with lower settings than the backed-up primary had.
#[actix::test]
async fn recovery_uses_restricted_hba_and_raised_settings() {
    let node = restoring();
    let server = node.context.server().expect("the node has a server");
    let files =
        recovery_files(&node.context, &server, &CustomMethod::default(), Default::default()).await;
    let arguments = files.expect("the files are rendered").arguments;
    let rules = arguments.iter().find_map(|all| all.strip_prefix("--hba_file="));
    let rules = std::fs::read_to_string(rules.expect("hba_file is set")).expect("written");
    assert_eq!(rules, "local all \"boss\" trust\n");
    assert!(arguments.iter().any(|all| all == "--max_connections=300"), "{arguments:?}");
}

/// A restore may have taken hours, so it is kept no matter how many other attempts have failed.
#[actix::test]
async fn completed_restore_of_other_method_is_always_kept() {
    let node = FakeNode::new("");
    for failed in ["data.failed", "data.failed.2", "data.failed.3"] {
        std::fs::create_dir(node.dir.path().join(failed)).expect("mkdir");
    }
    let version = node.has_data();
    let server = node.context.server().expect("the node has a server");
    server.data().mark_unfinished("bootstrap restored 0a0a0a0a pitr").expect("marked");
    empty(&node.context, &server).await.expect("the data is moved aside");
    assert!(!version.exists());
    assert!(node.dir.path().join("data.failed_bootstrap/PG_VERSION").exists());
}

/// pgBackRest and Barman write the target together with recovery.signal.
#[actix::test]
async fn recovery_target_set_by_restore_tool_is_kept() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let put = |name: &str, text: &str| {
        std::fs::write(server.data_dir.join(name), text).expect("written");
    };
    let how = || restored(&server, &CustomMethod::default()).expect("the settings are readable");
    put("postgresql.auto.conf", "recovery_target_name = 'here'\n");
    assert_eq!(how(), Restored::default(), "the target is left over from an earlier restore");
    put("recovery.signal", "");
    assert!(how().keeps_auto_conf && how().keeps_signals && how().recovers);
}

/// The restore tool does not know about the wrapper around its archive.
#[actix::test]
async fn method_section_overrides_restore_tool_settings() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let auto = server.data_dir.join("postgresql.auto.conf");
    let (target, command) = ("recovery_target_name = 'here'\n", "restore_command = 'its'\n");
    std::fs::write(&auto, format!("{command}{target}")).expect("written");
    std::fs::write(server.data_dir.join("recovery.signal"), "").expect("written");
    let recovery_conf = json!({"restore_command": "ours"}).as_object().cloned();
    let method = CustomMethod { recovery_conf, ..CustomMethod::default() };
    recovery_files(&node.context, &server, &method, Default::default())
        .await
        .expect("the files are rendered");
    assert_eq!(std::fs::read_to_string(auto).expect("the file exists"), target);
}

/// Trigger files would promote the restored server.
#[test]
fn trigger_files_of_method_are_listed() {
    let conf = json!({"trigger_file": "a", "promote_trigger_file": "b", "other": "c"});
    let recovery_conf = conf.as_object().cloned();
    let method = CustomMethod { recovery_conf, ..CustomMethod::default() };
    assert_eq!(triggers(&method), ["a", "b"]);
    assert!(triggers(&CustomMethod::default()).is_empty());
}

#[actix::test]
async fn hba_rules_for_restored_cluster_are_found_in_all_sources() {
    let has = |more: &str, file: Option<&str>| {
        let node = FakeNode::new(more);
        let server = node.context.server().expect("the node has a server");
        let files = file.iter().map(|file| server.data_dir.join(file));
        files.for_each(|file| std::fs::write(file, "rules").expect("written"));
        has_rules(&node.context, &server)
    };
    assert_eq!(has("", None), Ok(false));
    assert_eq!(has("", Some("pg_hba.conf")), Ok(true));
    assert_eq!(has("", Some("pg_hba.conf.backup")), Ok(true));
    assert_eq!(has("  pg_hba: [local all all trust]\n", None), Ok(true));
    assert_eq!(has("  parameters: {HBA_file: /etc/hba}\n", None), Ok(true));
    let rules = "bootstrap: {dcs: {ttl: 30}, pg_hba: [local all all trust]}\n";
    assert_eq!(has(rules, None), Ok(true));
}

#[actix::test]
async fn bootstrap_pg_hba_is_appended_to_initdb_rules() {
    let (own, lines) = ("local all all trust", [String::from("host all all 10.0.0.0/8 md5")]);
    let written = async |more: &str, lines: &[String]| {
        let node = FakeNode::new(more);
        let file = node.dir.path().join("data/pg_hba.conf");
        std::fs::write(&file, own).expect("written");
        for _ in 0..2 {
            append_hba(&node.context, lines).await.expect("the file is writable");
        }
        std::fs::read_to_string(&file).expect("the file exists")
    };
    assert_eq!(written("", &lines).await, format!("{own}\n{}\n", lines[0]));
    assert_eq!(written("", &[]).await, own);
    for replaced in ["  pg_hba: [local all all md5]\n", "  parameters: {hba_file: /etc/hba}\n"] {
        assert_eq!(written(replaced, &lines).await, own, "{replaced}");
    }
}

#[actix::test]
async fn pg_hba_lines_appended_by_0_9_0_are_removed() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("a server");
    let sample = crate::testing::golden("0.9.0/markers").join(APPENDED_HBA);
    let record = std::fs::read_to_string(sample).expect("the file exists");
    let path = server.state_dir.join(APPENDED_HBA);
    server.files().write_state_file(&path, &record).expect("written");
    let (file, own) = (node.dir.path().join("data/pg_hba.conf"), "local all all trust");
    let appended = "host replication replicator 127.0.0.1/32 scram-sha-256\n\
                    host all all 127.0.0.1/32 scram-sha-256";
    std::fs::write(&file, format!("{own}\n{appended}\n")).expect("written");
    append_hba(&node.context, &[]).await.expect("the file is writable");
    assert_eq!(std::fs::read_to_string(&file).expect("the file exists"), own);
}

/// Otherwise the conflict would show only after initdb, whose result would be moved aside.
#[actix::test]
async fn port_in_use_is_detected_on_listen_address() {
    let mut own = FakeNode::new("").context.postgresql().expect("the section");
    let taken = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
    own.port = taken.local_addr().expect("the listener is bound").port();
    let cases = [("127.0.0.1, ::1", false), ("*", false), ("", false), ("192.0.2.1", true)];
    for (listen_addresses, is_free) in cases {
        own.listen_addresses = listen_addresses.into();
        let found = initdb::port_is_free(&own);
        assert_eq!(found.is_ok(), is_free, "{listen_addresses}");
        assert!(found.map_or_else(|why| why.says("is in use by another process"), |()| true));
    }
    drop(taken);
    own.listen_addresses = "127.0.0.1".into();
    assert_eq!(initdb::port_is_free(&own), Ok(()));
}

/// Missing checksums or a locale inherited from the host are noticed only when the cluster is full
/// of data.
#[actix::test]
async fn initdb_receives_configured_options() {
    let node = FakeNode::new("bootstrap: {dcs: {ttl: 30}, initdb: [data-checksums]}\n");
    node.install_programs();
    let given = node.dir.path().join("given");
    let record_arguments = format!("echo $* > {}", given.display());
    let help = "printf ' --%s\\n' auth-local=M auth-host=M data-checksums";
    let script = format!("case $1 in --help) {help};; *) {record_arguments};; esac");
    node.install("initdb", &script);
    let data = node.dir.path().join("data");
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::create_dir(&data)).expect("emptied");
    // This is not a local address, so the port counts as free.
    let mut config = (*node.context.config()).clone();
    config.postgresql.as_mut().expect("the node has a postgresql section").listen_addresses =
        "192.0.2.1".into();
    *node.context.config.write().expect("the lock is not poisoned") = Arc::new(config);
    create_cluster(&node.context, &Mode::Member, INITDB).await.expect("initdb succeeds");
    let given = std::fs::read_to_string(given).expect("initdb ran");
    assert!(given.contains("--auth-host=scram-sha-256 --data-checksums"), "{given}");
}

/// No server is listening, so any query would fail.
#[actix::test]
async fn superuser_without_password_is_unchanged() {
    let node = FakeNode::new("");
    assert_eq!(create_superuser(&node.context).await, Ok(Report::Done));
}

/// Otherwise the operator's databases and roles would never be created.
#[actix::test]
async fn interrupted_post_bootstrap_is_run_again() {
    let script = "sh -c 'echo >> DIR/ran; test -e DIR/mended'";
    let more = format!("bootstrap:\n  dcs: {{ttl: 30}}\n  post_bootstrap: {script}\n");
    let node = FakeNode::new(&more);
    let server = node.context.server().expect("the node has a server");
    server.data().mark_unfinished("bootstrap restoring - initdb").expect("marked");
    post_bootstrap(&node.context, &Mode::Member).await.expect_err("the script fails");
    std::fs::write(node.dir.path().join("mended"), "").expect("written");
    for _ in 0..2 {
        post_bootstrap(&node.context, &Mode::Member).await.expect("the script succeeds");
    }
    let ran = std::fs::read_to_string(node.dir.path().join("ran")).expect("the script ran");
    assert_eq!(ran.lines().count(), 2, "the script is not run again after it has succeeded");
}

/// No client could log in. The error occurs after verification, so that the restore is kept.
#[actix::test]
async fn recovery_does_not_start_without_hba_rules() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let prepared =
        prepare_recovery(&node.context, &Mode::Member, &server, &CustomMethod::default()).await;
    assert!(prepared.is_err_and(|problem| problem.says("without a pg_hba.conf")));
}

/// The newest version is selected while the data directory is empty.
#[actix::test]
async fn backup_selects_binaries_of_its_version() {
    let node = FakeNode::new(
        "  bin_dir: DIR/{major}/bin\n\
         bootstrap: {dcs: {ttl: 30}, method: pitr, pitr: {command: restore}}\n",
    );
    node.install_programs();
    std::fs::write(node.dir.path().join("data/PG_VERSION"), "15\n").expect("written");
    let refused = verify_restored(&node.context, &Mode::Member, "pitr").await;
    assert!(refused.is_err_and(|why| why.says("postgresql.bin_dir")));

    let dir = node.dir.path().join("15");
    std::fs::create_dir(&dir).expect("mkdir");
    for name in crate::config::bin_dir::PROGRAMS {
        install(&dir, name, "echo 'postgres (PostgreSQL) 15.1'");
    }
    install(&dir, "pg_controldata", &control_data("shut down"));
    assert_eq!(verify_restored(&node.context, &Mode::Member, "pitr").await, Ok(Report::Done));
    assert_eq!(node.context.server().map(|it| it.bin_dir), Ok(dir.join("bin")));
}
