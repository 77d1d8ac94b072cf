//! Records which servers are down, and which of them a rolling restart has stopped.
use std::collections::{BTreeMap, BTreeSet};

use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::cluster::rollout::Stage;
use surus_pure::flow::node::State;

#[derive(Debug, Default)]
pub(crate) struct Stops {
    /// The node that has begun its turn during the current event.
    pub(super) begun: Option<usize>,
    /// The nodes that have begun a turn and have not been in service since.
    pub(super) in_turn: BTreeSet<usize>,
    /// The real time in ms since which each server has been down.
    pub(super) down_since: BTreeMap<usize, Millis>,
}

impl Stops {
    /// Records a transition of the node flow, before the operator's requests are cleared.
    pub(crate) fn node_moved(&mut self, host: &Host, (from, to): (State, State)) {
        let Some(daemon) = host.daemon.as_ref().filter(|_| from != to) else { return };
        let turn = daemon.core.cluster().rollout.as_ref().and_then(|it| it.turn.as_ref());
        let has_turn =
            turn.is_some_and(|it| it.member == host.raft_id && it.stage == Stage::Ordered);
        let restarts = to == State::Restarting && !daemon.requests.wants_restart();
        if has_turn && (restarts || to == State::SwitchingOver) {
            self.begun = Some(host.at);
        }
    }
}
