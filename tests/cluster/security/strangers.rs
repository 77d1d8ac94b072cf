//! Tries every way into a cluster with default settings, as an unprivileged OS user.
//!
//! Each row of [`Files`] is a kind of configuration, and each row of [`WAYS`] is a way in. The OS
//! user `nobody` tries each way from the members' hosts and from a third host.
mod lab;

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};

use serde_json::json;
use surus_host::os::account::Account;

use crate::harness::cluster::wait_until;
use lab::{Files, Lab, Member, STRANGER_HOST, User};

/// A value in the dynamic configuration that only an administrator may read.
const PLANTED: &str = "planted-secret";

/// Returns true if `user` gets into `member` at `address`.
type Way = fn(&User, &Member, &str) -> bool;

/// Root on the member's host takes each of these ways with the cluster's passwords, which shows that
/// a refusal is not a mistake of the test.
const WAYS: [(&str, Way); 9] = [
    ("a superuser's session", |user, to, at| {
        user.psql(to, at, "user=postgres", "SELECT 1").is_some()
    }),
    ("a session without TLS", |user, to, at| {
        user.psql(to, at, "user=postgres sslmode=disable", "SELECT 1").is_some()
    }),
    ("replication", |user, to, at| {
        user.psql(to, at, "user=replicator replication=true", "IDENTIFY_SYSTEM").is_some()
    }),
    ("PostgreSQL's socket", |user, to, _| {
        to.sockets
            .as_ref()
            .is_some_and(|dir| user.psql(to, dir, "user=postgres", "SELECT 1").is_some())
    }),
    ("a change of the configuration", |user, to, at| {
        user.rest(to, at, "/config", &["-XPATCH", "-d{\"loop_wait\": 2}"]).is_some()
    }),
    ("a reload", |user, to, at| user.rest(to, at, "/reload", &["-XPOST"]).is_some()),
    ("the snapshot", |user, to, at| user.rest(to, at, "/snapshot", &[]).is_some()),
    ("the secrets of the configuration", |user, to, at| {
        user.rest(to, at, "/config", &[]).is_some_and(|body| body.contains(PLANTED))
    }),
    ("the daemon's socket", |user, to, _| {
        let path = to.dir.join("raft/ctl.sock").display().to_string();
        user.run("curl", &["-sf", "-XPOST", "--unix-socket", &path, "http://localhost/reload"])
            .is_some()
    }),
];

#[test]
fn minimal_file_admits_no_stranger() {
    check(Files::Minimal);
}

#[test]
fn file_for_one_host_admits_no_stranger() {
    check(Files::OneHost);
}

#[test]
fn files_of_init_admit_no_stranger() {
    check(Files::Init);
}

#[test]
fn demo_admits_no_stranger() {
    check(Files::Demo);
}

fn check(files: Files) {
    let Some(lab) = Lab::start(files) else { return };
    let command = format!("postgresql.parameters.archive_cleanup_command=true password={PLANTED}");
    lab.ctl(&lab.members[0], &["edit-config", "--force", "-s", &command]);
    let mut admitted = Vec::new();
    for member in &lab.members {
        check_administrator(&lab, member);
        for host in 0..=STRANGER_HOST {
            let nobody = lab.nobody(host);
            let loopback = (host == member.host).then_some("127.0.0.1");
            for address in loopback.into_iter().chain(member.public.as_deref()) {
                let open = WAYS.iter().filter(|(_, way)| way(&nobody, member, address));
                admitted.extend(open.map(|(way, _)| format!("{way}: host {host} to {address}")));
            }
        }
        let nobody = lab.nobody(member.host);
        assert!(
            nobody.rest(member, "127.0.0.1", "/health", &[]).is_some(),
            "health checks stay open"
        );
        assert!(nobody.rest(member, "127.0.0.1", "/cluster", &[]).is_some(), "reads stay open");
    }
    assert_eq!(admitted, Vec::<String>::new());
    check_files(&lab);
    check_raft(&lab);
    let encrypted = "SELECT bool_and(ssl) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)";
    assert_eq!(lab.on_each(encrypted), ["", "t"]);
    assert_eq!(lab.on_each("SHOW data_checksums"), ["on", "on"]);
}

fn check_administrator(lab: &Lab, member: &Member) {
    let root = lab.root(member.host);
    // The socket has a `peer` rule, and root is not PostgreSQL's OS user.
    for (name, way) in WAYS.iter().filter(|(name, _)| *name != "PostgreSQL's socket") {
        wait_until(&format!("root to get in by {name}"), 20, || way(&root, member, "127.0.0.1"));
    }
    // This command reaches every member.
    lab.ctl(member, &["reload", "--force"]);
}

fn check_files(lab: &Lab) {
    let root = lab.dir().display().to_string();
    for secret in [&lab.superuser, &lab.replication, PLANTED] {
        let search =
            |user: User| user.run("sh", &["-c", "grep -rlsF \"$0\" \"$1\"; :", secret, &root]);
        assert_eq!(search(lab.nobody(0)).as_deref(), Some(""));
    }
}

/// Runs a witness as `nobody` on the first member's host, and waits until the member refuses it.
fn check_raft(lab: &Lab) {
    let (member, nobody) = (&lab.members[0], Account::by_name("nobody").expect("the OS user"));
    let dir = lab.dir().join("stranger");
    fs::create_dir(&dir).expect("a directory");
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)).expect("chmod");
    chown(&dir, Some(nobody.uid), Some(nobody.gid)).expect("chown");
    let file = json!({
        "scope": lab.scope, "name": "stranger", "restapi": {"listen": "127.0.0.1:9008"},
        "raft": {"data_dir": dir.join("raft"), "self_addr": "127.0.0.1:9380",
                 "partner_addrs": [format!("127.0.0.1:{}", member.raft)]},
    });
    fs::write(dir.join("surus.yml"), file.to_string()).expect("written");
    let mut daemon = lab.nobody(member.host).daemon(&dir.join("surus.yml"), &dir.join("surus.log"));
    let is_member = || lab.ctl(member, &["list"]).contains("stranger");
    wait_until("the stranger's attempt to end", 60, || {
        let log = fs::read_to_string(dir.join("surus.log")).unwrap_or_default();
        log.contains(&format!("127.0.0.1:{}", member.raft)) && log.contains("WARNING")
            || is_member()
    });
    assert!(!is_member());
    daemon.kill().and_then(|()| daemon.wait()).expect("the daemon is a child");
}
