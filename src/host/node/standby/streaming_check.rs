//! Diagnoses why a replica is not streaming. PostgreSQL writes the reason only to its own log,
//! where a rejected replication login is easy to miss.
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::node::source;
use crate::node::standby::check::Check;
use crate::node::standby::repair;
use crate::node::task::Scope;
use crate::os::clock;
use surus_pure::backoff::outage::commits_may_wait_for;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::node::standby::archive_bypass::RUNNING_RESTORE_MS_MAX;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::operation::Source;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Duration after which a run of restore_command is reported as hung and, if possible, bypassed.
const RESTORE_MAX: Duration = Duration::from_millis(RUNNING_RESTORE_MS_MAX);
/// Duration for which the login must fail before a warning. A replica can learn of a planned stop
/// of its upstream, or of a new leader, after the first refused connection.
const LOGIN_FAILURE_MIN: Duration = Duration::from_secs(5);
/// The delays after a failed login. Two checks are also at least `loop_wait` apart.
const LOGIN_DELAYS: Limits = Limits::up_to_a_minute(500);
/// The restore_command timeout in seconds that operators are advised to set. With it, PostgreSQL
/// continues on its own before Surus would restart it.
pub const ADVISED_LIMIT_S: u64 = 15;

/// While this replica is not streaming, logs in to the upstream as the walreceiver does, and warns
/// about a rejected login or a hanging restore_command.
#[derive(Default)]
pub(crate) struct StreamingCheck {
    /// The member that has refused every login since that time. This is the reported failure.
    login_failure: Option<(String, Instant)>,
    checked_at: Option<Instant>,
    backoff: Backoff,
    /// The upstream to which `backoff` applies, and whether it was known to be down.
    subject: Option<(Source, bool)>,
}

impl Check for StreamingCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn is_due(&self, context: &NodeContext) -> bool {
        // Rounds do not begin at exact intervals, and one that is slightly early must not be missed.
        let interval = Duration::from_millis(context.dynamic().loop_wait_ms.saturating_sub(100));
        self.checked_at.is_none_or(|at| at.elapsed() >= interval)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        self.checked_at = Some(Instant::now());
        repair::report(context, Symptom::StreamingChecked);
        let upstream = stalled_upstream(context);
        if !self.may_log_in(context, upstream.as_ref()) {
            return Ok(());
        }
        let found = match upstream {
            Some(source) => self
                .find_reason(context, &source, RESTORE_MAX)
                .await
                .context(format_args!("this replica is not streaming from {}", source.member)),
            None => {
                self.login_failure = None;
                Ok(())
            }
        };
        publish_failure(context, found.clone().err());
        // An upstream that has stopped or has been replaced explains the failure.
        let is_news =
            stalled_upstream(context).is_some_and(|it| !context.is_known_down(&it.member));
        let is_brief =
            self.login_failure.as_ref().is_some_and(|it| it.1.elapsed() < LOGIN_FAILURE_MIN);
        if is_news && !is_brief { found } else { Ok(()) }
    }

    fn withdraw(&mut self, context: &NodeContext) {
        (self.login_failure, self.subject) = (None, None);
        publish_failure(context, None);
    }
}

fn publish_failure(context: &NodeContext, failure: Option<Problem>) {
    context.seen.borrow_mut().server.failures.streaming = failure.map(String::from);
}

/// Returns the member that this replica should be streaming from but is not.
fn stalled_upstream(context: &NodeContext) -> Option<Source> {
    let source = context.flows.borrow().upstream_in_use().flatten()?;
    let in_recovery = context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.in_recovery);
    (in_recovery && !streams(context) && !source.is_remote()).then_some(source)
}

/// Returns true if this replica was streaming at the last poll.
pub fn streams(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    let state = seen.server.sql.as_ref().and_then(|sql| sql.replication_state.as_deref());
    state == Some("streaming")
}

