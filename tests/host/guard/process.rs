//! Tests the guard process itself: its memory, its CPU cost, and the data directory it belongs to.
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;

use rustix::process::{getpriority_process, setpriority_process};

use super::harness::{TestDir, ms, process_exists, required_owner, signal, wait_for_process_name};
use super::*;
use crate::failing_disk::FailingDisk;
use crate::prerequisite::has;

/// A process blocks if it needs a page from a hung disk, and the OOM killer terminates processes.
/// In both cases PostgreSQL would keep writing. Promise P1.
#[tokio::test]
async fn guard_locks_memory_and_avoids_oom_killer() {
    let home = TestDir::new();
    let guard = guard(home.path());
    let status = |process: &str, name: &str| {
        let text =
            fs::read_to_string(format!("/proc/{process}/status")).expect("the process is running");
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        line.expect("the status field exists").trim().to_owned()
    };
    let capabilities = u64::from_str_radix(&status("self", "CapEff:"), 16).expect("a number");
    let locked = status(&guard.pid().to_string(), "VmLck:");
    let score = fs::read_to_string(format!("/proc/{}/oom_score_adj", guard.pid()));
    guard.end();
    let may_be_spared = fs::write("/proc/self/oom_score_adj", "-1000").is_ok();
    assert!(!may_be_spared || score.is_ok_and(|score| score.trim() == "-1000"));
    if !has("root", capabilities & (1 << 14) != 0, "locking memory needs CAP_IPC_LOCK") {
        return;
    }
    assert_ne!(locked, "0 kB");
}

/// Otherwise, on an overloaded machine, the guard would stop PostgreSQL only after the lease has
/// expired. Promise P1.
#[tokio::test]
async fn guard_has_highest_scheduling_priority() {
    let home = TestDir::new();
    let guard = guard(home.path());
    let priority = getpriority_process(Pid::from_raw(guard.pid() as i32));
    let session = fs::read_to_string(format!("/proc/{}/autogroup", guard.pid()));
    guard.end();
    if !has("root", setpriority_process(None, -20).is_ok(), "the test needs CAP_SYS_NICE") {
        return;
    }
    setpriority_process(None, 0).expect("the priority can be lowered");
    assert_eq!(priority.ok(), Some(-20));
    // The file does not exist if the kernel has no autogroup scheduling.
    if fs::exists("/proc/self/autogroup").expect("/proc is accessible") {
        let session = session.expect("the autogroup file is readable");
        assert!(session.ends_with("nice -20\n"), "{session}");
    }
}

/// Without CAP_SYS_RESOURCE, neither this process nor the guard can lower its OOM score, so the
/// earlier test cannot check it. This test checks that the guard attempts the write.
#[tokio::test]
async fn guard_lowers_its_oom_score() {
    let home = TestDir::new();
    let disk = FailingDisk::make(home.path());
    let [program, trace_file] = ["noted.sh", "notes"].map(|name| home.path().join(name));
    let mut script = String::from("#!/bin/sh\nexec env");
    let trace_variable = [("FAILING_NOTES", trace_file.clone())];
    for (name, value) in disk.variables(Path::new("/proc/self")).into_iter().chain(trace_variable) {
        script.push_str(&format!(" {name}={}", value.display()));
    }
    script.push_str(&format!(" {} \"$@\"\n", env!("CARGO_BIN_EXE_surus")));
    fs::write(&trace_file, "").expect("written");
    fs::write(&program, script).expect("written");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("ours");
    let guard = Guard::ensure(&home.path().join("data"), home.path(), Some(&program));
    guard.expect("the guard starts").end();
    let written = fs::read_to_string(trace_file).expect("the trace file exists");
    assert!(written.contains("/proc/self/oom_score_adj"), "{written}");
}

/// A guard from before an upgrade may use a different shared-memory layout. If it kept running, it
/// would terminate a healthy server at its deadline, and every later server too.
#[tokio::test]
async fn guard_of_other_version_is_replaced() {
    let home = TestDir::new();
    let first = guard(home.path());
    first.arm(5, clock::now() + 60_000).expect("the guard is armed");
    let old = first.pid();
    let page = fs::File::options().write(true).open(format!("/proc/{old}/fd/3"));
    page.and_then(|page| page.write_at(&u32::MAX.to_ne_bytes(), 8))
        .expect("the layout version is overwritten");
    let (data, fails) = (home.path().join("data"), Path::new("/bin/false"));
    let replaced = Guard::ensure(&data, home.path(), Some(fails));
    assert!(replaced.is_err() && process_exists(old), "PostgreSQL is never left without a guard");
    let second = guard(home.path());
    assert!(second.pid() != old && second.is_alive() && !process_exists(old));
    assert_eq!(second.armed(), first.armed());
    second.end();
}

