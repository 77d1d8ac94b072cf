//! Implements the guards, actions and activities of `statecharts/replica_build.json`.
//!
//! The flow creates a replica on an empty node. After a daemon restart, the build resumes in the
//! state that it had reached. A failed build is retried indefinitely with increasing delays, and
//! meanwhile reports what failed and when the next attempt starts.
//!
//! Invariant: the permission to empty the data directory is used only for the data for which it was
//! given. Once the directory has been emptied, only this node's incomplete copies may be removed.
use serde::{Deserialize, Serialize};

use crate::backoff::Limits;
use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::situation::{LeaseStatus, Situation};
use crate::operation::{
    BUILT_IN_DELTA, Method, Offer, OfferKind, Operation, ReinitOptions, Source, StartAs, StopMode,
    WipePermission,
};
use crate::random;

mod choice;
mod failure;
mod progress;
mod resume;
mod trial;

use choice::{chosen, is_built_in, usable};
pub use failure::{Failure, fallbacks};
pub use resume::{Attempts, RESUMED_BYTES_MIN};
pub use trial::Trial;

include!(concat!(env!("OUT_DIR"), "/replica_build.rs"));

/// The name of the built-in method, which runs pg_basebackup.
pub const BASEBACKUP: &str = "basebackup";

const HOUR_MS: Millis = 3_600_000;
/// The delays after a failed round or start.
const DELAYS: Limits = Limits::up_to_a_minute(5_000);
/// No change shortens those delays below this.
const SHORTEST_DELAY_MS: Millis = 2_000;

/// The knowledge of the replica build flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplicaBuild {
    /// This node's name. It seeds the backoff jitter, so that nodes do not retry in lockstep.
    #[serde(default)]
    pub node: String,
    /// The methods in the order in which they are tried. The list is never empty, and is refreshed
    /// from the configuration for each round.
    #[serde(deserialize_with = "choice::nonempty")]
    pub methods: Vec<Method>,
    /// The permission to empty the data directory.
    pub permission: WipePermission,
    /// The operator's options if this is a reinitialization, otherwise the defaults.
    #[serde(default)]
    pub reinit: ReinitOptions,
    /// Whether this build creates the cluster, which another member could do instead.
    #[serde(default)]
    pub creates: bool,
    /// The number of this node's earlier attempts to create the cluster, each with its own build.
    #[serde(default)]
    pub earlier_attempts: u32,
    /// The servers to copy from in this round, best first.
    #[serde(default)]
    pub sources: Vec<Source>,
    /// The index in `sources` of the current source.
    #[serde(default)]
    pub source_at: usize,
    /// Whether this round started without a leader. Only methods that need no leader are then run.
    #[serde(default)]
    pub leaderless: bool,
    /// The index in `methods` of the current method.
    pub method: usize,
    /// The number of the current round, starting at 0.
    pub attempt: u32,
    /// The current leader, if any. An empty name means that this node is the standby leader.
    #[serde(default)]
    pub leader: Option<String>,
    /// The server to stream from once the copy is complete, or `None` if none is known.
    #[serde(default)]
    pub upstream: Option<Source>,
    /// The lease epoch under which the sources were chosen.
    #[serde(default)]
    pub epoch: u64,
    /// Whether the data directory could not be emptied although no process was using it.
    #[serde(default)]
    pub refused: bool,
    /// The failed starts of PostgreSQL on the current copy.
    #[serde(default)]
    pub trial: Trial,
    /// The number of complete copies that were discarded because PostgreSQL could not run on them.
    #[serde(default)]
    pub useless_copies: u32,
    /// Whether the data directory still contains such a copy, which must not be resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_useless_copy: bool,
    /// The 10 most recent failures across all rounds, oldest first.
    #[serde(default)]
    pub failures: Vec<Failure>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// Sent on every HA loop iteration.
    TopologyChanged {
        /// The current leader, if any. An empty name means that this node is the standby leader.
        leader: Option<String>,
        /// The server to stream from once the copy is complete.
        upstream: Option<Source>,
        /// The servers available as sources, best first.
        offers: Vec<Offer>,
        /// The newest lease epoch. Another epoch's leader may lack WAL that the copy contains.
        #[serde(default)]
        epoch: u64,
        /// The currently configured methods. The list is empty in an event from an older version.
        #[serde(default)]
        methods: Vec<Method>,
    },
    /// The operator cancels the build.
    Cancel,
    DelayCutShort,
}

