use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::*;

fn server_in(dir: &Path) -> Server {
    fs::create_dir_all(dir.join("etc")).expect("a directory");
    Server { config_dir: Some(dir.join("etc")), ..Server::example(dir) }
}

#[test]
fn missing_pg_hba_is_created_and_existing_is_kept() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let hba = server.config_dir().join("pg_hba.conf");
    let lines = [String::from("host all all all scram-sha-256")];
    let written = || fs::read_to_string(&hba).ok();

    server.conf().fill_missing(&[]).expect("nothing to do");
    assert_eq!(written(), None);

    let fallback = server.fallback_hba(&lines).expect("the sources are readable");
    server.conf().fill_missing(&lines).expect("written");
    assert_eq!(written().as_deref(), Some("\nhost all all all scram-sha-256\n"));
    assert_eq!(written(), fallback);

    fs::write(&hba, "the user's").expect("write");
    server.conf().fill_missing(&lines).expect("left");
    assert_eq!(written().as_deref(), Some("the user's"));

    fs::remove_file(&hba).expect("removed");
    fs::write(server.data_dir.join("pg_hba.conf"), "initdb's").expect("write");
    server.conf().fill_missing(&lines).expect("written");
    let both = "initdb's\nhost all all all scram-sha-256\n";
    assert_eq!(written().as_deref(), Some(both));

    fs::remove_file(&hba).expect("removed");
    fs::write(server.data_dir.join("pg_hba.conf.backup"), "the source's").expect("write");
    server.conf().fill_missing(&lines).expect("written");
    assert_eq!(written().as_deref(), Some("the source's"));
}

#[test]
fn at_most_one_signal_file_remains() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let both = ["standby.signal", "recovery.signal"];
    let left = || both.map(|name| server.data_dir.join(name).exists());
    for (signal, expected) in [
        (Signal::Standby, [true, false]),
        (Signal::Recovery, [false, true]),
        (Signal::Keep, [false, true]),
        (Signal::Standby, [true, false]),
        (Signal::None, [false, false]),
    ] {
        server.data().write_signal(signal).expect("written");
        assert_eq!(left(), expected, "{signal:?}");
    }
}

/// Spec: PR-6.
#[test]
fn base_conf_is_preserved_only_once() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let spare = dir.path().join("spare");
    fs::write(dir.path().join("postgresql.conf"), "first").expect("write");
    preserve_base_conf((dir.path(), "postgresql"), &spare, Files::of(None)).expect("kept");
    fs::write(dir.path().join("postgresql.conf"), "second").expect("write");
    preserve_base_conf((dir.path(), "postgresql"), &spare, Files::of(None)).expect("kept");
    let base = fs::read_to_string(dir.path().join("postgresql.base.conf")).expect("there");
    assert_eq!(base, "first");
}

/// If regular files replaced the symlinks, the operator's changes in /etc would have no effect.
#[test]
fn symlinks_to_operator_files_remain_effective() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (server, etc) = (Server::example(dir.path()), dir.path().join("etc"));
    fs::create_dir(&etc).expect("mkdir");
    let at = |name: &str| server.data_dir.join(name);
    let read = |path: &Path| fs::read_to_string(path).expect("there");
    for name in ["postgresql.conf", "pg_hba.conf"] {
        fs::write(etc.join(name), "# theirs\n").expect("write");
        symlink(Path::new("../etc").join(name), at(name)).expect("a link");
    }
    let files = |hba: &str| {
        let postgresql_conf = Some(String::from("include 'postgresql.base.conf'\n"));
        ConfFiles { postgresql_conf, pg_hba: Some(hba.to_owned()), ..ConfFiles::default() }
    };
    assert_eq!(server.write_conf_files(&files("# ours\n")), Ok(true));
    assert!(at("pg_hba.conf").is_symlink() && !at("postgresql.conf").is_symlink());
    assert_eq!(read(&etc.join("pg_hba.conf")), "# ours\n");
    assert_eq!(
        read(&etc.join("postgresql.conf")),
        "# theirs\n",
        "the original is included, not overwritten"
    );
    fs::write(etc.join("postgresql.conf"), "port = 1\n").expect("write");
    assert_eq!(read(&at("postgresql.base.conf")), "port = 1\n");

    let rules = etc.join("pg_hba.conf");
    fs::remove_file(&rules).and_then(|()| fs::create_dir(&rules)).expect("a directory");
    assert_eq!(
        server.write_conf_files(&files("# new\n")),
        Ok(true),
        "the symlink does not point to a file"
    );
    assert!(!at("pg_hba.conf").is_symlink() && rules.is_dir());
    assert_eq!(read(&at("pg_hba.conf")), "# new\n");
}

