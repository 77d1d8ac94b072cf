use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use super::*;

#[test]
fn missing_or_non_executable_program_is_detected() {
    let missing = |name: &str| Program::new(name, Path::new("/"), None).missing();
    assert_eq!((missing("sh"), missing("/bin/sh")), (None, None));
    for name in ["no-such-program", "/bin/no-such-program", "/etc/passwd", "/bin"] {
        assert_eq!(missing(name).as_deref(), Some(name));
    }
}

/// Linux reports that the script itself does not exist.
#[tokio::test]
async fn unusable_first_line_of_a_script_is_explained() {
    let dir = tempfile::tempdir().expect("a directory");
    for (line, cause) in [
        ("#!/bin/sh\r", "CRLF line ends"),
        ("#!/bin/sh -e\r", "CRLF line ends"),
        ("#!/usr/bin/env sh\r", "CRLF line ends"),
        ("#!/no/such/shell", "its interpreter does not"),
    ] {
        let (draft, path) = (dir.path().join("draft"), dir.path().join("hook"));
        std::fs::write(&draft, format!("{line}\ntrue\n")).expect("written");
        let install = Program::new("install", dir.path(), None).args([&draft, &path]);
        install.run().await.expect("the script is installed");
        let error = Program::new(&path, dir.path(), None).run().await.expect_err("it cannot run");
        assert!(error.says(cause), "{line:?}: {error}");
    }
}

/// The message is logged and exposed through the REST API.
#[test]
fn invalid_command_is_reported_without_secrets() {
    let command = "restore.sh --token 'geheim";
    let refused = Program::from_command_line(command, Path::new("/"), None)
        .expect_err("an unterminated quote");
    assert!(refused.says("restore.sh") && !refused.says("geheim"), "{refused}");
}

/// initdb fails in a container whose uid has no user name, so no cluster could be created. Source:
/// docker-library/postgres#359.
#[tokio::test]
async fn command_sees_mapped_uid() {
    let mapped = std::process::Command::new("unshare").args(["--map-root-user", "true"]).status();
    let is_available = mapped.is_ok_and(|status| status.success());
    if !crate::testing::prerequisite::has("namespaces", is_available, "no user namespaces") {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let uid_map = Some(format!("12 {} 1", rustix::process::geteuid().as_raw()));
    let program = Program { uid_map, ..Program::new("id", dir.path(), None).arg("-u") };
    assert_eq!(program.run().await.expect("id runs").stdout.trim(), "12");
}

#[test]
fn named_user_is_not_remapped() {
    let own = rustix::process::geteuid().as_raw();
    let program = Program::new("id", Path::new("/"), None).with_account_name();
    assert!(program.uid_map.is_none() || Account::by_uid(own).is_err());
}

/// A callback with endless output must not block the thread of all flows, which would delay
/// timeouts and the polling of PostgreSQL.
#[tokio::test]
async fn output_flood_yields_to_other_tasks() {
    let consecutive = Arc::new(AtomicUsize::new(0));
    let (other, mut longest) = (consecutive.clone(), 0);
    tokio::spawn(async move {
        loop {
            other.store(0, SeqCst);
            tokio::task::yield_now().await;
        }
    });
    let mut count = |_, _: &str| {
        longest = longest.max(consecutive.fetch_add(1, SeqCst) + 1);
        false
    };
    shell("yes | head -n 5000").run_with(&mut count).await.expect("the script runs");
    assert!((1..500).contains(&longest), "{longest} lines without yielding");
}

/// On a busy host, the grace period for descendants may expire before the command's own lines are
/// read. The last lines contain the cause of a failure or part of the parsed output.
#[tokio::test]
async fn all_output_of_exited_command_is_read() {
    let mut slowly = |_, _: &str| {
        std::thread::sleep(Duration::from_millis(1));
        false
    };
    let output = shell("seq 2000").run_with(&mut slowly).await.expect("the script runs");
    assert_eq!(output.stdout.lines().last(), Some("2000"));
}

/// The descendant's pipe is never empty and never closed.
#[tokio::test]
async fn flooding_descendant_does_not_delay_completion() {
    let program = shell("timeout 60 yes & echo started >&2").allow_background_processes();
    let output = program.timeout(Duration::from_secs(50)).run().await.expect("the script finishes");
    assert_eq!(output.tail.last().map(String::as_str), Some("started"));
}

fn shell(script: &str) -> Program {
    Program::new("sh", Path::new("/"), None).args(["-c", script])
}

/// Returns the report of the command that is reported as `name`, once `condition` accepts it.
async fn report_when(name: &str, condition: impl Fn(&CommandReport) -> bool) -> CommandReport {
    loop {
        let mut reports = crate::progress::commands::long_running().into_iter();
        if let Some(report) = reports.find(|it| it.name == name && condition(it)) {
            return report;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn named_shell(name: &str, script: &str) -> Program {
    let program = Program::new("sh", Path::new("/"), None).args(["-c", script]);
    program.reported_as(CommandKind::Other, name).timeout(Duration::from_secs(120))
}

#[tokio::test]
async fn last_output_of_running_command_is_reported() {
    for (script, wanted) in [
        ("printf '1 %%\\r2 %%\\rlocked'; sleep 600", &["1 %", "2 %", "locked"][..]),
        ("printf closed; exec >&- 2>&-; sleep 600", &["closed"]),
        ("yes again", &["again"]),
    ] {
        // The output without end may have been read up to the middle of a line.
        let has_output = |it: &CommandReport| it.last_lines.len() >= wanted.len();
        tokio::select! {
            ended = named_shell("talks", script).run() => panic!("{script}: {ended:?}"),
            report = report_when("talks", has_output) => {
                assert_eq!(report.last_lines[..wanted.len()], *wanted);
            }
        }
    }
}

/// Promise P9.
#[tokio::test]
async fn quiet_command_is_idle_only_if_nothing_works_for_it() {
    let count = AtomicUsize::new(0);
    let served = named_shell("served", "sleep 600")
        .with_indirect_work(move || u64::try_from(count.fetch_add(1, SeqCst)).ok());
    let reads = named_shell("reads", "while :; do cat /etc/passwd >/dev/null; sleep 1; done");
    let sleeps = named_shell("sleeps", "sleep 600").with_indirect_work(|| Some(1));
    let checks = async {
        for name in ["reads", "served"] {
            report_when(name, |it| it.elapsed_s > it.idle_s + 15).await;
        }
        report_when("sleeps", |it| it.idle_s > 22).await;
    };
    tokio::select! {
        ended = async { tokio::try_join!(served.run(), reads.run(), sleeps.run()) } => panic!("{ended:?}"),
        () = checks => {}
    }
}
