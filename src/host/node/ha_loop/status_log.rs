//! Logs the changes of this node's condition that no flow causes: the quorum, a lasting outage, long
//! waits and the start of streaming. Also selects the HA loop's status messages for the log.
use std::rc::Rc;

use tracing::Level;

use super::wait_log::WaitLog;
use crate::log::{self, PLANNED_OUTAGE_MS};
use crate::node::NodeContext;
use crate::node::standby::streaming_check;
use crate::operations::sync::NO_STANDBY_IN_STRICT_MODE;
use surus_pure::cluster::Millis;
use surus_pure::cluster::failover::previous::planned_outage;
use surus_pure::cluster::sync::waits_for_absent_standbys;
use surus_pure::flow::node::State;
use surus_pure::view::View;
use surus_pure::why::wait;

/// Logs changes for as long as the daemon runs.
pub(crate) async fn log_changes(context: Rc<NodeContext>) {
    let (mut view, mut local) = (context.view.clone(), context.local.subscribe());
    let mut logged = Logged::default();
    let mut wait_log = WaitLog::default();
    loop {
        let current = context.view();
        let outage = logged.outage(outage(&context, &current), current.now);
        let lines = [logged.quorum(&current), outage, logged.streaming(&context)];
        let waits = context.with_snapshot(|snapshot| {
            snapshot.facts().map(|own| wait::all(snapshot, own)).unwrap_or_default()
        });
        let wait_lines = wait_log.lines(waits, current.now);
        drop(current);
        for (level, text) in lines.into_iter().flatten().chain(wait_lines) {
            log::emit!(level, "{text}");
        }
        let changed = tokio::select! {
            changed = view.changed() => changed,
            changed = local.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Returns true if the status message contains more than the name of a transient state. These
/// messages include all that Patroni's tools parse.
pub(super) fn is_status_informative(context: &NodeContext) -> bool {
    let (view, seen) = (context.view(), context.seen.borrow());
    let cluster = &view.cluster;
    let exists = cluster.system_identifier().is_some();
    let abstains = cluster.leader().is_none() && context.config().tags.nofailover();
    match seen.node_state {
        None | Some(State::Leading | State::StandbyLeading) => true,
        _ if seen.creation.recovery.is_some() || context.flows.borrow().start_is_overdue() => true,
        _ if exists && abstains && seen.server.postmaster_alive => true,
        Some(State::Following) => {
            !view.raft.quorum || cluster.leader().is_some_and(|leader| leader != view.own_name)
        }
        Some(State::Deciding) => !exists || cluster.is_paused(),
        _ => false,
    }
}

/// Warns once if the tag `replicatefrom` names no member of the existing cluster.
pub(super) fn warn_unknown_upstream(context: &NodeContext) {
    let Some(name) = context.config().tags.replicatefrom() else { return };
    let view = context.view();
    if view.cluster.system_identifier().is_some() && view.cluster.member_named(&name).is_none() {
        context.warn_once(&format!(
            "tags.replicatefrom has no effect while the cluster has no member named {name}"
        ));
    }
}

/// Describes an outage that is normal for a moment during planned work.
fn outage(context: &NodeContext, view: &View) -> Option<String> {
    let seen = context.seen.borrow();
    let primary = seen.server.sql.as_ref().filter(|sql| !sql.in_recovery);
    let is_unconfirmed = seen.server.failures.confirmations.have_stopped;
    match primary.is_some_and(|sql| is_unconfirmed || waits_for_absent_standbys(sql)) {
        true if context.dynamic().synchronous_mode_strict => Some(NO_STANDBY_IN_STRICT_MODE.into()),
        true => Some("commits are waiting, because no synchronous standby is connected".into()),
        false => planned_outage(&view.cluster),
    }
}

type Line = Option<(Level, String)>;

/// The condition that the log has last reported.
#[derive(Default)]
struct Logged {
    /// The time of the last contact with a majority, while the quorum is lost.
    quorum_lost_at: Option<Millis>,
    /// The upstream and the timeline, while this node is streaming.
    stream: Option<(String, u32)>,
    /// The start of a planned outage, and whether it has been reported as too long.
    outage: Option<(Millis, bool)>,
}

impl Logged {
    /// Warns once if the planned outage with this `description` lasts too long.
    fn outage(&mut self, description: Option<String>, now: Millis) -> Line {
        let Some(description) = description else {
            self.outage = None;
            return None;
        };
        let (since, is_reported) = self.outage.get_or_insert((now, false));
        let is_due = now >= *since + PLANNED_OUTAGE_MS && !std::mem::replace(is_reported, true);
        is_due.then_some((Level::WARN, description))
    }

    fn quorum(&mut self, view: &View) -> Line {
        let raft = &view.raft;
        let text = match self.quorum_lost_at {
            None if !raft.quorum && raft.quorum_at != 0 => {
                self.quorum_lost_at = Some(raft.quorum_at);
                let gone = raft.peers.iter().filter(|peer| !peer.connected);
                let names = gone.map(|peer| peer.name.as_str()).collect::<Vec<_>>().join(", ");
                let detail =
                    if names.is_empty() { names } else { format!(" (not connected to {names})") };
                format!(
                    "lost quorum: no majority of the {} voters has responded for {} s{detail}",
                    raft.voters.len(),
                    view.now.saturating_sub(raft.quorum_at) / 1000
                )
            }
            Some(since) if raft.quorum => {
                self.quorum_lost_at = None;
                format!("regained quorum after {} s", view.now.saturating_sub(since) / 1000)
            }
            _ => return None,
        };
        Some((Level::WARN, text))
    }

    fn streaming(&mut self, context: &NodeContext) -> Line {
        if !streaming_check::streams(context) {
            self.stream = None;
            return None;
        }
        let upstream = context.flows.borrow().upstream_in_use().flatten()?.member;
        let timeline = context.seen.borrow().server.sql.as_ref()?.timeline;
        let text = format!("streaming from {upstream} on timeline {timeline}");
        let stream = Some((upstream, timeline));
        (std::mem::replace(&mut self.stream, stream.clone()) != stream)
            .then_some((Level::INFO, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;

    #[test]
    fn quorum_is_logged_when_lost_and_regained() {
        let (mut logged, mut view) = (Logged::default(), View { now: 9000, ..View::default() });
        assert_eq!(logged.quorum(&view), None, "a starting node has not lost a quorum");
        (view.raft.quorum_at, view.raft.voters) = (4000, vec![1, 2, 3]);
        let lost = "lost quorum: no majority of the 3 voters has responded for 5 s";
        assert_eq!(logged.quorum(&view), Some((Level::WARN, lost.into())));
        assert_eq!(logged.quorum(&view), None);
        (view.raft.quorum, view.now) = (true, 24_000);
        assert_eq!(logged.quorum(&view), Some((Level::WARN, "regained quorum after 20 s".into())));
        assert_eq!(logged.quorum(&view), None);
    }

    #[test]
    fn planned_outage_is_a_warning_once_if_it_lasts() {
        let mut logged = Logged::default();
        let mut warns = |is_out: bool, now| logged.outage(is_out.then(String::new), now).is_some();
        assert!(!warns(true, 0) && !warns(false, 1000) && !warns(true, 15_000));
        assert!(warns(true, 30_000) && !warns(true, 60_000));
    }

    /// Directly after a promotion, this is the only warning that an alert can match.
    #[actix::test]
    async fn lasting_wait_in_strict_mode_has_message_of_patroni() {
        let node = FakeNode::new("");
        node.set_sql_facts(SqlFacts {
            synchronous_standby_names: "n2".into(),
            ..SqlFacts::default()
        });
        for is_strict in [false, true] {
            node.configure(&serde_json::json!({"synchronous_mode_strict": is_strict}));
            let text = outage(&node.context, &node.context.view()).expect("commits wait");
            assert_eq!(text.starts_with("No active replication connections"), is_strict, "{text}");
        }
    }

    #[actix::test]
    async fn status_of_transient_state_is_not_logged() {
        let node = FakeNode::new("");
        let is_logged = |state| {
            node.context.seen.borrow_mut().node_state = Some(state);
            is_status_informative(&node.context)
        };
        assert!(is_logged(State::Leading) && !is_logged(State::WaitingToRetry));
    }
}
