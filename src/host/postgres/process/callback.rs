//! Runs the operator's callback scripts without waiting for them.
//!
//! Only one callback runs at a time: a newer callback kills the older one and its child processes.
//! As in Patroni, `on_reload` runs independently of the other callbacks. The operator can choose to
//! queue all callbacks instead. The result of a callback is only reported.
//! Background processes that a finished callback started keep running.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::task::JoinHandle;

use super::command::{Program, quoted};
use crate::os::account::Account;
use crate::os::clock;
use surus_pure::cluster::facts::wait::CommandKind;

/// Time after which a warning is logged for a callback that blocks the queue.
const SLOW_CALLBACK_THRESHOLD: Duration = Duration::from_secs(60);

/// The event that triggers a callback. Its name is the script's first argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    OnStart,
    OnStop,
    OnRestart,
    OnReload,
    OnRoleChange,
}

impl Action {
    pub fn text(self) -> &'static str {
        match self {
            Action::OnStart => "on_start",
            Action::OnStop => "on_stop",
            Action::OnRestart => "on_restart",
            Action::OnReload => "on_reload",
            Action::OnRoleChange => "on_role_change",
        }
    }
}

/// A callback invocation: the event, the operator's command, and the values passed to the script.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    pub action: Action,
    /// The command line, to which action, role and scope are appended.
    pub command: &'a str,
    /// The role of PostgreSQL, as Patroni names it.
    pub role: &'a str,
    pub scope: &'a str,
    /// The latest lease epoch, passed as `SURUS_EPOCH` so that a script can detect that it is late.
    pub epoch: u64,
    /// Name of the leader, passed as `SURUS_LEADER`. Empty if there is no leader.
    pub leader: &'a str,
    /// Whether the callback waits for earlier callbacks instead of killing the running one.
    pub waits: bool,
}

/// Runs callbacks. Dropping this value kills any running callback.
pub struct Callbacks {
    state_dir: PathBuf,
    run_as: Option<Account>,
    running: Option<JoinHandle<()>>,
    reloading: Option<JoinHandle<()>>,
    queue: Arc<Mutex<Queue>>,
    last_results: LastResults,
    /// The results at the time of the last requested reload.
    acknowledged: BTreeMap<&'static str, CallbackResult>,
    /// [`SLOW_CALLBACK_THRESHOLD`], or a shorter time in tests.
    slow_threshold: Duration,
}

/// The most recent result of each kind of callback.
type LastResults = Arc<Mutex<BTreeMap<&'static str, CallbackResult>>>;

/// The result of a callback, for the dump. The output is omitted because it may contain secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CallbackResult {
    /// Wall-clock time in ISO 8601 format.
    pub at: String,
    /// Exit code, or `None` if the command could not be run.
    pub code: Option<i32>,
    pub took_ms: u64,
}

/// Queued callbacks, at most one of each kind.
#[derive(Default)]
struct Queue {
    waiting: Vec<(Action, Program)>,
    /// Whether a task is draining the queue.
    has_worker: bool,
}

impl Callbacks {
    pub fn new(state_dir: PathBuf, run_as: Option<Account>) -> Callbacks {
        let (running, reloading, queue, last_results) =
            (None, None, Arc::default(), Arc::default());
        Callbacks {
            state_dir,
            run_as,
            running,
            reloading,
            queue,
            last_results,
            acknowledged: BTreeMap::new(),
            slow_threshold: SLOW_CALLBACK_THRESHOLD,
        }
    }

    /// Returns the most recent result of each kind of callback, keyed by action name. Callbacks
    /// that were killed by a newer one are not included.
    pub fn last_results(&self) -> BTreeMap<&'static str, CallbackResult> {
        lock(&self.last_results).clone()
    }

    /// Returns the failures among the most recent results, except those that were acknowledged.
    pub(crate) fn failures(&self) -> BTreeMap<&'static str, CallbackResult> {
        let mut all = self.last_results();
        all.retain(|action, it| it.code != Some(0) && self.acknowledged.get(action) != Some(it));
        all
    }

    pub(crate) fn acknowledge_failures(&mut self) {
        self.acknowledged = self.last_results();
    }

    /// Starts or queues the command and returns immediately. Call it on a reactor thread that lives
    /// as long as the daemon.
    pub fn call(&mut self, call: &Call) {
        // A promotion in progress is reported to scripts as the primary role.
        let role = if call.role == "promoted" { "primary" } else { call.role };
        let program =
            Program::from_command_line(call.command, &self.state_dir, self.run_as.as_ref());
        match program {
            Ok(program) => {
                let program = program
                    .args([call.action.text(), role, call.scope])
                    .allow_background_processes()
                    .reported_as(CommandKind::Callback, call.action.text())
                    .env("SURUS_EPOCH", call.epoch.to_string())
                    .env("SURUS_LEADER", call.leader);
                if call.waits {
                    self.enqueue(call.action, program);
                } else {
                    self.replace(call.action, program);
                }
            }
            Err(error) => tracing::error!("could not run callback {}: {error}", call.action.text()),
        }
    }

    /// Takes the tasks of the running and queued callbacks, so that later calls cannot kill them.
    pub fn take_running(&mut self) -> Vec<JoinHandle<()>> {
        self.running.take().into_iter().chain(self.reloading.take()).collect()
    }

    fn replace(&mut self, action: Action, program: Program) {
        *lock(&self.queue) = Queue::default();
        let on_reload = action == Action::OnReload;
        let slot = if on_reload { &mut self.reloading } else { &mut self.running };
        let older = slot.take();
        // Abort immediately. Otherwise the old task could dequeue a newly queued callback, which
        // would then be killed with it.
        if let Some(older) = &older {
            older.abort();
        }
        let last_results = self.last_results.clone();
        *slot = Some(tokio::spawn(async move {
            if let Some(older) = older {
                // The old process group has been killed when this returns.
                let _ = older.await;
            }
            run(action, program, &last_results).await;
        }));
    }

    /// Queues a callback, replacing an obsolete queued callback of the same kind.
    fn enqueue(&mut self, action: Action, program: Program) {
        let mut queue = lock(&self.queue);
        queue.waiting.retain(|(other, _)| *other != action);
        queue.waiting.push((action, program));
        if std::mem::replace(&mut queue.has_worker, true) {
            return;
        }
        let (queue, older, slow_threshold) =
            (self.queue.clone(), self.running.take(), self.slow_threshold);
        let last_results = self.last_results.clone();
        self.running = Some(tokio::spawn(async move {
            if let Some(older) = older {
                let _ = older.await;
            }
            while let Some((action, program)) = next(&queue) {
                run_queued(action, program, slow_threshold, &last_results).await;
            }
        }));
    }
}

