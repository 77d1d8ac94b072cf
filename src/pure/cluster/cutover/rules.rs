//! The rules that a cutover imposes on requests, elections and the configuration.
use serde_json::Value;

use super::{Cutover, Job, Origin, Restore, Stage, Step};
use crate::cluster::diverged_wal::lost_rows::NO_SWITCH;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;

const PAUSED: &str = "the cluster is paused; run `surus ctl resume` first";

impl Cutover {
    /// Returns true for an upgrade before its first switch.
    pub(crate) fn converts(&self) -> bool {
        self.upgrade().is_some() && self.switches == 0
    }

    /// Returns true while this member's data directory is given over to a restore.
    pub(crate) fn restores_on(&self, name: &str) -> bool {
        use Stage::{Preparing, Ready, Returning, Switching};
        let has_begun = matches!(self.stage, Preparing | Ready | Switching | Returning);
        has_begun && self.restore().is_some() && self.switches == 0 && self.member == name
    }

    /// Returns true while this member must keep the previous data unchanged.
    pub fn is_reserve(&self, name: &str) -> bool {
        self.is_active() && self.reserve.as_ref().is_some_and(|side| side.member == name)
    }

    /// Returns true if this member does not stream until the operator ends the cutover.
    pub fn parks(&self, name: &str) -> bool {
        self.restores_on(name) || self.is_reserve(name)
    }

    pub(crate) fn must_refresh(&self, name: &str) -> bool {
        self.outdated.contains(name) && !self.is_reserve(name)
    }
}

