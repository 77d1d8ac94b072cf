//! Applies commands to the replicated state. Application is total and deterministic, and each
//! command checks its preconditions.
use serde_json::Value;

use super::command::{Command, Outcome};
use super::config_patch::merge;
use super::lease_end::LeaseEnd;
use super::{
    ClusterState, DECISIONS_MAX, Decision, HistoryRow, Initialize, InitializeFailure, Lease,
    Purpose, Status,
};
use crate::cluster::RaftId;
use crate::cluster::cutover::Step;
use crate::cluster::state::rollout::Change;
use crate::config::{HISTORY_MAX, SafeDefaults, SynchronousMode};
use crate::postgres::slot::names_collide;
use crate::postgres::wal::timeline_history::Switch;

mod lease;
mod rollout;

const OUTDATED_GRANT: &str = "the configuration has changed since the candidates were evaluated";
const OBSOLETE_EXPIRY: &str =
    "the cluster is paused, or has been paused since the lease was found to be expired";

impl ClusterState {
    /// Applies one command that was committed at `index`.
    pub fn apply(&mut self, index: u64, command: Command) -> Outcome {
        self.applied = index;
        self.apply_command(index, command)
    }

    /// Applies a command if the member `origin` may propose it. Facts that only the lease holder
    /// knows are accepted only from the holder, and a member's description only from that member
    /// (SEC-9).
    pub fn apply_of(&mut self, origin: RaftId, index: u64, command: Command) -> Outcome {
        if self.may_propose(origin, &command) {
            return self.apply(index, command);
        }
        self.applied = index;
        Outcome::refused(format!("{origin:016x} is not authorized to propose this command"))
    }

    fn apply_command(&mut self, index: u64, command: Command) -> Outcome {
        match command {
            Command::SetMember { id, member } => self.set_member(id, member),
            Command::RemoveMember { id, even_if_alive } => self.remove_member(id, even_if_alive),
            Command::KeepMember { id, reason } => self.keep_member(id, reason),
            Command::SetVote { id, vote } => self.set_vote(id, vote),
            Command::IssueToken { token } => self.issue_token(token),
            Command::RevokeToken { key } => self.revoke_token(key),
            Command::Grant { config_version: Some(version), .. }
                if self.config.is_some() && version != self.config_version =>
            {
                Outcome::refused(OUTDATED_GRANT)
            }
            Command::Grant { epoch, holder, ttl_ms, purpose, decision, timeline, copy, .. } => {
                self.timeline = self.timeline.max(timeline);
                let lease = Lease::new(holder, epoch, ttl_ms, purpose);
                self.grant(index, lease, decision, (copy, timeline))
            }
            Command::LeaseOver { epoch, judged_at, .. }
                if self.is_expiry_obsolete(epoch, judged_at) =>
            {
                Outcome::refused(OBSOLETE_EXPIRY)
            }
            Command::LeaseOver { epoch, last, .. } => self.end_lease(epoch, last),
            Command::EndPause { epoch, resumed } => self.end_pause(epoch, resumed),
            Command::LeaderIsDown { epoch } => self.leader_is_down(epoch),
            Command::ReplaceLeader { epoch, candidate } => self.replace_leader(epoch, candidate),
            Command::Release { epoch, shutdown, hand_over_to, carried_out, .. } => {
                self.release(epoch, shutdown, (hand_over_to, carried_out))
            }
            Command::Retime { epoch, ttl_ms, expected } => self.retime(epoch, ttl_ms, expected),
            Command::Initialised { epoch, system_identifier, config, defaults, copy } => {
                self.initialised(index, epoch, (system_identifier, copy), (config, defaults))
            }
            Command::InitialiseFailed { epoch, node, reason, at } => {
                self.initialise_failed(epoch, node, reason, at)
            }
            Command::NobodyEligible { decision } => self.nobody_eligible(decision),
            Command::SetConfig { value, expected } => self.set_config(index, value, expected),
            Command::PatchConfig { patch } => self.patch_config(index, patch),
            Command::SetDefaults { defaults } => self.set_defaults(index, defaults),
            Command::SetSortOrder { epoch, order } => self.set_sort_order(epoch, order),
            Command::SetFailover { request } => self.set_failover(request),
            Command::SwitchToSite { request, site } => self.switch_to_site(request, site),
            Command::SetDrainedSwitchover { request, site } => {
                self.set_drained_switchover(request, site)
            }
            Command::ClearFailover { expected } => self.clear_failover(expected),
            Command::SetSync { epoch, sync, expected } => {
                self.set_sync(index, epoch, sync, expected)
            }
            Command::SetFailsafe { epoch, members, named_by, expected } => {
                let named = members.map(|members| (members, named_by));
                self.set_failsafe(index, epoch, named, expected)
            }
            Command::AddHistory { row, timeline, way } => self.add_history(row, timeline, &way),
            Command::NotePhases { change } => self.record_phases(change),
            Command::NoteLoss { loss } => self.record_loss(loss),
            Command::NoteEvent { event } => self.record_event(event),
            Command::NoteDeadVoter { id, silent_s } => self.record_dead_voter(id, silent_s),
            Command::DateEvents { at } => self.date_events(&at),
            Command::Rollout { change } => self.change_rollout(index, change),
            Command::PromoteCluster { order } => self.promote_cluster(index, order),
            Command::LeaveStandby { epoch, timeline, config_version } => {
                self.leave_standby((index, epoch), timeline, config_version)
            }
            Command::Demoted { epoch, shutdown } => self.demoted(epoch, shutdown),
            Command::Peers(change) => self.change_peers(change),
            Command::Cutover(change) => self.change_cutover(index, change),
            Command::EndLease { command, end } => self.end_recorded_lease(index, *command, end),
        }
    }

