//! Validates and checks the `expect` entries of a story.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use surus_pure::problem::{Problem, problem};

use super::count::Count;
use crate::check::liveness::second_site;
use crate::engine::world::World;
use crate::fault::flow_state::FlowState;
use crate::fault::{Members, Target};
use crate::inject::steps::includes;
use crate::model::host::Host;
use crate::model::remote_site::REMOTE;

/// The name of the other site in `upstreams`.
const OTHER_SITE: &str = "other_site";

/// The expectations at one point in time. Omitted fields are not checked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Expectation {
    /// `some`, `none`, a node such as `n1`, or `same` or `another` relative to the previous check.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<String>,
    /// Has the same values as `leader`.
    #[serde(skip_serializing_if = "Option::is_none")]
    standby_leader: Option<String>,
    /// The state of a flow on each listed member.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    states: BTreeMap<String, FlowState>,
    /// The timeline of the server that accepts writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    timeline: Option<u32>,
    /// The number of promotions so far, including the first start.
    #[serde(skip_serializing_if = "Option::is_none")]
    promotions: Option<u64>,
    /// The number of completed copies of a data directory so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    copies: Option<u64>,
    /// The number of lost acknowledged commits.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<Count>,
    #[serde(skip_serializing_if = "Option::is_none")]
    voters: Option<usize>,
    /// The number of replication slots on the server that accepts writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    slots: Option<usize>,
    /// How often logical slot consumers have started from scratch, including the first time.
    #[serde(skip_serializing_if = "Option::is_none")]
    consumer_begins: Option<u64>,
    /// Whether one member accepts writes and all other members stream from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    well: Option<bool>,
    /// Whether the cluster has a system identifier.
    #[serde(skip_serializing_if = "Option::is_none")]
    initialized: Option<bool>,
    /// The upstream of each listed standby, such as `{n0: n1}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    upstreams: BTreeMap<String, String>,
}

impl Expectation {
    /// Rejects a name that cannot occur in a cluster of `nodes` members.
    pub(super) fn validate(&self, nodes: usize) -> Result<(), Problem> {
        let validate = |key: &str, name: &str, keywords: &[&str]| {
            let mut names: Vec<String> = (0..nodes).map(|node| format!("n{node}")).collect();
            names.extend(keywords.iter().map(ToString::to_string));
            if names.iter().any(|known| known == name) {
                return Ok(());
            }
            Err(problem!("`{name}` is not valid in `{key}`; use one of {}", names.join(", ")))
        };
        for (key, wanted) in [("leader", &self.leader), ("standby_leader", &self.standby_leader)] {
            if let Some(name) = wanted {
                validate(key, name, &["some", "none", "same", "another"])?;
            }
        }
        for member in self.states.keys() {
            validate("states", member, &["leader", "arbiter", "any"])?;
        }
        for (standby, upstream) in &self.upstreams {
            validate("upstreams", standby, &[])?;
            validate("upstreams", current_name(upstream), &[OTHER_SITE, "none"])?;
        }
        Ok(())
    }

    /// `previous_leader` is the last leader that an earlier expectation has seen.
    pub(super) fn check(
        &self,
        world: &World,
        previous_leader: &mut Option<usize>,
    ) -> Result<(), Problem> {
        let primary = world.leader();
        let standby_leader = second_site::standby_leader(world);
        // Once a promotion is requested, only a primary meets the expectation of a leader.
        let is_standby_cluster = primary.is_none() && world.checks.only_follows();
        let leader = if is_standby_cluster { standby_leader } else { primary };
        if let Some(wanted) = &self.leader {
            // `none` means that no member accepts writes, also in a healthy standby cluster.
            let found = if wanted == "none" { primary } else { leader };
            check_role("leader", wanted, found, *previous_leader)?;
        }
        if let Some(wanted) = &self.standby_leader {
            check_role("standby leader", wanted, standby_leader, *previous_leader)?;
        }
        *previous_leader = leader.or(standby_leader).or(*previous_leader);
        self.check_numbers(world, leader.map(|at| &world.hosts[at]))?;
        for (member, wanted) in &self.states {
            check_state(world, member, *wanted)?;
        }
        for (standby, wanted) in &self.upstreams {
            let host = world.hosts.iter().find(|host| host.name == *standby);
            let server = host.and_then(|host| host.postgres.server.as_ref());
            let found = server.map(|it| it.upstream.map_or("none".into(), name_of));
            let found = found.as_deref().or(Some("no running server"));
            same(&format!("upstream of {standby}"), Some(current_name(wanted)), found)?;
        }
        let missing =
            if is_standby_cluster { second_site::missing(world) } else { world.missing() };
        match (self.well, missing) {
            (Some(true), Some(missing)) => Err(missing.into()),
            (Some(false), None) => Err("the cluster is unexpectedly healthy".into()),
            _ => Ok(()),
        }
    }