impl ClusterState {
    /// Returns why this member's data must neither serve clients nor become the leader, as a
    /// phrase that follows its name.
    pub(crate) fn withheld(&self, name: &str) -> Option<&'static str> {
        let record = self.cutover()?;
        Some(match () {
            () if record.restores_on(name) => "is restoring a backup",
            () if record.is_reserve(name) => "keeps the previous data for an undo",
            () if record.outdated.contains(name) => "has data from before the last cutover",
            () => return None,
        })
    }

    /// Like [`ClusterState::withheld`], but also judges the data that the member reports. A member
    /// may have joined with old data, or replaced its data since it was refreshed.
    pub(crate) fn cutover_obstacle(&self, name: &str, facts: &Facts) -> Option<&'static str> {
        let is_old = |origin: &&Origin| {
            let is_origin = origin.member == name && origin.copy == Some(facts.copy);
            !is_origin && facts.sql.as_ref().is_some_and(|sql| sql.timeline < origin.timeline)
        };
        let old = || self.origin().filter(is_old).map(|_| "has not replayed the last cutover");
        self.withheld(name).or_else(old)
    }

    /// Returns the last switch, unless the cluster has followed another cluster since.
    pub(crate) fn origin(&self) -> Option<&Origin> {
        self.cutover()?.origin.as_ref().filter(|origin| origin.timeline == self.binds_from)
    }

    /// Returns true if this member's data, on `timeline`, is the result of a switch and has not
    /// been promoted yet. It must not read the archive, which has the abandoned history.
    pub fn awaits_first_promotion(&self, name: &str, timeline: u32) -> bool {
        self.origin().is_some_and(|origin| origin.member == name && timeline < origin.timeline)
            && self.withheld(name).is_none()
            && !self.has_promoted_since_switch()
    }

    pub(crate) fn has_promoted_since_switch(&self) -> bool {
        self.timelines.newest() >= Some(self.binds_from)
    }

    /// Returns true if this member waits with data from before the last switch, which it will
    /// replace with the leader's.
    pub(crate) fn is_outdated(&self, name: &str) -> bool {
        self.cutover().is_some_and(|it| it.must_refresh(name) && !it.restores_on(name))
    }

    /// Returns why the `cutover` flow controls this member's server, as a phrase that follows its
    /// name. That flow takes no request to restart or reinitialize.
    pub(crate) fn occupation(&self, name: &str) -> Option<&'static str> {
        self.withheld(name).or(match () {
            () if self.drains_for_restore(name) => Some("is leaving service for a restore"),
            () if self.is_refreshing(name) => Some("is catching up after a restore"),
            () => None,
        })
    }

    /// Returns true if this member must bring its data up to date after a cutover.
    pub(crate) fn is_refreshing(&self, name: &str) -> bool {
        self.cutover()
            .is_some_and(|it| it.must_refresh(name) || it.is_catching_up && it.member == name)
    }

    /// Returns true if this member is about to leave service for a restore.
    pub(crate) fn drains_for_restore(&self, name: &str) -> bool {
        self.cutover().is_some_and(|it| it.stage == Stage::Draining && it.member == name)
    }

    /// Returns the timeline that the leader may start. A restore that began under the same lease has
    /// reserved the newest timeline, and the leader may not have been promoted yet.
    pub(crate) fn leader_timeline(&self) -> u32 {
        let epoch = self.lease.as_ref().map(|lease| lease.epoch);
        let restore = self.cutover().filter(|it| it.timeline != 0 && it.epoch == epoch);
        self.timeline - u32::from(restore.is_some_and(|it| it.timeline == self.timeline))
    }

    /// Checks a grant that the arbiter may have proposed before it applied a change of the record.
    pub(crate) fn check_grant_in_cutover(&self, name: &str, timeline: u32) -> Result<(), String> {
        if let Some(why) = self.withheld(name) {
            return Err(format!("{name} {why}"));
        }
        let is_reserved = self.cutover().is_some_and(|it| it.timeline == timeline);
        match is_reserved && timeline != 0 {
            true => Err(format!("timeline {timeline} is reserved for a restore")),
            false => Ok(()),
        }
    }

    /// Checks a new dynamic configuration.
    pub(crate) fn check_config_in_cutover(&self, config: &Value) -> Result<(), String> {
        let Some(record) = self.cutover().filter(|it| it.is_active()) else { return Ok(()) };
        let dynamic = Dynamic::of_keys(Some(config), &["standby_cluster", "pause"], None);
        let noun = record.job.noun();
        let is_switching = record.stage == Stage::Switching
            || record.stage == Stage::Preparing && record.converts();
        match () {
            () if dynamic.standby_cluster.is_some() => {
                Err(format!("the cluster cannot become a standby cluster during the {noun}"))
            }
            () if dynamic.pause && is_switching => {
                Err(format!("the cluster cannot be paused while the {noun} switches its data"))
            }
            () => Ok(()),
        }
    }

    /// Checks that no restore or upgrade is in progress.
    pub(crate) fn check_no_cutover(&self) -> Result<(), String> {
        match self.cutover().filter(|it| it.is_active()) {
            Some(record) => Err(record.in_progress()),
            None => Ok(()),
        }
    }

    pub(crate) fn check_cutover_may_start(&self, job: &Job, member: &str) -> Result<(), String> {
        self.check_no_cutover()?;
        let known = self.member_named(member).map(|(_, known)| known);
        let leads = self.leader() == Some(member);
        Err(match (known, job) {
            _ if self.system_identifier().is_none() => "the cluster is not initialized yet".into(),
            _ if self.standby.is_some() => {
                "this is a standby cluster, whose data comes from its remote".into()
            }
            _ if self.is_paused() => PAUSED.into(),
            _ if self.rollout.as_ref().is_some_and(|it| it.is_active()) => {
                "a rolling restart is scheduled or in progress; see `surus ctl list`".into()
            }
            (None, _) => format!("there is no member named {member}; see `surus ctl list`"),
            (Some(known), _) if known.witness => format!("{member} is a witness; name a replica"),
            (_, Job::Restore(_)) if leads => format!("{member} is the leader; name a replica"),
            (_, Job::Upgrade(_)) if !leads => format!("{member} is no longer the leader"),
            // No leader will refresh this member, so only a backup can give the cluster data.
            _ if self.lease.is_none() && self.is_outdated(member) => return Ok(()),
            _ => match self.withheld(member) {
                Some(why) => format!("{member} {why}; wait until it streams"),
                None => return Ok(()),
            },
        })
    }

    /// Checks that the operator's `step` applies to the record. Any other step passes.
    pub(crate) fn check_cutover_request(&self, it: &Cutover, step: &Step) -> Result<(), String> {
        use Stage::*;
        let is_gone = self.member_named(&it.member).is_none();
        let applies = match step {
            Step::Accept => it.stage == Ready,
            Step::Cancel if it.stage == Returning => is_gone,
            Step::Cancel => it.is_active() && it.stage != Switched,
            Step::Undo | Step::Finish => it.stage == Switched,
            _ => return Ok(()),
        };
        let has_reserve = it.reserve.as_ref().and_then(|it| self.member_named(&it.member));
        Err(match step {
            _ if !it.is_active() => "no restore or upgrade is in progress".into(),
            _ if !applies => it.in_progress(),
            Step::Accept if it.restore().is_some_and(Restore::is_lost) => NO_SWITCH.into(),
            Step::Accept | Step::Undo if self.is_paused() => PAUSED.into(),
            Step::Undo if has_reserve.is_none() => {
                "no member keeps the previous data; restore a backup instead".into()
            }
            Step::Finish if self.lease.is_none() && !self.has_promoted_since_switch() => {
                "the new data has not been promoted yet; see `surus ctl why`".into()
            }
            _ => return Ok(()),
        })
    }
}
