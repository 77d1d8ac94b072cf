//! Reports a recovery as one step from its start to its end, by the rules in
//! [`surus_pure::node::standby::recovery`].
//!
//! A recovery outlives the operation that started it if the leader changes. No operation is
//! involved if the postmaster recovers from the crash of a child, or a standby replays a backlog.
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::standby::check::Check;
use crate::node::standby::restore_command;
use crate::node::task::Scope;
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::recovery::progress::Recovery;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::progress::Step;
use surus_pure::node::standby::recovery::{STANDSTILL_MS, replays_backlog};
use surus_pure::postgres::state::PgState;
use surus_pure::problem::{Problem, problem};

thread_local! {
    /// The recovery that a start operation and [`RecoveryWatch`] share.
    static CURRENT: RefCell<Weak<Recovery>> = const { RefCell::new(Weak::new()) };
}

/// Returns the recovery of the running server, or else begins one.
pub(crate) fn join(context: &NodeContext) -> Rc<Recovery> {
    let known = current().filter(|_| context.seen.borrow().server.postmaster_alive);
    let recovery = known.unwrap_or_else(|| Rc::new(Recovery::begin(Step::Recovery)));
    CURRENT.set(Rc::downgrade(&recovery));
    recovery
}

fn current() -> Option<Rc<Recovery>> {
    CURRENT.with_borrow(Weak::upgrade)
}

/// Measures a recovery while no start operation is running, and warns if a recovery has stalled.
#[derive(Default)]
pub(crate) struct RecoveryWatch {
    recovery: Option<Rc<Recovery>>,
    /// The PID of the running restore_command, and the time at which it was first observed.
    fetch: Option<(i32, Millis)>,
}

impl Check for RecoveryWatch {
    const SCOPE: Scope = Scope::Always;

    fn is_due(&self, context: &NodeContext) -> bool {
        is_recovering(context) || self.recovery.is_some() || self.fetch.is_some()
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if !is_recovering(context) {
            *self = RecoveryWatch::default();
            return Ok(());
        }
        self.recovery = current();
        let server = context.server()?;
        if context.seen.borrow().shown.doing.is_none() {
            self.measure(context, &server).await?;
        }
        let Some(recovery) = self.recovery.as_ref() else { return Ok(()) };
        if context.pg_state() != PgState::Starting {
            return Ok(());
        }
        recovery.step.check(Duration::from_millis(STANDSTILL_MS)).map_err(|_| {
            let (seconds, log) = (STANDSTILL_MS / 1000, server.log().log_path());
            problem!("the recovery has made no progress for {seconds} s; see {}", log.display())
        })
    }
}

impl RecoveryWatch {
    async fn measure(&mut self, context: &NodeContext, server: &Server) -> Result<(), Problem> {
        // A primary that does not respond has no startup process.
        if self.recovery.is_none() && server.sample_recovery().await.is_none() {
            return Ok(());
        }
        let recovery = self.recovery.insert(join(context)).clone();
        let sql = context.seen.borrow().server.sql.clone();
        recovery.step.observe(recovery.measure(server, sql).await);
        match context.pg_state() {
            PgState::Starting => self.check_restore_command(context, server).await,
            _ => Ok(()),
        }
    }

    async fn check_restore_command(
        &mut self,
        context: &NodeContext,
        server: &Server,
    ) -> Result<(), Problem> {
        let (running, now) = (server.running_restore_command().await?, clock::now());
        self.fetch = running.map(|pid| self.fetch.filter(|it| it.0 == pid).unwrap_or((pid, now)));
        let Some((_, since)) = self.fetch else { return Ok(()) };
        restore_command::restart_if_hung(context, server, now - since).await
    }
}

/// A promotion, a bootstrap and a cutover report their own steps.
fn is_recovering(context: &NodeContext) -> bool {
    let (state, is_isolated) = (context.pg_state(), context.is_isolated());
    let seen = context.seen.borrow();
    let has_own_step =
        is_isolated || matches!(seen.phase(), Phase::Initialising | Phase::Promoting);
    let replays =
        state == PgState::Running && seen.server.sql.as_ref().is_some_and(replays_backlog);
    !has_own_step && (state == PgState::Starting || replays)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::Process;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;
    use surus_pure::postgres::wal::lsn::Lsn;

    #[actix::test]
    async fn step_outlives_its_start_and_ends_with_backlog() {
        let (node, mut watch) = (FakeNode::new(""), RecoveryWatch::default());
        let context = &node.context;
        context.seen.borrow_mut().server.postmaster_alive = true;
        let mut is_reported = async || {
            watch.run(context).await.expect("nothing stands still");
            current().is_some()
        };
        assert!(!is_reported().await, "the server has no startup process");
        let start = (join(context), context.override_state(PgState::Starting));
        assert!(is_reported().await);
        let step = Rc::downgrade(&start.0);
        drop(start);
        assert!(is_reported().await && step.strong_count() > 0);
        for (replayed, is_backlog) in [(100, true), (900, false)] {
            let (receive_lsn, replay_lsn) = (Lsn(900), Lsn(replayed));
            let sql = SqlFacts { in_recovery: true, receive_lsn, replay_lsn, ..Default::default() };
            node.set_sql_facts(sql);
            assert_eq!(is_reported().await, is_backlog);
        }
    }

    /// The start operation, which would have bypassed the command, ended at a change of leader.
    #[actix::test]
    async fn hanging_restore_command_of_continued_recovery_causes_restart() {
        let (node, mut watch) = (FakeNode::new(""), RecoveryWatch::default());
        let context = &node.context;
        node.install("postgres", "echo 'postgres (PostgreSQL) 16.4'");
        node.follow(&Default::default());
        context.seen.borrow_mut().node_state = Some(State::Following);
        let server = context.server().expect("the node has a server");
        std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let title = "postgres: startup recovering 000000010000000000000003";
        let _startup = Process::start(&server, title, "sleep 60 &");
        while watch.fetch.is_none() {
            watch.check_restore_command(context, &server).await.expect("the process is inspected");
        }
        assert!(!context.asked.requests.borrow().repair_restart);
        restore_command::restart_if_hung(context, &server, 60_000).await.expect("it is decided");
        assert!(context.asked.requests.borrow().repair_restart);
    }
}
