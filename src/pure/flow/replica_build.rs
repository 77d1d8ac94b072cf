//! Replica build: the code behind the names in `statecharts/replica_build.json`.
//!
//! Fills an empty node with a copy of the cluster. A restart of the daemon resumes the build at the
//! state it had reached; a build that failed is tried again for ever, less and less often, and
//! shows meanwhile what failed and when it goes on.
//!
//! Invariant: the permission to empty the data directory is used for what it was given for. Once
//! the directory was emptied, only our own unfinished copies may be removed.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::situation::{LeaseStatus, Situation};
use crate::operation::{
    Method, Offer, OfferKind, Operation, ReinitOptions, Source, StartAs, StopMode, WipePermission,
};
use crate::random;

mod choice;
mod failure;
mod progress;
mod trial;

use choice::{chosen, usable};
pub use failure::Failure;
pub use trial::Trial;

include!(concat!(env!("OUT_DIR"), "/replica_build.rs"));

/// The method that is built in: pg_basebackup.
pub const BASEBACKUP: &str = "basebackup";

const HOUR_MS: Millis = 3_600_000;
/// The wait after the first round of failures, or the first failed start; it doubles with every one.
const RETRY_MS_MIN: Millis = 5_000;
const RETRY_MS_MAX: Millis = 60_000;

/// The build's knowledge; persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplicaBuild {
    /// This node's name. The pause between rounds is drawn from it, so that nodes that failed
    /// together do not come back together.
    #[serde(default)]
    pub node: String,
    /// The methods in the order in which they are tried; never empty. Each round has those that are configured then.
    pub methods: Vec<Method>,
    /// The permission to empty the data directory.
    pub permission: WipePermission,
    /// The operator's order, if this is a reinitialize; else all defaults.
    #[serde(default)]
    pub reinit: ReinitOptions,
    /// The cluster begins with this copy, which another member could make as well.
    #[serde(default)]
    pub creates: bool,
    /// The servers to copy from in this round, best first.
    #[serde(default)]
    pub sources: Vec<Source>,
    /// The source being tried: its index in `sources`.
    #[serde(default)]
    pub source_at: usize,
    /// No member led when this round began: only methods that need no leader are run.
    #[serde(default)]
    pub leaderless: bool,
    /// The method being tried: its index in `methods`.
    pub method: usize,
    /// The round being tried, from 0.
    pub attempt: u32,
    /// The member that leads now; `None`: none does. Empty: this node, of a standby cluster.
    #[serde(default)]
    pub leader: Option<String>,
    /// The server to stream from when the copy is there; `None`: none is known.
    #[serde(default)]
    pub upstream: Option<Source>,
    /// The lease under which the sources were chosen.
    #[serde(default)]
    pub epoch: u64,
    /// The data directory could not be emptied, though nothing runs on it.
    #[serde(default)]
    pub refused: bool,
    /// Failed starts on the copy that lies here.
    #[serde(default)]
    pub trial: Trial,
    /// Whole copies so far that were given up as PostgreSQL did not run on them.
    #[serde(default)]
    pub useless_copies: u32,
    /// The last failures of all rounds, oldest first; at most 10.
    #[serde(default)]
    pub failures: Vec<Failure>,
}

/// The events of the build.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent at every cycle.
    TopologyChanged {
        /// The member that leads; `None`: none does. Empty: this node, of a standby cluster.
        leader: Option<String>,
        /// The server to stream from when the copy is there.
        upstream: Option<Source>,
        /// The servers that can be copied, best first.
        offers: Vec<Offer>,
        /// Number of the newest lease; under another one a leader may lack WAL of the copy.
        #[serde(default)]
        epoch: u64,
        /// The methods that are configured now; empty: an older version did not say.
        #[serde(default)]
        methods: Vec<Method>,
    },
    /// The operator cancels the build.
    Cancel,
}

impl Event {
    /// The event of this situation. A standby cluster's leader copies from the remote.
    pub fn of(situation: &Situation) -> Event {
        if situation.requests.cancel_build {
            return Event::Cancel;
        }
        let remote = || situation.standby.remote.as_ref().and_then(|remote| remote.source.clone());
        let (leader, own) = match &situation.lease {
            LeaseStatus::Nobody => (None, false),
            LeaseStatus::Theirs { leader } => (leader.clone(), false),
            // A standby cluster that follows an archive is copied like one without a leader.
            LeaseStatus::Mine { .. } if remote().is_none() => (None, true),
            LeaseStatus::Mine { .. } => (Some(String::new()), true),
        };
        let upstream = situation.upstream.clone().or_else(|| remote().filter(|_| own));
        let mut offers = situation.clone_offers.clone();
        if offers.is_empty() {
            offers.extend(remote().map(|source| Offer { source, kind: OfferKind::Leader }));
        }
        let rules = &situation.policy.rejoin;
        let (epoch, methods) = (rules.leader_epoch, rules.methods.clone());
        Event::TopologyChanged { leader, upstream, offers, epoch, methods }
    }
}

impl ReplicaBuild {
    /// From its input; without methods it is `basebackup`, as in Patroni.
    pub fn new(
        node: &str,
        permission: WipePermission,
        methods: Vec<Method>,
        reinit: ReinitOptions,
    ) -> Self {
        ReplicaBuild {
            node: node.to_string(),
            methods: chosen(methods, &reinit),
            permission,
            reinit,
            creates: false,
            sources: vec![],
            source_at: 0,
            leaderless: false,
            method: 0,
            attempt: 0,
            leader: None,
            upstream: None,
            epoch: 0,
            refused: false,
            trial: Trial::default(),
            useless_copies: 0,
            failures: vec![],
        }
    }

