//! `validate` reports what the daemon would refuse, replace or override.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use surus_host::config::bin_dir::PROGRAMS;

use crate::harness::Fixture;
use crate::seccomp::filter_call;

/// Runs `surus` on a node in `dir`. `dcs` is on line 5 of the file, and `more` starts on line 11.
/// Returns the exit code and the output.
fn surus(command: &[&str], dir: &Path, dcs: &str, more: &str) -> (Option<i32>, String) {
    let (file, dir) = (dir.join("surus.yml"), dir.display());
    let text = format!(
        "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\n\
         raft: {{data_dir: {dir}/state, self_addr: '127.0.0.1:2'}}\nbootstrap: {{dcs: {dcs}}}\n\
         postgresql:\n  listen: 127.0.0.1:3\n  data_dir: {dir}/data\n  pgpass: {dir}/pgpass\n  \
         authentication: {{superuser: {{username: a}}, replication: {{username: b}}}}\n{more}"
    );
    fs::write(&file, text).expect("written");
    let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
    let output = surus.args(command).arg(file).output().expect("the command runs");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

const VALIDATE: &[&str] = &["validate", "-i"];

/// Asserts that `validate` and `run` fail with the same message, and that nothing is created.
#[track_caller]
fn assert_refused(dir: &Path, dcs: &str, more: &str, message: &str) {
    for command in [VALIDATE, &["run"]] {
        let (code, printed) = surus(command, dir, dcs, more);
        assert_eq!((code, printed.matches(message).count()), (Some(1), 1), "{printed}");
    }
    assert!(!dir.join("state").exists());
}

#[test]
fn old_version_is_refused_and_new_version_causes_warning() {
    let Some(fixture) = Fixture::new() else { return };
    let (dir, bin) = (fixture.dir.path(), fixture.dir.path().join("old"));
    fs::create_dir(&bin).expect("mkdir");
    let install = |version: &str| {
        for program in PROGRAMS.map(|name| bin.join(name)) {
            let script = format!("#!/bin/sh\necho 'postgres (PostgreSQL) {version}'\n");
            fs::write(&program, script).expect("written");
            fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("chmod");
        }
        format!("  bin_dir: {}\n", bin.display())
    };
    let too_old = "surus.yml:11: postgresql.bin_dir: the binaries are PostgreSQL 12.3, but";
    assert_refused(dir, "{}", &install("12.3"), too_old);
    let (_, printed) = surus(VALIDATE, dir, "{}", &install("99.1"));
    assert!(printed.contains("warning: the binaries are PostgreSQL 99"), "{printed}");

    fs::create_dir_all(dir.join("data/pg_wal")).expect("mkdir");
    fs::write(dir.join("data/PG_VERSION"), "12\n").expect("written");
    assert_refused(dir, "{}", "", "has version 12, but Surus supports PostgreSQL 13");
}

/// An old kernel returns ENOSYS, and the seccomp profile of an old container engine returns EPERM.
#[test]
fn missing_system_call_is_refused_except_on_witness() {
    let Some(fixture) = Fixture::new() else { return };
    let (dir, witness) = (fixture.dir.path(), fixture.dir.path().join("witness.yml"));
    for (name, number, error) in [
        ("pidfd_open", libc::SYS_pidfd_open, libc::ENOSYS),
        ("pidfd_send_signal", libc::SYS_pidfd_send_signal, libc::EPERM),
        ("memfd_create", libc::SYS_memfd_create, libc::EACCES),
        ("syncfs", libc::SYS_syncfs, libc::EPERM),
    ] {
        let check = || {
            filter_call(number, libc::SECCOMP_RET_ERRNO | error as u32);
            assert_refused(dir, "{}", "", &format!("Surus requires: {name}; use Linux 5.3"));
            let text = fs::read_to_string(dir.join("surus.yml")).expect("the file exists");
            fs::write(&witness, text.split_once("bootstrap:").expect("a key").0).expect("written");
            let mut surus = Command::new(env!("CARGO_BIN_EXE_surus"));
            let output = surus.args(VALIDATE).arg(&witness).output().expect("the command runs");
            assert!(output.status.success(), "{output:?}");
        };
        std::thread::scope(|scope| scope.spawn(check).join()).expect(name);
    }
}

#[test]
fn malformed_initial_value_stops_only_a_new_node() {
    let Some(fixture) = Fixture::new() else { return };
    let (dir, dcs) = (fixture.dir.path(), "{synchronous_mode: quorom}");
    let message = "surus.yml:5: bootstrap.dcs.synchronous_mode: must be on, off or quorum";
    assert_refused(dir, dcs, "", message);
    fs::create_dir_all(dir.join("state/log")).expect("mkdir");
    let (code, printed) = surus(VALIDATE, dir, dcs, "");
    assert!(code == Some(0) && printed.contains(message), "{printed}");
}

#[test]
fn dropped_and_overridden_settings_are_reported_with_line() {
    let Some(fixture) = Fixture::new() else { return };
    let (dir, own) = (fixture.dir.path(), fixture.dir.path().join("own.conf"));
    fs::write(&own, "wal_keep_size = 1GB\nmax_connections = 500\n").expect("written");
    let dcs = "{slots: {cdc: {database: d, plugin: p}}, synchronous_mode: on, \
        postgresql: {parameters: {wal_level: replica, work_mem: 8mb}}}";
    let more = format!(
        "  custom_conf: {}\n  parameters:\n    work_mem: 1MB\n    hot_standby_feedback: 'off'\n    \
         synchronous_standby_names: a\n    auto_explain: {{log_analyze: on}}\n    app.a.b: 1\n  \
         pg_ident:\n  - a b c\n  - a b\n",
        own.display()
    );
    let (_, printed) = surus(VALIDATE, dir, dcs, &more);
    for expected in [
        "own.conf:2: max_connections: Surus uses '100' instead of '500'",
        "surus.yml:5: bootstrap.dcs.postgresql.parameters.wal_level: Surus uses 'logical'",
        "surus.yml:5: bootstrap.dcs.postgresql.parameters.work_mem: invalid value",
        "surus.yml:14: postgresql.parameters.hot_standby_feedback: Surus uses 'on'",
        "surus.yml:15: postgresql.parameters.synchronous_standby_names: is overridden",
        "surus.yml:16: postgresql.parameters.auto_explain: must be a single value",
        "surus.yml:17: postgresql.parameters.app.a.b: ",
        "surus.yml:20: postgresql.pg_ident: PostgreSQL could not load `a b`",
    ] {
        assert_eq!(printed.matches(expected).count(), 1, "{expected}: {printed}");
    }
    assert!(!printed.contains("wal_keep_size"), "{printed}");
}
