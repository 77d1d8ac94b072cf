//! Drives this member's PgBouncer by executing the steps of the pure [`Driver`].
//!
//! No flow and no election waits for this task, so a slow pooler cannot delay a failover.
mod console;
mod files;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::sync::oneshot;

use crate::node::NodeContext;
use crate::os::clock;
use crate::postgres::client::session::identifier;
use console::Console;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::Millis;
use surus_pure::cluster::pooler::driver::{Driver, Step};
use surus_pure::cluster::pooler::{Health, PoolerFacts, pgbouncer};
use surus_pure::config::{Config, HostPort, Pgbouncer};
use surus_pure::problem::Problem;

/// The interval between checks and retries during a hold.
const BUSY_MS: Millis = 100;
/// The delay after a change, and after the first failure of a step.
const RETRY_MS: Millis = 1_000;
/// The interval between inspections for `doctor`.
const INSPECT_MS: Millis = 5_000;
/// The delays while the pooler keeps failing. Its clients may be waiting for the leader's address,
/// so it is never contacted less often than a healthy pooler.
const DELAYS: Limits = Limits { first_ms: RETRY_MS, longest_ms: INSPECT_MS };
/// How long an exiting daemon keeps a hold, so that its pooler can follow the next leader.
const LINGER_MS: Millis = 5_000;

/// Drives the pooler until `stop` is dropped, and then releases its clients.
pub async fn drive(context: Rc<NodeContext>, mut stop: oneshot::Receiver<()>) {
    let (mut view, config) = (context.view.clone(), context.config());
    let driver = Driver::new(files::load_marker(&config.raft.data_dir), clock::now());
    let settings = config.pgbouncer.clone();
    let mut task = Task { config, settings, driver, state: State::default() };
    let mut exit_at: Option<Millis> = None;
    loop {
        view.mark_unchanged();
        let is_last = task.round(&context, exit_at).await;
        task.publish(&context);
        if is_last {
            return;
        }
        let wait = Duration::from_millis(task.state.due_at.saturating_sub(clock::now()));
        tokio::select! {
            Ok(()) = view.changed() => {}
            () = tokio::time::sleep(wait), if task.settings.is_some() => {}
            answer = response(&mut task.state.pausing) => task.pause_returned(answer),
            _ = &mut stop, if exit_at.is_none() => exit_at = Some(clock::now() + LINGER_MS),
        }
    }
}

/// A `PAUSE` that has not returned yet. It occupies a session of its own.
type Pausing = Option<LocalBoxFuture<'static, Result<bool, Problem>>>;

async fn response(pausing: &mut Pausing) -> Result<bool, Problem> {
    match pausing {
        Some(pause) => pause.await,
        None => std::future::pending().await,
    }
}

struct Task {
    config: Arc<Config>,
    /// The section `pgbouncer`. After its removal it is kept until the pooler has been resumed.
    settings: Option<Pgbouncer>,
    driver: Driver,
    state: State,
}

#[derive(Default)]
struct State {
    console: Option<Rc<Console>>,
    pausing: Pausing,
    /// How long a pause waits for server logins. The rest of the drain is left for transactions.
    login_timeout: Duration,
    /// The time of the next round, unless the hold or the leader changes earlier.
    due_at: Millis,
    backoff: Backoff,
    health: Health,
    /// The problem that the last inspection found, which a successful step does not remove.
    inspected_problem: Option<String>,
}

impl Task {
    /// Brings the pooler into the desired state. Returns true if the daemon may now exit.
    async fn round(&mut self, context: &NodeContext, exit_at: Option<Millis>) -> bool {
        self.follow_config(context.config());
        let Some(settings) = self.settings.clone() else { return exit_at.is_some() };
        let (view, now) = (context.view(), clock::now());
        let facts = |id| view.facts.get(&id).map(|report| &*report.facts);
        let limits = (now, context.dynamic().pooler_hold_max_ms);
        self.state.login_timeout =
            Duration::from_millis(context.dynamic().pooler_drain_timeout_ms / 2);
        let has_changed = self.driver.observe(limits, &view.cluster, facts);
        if exit_at.is_some_and(|at| now >= at) {
            self.driver.end_hold();
        }
        let is_last = exit_at.is_some() && !self.driver.is_holding();
        if self.state.console.take_if(|console| console.is_closed()).is_some() {
            self.driver.forget();
        } else if !has_changed && !is_last && now < self.state.due_at {
            return false;
        }
        let mut result = self.run_steps(&settings).await;
        if is_last && self.driver.has_paused() {
            result = self.run_steps(&settings).await;
        }
        // An inspection follows a change only after a delay, when the waiting clients have gone.
        if result.is_ok() && !has_changed && !is_last {
            result = self.check(&settings).await;
        }
        let now = clock::now();
        self.state.backoff.record(now, DELAYS, &result);
        let wait_ms = match &result {
            _ if self.driver.is_holding() => BUSY_MS,
            Ok(()) if self.driver.has_paused() => BUSY_MS,
            Ok(()) if !has_changed => INSPECT_MS,
            Err(_) if !has_changed && !self.driver.has_paused() => {
                self.state.backoff.due_at() - now
            }
            _ => RETRY_MS,
        };
        self.state.due_at = now + wait_ms;
        if let Err(problem) = &result {
            self.state.console = None;
            self.driver.forget();
            context.warn_of_failure(&problem.to_string());
        }
        self.state.health.problem =
            result.err().map(String::from).or(self.state.inspected_problem.clone());
        is_last
    }

