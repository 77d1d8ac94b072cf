//! Runs the daemon: builds the node, runs it and shuts it down cleanly.
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;

use super::drop_privileges::drop_root_privileges;
use super::signals::Signals;
use super::startup::{Built, build};
use super::tasks;
use crate::fatal::arm_exit_alarm;
use crate::guard::watchdog_device;
use crate::node::api::requests;
use crate::node::archive::progress;
use crate::node::flow_actor::FlowActor;
use crate::node::health::{disk_probe, monitor};
use crate::node::hooks::callbacks;
use crate::node::standby::observer;
use crate::node::task::detach;
use crate::node::{NodeContext, config_files, ha_loop, pooler};
use crate::operations::{inspect, propose};
use crate::os::systemd::Notifier;
use crate::{config, log};
use surus_pure::config::Config;
use surus_pure::consensus::membership::description::is_name_recorded;
use surus_pure::operation::VOTE_MS_MAX;
use surus_pure::problem::Problem;

/// Timeout for the last writes to the data directory, so that a hung disk cannot block the exit.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the daemon in the foreground and returns its exit code.
pub fn run(path: &Path) -> i32 {
    crate::os::allocator::limit_retained_memory();
    if let Err(problem) = drop_root_privileges(path) {
        log::print_error(problem);
        return 1;
    }
    // Install the signal handlers first, so that an early signal does not kill the daemon.
    let system = System::new();
    let signals = match system.block_on(async { Signals::open() }) {
        Ok(signals) => signals,
        Err(error) => {
            log::print_error(format!("could not install signal handlers: {error}"));
            return 1;
        }
    };
    let config = match initialize(path) {
        Ok(config) => config,
        Err(problem) => {
            log::print_error(problem);
            return 1;
        }
    };
    let code = system.block_on(async move {
        match serve(config, signals).await {
            Ok(code) => code,
            Err(problem) => {
                tracing::error!("could not start the daemon: {problem}");
                log::flush();
                arm_exit_alarm();
                log::print_error(problem);
                1
            }
        }
    });
    System::try_current().inspect(System::stop);
    disk_probe::writer::stop_all();
    log::flush();
    // Dropping the runtime would wait for threads that may be blocked on disk I/O.
    std::mem::forget(system);
    code
}

/// Reads the configuration file and sets up logging, the descriptor limit and secret redaction.
fn initialize(path: &Path) -> Result<Config, Problem> {
    let reading = config::examine(path);
    let config = reading
        .config
        .ok_or(reading.faults)
        .and_then(|config| match config::check_start(&config) {
            faults if faults.is_empty() => Ok(config),
            faults => Err(faults),
        })
        .map_err(|faults| faults.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))?;
    log::init(&config.log)?;
    log::recent::keep_in(&config.raft.data_dir)?;
    tracing::info!(
        "starting Surus {} as member {} of cluster {}, with configuration file {}",
        env!("CARGO_PKG_VERSION"),
        config.name,
        config.scope,
        path.display()
    );
    let warnings = config.warnings.iter().cloned().chain(config::exposures(path, Some(&config)));
    warnings.for_each(|warning| tracing::warn!("configuration: {warning}"));
    config::directories::restrict_state_files(&config.raft.data_dir);
    crate::os::rlimit::raise_limit();
    crate::log::redact::register(&config);
    watchdog_device::warn_if_reset(&config.watchdog);
    for finding in config::check_prerequisites(&config) {
        tracing::warn!("{}; {}", finding.sentence, finding.remedy);
    }
    Ok(config)
}

/// Builds and runs the daemon. A stop signal during startup exits immediately, because nothing
/// needs a clean shutdown yet. Returns the exit code.
async fn serve(config: Config, mut signals: Signals) -> Result<i32, Problem> {
    let notifier = Rc::new(Notifier::from_environment());
    let built = tokio::select! {
        built = build(config) => built?,
        () = signals.stop_requested() => {
            notifier.stopping();
            tracing::info!("received a stop signal during startup");
            return Ok(0);
        }
    };
    let (context, rest) = (built.context.clone(), built.context.rest.clone());
    signals.spawn_handlers(&built.context, notifier);
    if await_rename(&built.context, built.former_name.as_deref()).await {
        let (running, stopped) = tokio::sync::oneshot::channel();
        let pooler = actix::spawn(pooler::drive(built.context.clone(), stopped));
        run_node(built).await;
        drop(running);
        pooler.await.ok();
    }
    rest.close().await;
    Ok(i32::from(has_stopped_uncleanly(&context)))
}

