//! Decides what a member does to its own pooler.
//!
//! The driver is level-triggered. The caller passes it the cluster's state, executes
//! [`Driver::next_step`] until there is none, and reports each result.
//!
//! Invariant: a pause outlives the session that requested it, so the [`Marker`] records it first
//! (P6). Nothing is resumed that the marker does not list.
use serde::{Deserialize, Serialize};

use super::Answer;
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::state::{ClusterState, Purpose};
use crate::cluster::{Millis, RaftId};
use crate::config::HostPort;
use crate::postgres::state::PgState;

/// What this member may have paused. It is stored in the state directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Marker {
    /// Whether the whole pooler may be paused.
    pub paused: bool,
    /// The databases that `KILL` may have left paused.
    pub killed: Vec<String>,
}

/// One action on the pooler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Save(Marker),
    /// Sends `PAUSE` without waiting for the response.
    Pause,
    /// Writes the leader's address to the included file, and runs `RELOAD`.
    Point(HostPort),
    Resume,
    Kill(String),
    ResumeDatabase(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pause {
    #[default]
    No,
    /// This member paused the pooler earlier, but the pooler may have restarted since.
    Unknown,
    /// `PAUSE` was sent. It is `repeated` if an earlier pause of this member may be in effect.
    Sent { repeated: bool },
    /// The operator had already paused the pooler.
    Foreign,
}

/// The state of one member's pooler, as far as its daemon knows it.
#[derive(Debug, Default)]
pub struct Driver {
    /// The ID of the hold in effect, and the local time at which clients began to wait.
    hold: Option<(u64, Millis)>,
    /// The newest hold that was announced. A hold that has ended does not begin again.
    announced: Option<u64>,
    /// The address of the lease holder, once it serves clients.
    leader: Option<HostPort>,
    points_at: Option<HostPort>,
    /// Whether [`Step::Point`] has failed since the last observation.
    cannot_point: bool,
    pause: Pause,
    /// The last response to the pause, as in [`Answer::open`].
    open: Option<Option<u64>>,
    to_kill: Vec<String>,
    killed: Vec<String>,
    saved: Marker,
}

impl Driver {
    /// Creates the driver of a starting daemon. A pause of the previous daemon counts as a hold
    /// that begins now, because the switchover may still be in progress.
    pub fn new(saved: Marker, now: Millis) -> Driver {
        Driver {
            hold: saved.paused.then_some((0, now)),
            pause: if saved.paused { Pause::Unknown } else { Pause::No },
            killed: saved.killed.clone(),
            saved,
            ..Driver::default()
        }
    }

    /// Follows the lease holder's last report, which `facts` returns even if it has expired.
    /// Returns true if the hold or the leader has changed.
    pub fn observe<'a>(
        &mut self,
        (now, hold_max_ms): (Millis, Millis),
        cluster: &ClusterState,
        facts: impl Fn(RaftId) -> Option<&'a Facts>,
    ) -> bool {
        let before = (self.hold, self.leader.take());
        let lease = cluster.lease.as_ref().filter(|lease| lease.purpose == Purpose::Lead);
        let holder = lease.and_then(|it| cluster.members.get(&it.holder).zip(facts(it.holder)));
        if let Some((member, report)) = holder {
            self.leader = member.host_port().filter(|_| serves(report));
            let hold = report.pooler.as_ref().and_then(|pooler| pooler.hold);
            if let Some(id) = hold.filter(|_| hold != self.announced) {
                self.announced = hold;
                self.hold = Some((id, self.hold.map_or(now, |(_, since)| since)));
            } else if hold.is_none() && serves(report) && !is_about_to_stop(report) {
                self.end_hold();
            }
        }
        if self.hold.is_some_and(|(_, since)| now >= since.saturating_add(hold_max_ms)) {
            self.end_hold();
        }
        self.cannot_point = false;
        before.0 != self.hold || before.1 != self.leader
    }

    /// Ends the hold. The daemon also does this before it exits.
    pub fn end_hold(&mut self) {
        (self.hold, self.open) = (None, None);
        if self.pause == Pause::Foreign {
            self.pause = Pause::No;
        }
    }

    /// Returns the next action, or `None` if the pooler is in the desired state.
    pub fn next_step(&self) -> Option<Step> {
        let paused = matches!(self.pause, Pause::Unknown | Pause::Sent { .. });
        let save = |paused, killed| {
            Some(Marker { paused, killed }).filter(|new| *new != self.saved).map(Step::Save)
        };
        if self.hold.is_some() {
            return match self.pause {
                Pause::No | Pause::Unknown => save(true, self.killed.clone()).or(Some(Step::Pause)),
                Pause::Sent { .. } | Pause::Foreign => save(paused, self.killed.clone()),
            };
        }
        let must_point = self.leader != self.points_at && !self.cannot_point;
        if let Some(leader) = self.leader.as_ref().filter(|_| must_point) {
            return Some(Step::Point(leader.clone()));
        }
        if paused {
            return Some(Step::Resume);
        }
        if let Some(name) = self.killed.last() {
            return Some(Step::ResumeDatabase(name.clone()));
        }
        match self.to_kill.last() {
            Some(name) if self.saved.killed.contains(name) => Some(Step::Kill(name.clone())),
            _ => save(false, self.to_kill.clone()),
        }
    }

    /// Records the result of a step. Returns false if the next step must wait for a retry.
    pub fn finish(&mut self, step: Step, succeeded: bool) -> bool {
        match (step, succeeded) {
            (Step::Save(marker), true) => self.saved = marker,
            (Step::Pause, true) => {
                self.pause = Pause::Sent { repeated: self.pause == Pause::Unknown };
                self.open = None;
            }
            (Step::Point(leader), true) => self.points_at = Some(leader),
            // The clients are released even if the pooler still points at the old leader.
            (Step::Point(_), false) => self.cannot_point = true,
            (Step::Resume, true) => self.pause = Pause::No,
            // A command without a response may still have been executed.
            (Step::Kill(_), _) => self.killed.extend(self.to_kill.pop()),
            (Step::ResumeDatabase(_), true) => drop(self.killed.pop()),
            (Step::Save(_) | Step::Pause | Step::Resume | Step::ResumeDatabase(_), false) => {
                // A much later `KILL` would close connections to the new leader.
                self.to_kill.clear();
                if self.hold.is_some() {
                    self.open = Some(None);
                }
                return false;
            }
        }
        true
    }

    /// Schedules `KILL` for databases whose connections to the previous leader may hang.
    pub fn kill(&mut self, databases: Vec<String>) {
        self.to_kill = databases;
    }

    /// Records how many transactions the paused pooler still has open.
    pub fn count_open(&mut self, open: u64) {
        self.open = self.hold.map(|_| Some(open));
    }

    /// Records that `PAUSE` was refused because the pooler was already paused.
    pub fn was_already_paused(&mut self) {
        if self.pause == (Pause::Sent { repeated: false }) {
            self.pause = if self.hold.is_some() { Pause::Foreign } else { Pause::No };
        }
    }

    /// Forgets the pooler's state, because it may have restarted or its settings have changed.
    pub fn forget(&mut self) {
        self.points_at = None;
        self.open.take_if(|open| open.is_some());
        self.pause = match self.pause {
            Pause::No | Pause::Foreign => Pause::No,
            Pause::Unknown | Pause::Sent { .. } => Pause::Unknown,
        };
    }

    pub fn is_holding(&self) -> bool {
        self.hold.is_some()
    }

    /// Returns true if this member may have left the pooler or one of its databases paused.
    pub fn has_paused(&self) -> bool {
        self.saved != Marker::default()
    }

    /// Returns the address at which the pooler must point, or `None` while no leader is serving.
    pub fn leader(&self) -> Option<&HostPort> {
        self.leader.as_ref()
    }

    pub fn answer(&self) -> Option<Answer> {
        self.hold.zip(self.open).map(|((hold, _), open)| Answer { hold, open })
    }
}

/// Returns true if the holder accepts writes or, in a standby cluster, reads.
fn serves(holder: &Facts) -> bool {
    holder.is_writable()
        || holder.phase == Phase::LeadingStandby && holder.state == PgState::Running
}

fn is_about_to_stop(holder: &Facts) -> bool {
    holder.leaving || matches!(holder.phase, Phase::Demoting | Phase::Restarting)
}