/// An armed guard is kept, because PostgreSQL may still be writing in the directory that it guards.
#[tokio::test]
async fn guard_of_other_directory_is_replaced_once_disarmed() {
    let home = TestDir::new();
    let first = guard(home.path());
    assert_eq!(first.view().fence_last_ms, None);
    first.arm(1, clock::now() + 60_000).expect("the guard is armed");
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    let other = || Guard::ensure(&home.path().join("other"), home.path(), Some(binary));
    let refused = other().map(|guard| guard.pid()).expect_err("the first guard is armed");
    assert!(refused.to_string().contains("is still guarding"), "{refused}");
    first.disarm();
    let second = other().expect("the first guard is disarmed");
    assert!(second.pid() != first.pid() && second.is_alive() && !first.is_alive());
    second.end();
    assert!(!process_exists(second.pid()) && !home.path().join("guard.pid").exists());
}

#[tokio::test]
async fn armed_guard_uses_little_cpu_and_rejects_older_epoch() {
    let home = TestDir::new();
    let guard = guard(home.path());
    assert!(guard.arm(5, clock::now()).is_err(), "a deadline in the past is rejected");
    guard.arm(5, clock::now() + 60_000).expect("the guard is armed");
    assert!(guard.arm(4, clock::now() + 90_000).is_err(), "an earlier epoch is rejected");
    let before = guard.armed();
    guard.arm(5, clock::now() + 30_000).expect("the guard is already armed");
    let earlier = guard.armed();
    assert!(
        earlier < before && earlier > Some((5, 0)),
        "a lowered ttl shortens the deadline: {earlier:?}"
    );
    guard.arm(6, clock::now() + 50_000).expect("a later epoch replaces the grant");
    assert!(guard.armed() < before.map(|(_, deadline)| (7, deadline)));
    let ticks = || -> u64 {
        let stat = fs::read_to_string(format!("/proc/{}/stat", guard_pid(&home))).expect("alive");
        let fields: Vec<&str> =
            stat.rsplit(')').next().expect("the stat line has fields").split(' ').collect();
        fields[12..14].iter().map(|field| field.parse::<u64>().expect("a number")).sum()
    };
    let spent = ticks();
    sleep(ms(2_000)).await;
    let spent = ticks() - spent;
    assert!(spent <= 20, "the guard used {spent} of 200 ticks in two seconds");
    guard.end();
}

/// Without CAP_SYS_PTRACE, as in most containers, root cannot see the working directory of another
/// user's process. A guard that cannot rule out a process must not consider fencing complete.
#[tokio::test]
async fn fencing_continues_when_completion_cannot_be_verified() {
    let Some((uid, gid)) = required_owner() else { return };
    let home = TestDir::new();
    let (server, guard) = (home.path().join("postgres"), home.path().join("guard.sh"));
    fs::copy("/bin/sleep", &server).expect("the binary can be copied");
    let script = "#!/bin/sh\nexec setpriv --bounding-set=-sys_ptrace \"$SURUS\" \"$@\"\n";
    let script = script.replace("$SURUS", env!("CARGO_BIN_EXE_surus"));
    fs::write(&guard, script).expect("written");
    fs::set_permissions(&guard, fs::Permissions::from_mode(0o755)).expect("ours");
    let data = home.path().join("data");
    let mut server = Command::new(&server);
    let server = server.arg("600").current_dir(&data).uid(uid).gid(gid).spawn();
    let mut server = wait_for_process_name(server.expect("started"));
    let guard = Guard::ensure(&data, home.path(), Some(&guard)).expect("the guard starts");
    arm_for(&guard, 50);
    sleep(ms(400)).await;
    let pid = guard.pid();
    guard.end();
    assert!(process_exists(pid), "the guard gave up");
    signal(pid, Signal::KILL);
    server.kill().and_then(|()| server.wait()).expect("the server exits");
}