impl Event {
    /// Returns the event for this situation. A standby leader copies from the remote server.
    pub fn of(situation: &Situation) -> Event {
        if situation.requests.cancel_build {
            return Event::Cancel;
        }
        let remote = || situation.standby.remote.as_ref().and_then(|remote| remote.source.clone());
        let (leader, own) = match &situation.lease {
            LeaseStatus::Nobody => (None, false),
            LeaseStatus::Theirs { leader } => (leader.clone(), false),
            LeaseStatus::Mine { creates: false, .. } if situation.standby.remote.is_some() => {
                (Some(String::new()), true)
            }
            // A standby cluster that follows an archive is built like a cluster without a leader.
            LeaseStatus::Mine { .. } if remote().is_none() => (None, true),
            LeaseStatus::Mine { .. } => (Some(String::new()), true),
        };
        let upstream = situation.upstream.clone().or_else(|| remote().filter(|_| own));
        let mut offers = situation.clone_offers.clone();
        // A replica waits for its leader instead of copying the remote a second time.
        if offers.is_empty() && (own || leader.is_none()) {
            offers.extend(remote().map(|source| Offer { source, kind: OfferKind::Leader }));
        }
        let rules = &situation.policy.rejoin;
        let (epoch, methods) = (rules.leader_epoch, rules.methods.clone());
        Event::TopologyChanged { leader, upstream, offers, epoch, methods }
    }
}

impl ReplicaBuild {
    /// Creates the initial knowledge. As in Patroni, the default method is `basebackup`.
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
            earlier_attempts: 0,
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
            has_useless_copy: false,
            failures: vec![],
        }
    }

    fn method(&self) -> &Method {
        self.methods.get(self.method).unwrap_or(&self.methods[0])
    }

    /// Returns the current method's source, or `None` if the method restores without a leader.
    pub fn source(&self) -> Option<&Source> {
        let wanted = !self.leaderless || is_built_in(self.method());
        self.sources.get(self.source_at).filter(|_| wanted)
    }

    /// Returns the backoff, which doubles with each previous failure. It has a jitter of ±25%,
    /// seeded from the node name and the failure count.
    fn retry_ms(&self, failures: u32) -> Millis {
        let base = DELAYS.delay_ms(failures);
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
                // A standby leader without an offer follows an archive.
                Input::Event(Event::TopologyChanged { leader, offers, methods, .. })
                    if leader.as_ref().is_none_or(|name| name.is_empty() && offers.is_empty()) =>
                {
                    let sources = self.acceptable(offers, true);
                    let methods = self.effective_methods(methods);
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
            Guard::CanResume => self.can_resume(input),
            Guard::KeepsData => self.method().keep_data && !is_built_in(self.method()),
            Guard::SourceRemains => {
                is_built_in(self.method()) && self.source_at + 1 < self.sources.len()
            }
            Guard::MethodRemains => self.next_method().is_some(),
            Guard::LeavesToOthers => self.should_yield_creation(),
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
            Action::NoteFailure => self.record_failure(input),
            Action::ClaimDataDirectory => {
                (self.permission, self.refused) = (WipePermission::OwnLeftovers, false);
                self.has_useless_copy = false;
            }
            Action::NoteRefusal => self.refused = true,
            Action::CountStart => self.count_start(input),
            Action::CountUselessCopy => {
                (self.useless_copies, self.has_useless_copy) = (self.useless_copies + 1, true);
            }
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
            Event::DelayCutShort => EventName::DelayCutShort,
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
            Activity::ReuseDataDirectory => {
                Operation::ReuseDataDirectory { permission: self.permission.clone() }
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
            // The copier's check lists all files of the source.
            Delay::CheckTimeout if self.method().name == BUILT_IN_DELTA => 600_000,
            Delay::CheckTimeout => 60_000,
            Delay::LocalTimeout => 600_000,
            // Copying a large cluster takes days. The operator must notice a stalled tool.
            Delay::CopyTimeout => 30 * 24 * HOUR_MS,
            Delay::StartTimeout => 24 * HOUR_MS,
            Delay::StallTimeout => HOUR_MS,
            Delay::StopTimeout => 120_000,
            Delay::StartDelay => self.start_delay_ms(),
            Delay::RetryDelay => self.round_delay_ms(),
        }
    }

    fn shortest_delay(delay: Delay) -> Option<Millis> {
        matches!(delay, Delay::StartDelay | Delay::RetryDelay).then_some(SHORTEST_DELAY_MS)
    }

    fn problem(&self) -> Option<&str> {
        self.failures.last().filter(|_| self.creates).map(|failure| failure.problem.as_str())
    }
}

impl FollowsSituation for ReplicaBuild {
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        match what {
            Occurrence::Situation(situation) => Some(Event::of(situation)),
            Occurrence::DelayCutShort { has_changed, is_urgent } => {
                (has_changed || is_urgent && self.may_hurry()).then_some(Event::DelayCutShort)
            }
            _ => None,
        }
    }
}
