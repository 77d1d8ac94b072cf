//! Determines whether this node has left the timeline of its lease unused, so that the next grant
//! may reserve the same ID.
//!
//! Only the daemon run that took the lease can know this. After a restart, an earlier run may have
//! asked PostgreSQL to promote. The statement travels in the release, after which the holder never
//! relies on that lease again.
use crate::cluster::failover::cause::with_unused_timeline;
use crate::cluster::state::command::Command;
use crate::flow::cutover::Cutover;
use crate::flow::node::{self, Node};
use crate::flow::promote::{self, Promote};
use crate::machine::Machine;
use crate::machine::any::AnyMachine;

/// What the flows of one daemon run have done under this node's last lease.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnusedLease {
    /// The epoch of the last lease that the `node` flow took. It is `None` until the flow has
    /// followed or led, because a flow that has lost its journal may already hold a lease.
    taken: Option<u64>,
    /// The epoch of the lease that this run has taken, until PostgreSQL may have been promoted.
    unused: Option<u64>,
}

impl UnusedLease {
    /// Records the state of a flow. Call this after every step.
    pub fn observe(&mut self, machine: &dyn AnyMachine) {
        let machine = machine.as_any();
        if let Some(node) = machine.downcast_ref::<Machine<Node>>() {
            self.observe_node(node.state(), node.knowledge());
        } else if let Some(promotion) = machine.downcast_ref::<Machine<Promote>>() {
            self.observe_promotion(promotion.state());
        } else if machine.is::<Machine<Cutover>>() {
            // The `node` flow does not know which leases this flow takes.
            *self = UnusedLease::default();
        }
    }

    fn observe_node(&mut self, state: node::State, node: &Node) {
        use node::State::{FailingOver, Promoting, ReleasingLease, ReturningLease, Withdrawing};
        if self.taken.is_some_and(|taken| taken < node.epoch) {
            self.unused = Some(node.epoch);
        }
        if !matches!(state, Promoting | Withdrawing | ReturningLease | ReleasingLease | FailingOver)
        {
            self.unused = None;
        }
        if node.epoch > 0 || node.upstream.is_some() {
            self.taken = Some(node.epoch);
        }
    }

    fn observe_promotion(&mut self, state: promote::State) {
        use promote::State::{Arming, Declined, Failed, Preparing, Readying, Starting};
        if !matches!(state, Arming | Preparing | Readying | Starting | Declined | Failed) {
            self.unused = None;
        }
    }

    /// Adds the statement to `command` if it releases a lease whose timeline is unused.
    pub fn declare(&self, command: &mut Command) {
        if let Command::Release { epoch, reason, .. } = command
            && self.unused == Some(*epoch)
        {
            *reason = with_unused_timeline(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::failover::cause::has_unused_timeline;
    use crate::machine::{Flow, Record};
    use crate::operation::Source;

    fn observe_in<F: Flow>(lease: &mut UnusedLease, state: &str, knowledge: F)
    where
        Machine<F>: AnyMachine,
    {
        let record = Record { to: state.into(), ..Machine::start(knowledge).1.record };
        lease.observe(&Machine::resume(record).0);
    }

    /// Returns true if a daemon run declares lease 5 unused. The run begins with the knowledge
    /// `first`. A step is a state of the `node` flow under that lease, or `promote.STATE`.
    fn is_declared(first: Node, steps: &[&str]) -> bool {
        let mut lease = UnusedLease::default();
        observe_in(&mut lease, "following", first);
        let promotion = Promote {
            epoch: 5,
            node: String::new(),
            pre_promote: true,
            start_needed: false,
            set_aside: 2,
            timeline: 0,
            way: Vec::new(),
        };
        for step in steps {
            match step.strip_prefix("promote.") {
                Some(state) => observe_in(&mut lease, state, promotion.clone()),
                None => observe_in(&mut lease, step, Node { epoch: 5, ..Node::default() }),
            }
        }
        let mut release = Command::Release {
            epoch: 5,
            reason: String::new(),
            shutdown: None,
            hand_over_to: None,
            carried_out: false,
        };
        lease.declare(&mut release);
        matches!(release, Command::Release { reason, .. } if has_unused_timeline(&reason))
    }

    const DECLINED: [&str; 4] =
        ["promoting", "promote.preparing", "withdrawing", "returning_lease"];

    #[test]
    fn lease_is_unused_until_postgres_is_asked_to_promote() {
        let replica = || Node { upstream: Some(Source::default()), ..Node::default() };
        assert!(is_declared(replica(), &DECLINED));
        assert!(is_declared(replica(), &["promoting", "promote.arming", "releasing_lease"]));
        assert!(!is_declared(replica(), &["promoting", "promote.promoting", "releasing_lease"]));
        for earlier in ["promote.promoting", "leading", "recovering"] {
            let steps = [&["promoting", earlier][..], &DECLINED].concat();
            assert!(!is_declared(replica(), &steps), "{earlier} precedes the declined attempt");
        }
    }

    #[test]
    fn lease_that_an_earlier_run_may_have_used_is_not_declared() {
        assert!(is_declared(Node { epoch: 4, ..Node::default() }, &DECLINED));
        assert!(!is_declared(Node { epoch: 5, ..Node::default() }, &DECLINED), "it was resumed");
        assert!(!is_declared(Node::default(), &DECLINED), "the journal may have been lost");
    }
}
