//! Polls the other sites, and keeps a returning site from starting a second primary. The rules are
//! in [`surus_pure::cluster::standby_cluster::peer`].
use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::standby_cluster::peer_exchange::{announce, announcements, store, survey};
use crate::node::standby_cluster::remote_choice::{choose, unlisted};
use crate::node::task::{Schedule, Scope, Task};
use crate::os::clock;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::standby_cluster::activity::Search;
use surus_pure::cluster::standby_cluster::peer::{
    PeerState, demotion_command, suggests_unlisted_primary,
};
use surus_pure::cluster::standby_cluster::survey::Survey;
use surus_pure::config::StandbyCluster;
use surus_pure::problem::Problem;

/// The longest time by which an unreachable peer delays the start of a primary.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The additional time for finding a primary that the list of hosts lacks.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between polls while this member awaits a leader.
const INTERVAL: Duration = Duration::from_secs(2);
/// The number of intervals between the leader's polls.
const LEADER_INTERVALS: u32 = 5;
/// The delays after finding a source without a record, which logs an error for each attempt, and
/// after a failed announcement.
const RETRY: Limits = Limits { first_ms: 10_000, longest_ms: 300_000 };

/// Polls the other sites while this node is the leader or awaits one.
#[derive(Default)]
pub(crate) struct PeerMonitor {
    /// The number of rounds until the next poll.
    skipped: u32,
    without_record: Backoff,
    announcement: Backoff,
}

impl Task for PeerMonitor {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        observe_members(context);
        let announced = announcements(context);
        self.skipped = if announced.is_empty() { self.skipped } else { 0 };
        store(context, announced).await;
        publish(context);
        let view = context.view();
        let (cluster, holds_lease) = (&view.cluster, view.lease.held);
        state(context).discard_unwatched(cluster, holds_lease);
        let peer = state(context).watched(cluster, holds_lease);
        let surveys = state(context).surveys(cluster, holds_lease);
        let is_returning = state(context).awaits_leader() && cluster.standby.is_none();
        if is_returning || peer.is_none() && !surveys {
            self.skipped = 0;
        } else if self.skipped > 0 {
            self.skipped -= 1;
            return Ok(());
        } else {
            self.skipped = LEADER_INTERVALS - 1;
        }
        let is_due = self.without_record.is_due(clock::now(), context.backoff_conditions());
        let surveys = surveys && (is_due || !cluster.known_peers().is_empty());
        match poll_all(context, peer, surveys).await {
            Some(survey) => self.conclude(context, &survey).await,
            None => Ok(()),
        }
    }
}

impl PeerMonitor {
    /// Stores what `survey` has found, and announces this site to a source that does not know it.
    async fn conclude(&mut self, context: &NodeContext, survey: &Survey) -> Result<(), Problem> {
        match survey.finds_no_record() {
            true => self.without_record.record_failure(clock::now(), RETRY, 0),
            false => self.without_record.record_success(),
        }
        let changes = survey.changes(&context.view().cluster);
        store(context, changes).await;
        publish(context);
        if !self.announcement.is_due(clock::now(), context.backoff_conditions()) {
            return Ok(());
        }
        let result = announce(context, survey).await;
        self.announcement.record(clock::now(), RETRY, &result);
        result
    }
}

fn state(context: &NodeContext) -> RefMut<'_, PeerState> {
    RefMut::map(context.seen.borrow_mut(), |seen| &mut seen.peer)
}

/// Has housekeeping write this cluster's record if it has changed.
fn publish(context: &NodeContext) {
    if context.server().is_ok() && context.is_site_record_outdated() {
        context.wake.housekeeping.set(true);
        context.wake.cycle.notify_one();
    }
}

/// Polls `peer`, and meanwhile reads the records if this node `surveys`.
async fn poll_all(
    context: &NodeContext,
    peer: Option<StandbyCluster>,
    surveys: bool,
) -> Option<Survey> {
    let named = async {
        if let Some(peer) = &peer {
            poll(context, peer).await;
        }
    };
    let records = async {
        if !surveys || context.server().is_err() {
            return None;
        }
        let survey = survey(context, POLL_TIMEOUT).await;
        if state(context).record_survey(&context.view().cluster, &survey) {
            context.wake.poll.notify_one();
        }
        Some(survey)
    };
    tokio::join!(Box::pin(named), Box::pin(records)).1
}

fn observe_members(context: &NodeContext) {
    let view = context.view();
    let reports = context.reports(&view);
    state(context).observe(&view.cluster, view.own_id, reports.all());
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
    let (view, mut state) = (context.view(), state(context));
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
    let view = context.view();
    let peer = state(context).to_ask_first(&view.cluster);
    let surveys = state(context).surveys_first(&view.cluster);
    let is_free = peer.is_none() && !surveys && state(context).check_start(&view.cluster).is_ok();
    if is_free || context.server()?.inspect().await?.running_as_primary {
        return Ok(());
    }
    poll_all(context, peer, surveys).await;
    observe_members(context);
    state(context).check_start(&context.view().cluster)
}