    /// Applies a reloaded configuration file. Every reload rewrites the included file.
    fn follow_config(&mut self, config: Arc<Config>) {
        if !Arc::ptr_eq(&config, &self.config) {
            self.config = config;
            self.driver.forget();
            (self.state.console, self.state.due_at) = (None, 0);
            self.settings = self.config.pgbouncer.clone().or(self.settings.take());
        }
        if self.config.pgbouncer.is_none() && self.settings.is_some() {
            self.driver.end_hold();
            if !self.driver.has_paused() {
                (self.settings, self.state) = (None, State::default());
            }
        }
    }

    /// Executes steps until none is left or one must be retried. Returns the first error.
    async fn run_steps(&mut self, settings: &Pgbouncer) -> Result<(), Problem> {
        let mut first = Ok(());
        while let Some(step) = self.driver.next_step() {
            let result = self.execute(settings, &step).await;
            let proceeds = self.driver.finish(step, result == Ok(true));
            first = first.and(result.map(drop));
            if !proceeds {
                break;
            }
        }
        first
    }

    /// Executes one step. Returns false if it must be repeated although nothing has failed.
    async fn execute(&mut self, settings: &Pgbouncer, step: &Step) -> Result<bool, Problem> {
        match step {
            Step::Save(marker) => {
                files::save_marker(&self.config.raft.data_dir, marker.clone()).await?;
            }
            Step::Pause => {
                // The other session reveals a restart of the pooler, and later runs `RESUME`.
                self.console(settings).await?;
                let pause = Console::open(settings).await?.pause(self.state.login_timeout);
                self.state.pausing = Some(Box::pin(pause));
                tracing::info!("pausing PgBouncer");
            }
            Step::Point(leader) => self.point(settings, leader).await?,
            Step::Resume => {
                let may_arrive_later = self.state.pausing.take().is_some();
                let resumed = self.console(settings).await?.run("RESUME").await?;
                if resumed {
                    tracing::info!("resumed PgBouncer");
                } else {
                    // The hold may have ended while the pool sizes were reduced.
                    self.console(settings).await?.run("RELOAD").await?;
                }
                // `RESUME` may have overtaken a `PAUSE` that was sent over the other session.
                return Ok(resumed || !may_arrive_later);
            }
            Step::Kill(name) => {
                tracing::info!("closing PgBouncer's connections to the previous leader for {name}");
                self.console(settings).await?.run(&format!("KILL {}", identifier(name))).await?;
            }
            Step::ResumeDatabase(name) => {
                self.console(settings).await?.run(&format!("RESUME {}", identifier(name))).await?;
            }
        }
        Ok(true)
    }

    /// Writes the file first, so that a pooler that is down starts with the leader's address.
    async fn point(&mut self, settings: &Pgbouncer, leader: &HostPort) -> Result<(), Problem> {
        files::write_included(&settings.file, pgbouncer::included_file(settings, leader)?).await?;
        let console = self.console(settings).await?;
        let before = console.show("DATABASES").await?;
        let reloaded = console.run("RELOAD").await;
        let after = console.show("DATABASES").await?;
        match reloaded {
            Err(problem) if !pgbouncer::has_reloaded(&after, leader) => return Err(problem),
            Err(problem) => tracing::warn!("PgBouncer has reloaded only in part: {problem}"),
            Ok(_) => {}
        }
        self.driver.kill(pgbouncer::to_kill((&before, &after), leader, self.driver.has_paused()));
        tracing::info!("reloaded PgBouncer with the leader's address {leader}");
        Ok(())
    }

    /// Counts the open transactions during a hold, and otherwise inspects the pooler.
    async fn check(&mut self, settings: &Pgbouncer) -> Result<(), Problem> {
        let console = self.console(settings).await?;
        if !self.driver.is_holding() {
            let inspections = console.inspect().await?;
            let mut all = inspections.iter().map(|it| it.health(settings, self.driver.leader()));
            self.state.health = all.find(|it| *it != Health::default()).unwrap_or_default();
            self.state.inspected_problem = self.state.health.problem.take();
        } else if self.driver.answer().is_none_or(|answer| answer.open != Some(0)) {
            let open = pgbouncer::connections(&console.show("DATABASES").await?);
            self.driver.count_open(open.max(self.state.pausing.is_some().into()));
        }
        Ok(())
    }

    async fn console(&mut self, settings: &Pgbouncer) -> Result<Rc<Console>, Problem> {
        let console = match self.state.console.take() {
            Some(console) => console,
            None => Rc::new(Console::open(settings).await?),
        };
        Ok(self.state.console.insert(console).clone())
    }

    fn pause_returned(&mut self, answer: Result<bool, Problem>) {
        self.state.pausing = None;
        match answer {
            Ok(true) => self.driver.count_open(0),
            Ok(false) => {
                self.driver.was_already_paused();
                self.state.due_at = 0;
            }
            Err(problem) => {
                self.driver.forget();
                self.driver.finish(Step::Pause, false);
                self.state.health.problem = Some(problem.into());
            }
        }
    }

    fn publish(&self, context: &NodeContext) {
        let published = &mut context.seen.borrow_mut().pooler;
        let current = PoolerFacts {
            configured: self.settings.is_some(),
            answer: self.driver.answer(),
            health: self.state.health.clone(),
            ..published.clone()
        };
        if *published != current {
            *published = current;
            context.wake.poll.notify_one();
        }
    }
}