/// Returns true if PostgreSQL did not shut down cleanly after the stop signal.
fn has_stopped_uncleanly(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let unclean_at = seen.remarks.unclean_stop.as_ref().map(|(_, at)| *at);
    unclean_at.zip(seen.stop_signals.first_at).is_some_and(|(at, asked_at)| at >= asked_at)
}

/// Waits until the cluster has recorded the new name of a renamed member. Returns false if a stop
/// is requested first. Consensus ends the daemon if the name is refused.
async fn await_rename(context: &NodeContext, former_name: Option<&str>) -> bool {
    let Some(former) = former_name else { return true };
    let name = context.config().name.clone();
    tracing::warn!("waiting for a majority to accept the new name {name} of the member {former}");
    let mut view = context.view.clone();
    tokio::select! {
        recorded = view.wait_for(|view| is_name_recorded(view)) => recorded.is_ok(),
        () = stop_requested(context) => false,
    }
}

/// Runs the node from its first inspection until shutdown.
async fn run_node(built: Built) {
    let Built { context, words, requests, .. } = built;
    let (ended, end) = tokio::sync::oneshot::channel();
    // A report from before the first poll shows a running server as stopped, and the primary would
    // replace such a synchronous standby. After `ttl`, the previous daemon's report has expired.
    let (first_poll, polled) = tokio::sync::oneshot::channel::<()>();
    let ttl = Duration::from_millis(context.view().cluster.dynamic().ttl_ms);
    let polling = monitor::keep_polling(context.clone(), words);
    detach(async move {
        tokio::time::timeout(ttl, polled).await.ok();
        polling.await;
    });
    detach(requests::serve_requests(context.clone(), requests));
    tasks::start_for_member(&context);
    context.wake.poll.notify_one();
    if context.config().postgresql.is_none() {
        tracing::info!("running as a witness: a voter without PostgreSQL");
        drop(first_poll);
        witness(&context).await;
    } else {
        // A state machine that resumes in a steady state needs a complete inspection first.
        let inspected = tokio::select! {
            inspected = inspect::inspect_and_record(&context) => inspected,
            () = stop_requested(&context) => {
                return tracing::info!("stopped before the data directory could be inspected");
            }
        };
        if let Err(problem) = inspected {
            tracing::warn!("the first inspection failed: {problem}");
        }
        observer::resume(&context).await;
        progress::load(&context).await;
        monitor::poll(&context, 0).await;
        drop(first_poll);
        let on_end = Box::new(move |_| {
            ended.send(()).ok();
        });
        tasks::start_for_server(&context, FlowActor::node(context.clone(), on_end).start());
        end.await.ok();
        context.is_over.set(true);
        tokio::time::timeout(SAVE_TIMEOUT, prepare_for_patroni(&context)).await.ok();
    }
    context.is_over.set(true);
    send_leaving(&context).await;
    callbacks::finish(&context).await;
    tracing::info!("Surus has stopped");
}

/// Writes the files that Patroni finds if it takes over. A return to Patroni stops the daemon right
/// after the pause, which is a configuration change.
async fn prepare_for_patroni(context: &NodeContext) {
    ha_loop::save_for_patroni(context).await;
    if let Err(problem) = config_files::leave_conninfo_for_patroni(context).await {
        tracing::warn!("could not prepare primary_conninfo for a return to Patroni: {problem}");
    }
}

/// Runs a witness, which has no flows. It votes until a stop is requested and serves the REST API
/// with the effective configuration.
async fn witness(context: &Rc<NodeContext>) {
    let mut view = context.view.clone();
    while !context.asked.requests.borrow().stop {
        view.mark_unchanged();
        ha_loop::refresh_dynamic(context);
        tokio::select! {
            changed = view.changed() => if changed.is_err() { break },
            () = context.wake.cycle.notified() => {}
        }
    }
    let vote = propose::give_up_vote(context);
    tokio::time::timeout(Duration::from_millis(VOTE_MS_MAX), vote).await.ok();
}

