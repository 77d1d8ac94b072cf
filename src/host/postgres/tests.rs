use std::fs::{Permissions, create_dir, set_permissions};
use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::postgres::testing::{install, with_programs};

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
