//! Polls `peer_cluster`, and keeps a returning site from starting a second primary. The rules are
//! in [`surus_pure::cluster::standby::peer`].
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::remote_choice::choose;
use crate::node::task::{Schedule, Scope, Task};
use surus_pure::cluster::facts::{Facts, Phase, RemoteFacts};
use surus_pure::cluster::standby::peer::demotion_command;
use surus_pure::config::StandbyCluster;
use surus_pure::problem::{Problem, problem};

/// The longest time by which an unreachable peer delays the start of a primary.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between polls while this daemon has seen no leader in service.
const INTERVAL: Duration = Duration::from_secs(2);
/// The number of intervals between the leader's polls.
const LEADER_INTERVALS: u32 = 5;

/// Polls the peer while this node is the leader or has seen none in service.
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
        let (is_returning, view) = (is_returning(context), context.view());
        match view.cluster.peer().filter(|_| is_returning || view.lease.held) {
            Some(_) if self.skipped > 0 => self.skipped -= 1,
            Some(peer) => {
                poll(context, &peer).await;
                self.skipped = if is_returning { 0 } else { LEADER_INTERVALS - 1 };
            }
            None => (context.seen.borrow_mut().peer.poll, self.skipped) = (None, 0),
        }
        Ok(())
    }
}

/// Returns true until this daemon has seen a primary or a standby leader of its own cluster.
pub(crate) fn is_returning(context: &NodeContext) -> bool {
    if !context.seen.borrow().peer.has_seen_leader {
        let view = context.view();
        let serves = |facts: &Facts| facts.is_writable() || facts.phase == Phase::LeadingStandby;
        let has_leader = context.reports(&view).all().any(serves);
        context.seen.borrow_mut().peer.has_seen_leader = has_leader;
    }
    !context.seen.borrow().peer.has_seen_leader
}

/// Polls the peer and publishes the result. Returns true if the peer accepts writes.
async fn poll(context: &NodeContext, peer: &StandbyCluster) -> bool {
    let Ok(choice) = choose(context, peer, POLL_TIMEOUT).await else { return false };
    let (view, state) = (context.view(), &mut context.seen.borrow_mut().peer);
    let writes = view.cluster.has_other_primary(&choice.facts);
    if writes && !state.poll.as_ref().is_some_and(|last| view.cluster.has_other_primary(last)) {
        tracing::error!(
            "the other site, {}, accepts writes; to follow it, run `{}`",
            peer.address(),
            demotion_command(peer)
        );
        state.writable_since.get_or_insert(view.cluster.epoch);
    }
    // The position is left out, so that the report of an idle cluster does not change.
    let facts = RemoteFacts { position: Default::default(), ..choice.facts };
    if state.poll.replace(facts.clone()) != Some(facts) {
        context.wake.poll.notify_one();
    }
    writes
}

/// Checks that this node may start to accept writes. The arbiter applies the same rule, but a lease
/// can outlast a power failure, and an election can precede the first poll.
///
/// # Errors
/// Returns an error if the other site has taken over, unless the operator has named this node.
pub(crate) async fn may_become_primary(context: &NodeContext) -> Result<(), Problem> {
    let peer = context.view().cluster.peer().filter(|_| is_returning(context));
    let Some(peer) = peer else { return Ok(()) };
    let since = context.seen.borrow().peer.writable_since;
    let is_named = since.is_some_and(|epoch| context.view().cluster.was_named_after(epoch));
    if is_named || context.server()?.inspect().await?.running_as_primary {
        return Ok(());
    }
    match poll(context, &peer).await {
        true => Err(problem!("the other site, {}, accepts writes (peer_cluster)", peer.address())),
        false => Ok(()),
    }
}
