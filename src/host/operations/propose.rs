//! Proposes commands to the Raft log and waits for other members.
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::consensus::{GiveUpVote, Propose};
use crate::node::NodeContext;
use crate::node::api::release;
use crate::os::clock;
use surus_pure::cluster::RaftId;
use surus_pure::cluster::cutover::Change;
use surus_pure::cluster::failover::leader_history::missing_rows;
use surus_pure::cluster::failover::readiness::{CandidateWait, Readiness};
use surus_pure::cluster::failover::wal_received;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::consensus::io::{Input, PROPOSE_MS_MAX};
use surus_pure::operation::Report;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

const PROPOSE_MAX: Duration = Duration::from_millis(PROPOSE_MS_MAX);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval between requests for the candidate's position while the primary shuts down.
const EARLY_ASK_INTERVAL: Duration = Duration::from_millis(20);

/// Proposes `command` until it is applied or rejected. There is no timeout; the flow's delay
/// cancels the operation. The command may be appended to the Raft log more than once.
///
/// # Errors
/// Returns the reason for the rejection.
pub async fn propose(context: &Rc<NodeContext>, command: Command) -> Result<Report, Problem> {
    if matches!(command, Command::Initialised { .. }) {
        // The consensus decides on TLS by the reports, which must describe the finished data.
        Box::pin(crate::node::config_files::assess_tls(context)).await;
        context.send_report(0);
    }
    let command = completed(context, command).await;
    for row in missing_rows(&context.view().cluster, &command) {
        until_decided(context, row).await?;
    }
    until_decided(context, command).await
}