/// Configuration management tools remove files in /etc that they did not write.
#[test]
fn deleted_base_conf_is_restored() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let at = |name: &str| server.config_dir().join(name);
    fs::write(at("postgresql.conf"), "shared_buffers = 1GB\n").expect("write");
    let text = String::from("# ours\ninclude 'postgresql.base.conf'\n");
    let files = ConfFiles { postgresql_conf: Some(text), ..ConfFiles::default() };
    server.write_conf_files(&files).expect("written");
    fs::remove_file(at("postgresql.base.conf")).expect("the base file exists");
    server.write_conf_files(&files).expect("written");
    let base = fs::read_to_string(at("postgresql.base.conf")).expect("there");
    assert_eq!(base, "shared_buffers = 1GB\n");
}

/// Debian's original configuration includes `conf.d`, which a base backup does not contain, so the
/// replica would not start.
#[test]
fn missing_includes_are_dropped_from_backup_copy() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let spare = "include_dir = 'conf.d'\n#include 'x'\ninclude 'own.conf'\ntimezone = 'UTC'\n";
    fs::write(server.data_dir.join("postgresql.base.conf.backup"), spare).expect("write");
    fs::write(server.config_dir().join("own.conf"), "").expect("write");
    let postgresql_conf = Some(String::from("include 'postgresql.base.conf'\n"));
    let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
    server.write_conf_files(&files).expect("written");
    let base =
        fs::read_to_string(server.config_dir().join(server.conf().base_conf())).expect("there");
    assert_eq!(base, spare.replace("include_dir = 'conf.d'\n", ""));
}

/// An original stored under the default name must not be lost when the name changes. Rule PR-8.
#[test]
fn default_conf_name_is_used_until_custom_file_exists() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server { conf_name: "main".into(), ..Server::example(dir.path()) };
    let at = |name: &str| server.data_dir.join(name);
    let ours = "include 'postgresql.base.conf'\nport = 1\n";
    fs::write(at("postgresql.conf"), ours).expect("write");
    fs::write(at("postgresql.base.conf.backup"), "timezone = 'UTC'\n").expect("write");
    assert_eq!(server.conf_text(), Ok(Some(ours.to_owned())));
    let postgresql_conf = Some(String::from("include 'main.base.conf'\n"));
    let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
    server.write_conf_files(&files).expect("written");
    let base = fs::read_to_string(at("main.base.conf")).expect("there");
    assert_eq!(base, "timezone = 'UTC'\n");
    let text = server.conf_text().expect("the file is readable").expect("the file exists");
    assert!(text.contains("include 'main.base.conf'"), "{text}");
}

/// initdb requires an empty data directory, so the configuration directory is created afterwards.
#[test]
fn config_dir_inside_data_dir_is_created() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let example = Server::example(dir.path());
    let server = Server { config_dir: Some(example.data_dir.join("conf")), ..example };
    let files = ConfFiles { pg_hba: Some("rules".into()), ..ConfFiles::default() };
    assert_eq!(server.write_conf_files(&files), Ok(true));
    fs::remove_dir_all(&server.data_dir).expect("removed");
    server.make_inner_config_dir().expect("nothing to do");
    assert!(!server.data_dir.exists(), "the directory would be mistaken for replica data");
}

/// Otherwise a new cluster loses its time zone and the text search configuration of its locale.
/// Source: patroni/patroni#720, #3334.
#[test]
fn initdb_settings_apply_with_external_config_dir() {
    let base = |initdbs: &str| {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let server = server_in(dir.path());
        fs::write(server.data_dir.join("postgresql.conf"), initdbs).expect("write");
        let postgresql_conf = Some(String::from("include 'postgresql.base.conf'\n"));
        let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
        server.write_conf_files(&files).expect("written");
        fs::read_to_string(server.config_dir().join(server.conf().base_conf())).expect("there")
    };
    let initdbs = "#include_dir = 'conf.d'\ntimezone = 'Europe/Berlin'\n";
    assert_eq!(base(initdbs), initdbs);
    assert_eq!(base("include_dir = 'conf.d'\n"), "", "there is no such directory here");
}

#[test]
fn file_with_secret_is_readable_only_by_owner() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("chmod");
    let path = dir.path().join("postgresql.conf");
    for (text, mode) in [
        ("primary_conninfo = 'host=a user=r passfile=/run/pgpass'", 0o644),
        ("restore_command = 'fetch --password=tiger %f'", 0o600),
    ] {
        fs::write(&path, "old").expect("write");
        fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("chmod");
        Files::of(None).write(&path, text).expect("written");
        assert_eq!(fs::read_to_string(&path).expect("there"), text);
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, mode);
    }
}

