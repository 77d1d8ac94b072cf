//! Gives a new primary synchronous standbys from its first commit.
//!
//! Before a server becomes writable, its setting names the replicas that are about to stream from
//! it. Before a promotion, the Raft log names them too, so that they can succeed it at any moment.
//! They may still lack commits of earlier leaders, so that set has a [`Sync::floor`]. The usual
//! steps would remove a standby that does not stream yet, and [`StandbyWait`] postpones them.
//!
//! Invariant: the first set is proposed only after PostgreSQL has applied the setting, and the
//! setting is then kept until the promotion. The usual steps first invalidate a late proposal.
use std::cmp::{Ordering, Reverse};
use std::collections::BTreeSet;

use super::candidates::{able, reports_streaming};
use super::{
    STRICT_PLACEHOLDER, SyncInputs, SyncStep, has_identified_copy, quorum, removal,
    waits_for_nobody,
};
use crate::cluster::Millis;
use crate::cluster::consistency::is_unfit;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::facts::{DataDirectory, Facts, Phase};
use crate::cluster::failover::backlog::ReplayCost;
use crate::cluster::failover::eligibility::is_promotable;
use crate::cluster::progress::Step;
use crate::cluster::state::command::Command;
use crate::cluster::state::feature_level::FIRST_SET;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::cluster::state::{ClusterState, CopyId, Sync};
use crate::config::{Dynamic, SynchronousMode};
use crate::postgres::guc::sync_standby_names::read;
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// The longest time for which the first commits wait for a replica that does not stream.
pub const WAIT_MS_MAX: Millis = 2_000;
/// The time that a standby's checkpointer has to read the setting before a promotion.
pub const APPLY_MS: Millis = 100;
/// The time for which the removal of such a replica is postponed. The removal takes the rest.
const POSTPONE_MS: Millis = WAIT_MS_MAX - APPLY_MS - 300;
/// The interval at which a new primary checks whether its standbys stream.
const POLL_MS: Millis = 100;

/// The lease holder whose server is about to become writable, or has just become writable.
pub struct NewPrimary<'a> {
    pub name: &'a str,
    pub copy: CopyId,
    /// The server's last poll. For a primary that is about to start, only the timeline is set.
    pub sql: &'a SqlFacts,
    /// Whether the server is a standby that accepts no connections yet, so that `sql` is empty.
    pub is_starting: bool,
    pub cluster: &'a ClusterState,
    pub dynamic: &'a Dynamic,
    /// The reports of the other members that are known to be running.
    pub others: &'a [&'a Facts],
}

/// The `synchronous_standby_names` with which a standby is promoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstSetting {
    pub value: String,
    /// Whether the promotion must wait until the checkpointer has read the value. Otherwise
    /// [`STRICT_PLACEHOLDER`] replaces a value that it has not read within [`APPLY_MS`].
    pub is_binding: bool,
}

impl<'a> NewPrimary<'a> {
    /// Returns the setting for a primary that is about to start and whose files name no standby.
    pub fn setting_at_start(&self) -> Option<String> {
        let placeholder = || super::names_before_promotion(self.cluster, self.dynamic);
        let names = self.choose();
        (!names.is_empty()).then(|| self.setting_of(&names)).or(placeholder().map(str::to_owned))
    }

    /// Returns the setting for a promotion, or `None` if nothing must change. `written` is the
    /// value that Surus has written into the standby's files.
    pub fn setting_before_promotion(&self, written: Option<&str>) -> Option<FirstSetting> {
        if !self.is_synchronous() {
            return None;
        }
        let binding = |value| Some(FirstSetting { value, is_binding: true });
        if let Some(set) = self.cluster.sync.as_ref().filter(|set| set.is_first()) {
            let names = set.sync_standby.iter().cloned().collect();
            let number = set.sync_standby.len().saturating_sub(set.quorum as usize);
            return binding(quorum::in_mode(&self.inputs(), number, &names));
        }
        // An earlier attempt may have proposed a set that relies on this value.
        if let Some(value) = written.filter(|value| !waits_for_nobody(value)) {
            return binding(value.to_owned());
        }
        let waits = self.sql.synchronous_standby_names == STRICT_PLACEHOLDER;
        let is_binding = self.dynamic.synchronous_mode_strict && !waits;
        // The end of a starting server's WAL is unknown, so it is also unknown which replicas need
        // a rewind. The placeholder makes the commits wait until the first poll can decide.
        if self.is_starting && self.connecting().next().is_some() {
            return Some(FirstSetting { value: STRICT_PLACEHOLDER.to_owned(), is_binding });
        }
        let value = self.setting_at_start().filter(|it| !waits || it != STRICT_PLACEHOLDER)?;
        Some(FirstSetting { value, is_binding })
    }

