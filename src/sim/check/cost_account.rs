//! Counts the work that the nodes do while a fault lasts, for the check of P12.
use std::collections::BTreeMap;

use surus_pure::cluster::Millis;
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::machine::Machine;
use surus_pure::machine::any::AnyMachine;

/// The costs since the last injected event.
#[derive(Debug, Default)]
pub(crate) struct Costs {
    pub(super) injected_at: Millis,
    pub(super) window: Option<Window>,
}

/// The work that one state of a flow does on one node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) node: usize,
    pub(super) flow: &'static str,
    pub(super) state: &'static str,
    /// The method and the source of a replica build, which tries each of them in one attempt.
    pub(super) choice: (usize, usize),
}

#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) began_at: Millis,
    pub(super) operations: BTreeMap<Step, u64>,
    /// The journal records, by node.
    pub(super) records: BTreeMap<usize, u64>,
    pub(super) has_outage: bool,
    /// Whether that outage was one of a primary that lacked a required standby.
    pub(super) has_blocked_commits: bool,
    pub(super) at_start: Totals,
}

/// The quantities that only grow.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) entries: u64,
    /// The number of reserved timeline IDs that no promotion has used.
    pub(super) unused_timelines: u64,
    /// The length of the longest list in the replicated state and in each node's last records.
    pub(super) longest_lists: BTreeMap<String, usize>,
}

impl Costs {
    /// Restarts the measurement, because a new fault or request justifies new work.
    pub(crate) fn restart(&mut self, now: Millis) {
        *self = Costs { injected_at: now, window: None };
    }

    pub(crate) fn count_operation(&mut self, node: usize, machine: &dyn AnyMachine) {
        let Some(window) = &mut self.window else { return };
        let build = machine.as_any().downcast_ref::<Machine<ReplicaBuild>>();
        let choice = build.map_or((0, 0), |it| (it.knowledge().method, it.knowledge().source_at));
        let step = Step { node, flow: machine.flow(), state: machine.state(), choice };
        *window.operations.entry(step).or_default() += 1;
    }

    pub(crate) fn count_record(&mut self, node: usize) {
        if let Some(window) = &mut self.window {
            *window.records.entry(node).or_default() += 1;
        }
    }
}
