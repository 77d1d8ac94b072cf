//! Takes over data that existed before the cluster, by the rules in [`surus_pure::adoption`].
mod history;

use std::sync::Arc;

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use surus_pure::adoption::Plan;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::config::Dynamic;

pub(crate) use history::HistoryImport;

/// Reads the configuration of existing `data` while the cluster has none, and makes it effective.
/// It is read repeatedly, because the operator may have to supply it, but not during an attempt to
/// create the cluster.
pub(crate) async fn survey(context: &NodeContext, data: &DataDirectory, runs: bool) {
    let is_due = || context.view().cluster.config.is_none() && !context.is_bootstrapping();
    let (Ok(server), Ok(own)) = (context.server(), context.postgresql()) else { return };
    let mut plan = None;
    if is_due() && matches!(data, DataDirectory::Present { .. }) {
        let custom_conf = own.custom_conf.clone();
        let read = move || server.read_for_adoption(custom_conf.as_deref(), runs);
        let found = blocking(read).await.and_then(|found| found);
        plan = Some(Plan::new(&context.config(), &own, found.as_ref()));
    }
    if is_due() {
        set_plan(context, plan);
    }
}

fn set_plan(context: &NodeContext, plan: Option<Plan>) {
    if context.seen.borrow().adoption.plan == plan {
        return;
    }
    let before = context.seen.borrow().adoption.obstacle();
    context.seen.borrow_mut().adoption.plan = plan;
    let obstacle = context.seen.borrow().adoption.obstacle();
    if let Some(obstacle) = obstacle.filter(|now| Some(now) != before.as_ref()) {
        tracing::error!("cannot adopt the existing data: {obstacle}");
    }
    apply_first_config(context);
}

/// Makes the configuration with which this node would create the cluster effective. Precondition:
/// the cluster has no configuration.
pub(crate) fn apply_first_config(context: &NodeContext) {
    let is_cached = context.seen.borrow().adoption.plan.as_ref().is_some_and(|plan| plan.is_cached);
    let mut dynamic = Dynamic::from_value(context.first_config().as_ref());
    if is_cached && context.config().refuses_commands {
        dynamic.refuse_commands();
    }
    context.dynamic.send_replace(Arc::new(dynamic));
    context.wake.poll.notify_one();
    context.wake.cycle.notify_one();
}