impl StreamingCheck {
    /// Returns false during the delay after a failed login to `upstream`.
    fn may_log_in(&mut self, context: &NodeContext, upstream: Option<&Source>) -> bool {
        let subject = upstream.map(|it| (it.clone(), context.is_known_down(&it.member)));
        if subject != self.subject {
            self.subject = subject;
            self.backoff.record_success();
        }
        let view = context.view();
        self.backoff.is_due(clock::now(), context.backoff_conditions())
            || commits_may_wait_for(&view.own_name, &view.cluster, &context.dynamic())
    }

    /// Determines why no WAL arrives from `source`. An archive that blocks PostgreSQL for longer
    /// than `at_most` is bypassed if possible.
    ///
    /// # Errors
    /// Returns the reason as an error.
    async fn find_reason(
        &mut self,
        context: &Rc<NodeContext>,
        source: &Source,
        at_most: Duration,
    ) -> Result<(), Problem> {
        let began = Instant::now();
        let logged_in = login(context, source).await;
        self.backoff.record(clock::now(), LOGIN_DELAYS, &logged_in);
        logged_in.inspect_err(|_| {
            self.login_failure.take_if(|(member, _)| *member != source.member);
            self.login_failure.get_or_insert_with(|| (source.member.clone(), began));
        })?;
        // The next check takes long, and the failed login may have been to a former primary.
        if self.login_failure.take().is_some() {
            publish_failure(context, None);
        }
        let restored = restores_in_time(context, at_most).await;
        if restored.is_err() {
            repair::report(context, Symptom::HungRestoreCommand);
        }
        restored
    }
}

async fn login(context: &Rc<NodeContext>, source: &Source) -> Result<(), Problem> {
    let from = source::replication_remote(context, source).await?;
    context.server()?.probe(&from).await.map(|_| ())
}