    fn method(&self) -> &Method {
        self.methods.get(self.method).unwrap_or(&self.methods[0])
    }

    /// The source of the method being tried; `None` where it restores without a leader.
    pub fn source(&self) -> Option<&Source> {
        let wanted = !self.leaderless || self.method().name == BASEBACKUP;
        self.sources.get(self.source_at).filter(|_| wanted)
    }

    /// Doubled with every failure before, and a quarter more or less, drawn from name and number.
    fn retry_ms(&self, failures: u32) -> Millis {
        let base = (RETRY_MS_MIN << failures.min(10)).min(RETRY_MS_MAX);
        let seed = format!("{} {failures}", self.node);
        base - base / 4 + random::from_text(&seed) % (base / 2)
    }
}

impl Implementation<Names, Input<ReplicaBuild>> for ReplicaBuild {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match guard {
            Guard::SourceAvailable => match input {
                Input::Event(Event::TopologyChanged { leader, offers, .. }) => {
                    leader.is_some() && !self.acceptable(offers, false).is_empty()
                }
                _ => false,
            },
            Guard::WouldRemoveACopy => {
                let nobody_leads =
                    matches!(input, Input::Event(Event::TopologyChanged { leader: None, .. }));
                nobody_leads && self.permission != WipePermission::OwnLeftovers
            }
            Guard::WorksWithoutLeader => match input {
                Input::Event(Event::TopologyChanged { leader: None, offers, methods, .. }) => {
                    let sources = self.acceptable(offers, true);
                    let methods = self.in_force(methods);
                    !self.reinit.from_leader && usable(&methods, 0, &sources, true).is_some()
                }
                _ => false,
            },
            Guard::UpstreamMoved => match input {
                Input::Event(Event::TopologyChanged { upstream: Some(now), epoch, .. }) => {
                    let same = self.upstream.as_ref().is_some_and(|old| old.member == now.member);
                    !same || *epoch != self.epoch
                }
                _ => false,
            },
            Guard::SourceIsLost => self.source_is_lost(input),
            Guard::NobodyLeads => self.leader.is_none() && self.upstream.is_none(),
            Guard::WasRefusedBefore => self.refused,
            Guard::CopyIsUseless => self.copy_is_useless(input),
            Guard::KeepsData => self.method().keep_data,
            Guard::SourceRemains => {
                self.method().name == BASEBACKUP && self.source_at + 1 < self.sources.len()
            }
            Guard::MethodRemains => self.next_method().is_some(),
            Guard::LeavesToOthers => self.leaves_to_others(),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match action {
            Action::NoteTopology => {
                if let Input::Event(Event::TopologyChanged { leader, upstream, .. }) = input {
                    (self.leader, self.upstream) = (leader.clone(), upstream.clone());
                }
            }
            Action::ChooseSources => self.choose(input, false),
            Action::ChooseWithoutLeader => self.choose(input, true),
            Action::NoteFailure => self.note_failure(input),
            Action::ClaimDataDirectory => {
                (self.permission, self.refused) = (WipePermission::OwnLeftovers, false);
            }
            Action::NoteRefusal => self.refused = true,
            Action::CountStart => self.count_start(input),
            Action::CountUselessCopy => self.useless_copies += 1,
            Action::NextSource => {
                (self.source_at, self.trial) = (self.source_at + 1, Trial::default());
            }
            Action::NextMethod => {
                (self.method, self.source_at) = (self.next_method().unwrap_or(0), 0);
                self.trial = Trial::default();
            }
            Action::NextAttempt => {
                (self.method, self.source_at, self.attempt) = (0, 0, self.attempt + 1);
                self.trial = Trial::default();
            }
        }
    }
}

impl Flow for ReplicaBuild {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "replica_build";

    fn name(event: &Event) -> EventName {
        match event {
            Event::TopologyChanged { .. } => EventName::TopologyChanged,
            Event::Cancel => EventName::Cancel,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        let method = self.method().name.clone();
        match activity {
            Activity::CheckMethod => {
                Operation::CheckMethod { method, source: self.source().cloned() }
            }
            Activity::ClearDataDirectory => {
                Operation::ClearDataDirectory { permission: self.permission.clone() }
            }
            Activity::RunMethod => Operation::CopyCluster {
                method,
                source: self.source().cloned(),
                keep_data: self.method().keep_data,
            },
            Activity::VerifyCopy => Operation::VerifyCopy { system_identifier: None },
            Activity::StartPostgres => Operation::StartPostgres {
                start_as: StartAs::Standby { source: self.upstream.clone() },
            },
            Activity::WatchReplay => Operation::WatchReplay,
            Activity::ExamineCopy => Operation::ExamineCopy,
            Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Immediate },
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::LeaderlessDelay => 10_000,
            Delay::CheckTimeout => 60_000,
            Delay::LocalTimeout => 600_000,
            // A big cluster takes days; a tool that stands still is for its operator to notice.
            Delay::CopyTimeout => 30 * 24 * HOUR_MS,
            Delay::StartTimeout => 24 * HOUR_MS,
            Delay::StallTimeout => HOUR_MS,
            Delay::StopTimeout => 120_000,
            Delay::StartDelay => self.start_delay_ms(),
            Delay::RetryDelay => self.round_delay_ms(),
        }
    }

    fn problem(&self) -> Option<&str> {
        self.failures.last().filter(|_| self.creates).map(|failure| failure.problem.as_str())
    }
}

impl FollowsSituation for ReplicaBuild {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        let Occurrence::Situation(situation) = what else { return None };
        Some(Event::of(situation))
    }
}
