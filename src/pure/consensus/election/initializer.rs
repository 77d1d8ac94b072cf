//! Chooses the member that creates a cluster that does not exist yet, or adopts its existing data.
use crate::backoff::Limits;
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::failover::eligibility::{Ineligible, may_create};
use crate::cluster::state::{Decision, MemberVerdict};
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};
use crate::random;

/// Time for which a new arbiter waits for the members to report on their data directories.
const SURVEY_MS: Millis = 3000;
/// The delays after a failed attempt to create the cluster.
const DELAYS: Limits = Limits::up_to_a_minute(2_000);

/// Tracks failed attempts to create the cluster, as observed by this node.
#[derive(Default)]
pub struct Creation {
    /// Local time at which this node observed the last failure.
    failed_at: Option<Millis>,
    /// The sum of the reloads that the members have reported.
    reloads: u64,
    /// True if a member has reloaded its file since the last attempt began, which ends the delay.
    has_reload: bool,
}

/// The arbiter's choice while the cluster does not exist.
pub enum Choice {
    /// The contents of some data directory are not known yet.
    Wait,
    /// No member can create the cluster.
    Nobody(Decision),
    /// This member is granted the creation lease, with this ttl in ms.
    Creator(RaftId, Millis, Decision),
}

impl Creation {
    /// Records that the entry of a failed attempt was applied at `now`.
    pub fn failed(&mut self, now: Millis) {
        (self.failed_at, self.has_reload) = (Some(now), false);
    }

    /// Chooses the member that creates the cluster, once the contents of all data directories are
    /// known. `won_at` is the time at which this node became the arbiter.
    pub fn choose(&mut self, ctx: &Context, gossip: &Gossip, won_at: Millis) -> Choice {
        if ctx.cluster.initialize_failure.is_some() {
            // A snapshot contains the failure but not its entry, so the backoff starts now.
            self.failed_at.get_or_insert(ctx.now);
        }
        let members: Vec<RaftId> =
            ctx.cluster.members.iter().filter(|(_, m)| !m.witness).map(|(id, _)| *id).collect();
        let known =
            |id: &RaftId| gossip.recent(ctx, *id).is_some_and(|f| f.data != DataDirectory::Unknown);
        // A majority forms the cluster, so the node with the newest data may still be joining it.
        let mut joining = gossip.connected().filter(|id| !ctx.cluster.members.contains_key(id));
        let has_reported =
            members.iter().all(known) && joining.all(|id| gossip.recent(ctx, id).is_some());
        if ctx.now < won_at + SURVEY_MS && !has_reported {
            return Choice::Wait;
        }
        let reports = members.iter().filter_map(|id| gossip.recent(ctx, *id));
        let reloads = reports.filter_map(|it| it.reloads).fold(0, u64::saturating_add);
        self.has_reload |= reloads > std::mem::replace(&mut self.reloads, reloads);
        let survey = Survey { ctx, gossip, failed_at: self.failed_at, has_reload: self.has_reload };
        let verdicts: Vec<_> = members.iter().map(|id| survey.evaluate(*id)).collect();
        survey.conclude(verdicts)
    }
}

/// The sort key (has data, timeline and LSN, preference, random value, ID). The member with the
/// greatest key creates the cluster.
type Score = (bool, (u32, Lsn), (bool, bool, bool), u64, RaftId);

/// What is known about the members during the choice.
struct Survey<'a> {
    ctx: &'a Context<'a>,
    gossip: &'a Gossip,
    failed_at: Option<Millis>,
    has_reload: bool,
}

