//! Closes replication connections that are still stuck after a network outage, by the rules in
//! [`surus_pure::node::standby::stale_connection`].
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use crate::postgres::client::session::literal;
use surus_pure::node::standby::stale_connection::{Connections, End, IDLE_MS, Local, Stale};
use surus_pure::problem::{Problem, ResultExt};

const INTERVAL: Duration = Duration::from_secs(1);
const URGENT_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ConnectionCheck(Connections);

impl Default for ConnectionCheck {
    fn default() -> ConnectionCheck {
        ConnectionCheck(Connections::starting(clock::now()))
    }
}

impl Task for ConnectionCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(if self.0.is_urgent(clock::now()) { URGENT_INTERVAL } else { INTERVAL })
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        for stale in self.observe(context) {
            let (closed, member) = (close(context, &stale).await, &stale.member);
            if closed.context(format_args!("could not check the connection to {member}"))? {
                tracing::info!(
                    "closed the replication connection to {member}, which was still stalled after \
                     a network outage"
                );
            }
        }
        Ok(())
    }
}

impl ConnectionCheck {
    fn observe(&mut self, context: &NodeContext) -> Vec<Stale> {
        let upstream = context.flows.borrow().upstream_in_use().flatten();
        let is_suspended = context.guarding.has_suspended();
        let (view, seen) = (context.view(), context.seen.borrow());
        let Some(sql) = &seen.server.sql else { return Vec::new() };
        let local = Local {
            sql,
            upstream: upstream.as_ref().map(|source| source.member.as_str()),
            is_managed: seen.phase().serves() && !view.cluster.is_paused() && !is_suspended,
        };
        let others = view.facts.iter().filter(|(id, _)| **id != context.id);
        self.0.observe(clock::now(), local, others.map(|(_, it)| (it.heard_at, &*it.facts)))
    }
}

/// Terminates the process, unless it is new or has made progress. Returns true if there was one.
async fn close(context: &NodeContext, stale: &Stale) -> Result<bool, Problem> {
    let server = context.server()?;
    let ago = |ms: u64| format!("pg_catalog.clock_timestamp() - interval '{ms} ms'");
    // A receiver that is still connecting has had no message. Before PostgreSQL 19, it has no row in
    // pg_stat_wal_receiver; later versions show its start as the time of the last message.
    let candidates = match stale.end {
        End::Receiver => format!(
            "pg_catalog.pg_stat_activity LEFT JOIN pg_catalog.pg_stat_wal_receiver USING (pid) \
             WHERE backend_type = 'walreceiver' AND wait_event_type IS DISTINCT FROM 'IO' \
             AND (coalesce(status, 'connecting') = 'connecting' OR last_msg_receipt_time < {})",
            ago(IDLE_MS)
        ),
        End::Sender(flushed) => format!(
            "pg_catalog.pg_stat_replication \
             WHERE application_name = {} AND state <> 'backup' AND flush_lsn <= '{flushed}'",
            literal(&stale.member)
        ),
    };
    let started = clock::now();
    let session = server.session("Surus reconnect").await?;
    let restored = ago(stale.restored_ms + clock::now().saturating_sub(started));
    let query = format!("SELECT pid FROM {candidates} AND backend_start < {restored}");
    let Some(pid) = session.value(&query).await?.and_then(|pid| pid.parse().ok()) else {
        return Ok(false);
    };
    server.signal_child(pid, rustix::process::Signal::TERM).await.map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::Pause;
    use surus_pure::flow::node::State;
    use surus_pure::operation::Source;

    /// Returns a standby that does not stream, and has a report of the primary n2.
    fn stalled_standby(upstream: &str) -> FakeNode {
        let node = FakeNode::new("");
        node.follow(&Source { member: upstream.into(), ..Source::default() });
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
        let sql = Some(SqlFacts::default());
        node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql, ..Facts::default() });
        node
    }

    #[actix::test]
    async fn receiver_is_terminated_only_on_managed_standby_with_reachable_upstream() {
        let nodes = ["n2", "n3", "n2", "n2"].map(stalled_standby);
        nodes[2].update_view(|view| view.cluster.pause = Some(Pause::default()));
        nodes[3].context.seen.borrow_mut().node_state = Some(State::Promoting);
        let (mut checks, mut closed) = (<[ConnectionCheck; 4]>::default(), [0_usize; 4]);
        // An idle connection gets another 200 ms to deliver WAL.
        for delay_ms in [0, IDLE_MS, 250] {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            (0..4).for_each(|k: usize| closed[k] += checks[k].observe(&nodes[k].context).len());
        }
        assert_eq!(closed, [1, 0, 0, 0]);
    }
}
