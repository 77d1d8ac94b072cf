use std::collections::BTreeSet;

use clap::Parser;
use surus_host::config;
use surus_pure::config::Config;

use super::*;

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    args: InitArgs,
}

/// Runs `surus init` with `dir/out` as its output directory.
fn init(dir: &Path, words: &[&str]) -> Result<String, String> {
    let output = dir.join("out").display().to_string();
    let argv = ["init", "--output", &output].into_iter().chain(words.iter().copied());
    let command = Command::try_parse_from(argv).map_err(|error| error.to_string())?;
    write_all(&command.args).map_err(|error| format!("{error:#}"))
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
    text.split("password: \"").skip(1).map(|rest| rest[..32].to_owned()).collect()
}

#[test]
fn files_are_valid_for_every_kind_of_address() {
    let dir = tempfile::tempdir().expect("a directory");
    let hosts = ["no=192.0.2.1", "Db2.example.com", "[2001:db8::3]", "--witness", "192.0.2.4"];
    let steps = init(dir.path(), &[&hosts[..], &["--scope", "007"]].concat()).expect("success");
    assert!(steps.contains("root@[2001:db8::3]:/etc/surus/") && !steps.contains("Warning"));
    for name in ["no", "db2", "pg3", "witness4"] {
        let config = load(dir.path(), name);
        assert_eq!((config.scope.as_str(), config.name.as_str()), ("007", name));
        assert_eq!(config.raft.partner_addrs.len(), 3);
        assert_eq!(config.postgresql.is_none(), name == "witness4");
    }
}

#[test]
fn passwords_are_shared_within_a_cluster_and_never_printed() {
    let [one, other] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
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
    let dir = tempfile::tempdir().expect("a directory");
    let steps = init(dir.path(), &["192.0.2.1", "--clients", "198.51.100.7/24"]).expect("success");
    assert!(steps.contains("needs three members"), "{steps}");
    load(dir.path(), "pg1");
    let text = text(dir.path(), "pg1");
    assert!(text.contains("host all all 198.51.100.0/24 scram-sha-256"), "{text}");
    assert!(!text.contains("host all all samenet") && !text.contains("trust"), "{text}");
}

#[test]
fn existing_files_are_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    init(dir.path(), &["b=192.0.2.2"]).expect("success");
    let before = text(dir.path(), "b");
    let error = init(dir.path(), &["a=192.0.2.1", "b=192.0.2.2"]).expect_err("b exists");
    assert!(error.contains("out/b already exists"), "{error}");
    assert_eq!((text(dir.path(), "b"), file(dir.path(), "a").exists()), (before, false));
}

#[test]
fn invalid_arguments_write_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let cases: [(&[&str], &str); 10] = [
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

    let dir = tempfile::tempdir().expect("a directory");
    let error = init(dir.path(), &["192.0.2.1", "--data-dir", "main"]).expect_err("relative");
    assert!(error.contains("expected an absolute path"), "{error}");
    let data_dir = r#"/srv/a: "b" #c"#;
    init(dir.path(), &["192.0.2.1", "--data-dir", data_dir]).expect("success");
    let postgresql = load(dir.path(), "pg1").postgresql.expect("a server");
    assert_eq!(postgresql.data_dir, Path::new(data_dir));
}