impl Survey<'_> {
    fn conclude(&self, verdicts: Vec<(Option<Score>, MemberVerdict)>) -> Choice {
        let best = verdicts.iter().filter_map(|(score, _)| *score).max();
        let decision = |winner: Option<String>, reason: &str| Decision {
            epoch: self.ctx.cluster.epoch + 1,
            winner,
            reason: reason.to_string(),
            verdicts: verdicts.iter().map(|(_, v)| v.clone()).collect(),
            at: self.ctx.wall.to_string(),
        };
        let Some((has_data, .., id)) = best else {
            return Choice::Nobody(decision(None, "no member can create the cluster"));
        };
        // The next best member has older data, so it does not take this member's place (P2).
        if self.recent(id).is_some_and(|facts| facts.adoption_obstacle.is_some()) {
            return Choice::Nobody(decision(None, "the existing data cannot be adopted yet"));
        }
        let name = self.ctx.name_of(id).map(str::to_string);
        let reason = if has_data { "adopts its existing data" } else { "creates the cluster" };
        let ttl_ms = self.recent(id).and_then(|f| f.bootstrap_ttl_ms);
        let ttl_ms = ttl_ms.unwrap_or(self.ctx.own.first_ttl_ms);
        Choice::Creator(id, ttl_ms, decision(name, reason))
    }

    fn recent(&self, id: RaftId) -> Option<&Facts> {
        self.gossip.recent(self.ctx, id)
    }

    /// Evaluates one member. A member that restored a backup and was interrupted is preferred to a
    /// member that would start from scratch.
    fn evaluate(&self, id: RaftId) -> (Option<Score>, MemberVerdict) {
        let name = self.ctx.cluster.name_of(id).unwrap_or("?").to_string();
        let reject = |rule: &str| {
            let verdict = MemberVerdict {
                member: name.clone(),
                outcome: "refused".into(),
                rule: rule.into(),
                inputs: String::new(),
            };
            (None, verdict)
        };
        let member = self.ctx.cluster.members.get(&id).ok_or(Ineligible::NotHeard);
        let facts = match member.and_then(|member| may_create(member, self.recent(id))) {
            Ok(facts) => facts,
            Err(why) => return reject(&why.to_string()),
        };
        let failed_last =
            self.ctx.cluster.initialize_failure.as_ref().is_some_and(|f| f.node == name);
        if !self.backoff_has_elapsed() {
            return reject(match failed_last {
                true => "failed to create the cluster; waiting before the next attempt",
                false => {
                    "is waiting because the last attempt to create the cluster failed on another \
                     node"
                }
            });
        }
        // After a failure the choice is randomized. Otherwise two members that cannot create the
        // cluster would alternate indefinitely.
        let failure = self.ctx.cluster.initialize_failure.as_ref();
        let random_rank =
            failure.map_or(0, |f| random::from_text(&format!("{name} {}", f.attempts)));
        let lowest_first = failure.is_none()
            && self.ctx.own.member.raft_addr.as_str()
                >= self.ctx.cluster.members.get(&id).map_or("", |m| m.raft_addr.as_str());
        let preference = (!failed_last, facts.restored, lowest_first);
        let (has_data, at) = match self.initial_data(facts) {
            Ok(found) => found,
            Err(rule) => return reject(&rule.to_string()),
        };
        let score = Some((has_data, at, preference, random_rank, id));
        if let Some(obstacle) = &facts.adoption_obstacle {
            return (score, reject(&format!("cannot be adopted: {obstacle}")).1);
        }
        let verdict = MemberVerdict {
            member: name,
            outcome: "eligible".into(),
            rule: match (has_data, facts.restored) {
                (true, _) => "has data",
                (false, true) => "has restored a backup and can continue",
                (false, false) => "is empty and can create the cluster",
            }
            .into(),
            inputs: format!("timeline={} lsn={}", at.0, at.1),
        };
        (score, verdict)
    }

    /// Returns whether the cluster would start from this member's data, and where that data ends.
    ///
    /// # Errors
    /// Returns the reason why the cluster cannot be created on this member.
    fn initial_data(&self, facts: &Facts) -> Result<(bool, (u32, Lsn)), Problem> {
        let reject = |rule: &str| Err(rule.into());
        let leads_standbys = |facts: &Facts| facts.follows_remote && facts.postmaster_alive;
        let standby_leader = self.member_with(leads_standbys);
        match &facts.data {
            DataDirectory::Present { .. } if facts.postmaster_alive && facts.sql.is_none() => {
                reject(
                    "has a running PostgreSQL that Surus cannot connect to, so its role is unknown",
                )
            }
            DataDirectory::Present {
                system_identifier, timeline, lsn, was_primary: true, ..
            } => {
                self.check_no_newer_primary(system_identifier, (*timeline, *lsn))?;
                Ok((true, (*timeline, *lsn)))
            }
            DataDirectory::Present { timeline, lsn, .. } if leads_standbys(facts) => {
                Ok((true, (*timeline, *lsn)))
            }
            DataDirectory::Present { timeline, lsn, .. }
                if facts.begins_as_standby
                    && !facts.postmaster_alive
                    && standby_leader.is_none() =>
            {
                Ok((true, (*timeline, *lsn)))
            }
            DataDirectory::Present { timeline, lsn, .. } if facts.restored => {
                // That data may be newer than the backup and its archive (P4).
                let has_other_data = |facts: &Facts| {
                    matches!(facts.data, DataDirectory::Present { .. }) && !facts.restored
                };
                self.member_with(has_other_data).map_or(Ok((true, (*timeline, *lsn))), |other| {
                    Err(problem!(
                        "has a restored backup, and {other} has other data; to create the \
                         cluster from the backup, move that data away"
                    ))
                })
            }
            DataDirectory::Present { .. } if facts.begins_as_standby => reject(
                "is not set up to follow standby_cluster; start the standby leader's node first",
            ),
            DataDirectory::Present { .. } => {
                reject("has the data directory of a standby; start the primary's node first")
            }
            DataDirectory::Empty | DataDirectory::Incomplete
                if facts.bootstrap_ttl_ms.is_some() =>
            {
                if let Some(other) = self.uninspected_member() {
                    return Err(problem!(
                        "is empty, and {other} has not inspected its data directory yet; if that \
                         directory cannot be read, fix it or stop that daemon"
                    ));
                }
                self.member_with_data().map_or(Ok((false, (0, Lsn(0)))), |other| {
                    Err(problem!(
                        "is empty, and {other} has data; start the node of that data's primary \
                         first, or remove the data"
                    ))
                })
            }
            DataDirectory::Empty | DataDirectory::Incomplete => {
                reject("has no bootstrap section in its configuration file")
            }
            DataDirectory::Broken { problem } => reject(problem),
            DataDirectory::Unknown => reject("has not inspected its data directory yet"),
        }
    }

    /// Returns an error if another node has, or may have, a primary's data that ends after `at`.
    /// Adopting the older data would rewind that node (P2).
    fn check_no_newer_primary(&self, cluster: &str, at: (u32, Lsn)) -> Result<(), Problem> {
        if let Some(other) = self.uninspected_member() {
            return Err(problem!(
                "has data, and {other} has not inspected its data directory yet; if that \
                 directory cannot be read, fix it or stop that daemon"
            ));
        }
        let is_newer = |facts: &Facts| match &facts.data {
            DataDirectory::Present { system_identifier, timeline, lsn, was_primary, .. } => {
                *was_primary && system_identifier == cluster && (*timeline, *lsn) > at
            }
            _ => false,
        };
        self.member_with(is_newer).map_or(Ok(()), |other| {
            Err(problem!("has the data of a former primary, and {other} has newer data"))
        })
    }

    /// Returns a member that has the data of an existing cluster. No new cluster is created while
    /// there is one.
    fn member_with_data(&self) -> Option<&str> {
        self.member_with(|facts| matches!(facts.data, DataDirectory::Present { .. }))
    }

    /// Returns a reachable member that is still inspecting its data directory. The cluster may have
    /// to start from the data that it finds.
    fn uninspected_member(&self) -> Option<&str> {
        self.member_with(|facts| facts.has_postgres && facts.data == DataDirectory::Unknown)
    }

    /// Returns the name of a reachable node with matching facts, even if it is still joining.
    fn member_with(&self, predicate: impl Fn(&Facts) -> bool) -> Option<&str> {
        let mut reported = self.gossip.received().keys().filter_map(|id| self.recent(*id));
        reported.find(|facts| predicate(facts)).map(|facts| facts.name.as_str())
    }

    /// Returns true once the backoff after the last failed attempt has elapsed. It is 2, 4, 8 and
    /// up to 60 s, whichever node failed. Otherwise nodes that alternate would never pause.
    fn backoff_has_elapsed(&self) -> bool {
        let Some(failure) = &self.ctx.cluster.initialize_failure else { return true };
        let wait = DELAYS.delay_ms(failure.attempts.saturating_sub(1));
        let since = self.failed_at.unwrap_or(self.ctx.now);
        self.has_reload || self.ctx.now >= since + wait
    }
}

#[cfg(test)]
mod tests;