    fn check_numbers(&self, world: &World, leader: Option<&Host>) -> Result<(), Problem> {
        let cluster = leader.and_then(|host| host.postgres.cluster());
        let group = leader.and_then(|host| host.daemon.as_ref()?.core.group());
        same("timeline", self.timeline, cluster.map(|it| it.wal.timeline()))?;
        same("promotions", self.promotions, Some(world.checks.promotions))?;
        same("copies", self.copies, Some(world.checks.copies))?;
        let lost = world.checks.lost();
        if let Some(wanted) = self.lost.filter(|wanted| !wanted.admits(lost)) {
            return Err(problem!("commits lost: found {lost}, expected {wanted}"));
        }
        same("voters", self.voters, group.map(|group| group.voters().len()))?;
        same("slots", self.slots, cluster.map(|it| it.slots.all.len()))?;
        let begins = world.client.consumers.values().map(|consumer| consumer.begins).sum::<u64>();
        same("consumer starts", self.consumer_begins, Some(begins))?;
        same("initialized", self.initialized, Some(world.checks.identity.is_some()))
    }
}

fn name_of(node: usize) -> String {
    if node == REMOTE { OTHER_SITE.to_owned() } else { format!("n{node}") }
}

/// Surus 0.9.0 named the other site by its pseudo node number.
fn current_name(upstream: &str) -> &str {
    if upstream == format!("n{REMOTE}") { OTHER_SITE } else { upstream }
}

fn check_role(
    role: &str,
    wanted: &str,
    found: Option<usize>,
    previous: Option<usize>,
) -> Result<(), Problem> {
    let name = |node: Option<usize>| node.map_or("no node".into(), name_of);
    let holds = match wanted {
        "some" => found.is_some(),
        "none" => found.is_none(),
        "same" => found.is_some() && found == previous,
        "another" => found.is_some() && found != previous,
        node => name(found) == node,
    };
    if holds {
        return Ok(());
    }
    let (found, previous) = (name(found), name(previous));
    Err(problem!("the {role} is {found}, not {wanted} (previous check: {previous})"))
}

fn check_state(world: &World, member: &str, wanted: FlowState) -> Result<(), Problem> {
    let members = Members::try_from(member.to_owned())?;
    let mut found = Vec::new();
    for host in world.hosts.iter().filter(|host| includes(world, members, host.at)) {
        if is_in_state(host, wanted) {
            return Ok(());
        }
        let states: Vec<String> =
            running_states(host).iter().map(|(flow, state)| format!("{flow}.{state}")).collect();
        if states.is_empty() {
            found.push(format!("{} runs no flow", host.name));
        } else {
            found.push(format!("{} is in {}", host.name, states.join(", ")));
        }
    }
    if let (Members::One(role @ (Target::Holder | Target::Arbiter)), []) = (members, &found[..]) {
        found.push(format!("no member is {role}"));
    }
    Err(problem!("expected {wanted} on {members}, but {}", found.join("; ")))
}

/// A flow remains in its final state until it runs again, as a dump shows it.
fn is_in_state(host: &Host, wanted: FlowState) -> bool {
    if wanted.is_final() {
        let last = host.disk.journal.get(wanted.flow());
        return last.is_some_and(|entry| wanted.contains(entry.flow, &entry.to));
    }
    running_states(host).iter().any(|(flow, state)| wanted.contains(flow, state))
}

/// Returns each running flow of the host with its state.
fn running_states(host: &Host) -> Vec<(&'static str, &'static str)> {
    let Some(daemon) = &host.daemon else { return Vec::new() };
    let machines = daemon.all_flows().map(|flow| flow.frame.machine());
    let standby = daemon.standby.machine().filter(|machine| !machine.is_ended());
    machines.chain(standby).map(|machine| (machine.flow(), machine.state())).collect()
}

fn same<T: PartialEq + std::fmt::Display>(
    what: &str,
    wanted: Option<T>,
    found: Option<T>,
) -> Result<(), Problem> {
    match (wanted, found) {
        (Some(wanted), None) => Err(problem!("{what}: found none, expected {wanted}")),
        (Some(wanted), Some(found)) if found != wanted => {
            Err(problem!("{what}: found {found}, expected {wanted}"))
        }
        _ => Ok(()),
    }
}
