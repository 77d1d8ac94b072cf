//! Tracks the operator requests that may override the limits on data loss (P2).
//!
//! The requests are found among the entries that a node applies. Only a failover to a named member,
//! recorded while no lease was held or ending the wait for its holder, may grant the lease to a
//! member that lags too much. A switchover never may: either its candidate has received all WAL, or
//! the ordinary selection applies. The lag limit is also tracked entry by entry, because it may
//! change just before or after a grant.
use crate::engine::world::World;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::Consensus;
use surus_pure::consensus::event::ConsensusEvent;
use surus_pure::consensus::io::Output;

/// The epoch of the last grant that a node applied, whether that lease is still held, and the bytes
/// of WAL that the next leader may lack.
pub type LeaseState = (u64, bool, u64);

/// Returns the lease state before a batch of entries is applied.
pub fn lease_state(core: &Consensus) -> LeaseState {
    let cluster = core.cluster();
    (cluster.epoch, cluster.lease.is_some(), core.dynamic().maximum_lag_on_failover)
}

/// Records the operator requests among the entries that a node has just applied, and the lag limit
/// at each grant. The caller passes the lease state from before those entries.
pub fn record(world: &mut World, mut lease_state: LeaseState, outputs: &[Output]) {
    let applied = outputs.iter().filter_map(|output| match output {
        Output::Event(ConsensusEvent::Applied { command, .. }) => Some(&**command),
        _ => None,
    });
    for command in applied {
        if let Command::Release { epoch, hand_over_to: Some(to), carried_out: false, .. } = command
            && world.checks.requested_failovers.contains(&(*epoch, to.clone()))
            && world.checks.failovers.insert((*epoch, to.clone()))
        {
            unprotect_missing_commits(world, to);
        }
        match command {
            Command::Grant { epoch, .. } => {
                (lease_state.0, lease_state.1) = (*epoch, true);
                world.checks.lag_max = lease_state.2;
            }
            Command::PatchConfig { patch } => {
                lease_state.2 = patch["maximum_lag_on_failover"].as_u64().unwrap_or(lease_state.2);
            }
            Command::Release { epoch, shutdown: Some(_), .. } => {
                (lease_state.1, world.checks.lease_end.released_cleanly) = (false, *epoch);
            }
            Command::LeaseOver { .. }
            | Command::Release { .. }
            | Command::InitialiseFailed { .. } => lease_state.1 = false,
            Command::ReplaceLeader { epoch, candidate } => {
                world.checks.failovers.insert((*epoch, candidate.clone()));
            }
            Command::SetFailover { request } if request.leader.is_none() && !lease_state.1 => {
                let Some(to) = &request.candidate else { continue };
                world.checks.failovers.insert((lease_state.0, to.clone()));
                unprotect_missing_commits(world, to);
            }
            Command::SetFailover { request } if request.leader.is_none() => {
                let named = request.candidate.clone().map(|to| (lease_state.0, to));
                world.checks.requested_failovers.extend(named);
            }
            _ => {}
        }
    }
}

/// Withdraws protection from the commits that a member lacks when the operator chooses it while
/// there is no leader. This is repeated at the grant, for commits that a resuming host has
/// acknowledged in the meantime.
pub fn unprotect_missing_commits(world: &mut World, name: &str) {
    let named = world.hosts.iter().find(|host| host.name == name);
    let wal = named.and_then(|host| host.postgres.cluster()).map(|cluster| &cluster.wal);
    world.client.protect_only(|commit| wal.is_some_and(|wal| commit.is_in(wal)));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::plan::Plan;
    use surus_pure::cluster::state::{Decision, Purpose};

    /// A setting that changes just after a grant is often applied in the same batch.
    #[test]
    fn grant_is_checked_against_preceding_lag_limit() {
        let (reason, verdicts, at) = (String::new(), Vec::new(), String::new());
        let grant = Command::Grant {
            epoch: 4,
            holder: 100,
            ttl_ms: 3_000,
            purpose: Purpose::Lead,
            decision: Decision { epoch: 4, winner: None, reason, verdicts, at },
            timeline: 0,
            copy: None,
            config_version: None,
        };
        let lowered = Command::PatchConfig { patch: json!({"maximum_lag_on_failover": 960}) };
        let mut world = World::new(Plan::quiet(1, 3));
        let mut limit_after = |commands: [&Command; 2]| {
            let applied = |command: &Command| {
                let command = Box::new(command.clone());
                Output::Event(ConsensusEvent::Applied { index: 9, command })
            };
            record(&mut world, (3, false, 1_048_576), &commands.map(applied));
            world.checks.lag_max
        };
        assert_eq!(limit_after([&grant, &lowered]), 1_048_576);
        assert_eq!(limit_after([&lowered, &grant]), 960);
    }
}