    /// Returns true if the previous leader may still be running and may be receiving confirmations
    /// from this standby. Its WAL receiver must then end before the poll for the floor.
    pub fn may_confirm_to_previous_leader(&self) -> bool {
        let before = self.cluster.sync.as_ref().and_then(|set| set.before.as_deref());
        let has_stopped =
            |set: &Sync| self.last_lease(&set.leader).is_some_and(|it| it.clean || it.ttl_ms == 0);
        before.is_some_and(|set| set.leader != self.name && !has_stopped(set))
    }

    /// Returns the command to propose before a promotion to the timeline `reserved`, if any.
    /// `applied` is the setting that the checkpointer is known to have read.
    pub fn first_set(&self, applied: Option<&str>, reserved: u32) -> Option<Command> {
        let (logged, epoch) = (self.cluster.sync.as_ref(), self.cluster.lease.as_ref()?.epoch);
        let timeline = logged.map(|set| set.timeline).filter(|it| *it != 0).unwrap_or(reserved);
        let is_open = logged.is_none_or(|set| set.leader == self.name && !set.is_first());
        if !self.is_synchronous() || !is_open || timeline == 0 {
            return None;
        }
        let (inputs, before) = (self.inputs(), logged.and_then(|set| set.before.clone()));
        let is_expected = |name: &String| self.expected().any(|facts| facts.name == *name);
        let is_supported = self.cluster.check_member_versions(FIRST_SET).is_ok();
        let named = applied.and_then(read).filter(|(number, names)| {
            let is_complete = names.iter().all(is_expected) && *number <= names.len();
            is_complete && is_supported && !self.sql.end_is_unknown
        });
        let set = match named {
            Some((number, names)) => {
                let quorum = (names.len() - number) as u32;
                let set = inputs.set_of(&names.into_iter().collect(), quorum);
                Sync { floor: Some((self.sql.timeline, self.sql.position())), ..set }
            }
            // Without any set, an election would apply the rules of asynchronous replication.
            None if logged.is_none() => inputs.set_of(&BTreeSet::new(), 0),
            None => return None,
        };
        let sync = Some(Sync { timeline, before, ..set });
        Some(Command::SetSync { epoch, sync, expected: Some(self.cluster.sync_version) })
    }

    fn is_synchronous(&self) -> bool {
        self.dynamic.synchronous_mode != SynchronousMode::Off
            && !self.cluster.only_follows(self.dynamic)
    }

