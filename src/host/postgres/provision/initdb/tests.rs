use super::*;
use crate::postgres::testing::with_programs;

/// Spec: B-11.
#[test]
fn custom_bootstrap_gets_scope_and_datadir_first() {
    let mut method = CustomMethod {
        extra: vec![("target".into(), "True".into()), ("scope".into(), "x".into())],
        ..CustomMethod::default()
    };
    let arguments = bootstrap_arguments(&method, "demo", Path::new("/data/pg"));
    assert_eq!(arguments, ["--scope=demo", "--datadir=/data/pg", "--target=True"]);
    method.no_params = true;
    let arguments = bootstrap_arguments(&method, "demo", Path::new("/data/pg"));
    assert_eq!(arguments, ["--target=True"]);
}

#[test]
fn initdb_options_are_parsed_and_extended() {
    assert_eq!(option_name("--data-checksums"), "data-checksums");
    assert_eq!(option_name("--encoding=UTF8"), "encoding");
    let given = [String::from("--encoding=UTF8")];
    assert_eq!(initdb_arguments(&given, "boss"), ["--encoding=UTF8", "--username=boss"]);
    assert_eq!(initdb_arguments(&given, ""), given);
}

#[test]
fn script_dsn_has_address_but_no_password() {
    let to = Connection {
        host: "h".into(),
        port: 5433,
        user: "boss".into(),
        password: Some(Secret("geheim".into())),
        database: "postgres".into(),
        options: vec![("sslmode".into(), "require".into()), ("sslpassword".into(), "x".into())],
        ..Connection::default()
    };
    let wanted = "dbname=postgres user=boss host=h port=5433 sslmode=require";
    assert_eq!(script_dsn(&to), wanted);
}

/// libpq checks only one host name. If the certificate had another, bootstrap would always fail.
#[tokio::test]
async fn script_gets_host_name_from_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let psql = "case \"$*\" in *host=db.example.com*hostaddr=127.0.0.1*) ;; *) exit 2 ;; esac";
    let server = with_programs(dir.path(), &[("psql", psql)]);
    let host = async |mode: &str, public_host: &str| {
        let options = vec![("sslmode".to_owned(), mode.to_owned())];
        let public_host = Some(public_host.to_owned());
        let host = String::from("127.0.0.1");
        let to = Connection { host, port: 5432, options, public_host, ..Connection::default() };
        server.with_verified_host(to, |_| String::new()).await.host
    };
    assert_eq!(host("verify-full", "db.example.com").await, "db.example.com");
    assert_eq!(host("verify-full", "other").await, "127.0.0.1", "the script reports the error");
    assert_eq!(host("verify-ca", "db.example.com").await, "127.0.0.1");
}

/// Such a process might continue to write to the new cluster.
#[tokio::test]
async fn processes_left_by_method_are_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (script, pid_file) = (dir.path().join("method.sh"), dir.path().join("note"));
    let text = "setsid sh -c 'echo $$ > NOTE; while :; do sleep 1; done' > /dev/null 2>&1 &\n\
        while ! test -s NOTE; do sleep 0.01; done\n";
    let text = text.replace("NOTE", &pid_file.display().to_string());
    std::fs::write(&script, text).expect("written");
    let command = format!("sh {}", script.display());
    let method = CustomMethod { command, ..CustomMethod::default() };
    server.custom_bootstrap(&method, "demo").await.expect("the method succeeds");
    let pid = std::fs::read_to_string(pid_file).expect("the process has started");
    let cmdline = std::fs::read(format!("/proc/{}/cmdline", pid.trim())).unwrap_or_default();
    assert!(cmdline.is_empty(), "process {pid} is still running");
}

/// Otherwise a power failure could leave empty files in a restore that is marked as complete.
#[tokio::test]
async fn restore_is_unfinished_if_sync_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let spaces = server.data_dir.join("pg_tblspc");
    let command = format!("sh -c 'mkdir {0} && ln -s 7 {0}/7'", spaces.display());
    let method = CustomMethod { command, ..CustomMethod::default() };
    let refused = server.custom_bootstrap(&method, "demo").await;
    assert!(refused.expect_err("the symlink cannot be resolved").says("could not resolve symlink"));
    let marker = server.data().bootstrap_marker().expect("the marker is readable");
    assert_eq!(marker.map(|marker| marker.phase), Some(Phase::Restoring));
}

/// pgBackRest does not create the directory that it restores into, so bootstrap would always fail.
#[tokio::test]
async fn data_directory_is_created_for_retry_of_failed_method() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::remove_dir_all(&server.data_dir).expect("the directory exists");
    let command = format!("sh -c 'test -d {}'", server.data_dir.display());
    let method = CustomMethod { command, ..CustomMethod::default() };
    server.custom_bootstrap(&method, "demo").await.expect_err("the directory is still absent");
    server.custom_bootstrap(&method, "demo").await.expect("the directory exists now");
}

/// Debian's Patroni package creates clusters with pg_createcluster, which does not overwrite these
/// files, so every attempt after an interrupted one would fail. The operator's files are kept.
#[tokio::test]
async fn conf_files_of_failed_method_are_moved_aside() {
    let dir = tempfile::tempdir().expect("a directory");
    let conf = dir.path().join("etc/postgresql.conf");
    let server = Server { config_dir: Some(dir.path().join("etc")), ..Server::example(dir.path()) };
    std::fs::create_dir(dir.path().join("etc")).expect("mkdir");
    let run = async |end: &str| {
        let command = format!("sh -c 'test ! -e {0} && echo > {0} && {end}'", conf.display());
        let method = CustomMethod { command, ..CustomMethod::default() };
        server.custom_bootstrap(&method, "demo").await.map(drop)
    };
    run("exit 1").await.expect_err("the first attempt fails");
    std::fs::write(&conf, "").expect("written");
    run("exit 0").await.expect_err("the operator has created the file since");
    std::fs::remove_file(&conf).expect("the file was kept");
    assert_eq!(run("exit 0").await, Ok(()), "the file of the first attempt was moved aside");
    assert!(dir.path().join("etc/postgresql.conf.failed").exists());
    server.seal().await.expect("sealed");
    run("exit 0").await.expect_err("the file now belongs to the cluster");
    assert!(conf.exists());
}

/// The guard identifies the server by its working directory.
#[tokio::test]
async fn method_must_not_replace_data_directory_with_symlink() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, real) = (Server::example(dir.path()), dir.path().join("real"));
    std::fs::create_dir(&real).expect("mkdir");
    std::fs::remove_dir_all(&server.data_dir).expect("the directory exists");
    let run = async |command: String| {
        let method = CustomMethod { command, ..CustomMethod::default() };
        server.custom_bootstrap(&method, "demo").await.map(drop)
    };
    let link = format!("sh -c 'ln -s {} {}'", real.display(), server.data_dir.display());
    let refused = run(link).await.expect_err("another directory would be guarded");
    assert!(refused.says("became a symbolic link"), "{refused}");
    let restore = format!("sh -c 'echo 15 > {}/PG_VERSION'", real.display());
    assert_eq!(run(restore).await, Ok(()), "the symlink existed beforehand");
    let marker = server.data().bootstrap_marker().expect("the marker is readable");
    assert_eq!(marker.map(|marker| marker.phase), Some(Phase::Restored));
}
