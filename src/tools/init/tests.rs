mod derived;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;
use clap::Parser;
use serde_json::Value;
use surus_host::config;
use surus_pure::config::Config;

use super::options::postgres_home;
use super::*;

const BUCKET_VARIABLES: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "writer"),
    ("AWS_SECRET_ACCESS_KEY", "s3cr#t=/+"),
    ("AWS_REGION", "eu-central-1"),
];

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    args: InitArgs,
}

/// Runs `surus init` with `dir/out` as its output directory.
fn init(dir: &Path, words: &[&str]) -> Result<String, String> {
    init_with(dir, words, &[], &Value::Null)
}

/// `bodies` has the responses of the source's cluster, by path.
fn init_with(
    dir: &Path,
    words: &[&str],
    variables: &[(&str, &str)],
    bodies: &Value,
) -> Result<String, String> {
    let output = dir.join("out").display().to_string();
    let argv = ["init", "--output", &output].into_iter().chain(words.iter().copied());
    let command = Command::try_parse_from(argv).map_err(|error| error.to_string())?;
    let surroundings = Surroundings {
        variable: &|name| variables.iter().rfind(|it| it.0 == name).map(|it| it.1.to_owned()),
        get: &|_, path| bodies.get(path).cloned().context("no member responded"),
    };
    write_all(&command.args, &surroundings).map_err(|error| format!("{error:#}"))
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

/// Returns a file of the output directory.
fn read(dir: &Path, path: &str) -> String {
    fs::read_to_string(dir.join("out").join(path)).expect(path)
}

fn file(dir: &Path, name: &str) -> PathBuf {
    dir.join("out").join(name).join("surus.yml")
}

fn text(dir: &Path, name: &str) -> String {
    fs::read_to_string(file(dir, name)).expect("the file was written")
}

fn load(dir: &Path, name: &str) -> Config {
    let reading = config::examine(&file(dir, name));
    assert_eq!((&reading.faults, &reading.warnings), (&Vec::new(), &Vec::new()));
    assert_eq!(config::exposures(&file(dir, name), reading.config.as_ref()), [""; 0]);
    reading.config.expect("the file is valid")
}

fn passwords(text: &str) -> BTreeSet<String> {
    let values = text.lines().filter_map(|line| line.split_once("password: "));
    values.map(|(_, value)| value.trim_matches(['"', '\'', '}']).to_owned()).collect()
}

#[test]
fn files_are_valid_for_every_kind_of_address() {
    let dir = temp_dir();
    let hosts = ["no=192.0.2.1", "Db2.example.com", "[2001:db8::3]", "--witness", "192.0.2.4"];
    let steps = init(dir.path(), &[&hosts[..], &["--scope", "007"]].concat()).expect("success");
    assert!(steps.contains("pg3/install root@2001:db8::3\n") && !steps.contains("Warning"));
    for name in ["no", "db2", "pg3", "witness4"] {
        let config = load(dir.path(), name);
        assert_eq!((config.scope.as_str(), config.name.as_str()), ("007", name));
        assert_eq!(config.raft.partner_addrs.len(), 3);
        assert_eq!(config.postgresql.is_none(), name == "witness4");
    }
}

#[test]
fn passwords_are_shared_within_a_cluster_and_never_printed() {
    let [one, other] = [(); 2].map(|()| temp_dir());
    let hosts = ["a=192.0.2.1", "b=192.0.2.2", "--witness", "w=192.0.2.3"];
    let steps = init(one.path(), &hosts).expect("success");
    init(other.path(), &hosts).expect("success");
    let all = passwords(&text(one.path(), "a"));
    assert_eq!(all.len(), 5);
    assert_eq!(all, passwords(&text(one.path(), "b")));
    assert_eq!(all.intersection(&passwords(&text(one.path(), "w"))).count(), 2);
    assert!(all.is_disjoint(&passwords(&text(other.path(), "a"))));
    assert!(!all.iter().any(|password| steps.contains(password)));
    let mode = |path: &Path| fs::metadata(path).expect("exists").permissions().mode() & 0o777;
    assert_eq!((mode(&one.path().join("out/a")), mode(&file(one.path(), "a"))), (0o700, 0o640));
}

#[test]
fn client_networks_replace_the_default() {
    let dir = temp_dir();
    let steps = init(dir.path(), &["192.0.2.1", "--clients", "198.51.100.7/24"]).expect("success");
    assert!(steps.contains("needs three members"), "{steps}");
    load(dir.path(), "pg1");
    let text = text(dir.path(), "pg1");
    assert!(text.contains("host all all 198.51.100.0/24 scram-sha-256"), "{text}");
    assert!(!text.contains("host all all samenet") && !text.contains("trust"), "{text}");
}

#[test]
fn existing_files_are_kept() {
    let dir = temp_dir();
    init(dir.path(), &["b=192.0.2.2"]).expect("success");
    let before = text(dir.path(), "b");
    let error = init(dir.path(), &["a=192.0.2.1", "b=192.0.2.2"]).expect_err("b exists");
    assert!(error.contains("out/b already exists"), "{error}");
    assert_eq!((text(dir.path(), "b"), file(dir.path(), "a").exists()), (before, false));
}

#[test]
fn invalid_arguments_write_nothing() {
    let dir = temp_dir();
    let cases: [(&[&str], &str); 18] = [
        (&["a=192.0.2.1:5432"], "without a port"),
        (&["a=192.0.2.256"], "expected an IP address"),
        (&["a=x\"\nscope: y"], "expected an IP address"),
        (&["a="], "expected an IP address"),
        (&["a=0.0.0.0"], "not the address of a host"),
        (&["../a=192.0.2.1"], "a name must begin"),
        (&["a=192.0.2.1", "--witness", "b=192.0.2.1"], "a and b have the same address"),
        (&["db-1=192.0.2.1", "DB_1=192.0.2.2"], "too similar"),
        (&["a=192.0.2.1", "--scope", ".."], "a name must begin"),
        (&["a=192.0.2.1", "--clients", "all trust"], "expected a network"),
        (&["a=192.0.2.1", "--haproxy", "a=192.0.2.2"], "too similar"),
        (&["a=192.0.2.1", "--haproxy", "b=192.0.2.1"], "a and b have the same address"),
        (&["a=192.0.2.1", "--backup-repo", "backups"], "expected /DIRECTORY"),
        (&["a=192.0.2.1", "--backup-repo", "gs://bucket"], "expected /DIRECTORY"),
        (&["a=192.0.2.1", "--backup-repo", "/a\nrepo1-type=s3"], "control character"),
        (&["a=192.0.2.1", "--backup-repo", "nfs:/a\nOptions=x"], "expected /DIRECTORY"),
        (&["a=192.0.2.1", "--backup-repo", "s3://bucket"], "AWS_REGION"),
        (&["a=192.0.2.1", "--backup-repo", "/a", "--scope", "global"], "reserves the name"),
    ];
    for (words, expected) in cases {
        let error = init(dir.path(), words).expect_err("the arguments are invalid");
        assert!(error.contains(expected), "{words:?}: {error}");
        assert!(!dir.path().join("out").exists());
    }
}

#[test]
fn data_directory_follows_the_distribution_or_the_option() {
    let home =
        |dirs: &[&str]| postgres_home(|dir| dirs.iter().any(|found| dir == Path::new(found)));
    let (deb, rpm) = ("/var/lib/postgresql", "/var/lib/pgsql");
    assert_eq!([home(&[]), home(&[deb]), home(&[rpm]), home(&[deb, rpm])], [deb, deb, rpm, deb]);

    let dir = temp_dir();
    let error = init(dir.path(), &["192.0.2.1", "--data-dir", "main"]).expect_err("relative");
    assert!(error.contains("expected an absolute path"), "{error}");
    let data_dir = r#"/srv/a: "b" #c"#;
    init(dir.path(), &["192.0.2.1", "--data-dir", data_dir]).expect("success");
    let postgresql = load(dir.path(), "pg1").postgresql.expect("a server");
    assert_eq!(postgresql.data_dir, Path::new(data_dir));
}

#[test]
fn files_of_the_manuals_cluster_are_the_recipes() {
    let dir = temp_dir();
    let line = "10.0.0.1 10.0.0.2 10.0.0.3 --pgbouncer --haproxy app=10.0.0.10 \
                --backup-repo 10.0.0.9:/srv/%n --data-dir /var/lib/postgresql/main";
    let steps = init(dir.path(), &Vec::from_iter(line.split(' '))).expect("success");
    assert!(steps.contains("host=10.0.0.10 port=5002 "), "{steps}");
    let settings = |text: &str| {
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        Vec::from_iter(lines.map(str::to_owned))
    };
    for (path, recipe) in [
        ("app/etc/haproxy/haproxy.cfg", include_str!("../../../docs/recipes/haproxy.cfg")),
        ("pg2/etc/pgbackrest.conf", include_str!("../../../docs/recipes/pgbackrest.conf")),
        ("pg3/etc/pgbouncer/pgbouncer.ini", recipes::PGBOUNCER),
    ] {
        assert_eq!(settings(&read(dir.path(), path)), settings(recipe));
    }
    assert_eq!(read(dir.path(), "pg1/etc/surus/surus.yml"), text(dir.path(), "pg1"));
    let config = load(dir.path(), "pg1");
    assert!(config.pgbouncer.is_some() && text(dir.path(), "pg1").contains("archive-push"));
    let unit = read(dir.path(), "pg1/etc/systemd/system/var-lib-pgbackrest.mount");
    assert!(unit.contains("What=10.0.0.9:/srv/%%n\n"), "{unit}");
    assert!(read(dir.path(), "pg1/install").contains("surus-verify.timer"));
}

/// HAProxy accepts the option on a `default-server` line, but ignores it.
#[test]
fn haproxy_limits_the_wait_for_each_replica_and_lists_no_witness() {
    let dir = temp_dir();
    let hosts = ["a=192.0.2.1", "b=2001:db8::2", "--witness", "w=192.0.2.3"];
    let options = ["--haproxy", "a=192.0.2.1", "--backup-repo", "/srv/it's $(id)"];
    init(dir.path(), &[&hosts[..], &options].concat()).expect("success");
    let text = read(dir.path(), "a/etc/haproxy/haproxy.cfg");
    assert!(text.contains("server b [2001:db8::2]:5432 tcp-ut 2m\n"), "{text}");
    assert!(!text.contains("server w ") && !text.contains("listen poolers"), "{text}");
    let script = read(dir.path(), "a/install");
    assert!(script.contains(r"require_access -w '/srv/it'\''s $(id)'"), "{script}");
    assert!(script.contains("surus-backup.timer") && !script.contains("surus-verify.timer"));
    assert!(!read(dir.path(), "w/install").contains("pgbackrest"));
}

#[test]
fn bucket_key_is_written_only_to_a_private_file() {
    let dir = temp_dir();
    let variables = [&BUCKET_VARIABLES[..], &[("AWS_ENDPOINT_URL", "https://s3.test:9000")]];
    let words = ["a=192.0.2.1", "--scope", "shop", "--backup-repo", "s3://bucket/db/"];
    let steps = init_with(dir.path(), &words, &variables.concat(), &Value::Null).expect("success");
    let conf = read(dir.path(), "a/etc/pgbackrest.conf");
    for line in ["repo1-path=/db", "repo1-s3-endpoint=s3.test:9000", "[shop]"] {
        assert!(conf.lines().any(|it| it == line), "{conf}");
    }
    assert!(conf.contains("repo1-s3-key-secret=s3cr#t=/+\n"), "{conf}");
    let script = read(dir.path(), "a/install");
    assert!(script.contains("put root postgres 640 /etc/pgbackrest.conf"), "{script}");
    assert!(!(steps + &script).contains("s3cr"));
    assert!(!text(dir.path(), "a").contains("--stanza=main"));
}

#[test]
fn each_account_has_one_line_with_a_quoted_password() {
    let dir = tempfile::tempdir().expect("a directory");
    init(dir.path(), &["a=10.0.0.1"]).expect("the files are written");
    let text = fs::read_to_string(dir.path().join("out/a/surus.yml")).expect("a file");
    assert!(text.contains("\n    superuser: {username: postgres, password: \""), "{text}");
}

#[test]
fn manual_shows_the_keys_of_the_recipe() {
    let recipe = include_str!("../../../docs/recipes/pgbackrest-node.yml").lines();
    let keys = recipe.filter(|line| !line.trim_start().starts_with('#'));
    let block: String = keys.map(|line| format!("   {line}\n")).collect();
    assert!(include_str!("../../../docs/backup.md").contains(&block), "{block}");
}
