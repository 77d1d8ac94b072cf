//! Does the leader's work after a switch. It is a separate task, because `on_cutover` may take hours.
//! The next leader repeats work that a change of role has ended.
use std::rc::Rc;
use std::time::Duration;

use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::cutover::{Change, Cutover, Step};
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::cluster::state::command::Command;
use surus_pure::problem::{Problem, ResultExt, problem};

use crate::node::state::context::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::operations::propose::propose;
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::provision::initdb::script_dsn;

/// The delays before the work is repeated because its result could not be recorded.
const DELAYS: Limits = Limits::up_to_a_minute(1_000);

#[derive(Default)]
pub(crate) struct FollowUp {
    backoff: Backoff,
}

impl Task for FollowUp {
    const SCOPE: Scope = Scope::Primary;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(Duration::from_secs(1))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let view = context.view();
        let due =
            view.cluster.cutover().filter(|it| it.needs_follow_up && context.has_current_data());
        let Some((record, origin)) = due.and_then(|it| Some((it, it.origin.as_ref()?))) else {
            return Ok(());
        };
        if !self.backoff.is_due(clock::now(), context.backoff_conditions()) {
            return Ok(());
        }
        // Work for an undone switch must not delay later work.
        let is_current = || {
            let view = context.view();
            let last = view.cluster.cutover().and_then(|it| it.origin.as_ref());
            last.is_some_and(|last| last.index == origin.index)
        };
        let superseded = async {
            while is_current() {
                context.until_view_changes(Duration::from_secs(1)).await;
            }
        };
        let problem = tokio::select! {
            problem = follow_up(context, record) => problem,
            () = superseded => return Ok(()),
        };
        problem.iter().for_each(|problem| tracing::warn!("after the cutover: {problem}"));
        // The entry is refused only if a later switch or operation has replaced this one.
        let change = Change::new(origin.index, Step::FollowedUp { problem });
        let recorded = propose(context, Command::Cutover(change)).await;
        self.backoff.record(clock::now(), DELAYS, &recorded);
        Ok(())
    }
}

/// Runs `on_cutover`, and collects the statistics that pg_upgrade has not kept. Returns the errors.
async fn follow_up(context: &NodeContext, record: &Cutover) -> Option<String> {
    let (config, settings) = (context.config(), context.settings());
    let callback = async {
        let Some(command) = &settings.callbacks.on_cutover else {
            return Ok(());
        };
        let program = context.server()?.script(command)?.allow_background_processes();
        let program = program.reported_as(CommandKind::Callback, "on_cutover");
        program.args(["on_cutover", "primary", &config.scope]).run().await.map(drop)
    };
    let analyze = async {
        match record.upgrade().is_some() && record.switches == 1 {
            true => analyze(&context.server()?).await,
            false => Ok(()),
        }
    };
    let limit = Duration::from_secs(config.postgresql.as_ref()?.cutover_task_timeout_s);
    let (called, analyzed) = tokio::join!(within(limit, callback), within(limit, analyze));
    let results = [called.context("on_cutover"), analyzed.context("could not collect statistics")];
    let problems = results.into_iter().filter_map(Result::err);
    problems.map(String::from).reduce(|first, second| format!("{first}; {second}"))
}

/// Dropping the work kills its programs.
async fn within(
    limit: Duration,
    work: impl Future<Output = Result<(), Problem>>,
) -> Result<(), Problem> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
        let seconds = limit.as_secs();
        Err(problem!("did not finish within postgresql.cutover_task_timeout ({seconds} s)"))
    })
}

async fn analyze(server: &Server) -> Result<(), Problem> {
    let script = server.data_dir.join("update_extensions.sql");
    if server.files().exists(&script)? {
        tracing::warn!("extensions have newer versions; to update them, run {}", script.display());
    }
    let dsn = script_dsn(&server.script_connection().await?);
    let mut program = server.tool("vacuumdb").args(["--all", "--analyze-in-stages"]);
    if let Some(password) = &server.connection.password {
        program = program.env("PGPASSWORD", &password.0);
    }
    // From version 18 on, pg_upgrade keeps most statistics, which the first stage would replace.
    let missing_only = (server.major().await? >= 18).then_some("--missing-stats-only");
    let vacuumed = program.args(missing_only).arg(format!("--maintenance-db={dsn}")).run().await;
    vacuumed.map(drop).and(server.analyze_partitioned_tables().await)
}
