//! The reasons why a member may not become the leader.
use std::fmt;

use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// A reason why a member may not become the leader. `Display` describes the rule as a phrase that
/// follows the member's name, and [`Ineligible::inputs`] returns the values behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ineligible {
    Witness,
    NotHeard,
    Leaving,
    Nofailover,
    WatchdogUnusable,
    DiskHangs,
    /// The postmaster or the logging collector hangs, or logins fail.
    PostmasterHangs,
    /// The operator's `pre_promote` script failed within the last ttl.
    PrePromoteFailed {
        /// Wall-clock time in ISO 8601.
        at: String,
    },
    Rebuilding,
    /// The member joined after the last leader named its possible successors.
    OutsideFailsafe {
        /// Whether that leader released its lease and is therefore not writing.
        released: bool,
    },
    /// The operator has requested the member's removal.
    IsRemoved,
    NoCompleteCopy {
        /// The member's PostgreSQL state, as in Patroni.
        state: PgState,
    },
    /// PostgreSQL accepts connections, but Surus's monitoring query fails.
    Denied {
        /// PostgreSQL's error message.
        failure: String,
    },
    NotAnswering {
        /// The member's PostgreSQL state, as in Patroni.
        state: PgState,
    },
    /// A leader is running, and this member also accepts writes.
    NotStandby,
    /// The cluster is paused, and the operator named another member.
    NotNamed,
    /// The member's order of a collation in use differs from the recorded one.
    SortsDifferently,
    /// An operator made the member a primary without starting a new timeline.
    SharesTimeline,
    /// The member has diverged, for example as a second primary, or cannot replay its WAL.
    WroteBeside,
    UnknownTimeline {
        /// The member's timeline.
        timeline: u32,
        /// The member's LSN on that timeline.
        position: Lsn,
    },
    ForeignCluster {
        /// The system identifier of the member's data, or empty if it is unknown.
        system_identifier: String,
    },
    /// The member's data directory was replaced after it became synchronous.
    OtherCopy {
        /// The member's current copy ID, or 0 if it has none.
        copy: u64,
        /// The copy ID recorded in the synchronous set.
        synchronous: u64,
    },
    NotSynchronous {
        /// The members of the effective synchronous set, excluding its leader.
        sync_standby: Vec<String>,
    },
    /// With quorum commit, an unreachable member may hold more WAL.
    NoQuorum {
        /// Number of members of the synchronous set that responded, including this one.
        answered: usize,
        /// Number of responses needed to be sure that one of them holds every acknowledged commit.
        needed: usize,
    },
    /// With quorum commit, the member may still confirm commits if the last leader resumes.
    Streams,
    /// Another member of the synchronous set may still confirm such commits.
    StillStreams {
        name: String,
    },
    /// With quorum commit, another member holds more WAL but may not become the leader itself.
    BehindAnother {
        name: String,
        /// The other member's LSN.
        position: Lsn,
    },
    Lags {
        /// The member's timeline.
        timeline: u32,
        /// The member's LSN on that timeline.
        position: Lsn,
        /// Bytes of the last leader's known WAL that the member lacks.
        lag_bytes: u64,
    },
    /// The last primary lacks WAL that it has written, for example after its disk was reverted.
    LostWal {
        /// The member's timeline.
        timeline: u32,
        /// The member's LSN on that timeline.
        position: Lsn,
        /// Bytes of its own WAL that the member lacks.
        lag_bytes: u64,
    },
    /// The member lacks WAL that it had when it was last elected.
    LostSinceElection {
        /// The member's timeline.
        timeline: u32,
        /// The member's LSN on that timeline.
        position: Lsn,
        /// Bytes of that WAL that the member lacks.
        lag_bytes: u64,
    },
    /// The member has not received all WAL that the last leader had before its promotion.
    BelowFloor {
        /// The member's timeline.
        timeline: u32,
        /// The member's LSN on that timeline.
        position: Lsn,
        /// Bytes of that WAL that the member lacks.
        lag_bytes: u64,
    },
    OlderTimeline {
        /// The member's timeline.
        timeline: u32,
        /// The member's LSN on that timeline.
        position: Lsn,
        /// Bytes of the last leader's known WAL that the member lacks.
        lag_bytes: u64,
    },
}