fn next(queue: &Mutex<Queue>) -> Option<(Action, Program)> {
    let mut queue = lock(queue);
    let first = (!queue.waiting.is_empty()).then(|| queue.waiting.remove(0));
    queue.has_worker = first.is_some();
    first
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Callbacks {
    fn drop(&mut self) {
        for slot in [&self.running, &self.reloading].into_iter().flatten() {
            slot.abort();
        }
    }
}

/// Runs a callback that later callbacks wait for, and logs one warning if it takes long.
async fn run_queued(
    action: Action,
    program: Program,
    slow_threshold: Duration,
    last_results: &LastResults,
) {
    let mut running = pin!(run(action, program, last_results));
    if tokio::time::timeout(slow_threshold, running.as_mut()).await.is_err() {
        tracing::warn!(
            "callback {} is still running after {slow_threshold:?}; later callbacks wait until it exits \
             (postgresql.callbacks_mode: queue)",
            action.text()
        );
        running.await;
    }
}

async fn run(action: Action, program: Program, last_results: &LastResults) {
    let (name, started) = (action.text(), Instant::now());
    let result = program.run_any(&mut |_, _| true).await;
    let took = started.elapsed();
    let code = result.as_ref().ok().map(|output| output.code);
    let took_ms = took.as_millis() as u64;
    lock(last_results).insert(name, CallbackResult { at: clock::wall(), code, took_ms });
    match result {
        Ok(output) if output.code == 0 => {
            let details = Some(&output.tail[..]).filter(|tail| !tail.is_empty());
            let details = details.map(quoted).unwrap_or_default();
            tracing::info!(?took, "callback {name} succeeded{details}");
        }
        Ok(output) => tracing::warn!(?took, "callback {}", output.failure(name)),
        Err(error) => tracing::warn!(?took, "could not run callback {name}: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader's address is not moved while the queue is blocked, and the log must explain why.
    #[tokio::test]
    async fn slow_queued_callback_is_logged_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = tempfile::NamedTempFile::new().expect("a file");
        let lines = tracing_subscriber::fmt().with_writer(log.reopen().expect("opened")).finish();
        let _logs = tracing::subscriber::set_default(lines);
        let mut callbacks = Callbacks::new(dir.path().to_owned(), None);
        callbacks.slow_threshold = Duration::from_millis(20);
        let until_logged = "until grep -q 'still running'";
        let slow =
            format!("sh -c \"{until_logged} {}; do sleep 0.01; done\"", log.path().display());
        for (action, command) in [(Action::OnStart, &*slow), (Action::OnStop, "echo moved #3")] {
            let (role, scope, leader) = ("replica", "demo", "n1");
            callbacks.call(&Call { action, command, role, scope, epoch: 1, leader, waits: true });
        }
        for running in callbacks.take_running() {
            running.await.expect("all callbacks have run");
        }
        let logged = std::fs::read_to_string(log.path()).expect("read");
        assert_eq!(
            logged.matches("callback on_start is still running after 20ms").count(),
            1,
            "{logged}"
        );
        assert!(logged.contains("callback on_stop succeeded"), "{logged}");
        assert!(logged.contains("moved #3 on_stop replica demo"), "{logged}");
    }

    /// The mode can change at any time. Obsolete callbacks must not run, and all later ones must.
    #[tokio::test]
    async fn replacing_callback_discards_queued_callbacks() {
        let dir = tempfile::tempdir().expect("a directory");
        let output_file = dir.path().join("note");
        let mut callbacks = Callbacks::new(dir.path().to_owned(), None);
        for (action, word, waits) in [
            (Action::OnStart, "one", true),
            (Action::OnStop, "two", true),
            (Action::OnRoleChange, "three", false),
            (Action::OnStart, "four", true),
        ] {
            let command = &format!("sh -c 'echo {word} >> {}'", output_file.display());
            let (role, scope, leader) = ("replica", "demo", "n1");
            callbacks.call(&Call { action, command, role, scope, epoch: 1, leader, waits });
        }
        for running in callbacks.take_running() {
            running.await.expect("all callbacks have run");
        }
        assert_eq!(std::fs::read_to_string(&output_file).expect("written"), "three\nfour\n");
    }
}