/// Watches recovery for `at_most`, or until this replica streams. PostgreSQL returns to the
/// upstream only after restore_command has exited, and shuts down if a signal kills the command.
///
/// # Errors
/// Returns an error if one run of restore_command takes longer than `at_most`.
async fn restores_in_time(context: &NodeContext, at_most: Duration) -> Result<(), Problem> {
    let server = context.server()?;
    let streams = async {
        while stalled_upstream(context).is_some() {
            context.until_view_changes(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        _ = server.restore_command_hangs(at_most) => Err(problem!(
            "restore_command has been running for {} s, and PostgreSQL cannot stream until it \
             exits; fix the archive or give the command a timeout (`timeout {ADVISED_LIMIT_S} …`)",
            at_most.as_secs()
        )),
        () = streams => Ok(()),
        () = tokio::time::sleep(3 * at_most) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::Process;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;

    #[actix::test]
    async fn upstream_is_probed_when_replica_does_not_stream() {
        let node = FakeNode::new("");
        let (host, port) = (String::from("127.0.0.1"), 1);
        let leader = Source { member: "n2".into(), host, port, slot: None };
        let stalled = |in_recovery: bool, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            node.set_sql_facts(SqlFacts { in_recovery, replication_state, ..SqlFacts::default() });
            stalled_upstream(&node.context)
        };
        assert_eq!(stalled(true, None), None, "the replica has no upstream");
        node.follow(&leader);
        assert_eq!(stalled(true, None), Some(leader.clone()));
        assert_eq!(stalled(true, Some("in archive recovery")), Some(leader.clone()));
        assert_eq!((stalled(true, Some("streaming")), stalled(false, None)), (None, None));
        login(&node.context, &leader).await.expect_err("nothing listens there");
        assert_eq!(stalled(true, None), Some(leader.clone()));
        let long_ago = Instant::now() - LOGIN_FAILURE_MIN;
        let refused_by = |name: &str| StreamingCheck {
            login_failure: Some((name.into(), long_ago)),
            ..StreamingCheck::default()
        };
        for mut check in [StreamingCheck::default(), refused_by("n3")] {
            assert_eq!(check.run(&node.context).await, Ok(()), "the upstream may be stopping");
            assert!(node.context.seen.borrow().server.failures.streaming.is_some());
        }
        let warned = refused_by("n2").run(&node.context).await.expect_err("it fails").to_string();
        assert!(warned.starts_with("this replica is not streaming from n2: "), "{warned}");
        node.follow(&Source::remote("10.1.0.1", 5432, None));
        assert_eq!(stalled(true, None), None, "a remote is monitored by the standby leader");
    }

    /// Otherwise the replica would stall until the archive is back. It is bypassed only once,
    /// because only the archive may have the missing WAL.
    #[actix::test]
    async fn replica_bypasses_hanging_archive_once() {
        let node = FakeNode::new("");
        let answer = |server_version: u32, state: Option<&str>| {
            let replication_state = state.map(str::to_owned);
            let sql = SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() };
            node.set_sql_facts(SqlFacts { replication_state, ..sql });
        };
        answer(160_004, None);
        let bypasses = || {
            repair::report(&node.context, Symptom::HungRestoreCommand);
            std::mem::take(&mut node.context.asked.requests.borrow_mut().repair_restart)
        };
        assert!(!bypasses(), "another flow is running");
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node.configure(&serde_json::json!({"pause": true}));
        assert!(!bypasses());
        node.configure(&serde_json::json!({}));
        answer(130_022, None);
        assert!(!bypasses(), "a reload could not re-enable the command");
        answer(160_004, None);
        assert!(bypasses() && !bypasses());
        for (state, may_bypass) in [
            (None, false),
            (Some("streaming"), false),
            (None, false),
            (Some("streaming"), false),
            (Some("streaming"), true),
        ] {
            answer(160_004, state);
            StreamingCheck::default().run(&node.context).await.expect("there is no upstream");
            assert_eq!(bypasses(), may_bypass, "{state:?}");
        }
    }

    /// Otherwise a replica meant to stay a day behind would replay a mistake within seconds.
    #[actix::test]
    async fn delayed_replica_never_bypasses_archive() {
        for (tags, may_bypass) in [("nofailover", false), ("nostream", false), ("nosync", true)] {
            let node = FakeNode::new(&format!("tags: {{{tags}: true}}\n"));
            let (config, dynamic) = (node.context.config(), node.context.dynamic());
            assert_eq!(
                surus_pure::node::standby::archive_bypass::is_allowed(&config.tags, &dynamic),
                may_bypass,
                "{tags}"
            );
        }
    }

    /// Otherwise a replica with a hanging archive would stall silently after a leader change.
    #[actix::test]
    async fn hanging_restore_command_is_reported() {
        let node = FakeNode::new("");
        node.install_programs();
        node.install("psql", "printf '7000000000000000007|1|0/3000060|\\n160001\\noff\\n'");
        let source = Source { member: "n2".into(), ..Source::default() };
        node.follow(&source);
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let server_version = 160_001;
        node.set_sql_facts(SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() });
        let server = node.context.server().expect("the node has a server");
        fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let title = "postgres: startup recovering 000000010000000000000003";
        let startup = Process::start(&server, title, "sleep 60 &");
        let login_failure = Some(("n1".into(), Instant::now()));
        let (mut result, mut check) =
            (Ok(()), StreamingCheck { login_failure, ..Default::default() });
        node.context.seen.borrow_mut().server.failures.streaming = Some("n1 is down".into());
        // On a busy host the time limit may expire between two checks.
        for _ in 0..5 {
            if result.is_ok() {
                result = check.find_reason(&node.context, &source, Duration::from_secs(1)).await;
            }
        }
        drop(startup);
        assert_eq!(node.context.seen.borrow().server.failures.streaming, None);
        assert!(result.is_err_and(|problem| problem.says("restore_command has been running")));
        assert!(
            node.context.asked.requests.borrow().repair_restart,
            "the replica restarts without its archive"
        );
        let streams = Some(String::from("streaming"));
        node.set_sql_facts(SqlFacts {
            in_recovery: true,
            replication_state: streams,
            ..SqlFacts::default()
        });
        assert_eq!(restores_in_time(&node.context, RESTORE_MAX).await, Ok(()));
    }
}