async fn until_decided(context: &NodeContext, command: Command) -> Result<Report, Problem> {
    loop {
        let (reply, answer) = oneshot::channel();
        context.consensus.do_send(Propose(command.clone(), reply));
        match tokio::time::timeout(PROPOSE_MAX, answer).await {
            Ok(Ok(Ok(Outcome::Done))) => return Ok(Report::Applied),
            Ok(Ok(Ok(Outcome::Refused(why)))) => return Err(why),
            Ok(Ok(Err(why))) => tracing::debug!(%why, "retrying the proposal"),
            Ok(Err(_)) | Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fills in the parts of a command that only the host knows.
async fn completed(context: &NodeContext, command: Command) -> Command {
    let mut command = release::with_cause(context, with_wall_clock(command)).await;
    if let Command::Initialised { copy, .. } = &mut command {
        *copy = context.seen.borrow().local_copy.id;
    }
    if let Command::AddHistory { way, .. } = &mut command {
        *way = context.view().cluster.timelines.expand(std::mem::take(way));
    }
    command
}

/// Fills in the command's wall-clock timestamps for operators, because pure code has no clock.
fn with_wall_clock(command: Command) -> Command {
    match command {
        Command::AddHistory { mut row, timeline, way } => {
            row.timestamp = clock::wall();
            Command::AddHistory { row, timeline, way }
        }
        Command::InitialiseFailed { epoch, node, reason, .. } => {
            Command::InitialiseFailed { epoch, node, reason, at: clock::wall() }
        }
        Command::Cutover(change) => Command::Cutover(Change { at: clock::epoch_s(), ..change }),
        other => other,
    }
}

/// Waits until `member`, or any member if none is given, reports that it has received all WAL
/// including the shutdown checkpoint record.
///
/// # Errors
/// Returns an error as soon as the report of `member` has expired.
pub async fn await_received(
    context: &Rc<NodeContext>,
    member: Option<&str>,
    (timeline, lsn): (u32, Lsn),
) -> Result<Report, Problem> {
    let end = Lsn(lsn.0 + 1);
    loop {
        let view = context.view();
        let report_of = |id: &RaftId| view.facts.get(id).map(|report_of| &*report_of.facts);
        if let Some(by) = wal_received::receiver(&view.cluster, report_of, member, (timeline, end))
        {
            return Ok(Report::Received { by: by.to_owned() });
        }
        if let Some(name) = member.filter(|name| context.reports(&view).named(name).is_none()) {
            return Err(format!("{name} does not respond").into());
        }
        for id in wal_received::awaited(&view.cluster, member) {
            context.feed_consensus(Input::AskMember { id });
        }
        context.until_view_changes(POLL_INTERVAL).await;
    }
}

/// Requests the positions of the candidates of a switchover until the future is dropped. A shutdown
/// lasts until the standbys have confirmed the last WAL, so a report that satisfies
/// [`await_received`] arrives at about the same time instead of one round trip later.
pub(super) async fn keep_asking_candidates(context: &NodeContext) -> Infallible {
    loop {
        ask_candidates(context);
        tokio::time::sleep(EARLY_ASK_INTERVAL).await;
    }
}

/// Requests the position of the named candidate, or of all other members if none is named.
pub(super) fn ask_candidates(context: &NodeContext) {
    let view = context.view();
    let named = view.cluster.failover.as_ref().and_then(|request| request.candidate.as_deref());
    for id in wal_received::awaited(&view.cluster, named) {
        if id != context.id {
            context.feed_consensus(Input::AskMember { id });
        }
    }
}

/// Waits until the candidate of a switchover can take over quickly. The reason for the wait is
/// stored for logging, because the flow's delay may cancel this operation.
///
/// # Errors
/// Returns the reason why waiting cannot help.
pub(crate) async fn await_ready(
    context: &Rc<NodeContext>,
    member: Option<&str>,
    checkpoint: Option<(u32, Lsn)>,
) -> Result<Report, Problem> {
    let end = checkpoint.map(|(timeline, lsn)| (timeline, Lsn(lsn.0 + 1)));
    let record_obstacle =
        |reason: String| context.seen.borrow_mut().remarks.switchover_obstacle = reason;
    let mut wait = CandidateWait::default();
    loop {
        let view = context.view();
        let reports = context.reports(&view);
        let report_of = |id: &RaftId| reports.get(*id);
        match wait.check(clock::now(), &view.cluster, report_of, member, end) {
            Readiness::Ready(by) => return Ok(Report::Received { by }),
            Readiness::Waiting(reason) => record_obstacle(reason),
            Readiness::Refused(problem) => {
                record_obstacle(problem.to_string());
                return Err(problem);
            }
        }
        for id in wal_received::awaited(&view.cluster, member) {
            context.feed_consensus(Input::AskMember { id });
        }
        if wait.is_first_round() {
            context.until_view_changes(POLL_INTERVAL).await;
        } else {
            // Each response changes the view, and a standby that is catching up needs its CPU.
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Makes this node a learner. There is no timeout; the caller applies one.
///
/// # Errors
/// Returns the reason why the node remains a voter.
pub async fn give_up_vote(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let (reply, answer) = oneshot::channel();
    context.consensus.do_send(GiveUpVote(reply));
    answer
        .await
        .map_err(|_| String::from("the consensus thread has stopped"))?
        .map(|_| Report::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::HistoryRow;

    /// The leader hands over once another member also has its last record, which starts at `lsn`.
    #[actix::test]
    async fn record_is_received_only_past_its_start_lsn() {
        let node = FakeNode::new("");
        let received = async |receive_lsn: u64| {
            let receive_lsn = Lsn(receive_lsn);
            let sql =
                SqlFacts { in_recovery: true, timeline: 3, receive_lsn, ..SqlFacts::default() };
            let facts =
                Facts { raft_id: 2, name: "n2".into(), has_postgres: true, ..Facts::default() };
            node.receive_facts(Facts { sql: Some(sql), ..facts });
            let waiting = await_received(&node.context, Some("n2"), (3, Lsn(90)));
            tokio::time::timeout(POLL_INTERVAL * 2, waiting).await.ok()
        };
        let unreported = await_received(&node.context, Some("n2"), (3, Lsn(90))).await;
        assert_eq!(unreported, Err("n2 does not respond".into()));
        assert_eq!(received(90).await, None);
        assert_eq!(received(91).await, Some(Ok(Report::Received { by: "n2".into() })));
    }

    /// A node that stops while it is still a voter may cost the cluster its majority.
    #[actix::test]
    async fn failure_to_give_up_vote_is_reported() {
        let node = FakeNode::new("");
        assert!(give_up_vote(&node.context).await.is_err(), "consensus is not running");
    }

    #[test]
    fn history_row_gets_timestamp() {
        let row = HistoryRow {
            timeline: 1,
            lsn: Lsn(7),
            reason: String::new(),
            timestamp: String::new(),
            new_leader: "n1".into(),
        };
        let command = Command::AddHistory { row, timeline: 2, way: Vec::new() };
        let Command::AddHistory { row, .. } = with_wall_clock(command) else { panic!("another") };
        assert!(row.timestamp.ends_with("+00:00"), "{}", row.timestamp);
    }
}
