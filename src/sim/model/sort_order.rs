//! The order in which each host sorts text, for one collation that the cluster always uses.
use super::host::Host;
use crate::fault::Fault;
use crate::plan::Plan;
use surus_pure::cluster::sort_order::{Order, OrderReport};

const COLLATION: &str = "en_US.UTF-8 (libc, UTF8)";

/// Returns what the daemon measures on a server that responds. In a plan without a change of the
/// order, the cluster uses only the locale `C`, so that its Raft log has no entry for the order.
pub(crate) fn report(host: &Host, plan: &Plan) -> Option<OrderReport> {
    if let Some(dumped) = host.impairments.sort_order.as_deref() {
        return Some(dumped.clone());
    }
    let is_change = |(_, fault): &(_, Fault)| matches!(fault, Fault::UpgradeLibrary { .. });
    plan.faults.iter().any(is_change).then(|| {
        let order = Order { database: "postgres".into(), hash: host.library.to_string() };
        OrderReport { own: [(COLLATION.into(), order)].into(), ..OrderReport::default() }
    })
}