impl fmt::Display for Ineligible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Ineligible::Witness => "is a witness and has no PostgreSQL",
            Ineligible::NotHeard => "did not respond in time",
            Ineligible::Leaving => "is shutting down",
            Ineligible::Nofailover => "is tagged nofailover",
            Ineligible::WatchdogUnusable => "requires a watchdog that is unusable",
            Ineligible::DiskHangs => "cannot write to the disk of its data directory",
            Ineligible::PostmasterHangs => "runs a PostgreSQL server that cannot serve its clients",
            Ineligible::PrePromoteFailed { at } => {
                return write!(f, "failed its pre_promote at {at}");
            }
            Ineligible::Rebuilding => "is being reinitialized at the operator's request",
            Ineligible::OutsideFailsafe { released: false } => {
                "joined after the last leader, which may still be writing (failsafe_mode): bring \
                 that leader back, or declare it down (resume --leader-is-down NAME)"
            }
            Ineligible::OutsideFailsafe { released: true } => {
                "joined after the last leader, possibly with outdated data (failsafe_mode): it \
                 becomes the leader only if a failover names it"
            }
            Ineligible::IsRemoved => "is being removed",
            Ineligible::NoCompleteCopy { .. } => "has no complete data directory",
            Ineligible::Denied { .. } => "runs a PostgreSQL that Surus cannot query",
            Ineligible::NotAnswering { .. } => "has no responding PostgreSQL",
            Ineligible::NotStandby => "is not a standby, and another member is the leader",
            Ineligible::NotNamed => "was not named as the candidate, and the cluster is paused",
            Ineligible::SortsDifferently => "sorts text differently from the cluster's indexes",
            Ineligible::SharesTimeline => {
                "accepts writes on the last leader's timeline without having been promoted"
            }
            Ineligible::WroteBeside => {
                "has diverged from the primary's history, or cannot replay its WAL"
            }
            Ineligible::UnknownTimeline { .. } => "is on a timeline whose switch point is unknown",
            Ineligible::ForeignCluster { .. } => "belongs to another cluster",
            Ineligible::OtherCopy { .. } => {
                "has a different data directory than when it was synchronous"
            }
            Ineligible::NotSynchronous { .. } => "is not in the synchronous set",
            Ineligible::NoQuorum { .. } => {
                "may lack commits because too few members of the synchronous set respond"
            }
            Ineligible::Streams => "still streams from the last leader",
            Ineligible::StillStreams { .. } => {
                "must wait for another synchronous member that still streams from the last leader"
            }
            Ineligible::BehindAnother { .. } => "has less WAL than another synchronous member",
            Ineligible::Lags { .. } => "lags more than maximum_lag_on_failover",
            Ineligible::LostWal { .. } => "lacks WAL that it wrote as the primary",
            Ineligible::LostSinceElection { .. } => "has lost WAL since its last election",
            Ineligible::BelowFloor { .. } => "lacks WAL that the last leader had at its promotion",
            Ineligible::OlderTimeline { .. } => "is on an older timeline (check_timeline)",
        })
    }
}

impl Ineligible {
    /// Returns the values behind the rule as a verdict shows them. The string may be empty.
    pub fn inputs(&self) -> String {
        match self {
            Ineligible::NoCompleteCopy { state } | Ineligible::NotAnswering { state } => {
                state.text().to_owned()
            }
            Ineligible::Denied { failure } => failure.clone(),
            Ineligible::UnknownTimeline { timeline, position } => {
                format!("timeline={timeline} position={position}")
            }
            Ineligible::ForeignCluster { system_identifier } => {
                format!("system_identifier={system_identifier}")
            }
            Ineligible::OtherCopy { copy, synchronous } => {
                format!("copy={copy:016x} synchronous={synchronous:016x}")
            }
            Ineligible::NotSynchronous { sync_standby } => {
                format!("sync_standby={}", sync_standby.join(","))
            }
            Ineligible::NoQuorum { answered, needed } => {
                format!("answered={answered} needed={needed}")
            }
            Ineligible::StillStreams { name } => format!("member={name}"),
            Ineligible::BehindAnother { name, position } => {
                format!("member={name} position={position}")
            }
            Ineligible::Lags { timeline, position, lag_bytes }
            | Ineligible::LostWal { timeline, position, lag_bytes }
            | Ineligible::LostSinceElection { timeline, position, lag_bytes }
            | Ineligible::BelowFloor { timeline, position, lag_bytes }
            | Ineligible::OlderTimeline { timeline, position, lag_bytes } => {
                format!("timeline={timeline} position={position} lag_bytes={lag_bytes}")
            }
            _ => String::new(),
        }
    }
}
