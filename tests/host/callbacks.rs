//! Tests the operator's callbacks as real child processes.
use std::time::Duration;

use surus_host::postgres::process::callback::{Action, Call, Callbacks};

use super::program::{alive, line_of, text, until};

/// Spec: CB-1.
#[tokio::test]
async fn newer_callback_kills_older_except_on_reload() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let script = dir.path().join("callback.sh");
    let body = format!(
        "echo $$ > {0}/$1.pid; echo \"$@\" > {0}/$1.said; [ $1 = on_role_change ] || sleep 300\n",
        dir.path().display()
    );
    std::fs::write(&script, body).expect("write");
    let command = format!("sh '{}'", script.display());
    let mut callbacks = Callbacks::new(dir.path().to_owned(), None);
    let call = |action, role| Call { action, role, ..call(&command) };
    callbacks.call(&call(Action::OnReload, "replica"));
    callbacks.call(&call(Action::OnStart, "replica"));
    let older = line_of(&dir.path().join("on_start.pid")).await;
    let reload = line_of(&dir.path().join("on_reload.pid")).await;
    callbacks.call(&call(Action::OnRoleChange, "promoted"));
    let output = line_of(&dir.path().join("on_role_change.said")).await;
    assert_eq!(output, "on_role_change primary demo");
    // The older callback has been killed, but its process may take a moment to exit.
    until(|| !alive(&older)).await;
    assert!(alive(&reload));
    drop(callbacks);
    until(|| !alive(&reload)).await;
}

/// A daemon or delayed job that a script starts is not part of it. Patroni leaves it running.
#[tokio::test]
async fn background_process_outlives_callback_and_can_write_output() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path_of = |name: &str| dir.path().join(name);
    let script = path_of("callback.sh");
    let body = "(sleep 1.5; echo said; env > ENV; mv ENV LATER) & echo done > ENDED\n";
    let path_text = |name: &str| path_of(name).display().to_string();
    let body = body.replace("ENV", &path_text("env")).replace("LATER", &path_text("later"));
    std::fs::write(&script, body.replace("ENDED", &path_text("ended"))).expect("write");
    let command = format!("sh '{}'", script.display());
    let mut callbacks = Callbacks::new(dir.path().to_owned(), None);
    callbacks.call(&call(&command));
    line_of(&path_of("ended")).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    drop(callbacks);
    until(|| path_of("later").exists()).await;
    // A later run of the daemon must not mistake the process for an orphaned base backup.
    assert!(!text(&path_of("later")).contains("SURUS_OPERATION"));
}

fn call(command: &str) -> Call<'_> {
    let (action, role, scope) = (Action::OnStart, "replica", "demo");
    Call { action, command, role, scope, epoch: 1, leader: "n1", waits: false }
}

/// A script that moves an IP address must not be killed midway, and an outdated callback is
/// skipped.
/// Spec: HK-2.
#[tokio::test]
async fn waiting_callbacks_run_sequentially() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let log = dir.path().join("log");
    let script = dir.path().join("callback.sh");
    let body = "echo $1 $SURUS_EPOCH $SURUS_LEADER >> LOG; sleep 0.3; echo done >> LOG\n";
    std::fs::write(&script, body.replace("LOG", &log.display().to_string())).expect("write");
    let command = format!("sh '{}'", script.display());
    let mut callbacks = Callbacks::new(dir.path().to_owned(), None);
    let actions = [Action::OnStart, Action::OnRoleChange, Action::OnStop, Action::OnRoleChange];
    for (action, epoch) in actions.into_iter().zip(1..) {
        callbacks.call(&Call { action, epoch, waits: true, ..call(&command) });
        line_of(&log).await;
    }
    let output = || std::fs::read_to_string(&log).unwrap_or_default();
    until(|| output().lines().count() == 6).await;
    let wanted = "on_start 1 n1\ndone\non_stop 3 n1\ndone\non_role_change 4 n1\ndone\n";
    assert_eq!(output(), wanted);
    // The last callback has finished by then, so the next one starts without waiting.
    tokio::time::sleep(Duration::from_millis(300)).await;
    callbacks.call(&Call { action: Action::OnStop, epoch: 5, waits: true, ..call(&command) });
    until(|| output() == format!("{wanted}on_stop 5 n1\ndone\n")).await;
}
