use std::cell::RefCell;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::*;

const SYSTEM: u64 = 17_727_393_264_969_388_160;
const MONDAY: &str = "2027-01-04T02:00:00+00:00[UTC]";
/// Answers `info`, `repo-ls` and `help` from files, and records every other command.
const FAKE: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
    *" info "*) cat info ;;
    *" help "*) cat help ;;
    *" repo-ls "*) cat hosts ;;
    *) shift; echo "$*" >>calls; [ ! -e broken ] ;;
esac
"#;

struct Fixture {
    dir: tempfile::TempDir,
    /// The successive states of the member. The last one stays.
    states: RefCell<Vec<Member>>,
}

fn primary() -> Member {
    Member {
        name: "pg1".into(),
        is_primary: true,
        system: Some(SYSTEM.to_string()),
        servers: vec!["pg1".into(), "pg-2".into()],
        ..Member::default()
    }
}

fn monday() -> ZonedDateTime {
    MONDAY.parse().expect("a time")
}

/// Returns a listing with a full backup of this age in days.
fn with_backup(system: u64, days: i64) -> Value {
    let start = monday().timestamp().as_second() - days * 86400;
    let database = json!({"id": 1, "repo-key": 1});
    json!({"db": [{"id": 1, "repo-key": 1, "system-id": system}],
        "backup": [{"type": "full", "database": database, "timestamp": {"start": start}}]})
}

