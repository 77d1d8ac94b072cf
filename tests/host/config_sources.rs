//! Tests of configurations that depend on the environment and the working directory of the process.
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

const WITNESS: [(&str, &str); 5] = [
    ("PATRONI_SCOPE", "s"),
    ("PATRONI_NAME", "n1"),
    ("PATRONI_RESTAPI_LISTEN", "127.0.0.1:1"),
    ("PATRONI_RAFT_DATA_DIR", "raft"),
    ("PATRONI_RAFT_SELF_ADDR", "127.0.0.1:2"),
];

/// Runs `line` in `dir` with the variables of a witness and `more`. Returns whether the command
/// succeeded, and its standard output.
fn run(dir: &Path, line: &str, more: &[(&str, &str)]) -> (bool, String) {
    let (name, args) = line.split_once(' ').expect("a program name and arguments");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.arg0(name).args(args.split(' ')).current_dir(dir);
    command.env_clear().envs(WITNESS).envs(more.iter().copied());
    let output = command.output().expect("surus runs");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn variables_alone_are_a_configuration() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("empty.yml"), "").expect("the file is written");
    for line in ["patroni --validate-config -i", "surus validate -i empty.yml"] {
        let (is_valid, printed) = run(dir.path(), line, &[]);
        assert!(is_valid, "{line}: {printed}");
    }
    let (is_valid, printed) = run(dir.path(), "surus validate -i absent.yml", &[]);
    assert!(!is_valid && printed.contains("absent.yml: could not be read"), "{printed}");
}

#[test]
fn data_dir_and_superuser_default_as_in_patroni() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("f.yml"), "bootstrap: {}\n").expect("the file is written");
    let more = [
        ("PATRONI_POSTGRESQL_LISTEN", "127.0.0.1:3"),
        ("PATRONI_POSTGRESQL_DATA_DIR", "./data"),
        ("PATRONI_REPLICATION_USERNAME", "r"),
        ("PGUSER", "dba"),
    ];
    let (_, plan) = run(dir.path(), "surus bootstrap plan f.yml", &more);
    let data_dir = dir.path().canonicalize().expect("the directory exists").join("data");
    assert!(
        plan.contains(&*data_dir.to_string_lossy()) && plan.contains("--username=dba"),
        "{plan}"
    );
}