    fn end_recorded_lease(&mut self, index: u64, command: Command, end: LeaseEnd) -> Outcome {
        let outcome = match command {
            Command::LeaseOver { epoch, .. } | Command::Release { epoch, .. }
                if epoch == end.epoch =>
            {
                self.apply(index, command)
            }
            _ => Outcome::refused("the command does not end the lease that its record describes"),
        };
        if outcome == Outcome::Done {
            self.lease_end = Some(end.into());
        }
        outcome
    }

    fn nobody_eligible(&mut self, decision: Decision) -> Outcome {
        self.record_decision(decision);
        Outcome::Done
    }

    fn may_propose_cutover(&self, origin: RaftId, step: &Step) -> bool {
        match step {
            Step::Switch { epoch: Some(_), .. } => {
                self.lease.as_ref().is_none_or(|lease| lease.holder == origin)
            }
            Step::Refreshed { member } => self.name_of(origin) == Some(member),
            _ => true,
        }
    }

    fn may_propose(&self, origin: RaftId, command: &Command) -> bool {
        match command {
            Command::SetMember { id, .. } => *id == origin,
            Command::Cutover(change) => self.may_propose_cutover(origin, &change.step),
            Command::EndLease { command, .. } => self.may_propose(origin, command),
            Command::NoteEvent { event } => {
                let contacted_member =
                    event.operator.as_ref().map(|operator| operator.member.as_str());
                contacted_member.is_some() && contacted_member == self.name_of(origin)
            }
            Command::NoteLoss { loss } => {
                let of = loss.found.as_ref().map(|found| found.member.as_str());
                of.is_some() && of == self.name_of(origin)
            }
            Command::Release { epoch, .. }
            | Command::Retime { epoch, .. }
            | Command::EndPause { epoch, .. }
            | Command::Initialised { epoch, .. }
            | Command::InitialiseFailed { epoch, .. }
            | Command::SetSync { epoch, .. }
            | Command::SetFailsafe { epoch, .. }
            | Command::Rollout { change: Change::Step { epoch, .. } }
            | Command::LeaveStandby { epoch, .. }
            | Command::Demoted { epoch, .. } => {
                let other = |lease: &Lease| lease.epoch == *epoch && lease.holder != origin;
                !self.lease.as_ref().is_some_and(other)
            }
            _ => true,
        }
    }