impl Fixture {
    fn new(states: &[Member], info: &Value) -> Fixture {
        let dir = tempfile::tempdir().expect("a directory");
        // A program cannot run while another test's child has inherited it open for writing.
        let mut write = Command::new("sh");
        write.args(["-c", r#"printf %s "$0" >pgbackrest && chmod +x pgbackrest"#, FAKE]);
        assert!(write.current_dir(&dir).status().expect("sh runs").success());
        let fixture = Fixture { dir, states: RefCell::new(states.to_vec()) };
        fixture.write("info", &json!([info]));
        fixture.write("hosts", &json!({".": {}, "pg1": {}, "pg%2D2": {}}));
        fixture
    }

    fn write(&self, name: &str, value: &Value) {
        fs::write(self.dir.path().join(name), value.to_string()).expect("the file is writable");
    }

    /// Returns the job's result, and the commands that changed the repository.
    fn run<T>(&self, job: impl Fn(&Host) -> anyhow::Result<T>) -> (Result<T, String>, String) {
        let observe = || {
            let mut states = self.states.borrow_mut();
            Ok(if states.len() > 1 { states.remove(0) } else { states[0].clone() })
        };
        let path = |name| self.dir.path().join(name);
        let command = format!("{} --stanza main restore", path("pgbackrest").display());
        let tool = Tool::of_command(&command).expect("the command has a stanza");
        let (last_backup, data_dir) = (path("last-backup"), path("data"));
        let result = job(&Host { tool, observe: &observe, last_backup, data_dir });
        let calls = fs::read_to_string(path("calls")).unwrap_or_default();
        (result.map_err(|error| format!("{error:#}")), calls.replace(" --no-expire-auto", ""))
    }
}

#[test]
fn stanza_is_created_only_when_every_server_has_written_to_the_repository() {
    let fixture = Fixture::new(&[primary()], &json!({}));
    fixture.write("hosts", &json!({"pg1": {}}));
    let (awaited, calls) = fixture.run(|host| host.first());
    assert!(awaited.is_ok_and(|it| it.is_some_and(|it| it.starts_with("pg-2 to write"))));
    assert_eq!(calls, "");
    fixture.write("hosts", &json!({"pg1": {}, "pg%2D2": {}}));
    let calls = "stanza-create\n--type=full backup\n".to_owned();
    assert_eq!(fixture.run(|host| host.first()), (Ok(None), calls));
    assert!(fixture.dir.path().join("last-backup").exists());
}

#[test]
fn host_with_data_writes_its_entry_only_below_the_first_repository() {
    let replica = Member { name: "pg-2".into(), is_primary: false, ..primary() };
    let current = "current: /a b\ndefault: /d\n";
    for (help, base) in [(current, "/a b"), ("current: /\n", ""), ("default: /d\n", "/d")] {
        let info = json!({"repo": [{"key": 2}, {"key": 4}]});
        let fixture = Fixture::new(std::slice::from_ref(&replica), &info);
        let dir = fixture.dir.path();
        fixture.write("hosts", &json!({}));
        fs::write(dir.join("help"), help).expect("the file is writable");
        let (awaited, calls) = fixture.run(|host| host.first());
        assert!(awaited.is_ok_and(|it| it.is_some_and(|it| it.starts_with("this host's data"))));
        assert_eq!(calls, "");
        fs::create_dir_all(dir.join("data/global/pg_control")).expect("the directory is writable");
        let expected = format!(
            "stanza-create --no-online --repo2-path={base}/surus-hosts/{SYSTEM}/pg%2D2 \
             --repo4-path={}/roll-call.tmp/4 --repo4-type=posix --reset-repo4-host ",
            dir.display()
        );
        let calls = fixture.run(|host| host.first()).1;
        assert!(calls.starts_with(&expected) && calls.lines().count() == 1, "{calls}");
    }
}

#[test]
fn first_backup_is_not_taken_by_a_replica_or_next_to_on_cutover() {
    let replica = Member { is_primary: false, ..primary() };
    for member in [replica, Member { is_following_up: true, ..primary() }] {
        let (awaited, calls) = Fixture::new(&[member], &json!({})).run(|host| host.first());
        assert_eq!((awaited.map(|it| it.is_some()), calls.as_str()), (Ok(true), ""));
    }
}

#[test]
fn only_a_backup_of_this_cluster_ends_the_first_job() {
    let run = |system| Fixture::new(&[primary()], &with_backup(system, 1)).run(|it| it.first()).1;
    assert_eq!(run(SYSTEM), "");
    assert!(run(SYSTEM - 1).starts_with("stanza-create"));
}

/// The mount point of a repository that is not mounted looks like a new repository.
#[test]
fn missing_or_unreadable_repository_is_not_initialized() {
    let fixture = Fixture::new(&[primary()], &json!({}));
    fixture.write("last-backup", &json!(""));
    let (result, calls) = fixture.run(|host| host.first());
    assert!(result.is_err_and(|it| it.contains("mount it")) && calls.is_empty());

    let unreadable = json!({"repo": [{"status": {"code": 99, "message": "denied"}}]});
    let (result, calls) = Fixture::new(&[primary()], &unreadable).run(|host| host.first());
    assert_eq!((result, calls.as_str()), (Err("could not read the repository: denied".into()), ""));
}

#[test]
fn daily_backup_is_full_on_sunday_or_when_overdue() {
    let sunday = monday().yesterday().expect("a time");
    for (now, age, kind) in [(monday(), 1, "diff"), (monday(), 8, "full"), (sunday, 2, "full")] {
        let (result, calls) =
            Fixture::new(&[primary()], &with_backup(SYSTEM, age)).run(|host| host.daily(&now));
        assert_eq!((result.is_ok(), calls), (true, format!("--type={kind} backup\nexpire\n")));
    }
}

#[test]
fn nothing_expires_after_a_failed_backup_or_during_a_cutover() {
    let (restoring, demoted) =
        (Member { is_in_cutover: true, ..primary() }, Member { is_primary: false, ..primary() });
    for later in [restoring, demoted] {
        let fixture = Fixture::new(&[primary(), later], &with_backup(SYSTEM, 1));
        assert_eq!(fixture.run(|host| host.daily(&monday())).1, "--type=diff backup\n");
    }
    let fixture = Fixture::new(&[primary()], &with_backup(SYSTEM, 1));
    fixture.write("broken", &json!(""));
    let (result, calls) = fixture.run(|host| host.daily(&monday()));
    assert_eq!((result.is_err(), calls.as_str()), (true, "--type=diff backup\n"));
    assert!(!fixture.dir.path().join("last-backup").exists());
}

#[test]
fn daily_job_of_a_replica_fails_without_the_repository() {
    let replica = [Member { is_primary: false, ..primary() }];
    for (info, is_ok) in [(with_backup(SYSTEM, 1), true), (json!({}), false)] {
        let (result, calls) = Fixture::new(&replica, &info).run(|host| host.daily(&monday()));
        assert_eq!((result.is_ok(), calls.as_str()), (is_ok, ""));
    }
}
