use super::*;
use crate::postgres::testing::{appears_before_lock_release, server_with_row, with_programs};

#[test]
fn marker_records_method_and_phase() {
    let method = CustomMethod { name: "my restore".into(), ..CustomMethod::default() };
    let bootstrap_marker = BootstrapMarker::of_method(&method).at(Phase::Recovering);
    let read = BootstrapMarker::parse(&bootstrap_marker.text()).expect("the marker parses");
    assert_eq!(read, bootstrap_marker);
    assert!(
        read.is_worth_keeping() && read.is_same_bootstrap(&BootstrapMarker::of_method(&method))
    );
    assert!(!BootstrapMarker::of_method(&method).is_worth_keeping(), "the restore was interrupted");
    let other = CustomMethod { command: "x".into(), ..method };
    assert!(
        !read.is_same_bootstrap(&BootstrapMarker::of_method(&other)),
        "a different command is a different restore"
    );
    assert!(!BootstrapMarker::of_initdb().at(Phase::Scripted).is_worth_keeping());
    assert_eq!(BootstrapMarker::parse("rewind"), None);
    assert_eq!(BootstrapMarker::parse("bootstrap"), None);
}

#[tokio::test]
async fn server_log_is_rotated_if_present() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    assert_eq!(server.rotate_server_log().await, Ok(()), "there is no log to rotate");
    fs::write(server.log().log_path(), "of before").expect("written");
    assert_eq!(server.rotate_server_log().await, Ok(()));
    assert!(!server.log().log_path().exists());
    let older = dir.path().join("postgresql.log.1");
    fs::remove_file(&older).and_then(|()| fs::create_dir(&older)).expect("the rotated log exists");
    fs::write(server.log().log_path(), "of before").expect("written");
    assert!(server.rotate_server_log().await.is_err(), "a directory is in the way");
}

#[tokio::test]
async fn restore_recreates_conf_files_and_removes_triggers() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let at = |name: &str| server.data_dir.join(name);
    for name in ["pg_hba.conf.backup", "promote", "trigger"] {
        fs::write(at(name), "rules").expect("written");
    }
    let original = "include_dir = 'conf.d'\nport = 1\n";
    fs::write(at("postgresql.base.conf.backup"), original).expect("written");
    assert_eq!(server.complete_restored(vec![String::from("trigger")]).await, Ok(()));
    let base = fs::read_to_string(at("postgresql.base.conf")).expect("the file was restored");
    assert_eq!(base, "port = 1\n", "PostgreSQL would not start without that directory");
    assert_eq!(fs::read_to_string(at("pg_hba.conf")).expect("the file was restored"), "rules");
    assert!(!at("promote").exists() && !at("trigger").exists());
    let maps = || fs::read_to_string(at("pg_ident.conf")).expect("the file exists");
    assert_eq!(maps(), "");
    fs::write(at("pg_ident.conf"), "a map").expect("written");
    assert_eq!(server.complete_restored(Vec::new()).await, Ok(()));
    assert_eq!(maps(), "a map");
}

#[tokio::test]
async fn restore_files_are_written_under_the_data_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (ident, hba) = (server.data_dir.join("pg_ident.conf"), trusting_hba(&server.data_dir));
    let completes = server.complete_restored(Vec::new());
    assert_eq!(appears_before_lock_release(&server, &ident, completes).await, (false, Ok(())));
    let writes = server.write_trusting_hba("rules".into());
    let written = Ok(hba.display().to_string());
    assert_eq!(appears_before_lock_release(&server, &hba, writes).await, (false, written));
    assert!(ident.exists() && hba.exists());
}

#[tokio::test]
async fn bootstrap_phase_only_advances_until_sealed() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let method = CustomMethod { name: "pitr".into(), ..CustomMethod::default() };
    let (begun, other) = (BootstrapMarker::of_method(&method), BootstrapMarker::of_initdb());
    let (restored, scripted) = (begun.at(Phase::Restored), begun.at(Phase::Scripted));
    for (marker, known) in [
        (&restored, &restored),
        (&begun, &restored),
        (&scripted, &scripted),
        (&restored, &scripted),
        (&other, &other),
    ] {
        server.mark_bootstrap(marker).await.expect("marked");
        assert_eq!(server.data().bootstrap_marker(), Ok(Some(known.clone())));
    }
    let hba = server.write_trusting_hba("rules".into()).await.expect("written");
    assert_eq!(Path::new(&hba), trusting_hba(&server.data_dir));
    assert_eq!(fs::read_to_string(&hba).expect("the file exists"), "rules");
    server.seal().await.expect("sealed");
    assert_eq!((server.data().bootstrap_marker(), Path::new(&hba).exists()), (Ok(None), false));
}

#[tokio::test]
async fn session_under_trust_rules_drops_channel_binding_and_password() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = with_programs(dir.path(), &[]);
    server.connection = server_with_row(|_| vec![String::new()]).await;
    server.connection.options.push(("channel_binding".into(), "require".into()));
    server.connection.password = Some(surus_pure::config::Secret("secret".into()));
    assert!(server.session("test").await.is_err());
    let restoring = server.under_trusting_hba();
    assert!(restoring.connection.password.is_none());
    assert!(restoring.session("test").await.is_ok());
}
