use std::fs::{Permissions, create_dir, set_permissions};
use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::postgres::testing::{install, with_programs};
use surus_pure::api::format::strip_output;

#[test]
fn major_version_is_parsed() {
    assert_eq!(parse_major("postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)\n"), Some(15));
    assert_eq!(parse_major("postgres (PostgreSQL) 18beta1"), Some(18));
    assert_eq!(parse_major("nothing"), None);
}

/// A package upgrade may replace the binaries while the daemon is running.
#[tokio::test]
async fn version_is_queried_again_after_binary_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let version_script = |major: u32| format!("echo 'postgres (PostgreSQL) {major}.1'");
    let server = with_programs(dir.path(), &[("postgres", version_script(15).as_str())]);
    assert_eq!(server.major().await, Ok(15));
    install(dir.path(), "postgres", &version_script(16));
    let later = SystemTime::now() + Duration::from_secs(9);
    let replaced = std::fs::File::open(dir.path().join("bin/postgres"));
    replaced.and_then(|file| file.set_modified(later)).expect("the modification time is set");
    assert_eq!(server.major().await, Ok(16));
}

/// Spec: PR-8.
#[tokio::test]
async fn binaries_are_run_by_their_configured_names() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = with_programs(dir.path(), &[("edb-postgres", "echo 'EnterpriseDB 16.4'")]);
    let names = [("postgres", "edb-postgres"), ("initdb", "initdb16")];
    let names = names.map(|(program, name)| (program.to_owned(), name.to_owned()));
    let server = Server { bin_names: BinNames(names.into()), ..server };
    assert_eq!(server.major().await, Ok(16));
    assert_eq!(server.program("initdb"), dir.path().join("bin/initdb16"));
    assert_eq!(server.program("pg_rewind"), dir.path().join("bin/pg_rewind"));
}

/// Otherwise `postgres` would look for postgresql.conf, which is missing or unused.
/// Spec: PR-8.
#[tokio::test]
async fn custom_config_file_is_passed_to_postgres() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = with_programs(dir.path(), &[("postgres", "echo \"$*\"")]);
    let args = server.configured("port").await.expect("postgres runs");
    assert!(!args.contains("config_file"), "{args}");
    let server = Server { conf_name: "main".into(), ..server };
    let args = server.configured("port").await.expect("postgres runs");
    let file = dir.path().join("data/main.conf");
    assert!(args.ends_with(&format!(" --config_file={}", file.display())), "{args}");
}

#[test]
fn connection_debug_output_omits_password() {
    let (host, password) = (String::from("10.0.0.1"), Some(Secret("geheim".into())));
    let shown = format!("{:?}", Connection { host, password, ..Connection::default() });
    assert!(shown.contains("10.0.0.1") && !shown.contains("geheim"), "{shown}");
}

/// Surus parses their output to determine whether a rewind has changed anything, and to read the
/// control file.
#[test]
fn tools_print_english_in_every_locale() {
    let dir = tempfile::tempdir().expect("a directory");
    let program = format!("{:?}", Server::example(dir.path()).tool("pg_rewind"));
    assert!(program.contains(r#"("LC_ALL", "C")"#), "{program}");
}

/// Members of other versions filter these messages too, so the expected phrases must not change.
#[tokio::test]
async fn output_of_failed_command_is_hidden_from_unauthenticated_readers() {
    let dir = tempfile::tempdir().expect("a directory");
    let check = |problem: Option<Problem>, ending: &str| {
        let mut message = serde_json::json!(problem.expect("the command fails").to_string());
        assert!(message.to_string().contains("hunter2"), "{message}");
        strip_output::remove(&mut message);
        assert!(message.as_str().is_some_and(|text| text.ends_with(ending)), "{message}");
    };
    for (end, ending) in
        [("exit 2", "ended with exit code 2"), ("kill -9 $$", "was killed by signal 9")]
    {
        let script = format!("echo hunter2 >&2; {end}");
        let tools = ["psql", "pg_controldata", "pg_waldump"].map(|name| (name, script.as_str()));
        let server = testing::with_programs(dir.path(), &tools);
        check(server.tool("psql").run().await.err(), ending);
        check(server.control().await.err(), ending);
        check(server.wal_from(1, Default::default()).await.err(), ending);
        check(server.remote_slot_state(&Default::default(), "slot").await.err(), ending);
    }
    let server = testing::with_programs(dir.path(), &[("psql", "echo hunter2; sleep 60")]);
    let hanging = server.tool("psql").timeout(Duration::from_secs(2));
    check(hanging.run().await.err(), "did not end within 2s");
}

/// This test needs root.
mod slow {
    use super::*;
    use crate::testing::prerequisite::has_root;

    /// Root can write everywhere, but its commands run as another user.
    #[tokio::test]
    async fn write_permission_is_checked_as_postgres_user() {
        if !has_root() {
            return;
        }
        let nobody = Account::by_name("nobody").expect("the OS user exists");
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("place");
        create_dir(&path).expect("mkdir");
        set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("chmod");
        let server = Server { run_as: Some(nobody), ..Server::example(dir.path()) };
        for (mode, may) in [(0o755, false), (0o722, false), (0o711, false), (0o733, true)] {
            set_permissions(&path, Permissions::from_mode(mode)).expect("chmod");
            assert_eq!(server.may_write(&path).await, may, "{mode:o}");
        }
    }
}

#[tokio::test]
async fn state_files_of_0_5_0_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    for sample in std::fs::read_dir(crate::testing::golden("0.5.0/markers")).expect("the samples") {
        let sample = sample.expect("an entry");
        std::fs::copy(sample.path(), server.state_dir.join(sample.file_name())).expect("copied");
    }
    let [space, wal] = ["space", "wal"].map(|name| Path::new("/tmp/golden/n2").join(name));
    let recorded = Server { data_dir: "/tmp/golden/n2/data".into(), ..server.clone() };
    assert_eq!(recorded.data().recorded_waldir(), Ok(Some(wal.clone())));
    assert_eq!(server.data().recorded_tablespaces(), Ok(vec![space, wal]));
    assert_eq!(server.saved_restore_command(), Ok(Some("cp /tmp/golden/archive/%f %p".into())));
    assert_eq!(server.second_primary_timeline(0x3dba_82e2_7b24_4e8c).await, Ok(Some(4)));

    server.data().restore_tls_files().expect("the files are restored");
    let key = std::fs::read_to_string(server.data_dir.join("server.key")).expect("the key exists");
    assert!(key.contains("PRIVATE KEY") && server.data_dir.join("server.crt").exists());

    let snapshots = server.data_dir.join("pg_logical/snapshots");
    std::fs::create_dir_all(&snapshots).expect("mkdir");
    create_dir(server.data_dir.join("pg_replslot")).expect("mkdir");
    assert_eq!(server.install_slots(&["cdc".into()], 10), Ok(vec!["cdc".into()]));
    assert_eq!(server.has_logical_slots(), Ok(true));
    assert!(snapshots.join("0-2000028.snap").exists());
}
