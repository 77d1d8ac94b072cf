//! Passes the results of one probe to the health rule, and publishes the outage that it finds.
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::clock;
use surus_pure::cluster::facts::outage::{Component, Outage};
use surus_pure::cluster::failover::health::{Conditions, Evidence, Symptom};

/// Interval between checks on an outstanding response.
pub(super) const STEP: Duration = Duration::from_millis(250);
/// Interval between the rounds of a probe that has found a symptom.
pub(super) const REPEAT: Duration = Duration::from_secs(1);

/// The evidence of one probe.
#[derive(Default)]
pub(super) struct Detector {
    evidence: Evidence,
    /// The outage that this probe has published.
    outage: Option<Symptom>,
}

impl Detector {
    /// Waits for `response` and returns it. The wait counts as `symptom` whenever `is_blocked`
    /// returns true. The caller records the result.
    pub(super) async fn wait<T>(
        &mut self,
        context: &NodeContext,
        (symptom, is_blocked): (Symptom, impl Fn() -> bool),
        response: impl Future<Output = T>,
    ) -> T {
        let mut response = std::pin::pin!(response);
        loop {
            match tokio::time::timeout(STEP, response.as_mut()).await {
                Ok(response) => return response,
                Err(_) if is_blocked() => self.record(context, symptom, ""),
                Err(_) => {}
            }
        }
    }

    /// Records a symptom with the probe's error message, which may be empty.
    pub(super) fn record(&mut self, context: &NodeContext, symptom: Symptom, error: &str) {
        let outage = with_conditions(context, |it| self.evidence.observe(symptom, it));
        self.publish(context, outage, error);
    }

    /// Records that the probe has found no symptom.
    pub(super) fn clear(&mut self, context: &NodeContext) {
        self.evidence.clear();
        self.publish(context, None, "");
    }

    pub(super) fn has_symptom(&self) -> bool {
        self.evidence.has_symptom()
    }

    /// Reports a change to consensus at once, because the next poll of the server may hang.
    fn publish(&mut self, context: &NodeContext, outage: Option<Symptom>, error: &str) {
        let before = std::mem::replace(&mut self.outage, outage);
        if before == outage {
            return;
        }
        {
            let server = &mut context.seen.borrow_mut().server;
            if let Some(ended) = before.and_then(|it| server.outages.remove(&it)) {
                tracing::info!("this condition has ended: {}", ended.notice());
            }
            if let Some(symptom) = outage {
                let outage = Outage { symptom, error: error.to_owned() };
                tracing::error!("{}", outage.notice());
                server.outages.insert(symptom, outage);
            }
            let has = |component| server.outages.keys().any(|it| it.component() == component);
            let flags = (has(Component::Storage), has(Component::Server));
            (server.disk_hangs, server.postmaster_hangs) = flags;
        }
        context.send_report(0);
    }
}

/// Calls `evaluate` with the current state of this node.
pub(super) fn with_conditions<T>(
    context: &NodeContext,
    evaluate: impl FnOnce(&Conditions) -> T,
) -> T {
    let (view, dynamic, now) = (context.view(), context.dynamic(), clock::now());
    let armed = context.guarding.process.borrow().as_ref().and_then(|guard| guard.armed());
    evaluate(&Conditions::new(
        (now, armed.map(|(_, deadline)| deadline)),
        (context.id, &view.cluster, &dynamic),
        view.facts.values().map(|report| (report.heard_at, &*report.facts)),
    ))
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;
    use std::sync::Arc;

    use super::*;
    use crate::guard::Guard;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;

    fn reported(node: &FakeNode) -> (bool, bool, usize) {
        let facts = node.context.own_facts();
        (facts.disk_hangs, facts.postmaster_hangs, facts.remarks.len())
    }

    fn impatient_node() -> FakeNode {
        let node = FakeNode::new("");
        node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).ttl_ms = 0);
        node
    }

    #[actix::test]
    async fn each_probe_publishes_and_withdraws_its_own_outage() {
        let (node, mut detectors) = (impatient_node(), <[Detector; 3]>::default());
        let symptoms = [Symptom::DiskHangs, Symptom::LogHangs, Symptom::LoginFails];
        for _ in 0..2 {
            (0..3).for_each(|i| detectors[i].record(&node.context, symptoms[i], ""));
        }
        assert_eq!(node.context.seen.borrow().serial, 3, "only changes are reported");
        assert_eq!(reported(&node), (true, true, 3));
        let after_clearing = detectors.map(|mut detector| {
            detector.clear(&node.context);
            reported(&node)
        });
        assert_eq!(after_clearing, [(false, true, 2), (false, true, 1), (false, false, 0)]);
    }

    #[actix::test]
    async fn wait_counts_only_while_the_probe_is_blocked() {
        for is_blocked in [false, true] {
            let (node, mut detector) = (impatient_node(), Detector::default());
            let symptom = (Symptom::DiskHangs, || is_blocked);
            let waiting = detector.wait(&node.context, symptom, std::future::pending::<()>());
            assert!(tokio::time::timeout(2 * STEP, waiting).await.is_err());
            assert_eq!(reported(&node).0, is_blocked);
        }
    }

    #[actix::test]
    async fn rule_receives_the_deadline_of_the_guard() {
        let node = FakeNode::new("");
        *node.context.guarding.process.borrow_mut() = Some(Rc::new(Guard::without_process(3, 77)));
        assert_eq!(with_conditions(&node.context, |it| it.guard_deadline), Some(77));
    }

    #[actix::test]
    async fn rule_receives_the_lease_and_the_age_of_reports() {
        let node = FakeNode::new("");
        let has_outage = || with_conditions(&node.context, |it| it.leader_has_outage());
        node.receive_facts(Facts { raft_id: 2, disk_hangs: true, ..Facts::default() });
        assert!(!has_outage(), "there is no leader");
        node.lease(2);
        assert!(has_outage());
        node.expire_reports();
        assert!(!has_outage());
    }
}
