//! Polls `peer_cluster`, and keeps a returning site from starting a second primary. The rules are
//! in [`surus_pure::cluster::standby_cluster::peer`].
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::standby_cluster::remote_choice::{choose, unlisted};
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use surus_pure::cluster::standby_cluster::activity::Search;
use surus_pure::cluster::standby_cluster::peer::{demotion_command, suggests_unlisted_primary};
use surus_pure::config::StandbyCluster;
use surus_pure::problem::{Problem, problem};

/// The longest time by which an unreachable peer delays the start of a primary.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional time for finding a primary that the list of hosts lacks.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between polls while this member awaits a leader.
const INTERVAL: Duration = Duration::from_secs(2);
/// The number of intervals between the leader's polls.
const LEADER_INTERVALS: u32 = 5;

/// Polls the peer while this node is the leader or awaits one.
#[derive(Default)]
pub(crate) struct PeerMonitor {
    /// The number of rounds until the next poll.
    skipped: u32,
}

impl Task for PeerMonitor {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        observe_members(context);
        let (awaits_leader, view) = (context.seen.borrow().peer.awaits_leader(), context.view());
        let peer = context.seen.borrow().peer.watched(&view.cluster, view.lease.held);
        match peer {
            Some(_) if self.skipped > 0 && !awaits_leader => self.skipped -= 1,
            Some(peer) => {
                poll(context, &peer).await;
                self.skipped = if awaits_leader { 0 } else { LEADER_INTERVALS - 1 };
            }
            None => (context.seen.borrow_mut().peer.poll, self.skipped) = (None, 0),
        }
        Ok(())
    }
}

fn observe_members(context: &NodeContext) {
    let view = context.view();
    let reports = context.reports(&view);
    context.seen.borrow_mut().peer.observe(&view.cluster, view.own_id, reports.all());
}

/// Polls the peer and publishes the result.
async fn poll(context: &NodeContext, peer: &StandbyCluster) {
    let choice = choose(context, peer, POLL_TIMEOUT).await;
    let Some(choice) = choice.or_unknown("poll the other site") else { return };
    let (search, primary) = if suggests_unlisted_primary(&context.view().cluster, &choice.facts) {
        let known = context.seen.borrow().peer.unlisted.address().cloned();
        // The first search delays the start of a primary. Later ones also poll the known primary.
        let limit = if known.is_some() { 3 * SEARCH_TIMEOUT } else { SEARCH_TIMEOUT };
        let search = Box::pin(unlisted::search(context, peer, &choice.facts, known));
        tokio::time::timeout(limit, search).await.unwrap_or((Search::Failed, None))
    } else {
        (Search::Absent, None)
    };
    let (view, state) = (context.view(), &mut context.seen.borrow_mut().peer);
    state.unlisted.record(clock::now(), search);
    let previous = state.unlisted.address().and(state.poll.clone());
    let facts = primary.or(previous).unwrap_or(choice.facts);
    let writes = view.cluster.has_other_primary(&facts);
    if writes && !state.peer_writes(&view.cluster) {
        tracing::error!(
            "the other site, {}, accepts writes; to follow it, run {}",
            peer.address(),
            demotion_command(peer)
        );
    }
    if state.record(&view.cluster, facts) {
        context.wake.poll.notify_one();
    }
}

/// Checks that this node may start to accept writes.
///
/// # Errors
/// Returns an error if the other site has taken over, unless the operator has named this node.
pub(crate) async fn may_become_primary(context: &NodeContext) -> Result<(), Problem> {
    observe_members(context);
    let peer = context.seen.borrow().peer.to_ask_first(&context.view().cluster);
    let Some(peer) = peer else { return Ok(()) };
    if context.server()?.inspect().await?.running_as_primary {
        return Ok(());
    }
    poll(context, &peer).await;
    observe_members(context);
    if context.seen.borrow().peer.is_found_writable(&context.view().cluster) {
        return Err(problem!("the other site, {}, accepts writes (peer_cluster)", peer.address()));
    }
    Ok(())
}