    fn inputs(&self) -> SyncInputs<'a> {
        SyncInputs::new((self.name, self.copy), self.cluster, self.dynamic, self.sql, self.others)
    }

    fn setting_of(&self, names: &BTreeSet<String>) -> String {
        let number = names.len().min(self.dynamic.synchronous_node_count.max(1) as usize);
        quorum::in_mode(&self.inputs(), number, names)
    }

    /// Returns the replicas that the first commits should wait for. A running one connects sooner.
    fn choose(&self) -> BTreeSet<String> {
        let mut expected: Vec<&Facts> = self.expected().collect();
        expected.sort_by_key(|it| (!is_standby(it), Reverse(it.tags.sync_priority()), &it.name));
        let able = expected.into_iter().map(|facts| (true, facts.name.clone())).collect();
        self.inputs().choose(able, self.dynamic.synchronous_mode == SynchronousMode::Quorum)
    }

    /// Returns the promotable replicas that can stream from this server without a rewind.
    fn expected(&self) -> impl Iterator<Item = &'a Facts> {
        self.connecting().filter(|facts| !self.is_starting && self.needs_no_rewind(facts))
    }

    /// Returns the promotable replicas that are about to connect to this server.
    fn connecting(&self) -> impl Iterator<Item = &'a Facts> {
        let inputs = self.inputs();
        self.others.iter().copied().filter(move |facts| {
            self.is_synchronous()
                && self.may_be_synchronous(facts)
                && inputs.is_in_permitted_site(&facts.name)
                && self.will_connect(facts)
        })
    }

    fn may_be_synchronous(&self, facts: &Facts) -> bool {
        let (cluster, id) = (self.cluster, facts.raft_id);
        cluster.name_of(id) == Some(&*facts.name)
            && !cluster.removing.contains_key(&id)
            && !cluster.removing_alive.contains(&id)
            && cluster.cutover_obstacle(&facts.name, facts).is_none()
            && !cluster.is_refreshing(&facts.name)
            && has_identified_copy(facts, cluster)
            && is_promotable(facts, cluster)
            && !is_unfit(facts, cluster)
            && !facts.tags.nosync()
    }

    /// Returns true if the replica's server runs or is about to start, and then streams from this
    /// server. PostgreSQL connects only after it has replayed the WAL that it has.
    fn will_connect(&self, facts: &Facts) -> bool {
        let upstream = facts.tags.replicatefrom().filter(|name| *name != facts.name);
        let is_upstream = |it: &&Facts| upstream.as_ref() == Some(&it.name) && is_standby(it);
        let is_rewinding = facts.step.is_some_and(|it| it.step == Step::Rewind);
        let has_failed = facts.failure.is_some() || facts.state == PgState::StartFailed;
        let starts = !has_failed && !is_rewinding && !self.cluster.is_paused();
        (is_standby(facts) || starts)
            && !facts.leaving
            && facts.phase != Phase::Building
            && !facts.tags.nostream()
            && !self.others.iter().any(is_upstream)
            && !ReplayCost::of(facts).is_held_back
    }

    fn needs_no_rewind(&self, facts: &Facts) -> bool {
        // The position of a stopped primary is the beginning of its shutdown checkpoint.
        let has_checkpoint = |(timeline, at): (u32, Lsn)| self.has_wal(timeline, Lsn(at.0 + 1));
        if let Some(sql) = facts.sql.as_ref().filter(|sql| sql.in_recovery) {
            // Its report may be newer than this server's poll.
            let streams = self.sql.replication.iter().any(|row| row.application_name == facts.name);
            return streams || self.has_wal(sql.timeline, sql.position());
        }
        // The last leader may not have inspected its data since it stopped.
        if let Some(end) = self.last_lease(&facts.name) {
            return end.clean && end.position.is_some_and(has_checkpoint);
        }
        match facts.data {
            _ if facts.sql.is_some() => false,
            DataDirectory::Present { timeline, lsn, was_primary: false, .. } => {
                self.has_wal(timeline, lsn)
            }
            DataDirectory::Present { timeline, lsn, clean, .. } => {
                clean && has_checkpoint((timeline, lsn))
            }
            _ => false,
        }
    }

    /// Returns true if this server's history contains `timeline` up to `end`.
    fn has_wal(&self, timeline: u32, end: Lsn) -> bool {
        let own = self.sql;
        match (timeline.cmp(&own.timeline), own.left.filter(|it| it.timeline == timeline)) {
            (Ordering::Greater, _) => false,
            (Ordering::Equal, _) => !own.in_recovery || end <= own.position(),
            (Ordering::Less, Some(left)) => end <= left.at,
            (Ordering::Less, None) => {
                self.cluster.timelines.shared_position(timeline, end) == Some((timeline, end))
            }
        }
    }

    /// Returns the end of the previous lease if the member `name` held it.
    fn last_lease(&self, name: &str) -> Option<&'a LeaseEnd> {
        let end = self.cluster.lease_end.as_deref();
        end.filter(|end| end.holder == name && end.epoch + 1 == self.cluster.epoch)
    }

    /// Returns the expected replicas that the usual steps do not accept yet.
    fn awaited(&self) -> Vec<&'a str> {
        let able = able(self.name, (self.cluster, self.dynamic), self.sql, self.others);
        let is_able =
            |it: &Facts| reports_streaming(it) && able.iter().any(|(_, name)| *name == it.name);
        self.expected().filter(|it| !is_able(it)).map(|it| it.name.as_str()).collect()
    }
}

fn is_standby(facts: &Facts) -> bool {
    facts.state == PgState::Running && facts.sql.as_ref().is_some_and(|sql| sql.in_recovery)
}