async fn stop_requested(context: &NodeContext) {
    while !context.asked.requests.borrow().stop {
        context.wake.cycle.notified().await;
    }
}

/// Publishes the final facts, and terminates the guard if it is disarmed.
pub async fn send_leaving(context: &Rc<NodeContext>) {
    monitor::poll(context, 0).await;
    let guard = context.guarding.process.borrow().clone();
    if let Some(guard) = guard.filter(|g| g.armed().is_none()) {
        guard.end();
    }
    tokio::time::sleep(Duration::from_millis(50)).await;
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::sync::Arc;

    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    use tokio::sync::mpsc;

    use super::*;
    use crate::log::redact::redact;
    use crate::node::testing::FakeNode;
    use crate::postgres::process::callback::{Action, Call};
    use surus_pure::cluster::facts::sql::SqlFacts;

    const ROLE: &str = "SURUS_TEST_PREPARED";

    /// Runs the node as a witness, without flows, then calls `before` and requests a stop.
    async fn run_until(node: &FakeNode, before: impl FnOnce()) {
        let mut config = (*node.context.config()).clone();
        config.postgresql = None;
        *node.context.config.write().expect("no thread panics") = Arc::new(config);
        let ((_asks, requests), words) = (mpsc::channel(1), mpsc::unbounded_channel().1);
        let owners = Rc::strong_count(&node.context);
        let context = node.context.clone();
        let running = actix::spawn(run_node(Built { context, words, requests, former_name: None }));
        while Rc::strong_count(&node.context) <= owners + 1 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        before();
        node.context.asked.requests.borrow_mut().stop = true;
        node.context.wake.cycle.notify_one();
        running.await.expect("the node task does not panic");
    }

    /// Otherwise the other nodes would rely on a PostgreSQL that is gone, and its guard would keep
    /// running.
    #[actix::test]
    async fn daemon_publishes_final_facts_before_exit() {
        let node = FakeNode::new("");
        let runs = || {
            node.context.seen.borrow_mut().server.postmaster_alive = true;
            node.set_sql_facts(SqlFacts::default());
        };
        run_until(&node, runs).await;
        assert_eq!(node.context.seen.borrow().server.sql, None, "PostgreSQL is polled once more");
    }

    /// `on_stop` may still be removing the leader's address from this host.
    #[actix::test]
    async fn daemon_waits_for_callbacks_before_exit() {
        let node = FakeNode::new("");
        let stops = || {
            let (action, command, role, scope) = (Action::OnStop, "true", "primary", "demo");
            let call = Call { action, command, role, scope, epoch: 3, leader: "", waits: false };
            node.context.callbacks.borrow_mut().call(&call);
        };
        run_until(&node, stops).await;
        assert!(node.context.callbacks.borrow_mut().take_running().is_empty());
    }

    /// Helper process, not a test. Acts as a starting daemon with a low descriptor limit.
    #[test]
    #[ignore = "a helper process, not a test"]
    fn daemon() {
        let Some(file) = std::env::var_os(ROLE) else { return };
        let limit = getrlimit(Resource::Nofile);
        let low = Rlimit { current: Some(256), ..limit };
        setrlimit(Resource::Nofile, low).expect("a process may lower its limit");
        initialize(file.as_ref()).expect("the configuration is valid");
        assert!(
            getrlimit(Resource::Nofile).current > Some(256),
            "the descriptor limit was not raised"
        );
        assert_eq!(redact("it is zebra-1").as_deref(), Some("it is <secret>"));
    }

    /// External commands may print the daemon's passwords, and clients may open as many connections
    /// as they can.
    #[test]
    fn startup_registers_secrets_and_raises_file_limit() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("surus.yml");
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\n\
            raft: {data_dir: /d, self_addr: 'h:2', password: zebra-1}\n";
        std::fs::write(&file, text).expect("written");
        let mut daemon = Command::new(std::env::current_exe().expect("the test binary has a path"));
        daemon.args(crate::testing::only_test(module_path!(), "daemon")).env(ROLE, file);
        let ended = daemon.output().expect("the subprocess runs");
        assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stdout));
    }
}