/// Debian's `psql` reads the port from /etc as the calling user, whereas pg_hba.conf may contain
/// passwords.
#[test]
fn rewritten_files_keep_their_permissions() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let open = Permissions::from_mode(0o755);
    fs::set_permissions(server.config_dir(), open).expect("chmod");
    let path_of = |name: &str| server.config_dir().join(name);
    for (name, mode) in [("postgresql.conf", 0o644), ("pg_hba.conf", 0o640)] {
        fs::write(path_of(name), "the distribution's").expect("write");
        fs::set_permissions(path_of(name), Permissions::from_mode(mode)).expect("chmod");
    }
    let text = || Some(String::from("# ours\n"));
    let files = ConfFiles { postgresql_conf: text(), pg_hba: text(), ..ConfFiles::default() };
    assert_eq!(server.write_conf_files(&files), Ok(true));
    let mode = |name| fs::metadata(path_of(name)).expect("there").permissions().mode() & 0o777;
    assert_eq!(mode("postgresql.conf"), 0o644);
    assert_eq!(mode("postgresql.base.conf"), 0o644);
    assert_eq!(mode("pg_hba.conf"), 0o640);
    let spare = server.data_dir.join("pg_hba.conf.backup");
    assert_eq!(fs::metadata(spare).expect("there").permissions().mode() & 0o777, 0o600);
}

/// Some backup tools exclude the standard file names.
/// Spec: PR-6.
#[test]
fn backup_copies_are_stored_in_data_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let files = ConfFiles { pg_hba: Some("rules".into()), ..ConfFiles::default() };
    assert_eq!(server.write_conf_files(&files), Ok(true));
    let spare = server.data_dir.join("pg_hba.conf.backup");
    assert_eq!(fs::read_to_string(spare).expect("there"), "rules");
    assert_eq!(server.write_conf_files(&files), Ok(false), "nothing changed");
}

/// Settings that ALTER SYSTEM or a backup tool wrote to postgresql.auto.conf override the generated
/// files.
#[test]
fn auto_conf_recovery_settings_are_removed_unless_kept() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let auto = server.data_dir.join("postgresql.auto.conf");
    let text = "restore_command = 'x'\nsynchronous_standby_names = 'a'\nwork_mem = '5MB'\n";
    let left = |keep_auto_conf: bool, owns_sync_names: bool| {
        fs::write(&auto, text).expect("written");
        let postgresql_conf = Some(String::from("# ours\n"));
        let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
        let files = ConfFiles { keep_auto_conf, owns_sync_names, ..files };
        server.write_conf_files(&files).expect("written");
        fs::read_to_string(&auto).expect("there")
    };
    assert_eq!(left(true, true), text);
    assert_eq!(left(false, false), "synchronous_standby_names = 'a'\nwork_mem = '5MB'\n");
    assert_eq!(left(false, true), "work_mem = '5MB'\n");
    let conf = fs::read_to_string(server.config_dir().join("postgresql.conf")).expect("there");
    let data_dir = quoted(&server.data_dir.display().to_string());
    assert_eq!(conf, format!("# ours\ndata_directory = {data_dir}\n"));
}

/// With the older synchronous_standby_names, commits could complete without the synchronous
/// replication that the Raft log relies on.
#[test]
fn older_generation_is_obsolete_once_newer_is_written() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let [earlier, later] = [server.held.next_conf_generation(), server.held.next_conf_generation()];
    assert!(!server.held.has_newer_conf(earlier), "no files have been written yet");
    server.write_conf_files(&ConfFiles { number: later, ..ConfFiles::default() }).expect("written");
    assert!(server.held.has_newer_conf(earlier) && !server.held.has_newer_conf(later));
}

#[test]
fn only_managed_files_are_reported_as_edited() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let hba = server.config_dir().join("pg_hba.conf");
    let edited = || server.held.written.check(server.files()).expect("readable");
    for (pg_hba, expected) in [(Some("rule".to_owned()), vec![hba.clone()]), (None, vec![])] {
        server.write_conf_files(&ConfFiles { pg_hba, ..ConfFiles::default() }).expect("written");
        assert!(edited().is_empty());
        fs::write(&hba, "other").expect("written");
        assert_eq!(edited(), expected);
        fs::remove_file(&hba).expect("removed");
        assert_eq!(edited(), expected);
    }
}

#[test]
fn copied_and_rewritten_files_keep_their_encoding() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = server_in(dir.path());
    let (etc, data) = (server.config_dir(), &server.data_dir);
    let gbk = b"log_line_prefix = '\xd6\xd0\xce\xc4' # \xb2\xe2\r\n".as_slice();
    let auto_conf = data.join("postgresql.auto.conf");
    fs::write(etc.join("postgresql.conf"), gbk).expect("write");
    fs::write(data.join("pg_hba.conf"), gbk).expect("write");
    fs::write(&auto_conf, [gbk, b"primary_conninfo = ''\n"].concat()).expect("write");
    let files = ConfFiles { postgresql_conf: Some(String::new()), ..ConfFiles::default() };
    server.write_conf_files(&files).expect("written");
    assert_eq!(fs::read(auto_conf).expect("the file exists"), gbk);
    for name in ["postgresql.base.conf", "pg_hba.conf"] {
        for path in [etc.join(name), data.join(format!("{name}.backup"))] {
            assert_eq!(fs::read(&path).expect("the file exists"), gbk, "{path:?}");
        }
    }
}