    pub(crate) fn with_lease(&mut self, epoch: u64, change: impl FnOnce(&mut Self)) -> Outcome {
        match &self.lease {
            Some(lease) if lease.epoch == epoch => {
                change(self);
                Outcome::Done
            }
            Some(lease) => Outcome::refused(format!(
                "the current lease has epoch {}, not {epoch}",
                lease.epoch
            )),
            None => Outcome::refused(format!("the lease of epoch {epoch} has ended")),
        }
    }

    fn set_member(&mut self, id: RaftId, member: super::Member) -> Outcome {
        let Some(known) = self.members.get(&id) else {
            return Outcome::refused(format!("{id:016x} is not a member"));
        };
        // A node that returns after losing its state has already been admitted under its name. A
        // member that later renames itself to an existing name would impersonate that member.
        // Versions without node keys do not enforce this rule.
        let is_renamed = self.has_keys() && known.name != member.name;
        // A key can be replaced but not removed, because any node could then claim this identity.
        let member = super::Member { key: member.key.or(known.key), ..member };
        let conflicting = self.members.iter().find(|(other, known)| {
            **other != id
                && (is_renamed || known.raft_addr != member.raft_addr)
                && names_collide(&known.name, &member.name)
        });
        if let Some((_, known)) = conflicting {
            return Outcome::refused(format!(
                "PostgreSQL cannot distinguish {} from the member {}",
                member.name, known.name
            ));
        }
        self.members.insert(id, member);
        Outcome::Done
    }

    fn set_sync(
        &mut self,
        index: u64,
        epoch: u64,
        sync: Option<super::Sync>,
        expected: Option<u64>,
    ) -> Outcome {
        if expected.is_some_and(|version| version != self.sync_version) {
            return Outcome::refused("the synchronous set was changed concurrently");
        }
        let is_being_removed = |name: &String| self.removing.values().any(|other| other == name);
        if let Some(name) = sync.iter().flat_map(|s| &s.sync_standby).find(|n| is_being_removed(n))
        {
            return Outcome::refused(format!("{name} is being removed"));
        }
        self.with_lease(epoch, |s| (s.sync, s.sync_version) = (sync, index))
    }

    fn initialised(
        &mut self,
        index: u64,
        epoch: u64,
        (sysid, copy): (String, super::CopyId),
        (config, defaults): (Value, Option<SafeDefaults>),
    ) -> Outcome {
        if self.initialize == (Initialize::Done { system_identifier: sysid.clone() }) {
            // A node that crashed before it received the outcome has proposed this again.
            return self.with_lease(epoch, |_| {});
        }
        if self.initialize != Initialize::Absent {
            return Outcome::refused("the cluster already exists");
        }
        self.with_lease(epoch, |s| {
            (s.config, s.safe_defaults) = (Some(config), defaults);
            s.config_version = index;
            // Do this before setting the system identifier, because a cluster that is created as a
            // standby was never a primary cluster.
            s.update_standby();
            s.initialize = Initialize::Done { system_identifier: sysid };
            s.initialize_failure = None;
            // An earlier bootstrap's WAL is not part of this cluster, whatever its timeline.
            s.timelines.clear();
            s.status = Status::default();
            if let Some(lease) = &mut s.lease {
                lease.purpose = Purpose::Lead;
            }
            s.record_lowest_ttl();
            s.name_first_leader(index, copy);
        })
    }

