//! Injects the faults and requests that concern a whole site of this cluster.
use super::{inject_machine, operator};
use crate::check::safety::site_loss;
use crate::driver::consensus::propose;
use crate::engine::world::World;
use crate::fault::{Fault, Target};
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::FailoverRequest;
use surus_pure::cluster::state::command::Command;

/// Cuts the power of all hosts in the site of node `at`. A node without a site fails alone.
pub(super) fn lose(world: &mut World, at: usize, ms: Millis) {
    let site = world.hosts[at].member.site().map(str::to_owned);
    let finding = site.as_deref().and_then(|site| site_loss::loses_commit(world, site));
    world.checks.record("P2", finding);
    for node in 0..world.hosts.len() {
        if node == at || site.is_some() && world.hosts[node].member.site() == site.as_deref() {
            inject_machine(world, Fault::PowerCut { target: Target::Node(node), ms });
        }
    }
}

/// Requests a switchover to the site of node `at`, or to any member if that node has no site.
pub(super) fn switch_to(world: &mut World, at: usize) {
    let site = world.hosts[at].member.site().map(str::to_owned);
    let Some((holder, site)) = world.holder().zip(site) else {
        return operator::request_switchover(world);
    };
    let leader = Some(world.hosts[holder].name.clone());
    let request = FailoverRequest { leader, ..FailoverRequest::default() };
    propose(world, holder, Command::SwitchToSite { request, site });
}