/// Recognizes that a server has become writable, from the successive reports about it.
#[derive(Debug, Default)]
pub(super) struct WritableRun(Option<(String, u32)>);

impl WritableRun {
    /// Returns true for the first report after a start, a promotion or a crash recovery.
    pub(super) fn begins(&mut self, report: Option<&Facts>) -> bool {
        let Some(report) = report.filter(|it| !it.rejects_writes()) else {
            self.0 = None;
            return false;
        };
        let Some(sql) = &report.sql else { return false };
        let run = Some((sql.postmaster_start_time.clone(), sql.timeline));
        std::mem::replace(&mut self.0, run) != self.0
    }
}

/// A new primary's wait for its first standbys.
#[derive(Debug, Default)]
pub(crate) struct StandbyWait {
    run: WritableRun,
    /// The end of the wait and the time of the next poll, while the wait lasts.
    times: Option<(Millis, Millis)>,
}

impl StandbyWait {
    /// Clears `step` if it would give up a replica that is about to stream. Returns true if a poll
    /// is due. Must be called with every computed step, and with this node's `own` facts.
    pub(crate) fn review(
        &mut self,
        step: &mut Option<SyncStep>,
        (own, copy): (&Facts, CopyId),
        (cluster, dynamic): (&ClusterState, &Dynamic),
        others: &[&Facts],
        now: Millis,
    ) -> bool {
        if self.run.begins(Some(own)) {
            self.times = Some((now + POSTPONE_MS, now + POLL_MS));
        }
        if let Some((until, poll_at)) = &mut self.times {
            // No standby can connect while this host stands still, so that time does not count.
            *until += now.saturating_sub(*poll_at + POLL_MS);
        }
        let leads = cluster.leader() == Some(&*own.name) && !own.rejects_writes();
        let is_off = dynamic.synchronous_mode == SynchronousMode::Off;
        self.times.take_if(|(until, _)| now >= *until || !leads || is_off);
        let Some((_, poll_at)) = &mut self.times else { return false };
        let is_due = now >= *poll_at;
        if is_due {
            *poll_at = now + POLL_MS;
        }
        let Some(sql) = &own.sql else { return false };
        let (name, is_starting) = (&own.name, false);
        let awaited =
            NewPrimary { name, copy, sql, is_starting, cluster, dynamic, others }.awaited();
        let removed = removal::removed(step.as_ref(), cluster, &[own]);
        step.take_if(|step| match step {
            SyncStep::Apply(next) => gives_up(&sql.synchronous_standby_names, next, &awaited),
            SyncStep::Publish(_) => removed.iter().any(|name| awaited.contains(&name.as_str())),
        });
        is_due && !awaited.is_empty()
    }

    /// Returns the time at which [`StandbyWait::review`] must be called again.
    pub(crate) fn due_at(&self) -> Option<Millis> {
        self.times.map(|(until, poll_at)| until.min(poll_at))
    }
}

/// Returns true if commits wait under the setting `current`, and `next` ends the wait for one of
/// the `awaited` replicas.
fn gives_up(current: &str, next: &str, awaited: &[&str]) -> bool {
    let names = |setting: &str, name: &str| {
        read(setting).is_some_and(|(_, names)| names.iter().any(|it| it == name))
    };
    let is_given_up =
        |name: &&str| waits_for_nobody(next) || names(current, name) && !names(next, name);
    !current.is_empty() && awaited.iter().any(is_given_up)
}

/// Returns the floor of the leader's set if a set of these standbys still needs it. It does not
/// once any `quorum` + 1 of them include one that has reported the WAL up to the floor.
pub(super) fn remaining_floor(inputs: &SyncInputs, set: &Sync) -> Option<(u32, Lsn)> {
    let floor = inputs.logged()?.floor?;
    let has_reached = |name: &&String| {
        let reports = inputs.members.iter().filter(|facts| facts.name == **name);
        let mut polls = reports.filter_map(|facts| facts.sql.as_ref());
        polls.any(|sql| sql.has_received(inputs.sql.timeline, floor.1))
    };
    let reached = set.sync_standby.iter().filter(has_reached).count();
    (reached + (set.quorum as usize) < set.sync_standby.len()).then_some(floor)
}

#[cfg(test)]
mod tests;