    /// Makes the founder the only member of the synchronous set. Without a set, a replica could be
    /// promoted without the founder's commits if the founder's daemon failed now.
    fn name_first_leader(&mut self, index: u64, copy: super::CopyId) {
        let is_synchronous = self.safe_defaults.is_some()
            && self.standby.is_none()
            && self.dynamic().synchronous_mode != SynchronousMode::Off;
        if let Some(leader) = self.leader().filter(|_| is_synchronous).map(str::to_owned) {
            let copies = (copy != 0).then(|| (leader.clone(), copy)).into_iter().collect();
            self.sync = Some(super::Sync { leader, copies, ..super::Sync::default() });
            self.sync_version = index;
        }
    }

    fn initialise_failed(
        &mut self,
        epoch: u64,
        node: String,
        reason: String,
        at: String,
    ) -> Outcome {
        self.with_lease(epoch, |s| {
            let attempts = s.initialize_failure.as_ref().map_or(0, |f| f.attempts) + 1;
            s.initialize_failure = Some(InitializeFailure { node, reason, attempts, at });
            s.lease = None;
        })
    }

    fn set_config(&mut self, index: u64, value: Value, expected: Option<u64>) -> Outcome {
        if self.initialize == Initialize::Absent {
            return Outcome::refused("the cluster is not initialized yet");
        }
        if expected.is_some_and(|version| version != self.config_version) {
            return Outcome::refused(
                "the configuration was changed concurrently by another client",
            );
        }
        self.replace_config(index, value)
    }

    fn patch_config(&mut self, index: u64, patch: Value) -> Outcome {
        let Some(mut config) = self.config.clone() else {
            return Outcome::refused("the cluster is not initialized yet");
        };
        merge(&mut config, &patch);
        self.replace_config(index, config)
    }

    fn replace_config(&mut self, index: u64, config: Value) -> Outcome {
        if let Err(why) = self.check_config_in_cutover(&config) {
            return Outcome::refused(why);
        }
        self.config = Some(config);
        self.config_version = index;
        self.update_standby();
        self.record_lowest_ttl();
        self.update_pause(index);
        Outcome::Done
    }

    fn add_history(&mut self, row: HistoryRow, timeline: u32, way: &[Switch]) -> Outcome {
        if way.last().is_none_or(|left| left.timeline != row.timeline || left.at != row.lsn) {
            return Outcome::refused(
                "the row does not match the end of the timeline history that was read",
            );
        }
        let is_late = self.timelines.newest().is_some_and(|newest| newest > timeline);
        self.timelines.record(timeline, way);
        self.record_parent_timeline(row.timeline);
        self.record_loss_from_last_report(&row.timestamp);
        if is_late {
            return Outcome::Done; // another leader has since started a newer timeline
        }
        let is_in_history = |old: &HistoryRow| {
            way.iter().any(|switch| (switch.timeline, switch.at) == (old.timeline, old.lsn))
        };
        self.history.retain(|old| old.timeline != row.timeline && is_in_history(old));
        self.history.push(row);
        self.pause.iter_mut().for_each(|pause| pause.handing_over = false);
        let wanted = self.dynamic_of(&["max_timelines_history"]).max_timelines_history;
        let limit = if wanted == 0 { HISTORY_MAX } else { wanted };
        let excess = self.history.len().saturating_sub(limit);
        self.history.drain(..excess);
        Outcome::Done
    }

    /// Records a decision. Keeps the most recent decisions, and always the last one that chose a
    /// leader, however many failed elections follow. That decision is needed to evaluate a second
    /// primary and the operator's assertion that the last leader is down.
    pub(crate) fn record_decision(&mut self, decision: Decision) {
        self.decisions.push(decision);
        let excess = self.decisions.len().saturating_sub(DECISIONS_MAX);
        let named = self.decisions.iter().rposition(|decision| decision.winner.is_some());
        // A version without node keys discards that decision, and all states must be equal.
        if let Some(last) = named.filter(|last| *last < excess && self.has_keys()) {
            self.decisions.swap(last, excess);
        }
        self.decisions.drain(..excess);
    }
}

#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod tests;
