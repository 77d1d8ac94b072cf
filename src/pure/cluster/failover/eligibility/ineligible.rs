//! The reasons why a member may not become leader.
use std::fmt;

use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// A reason why a member may not become leader. Its `Display` is the rule in words;
/// [`Ineligible::inputs`] are the figures behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ineligible {
    Witness,
    NotHeard,
    Leaving,
    Nofailover,
    WatchdogUnusable,
    DiskHangs,
    /// It leaves new clients waiting, while old sessions may go on.
    PostmasterHangs,
    /// The operator's script said no within the last ttl.
    PrePromoteFailed {
        /// Wall clock, ISO 8601.
        at: String,
    },
    Rebuilding,
    /// It joined after the last leader named the members that may follow it.
    OutsideFailsafe {
        /// That leader gave its lease back, and does not write.
        released: bool,
    },
    /// The operator wants it removed.
    IsRemoved,
    NoCompleteCopy {
        /// Patroni's state of its PostgreSQL.
        state: PgState,
    },
    /// PostgreSQL accepts connections and gives Surus no facts.
    Denied {
        /// The error, in PostgreSQL's words.
        failure: String,
    },
    NotAnswering {
        /// Patroni's state of its PostgreSQL.
        state: PgState,
    },
    /// A leader runs, and this member accepts writes, too.
    NotStandby,
    /// The cluster is paused, and the operator named another one.
    NotNamed,
    /// A person has made it a primary without a new timeline.
    SharesTimeline,
    /// It was a second primary on the timeline that a leader began at the same place.
    WroteBeside,
    UnknownTimeline {
        /// The timeline that it is on.
        timeline: u32,
        /// Its position there.
        position: Lsn,
    },
    ForeignCluster {
        /// The identity of its data; empty: it is unknown.
        system_identifier: String,
    },
    /// The copy that lies there is not the one that was synchronous.
    OtherCopy {
        /// Number of its copy; 0: it has none.
        copy: u64,
        /// Number of the copy that the synchronous set names.
        synchronous: u64,
    },
    NotSynchronous {
        /// Names of the set that counts, without its leader.
        sync_standby: Vec<String>,
    },
    /// With quorum commit one of those that do not answer may hold more.
    NoQuorum {
        /// Members of the synchronous set that answer, this one included.
        answered: usize,
        /// The number of them of which one surely holds everything.
        needed: usize,
    },
    /// With quorum commit: it may still confirm what the last leader commits, should that go on.
    Streams,
    /// The same of another one of the set.
    StillStreams {
        /// Name of the other member.
        name: String,
    },
    /// With quorum commit: another one holds more, and may not lead itself.
    BehindAnother {
        /// Name of the other member.
        name: String,
        /// The other's position.
        position: Lsn,
    },
    Lags {
        /// The timeline that it is on.
        timeline: u32,
        /// Its position there.
        position: Lsn,
        /// Bytes that it lacks of the last leader's known WAL.
        lag_bytes: u64,
    },
    OlderTimeline {
        /// The timeline that it is on.
        timeline: u32,
        /// Its position there.
        position: Lsn,
        /// Bytes that it lacks of the last leader's known WAL.
        lag_bytes: u64,
    },
}

impl fmt::Display for Ineligible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Ineligible::Witness => "a witness has no PostgreSQL",
            Ineligible::NotHeard => "was not heard in time",
            Ineligible::Leaving => "is shutting down",
            Ineligible::Nofailover => "is tagged nofailover",
            Ineligible::WatchdogUnusable => "its watchdog is required and unusable",
            Ineligible::DiskHangs => "the disk under its data directory takes no writes",
            Ineligible::PostmasterHangs => "its postmaster answers no new client",
            Ineligible::PrePromoteFailed { at } => {
                return write!(f, "its pre_promote failed at {at}");
            }
            Ineligible::Rebuilding => "is to be copied anew, by the operator's order",
            Ineligible::OutsideFailsafe { released: false } => {
                "came after the last leader, which may still write (failsafe_mode): bring that back, or \
                 say that it is down (resume --leader-is-down NAME)"
            }
            Ineligible::OutsideFailsafe { released: true } => {
                "came after the last leader, perhaps with an old copy (failsafe_mode): it leads only where a \
                 failover names it"
            }
            Ineligible::IsRemoved => "is being removed",
            Ineligible::NoCompleteCopy { .. } => "has no complete copy",
            Ineligible::Denied { .. } => "its PostgreSQL does not answer Surus",
            Ineligible::NotAnswering { .. } => "its PostgreSQL does not answer",
            Ineligible::NotStandby => "is no standby, and another leads",
            Ineligible::NotNamed => "was not named, and the cluster is paused",
            Ineligible::SharesTimeline => {
                "accepts writes on the last leader's timeline, and was never promoted"
            }
            Ineligible::WroteBeside => {
                "was a second primary on a leader's timeline, and lacks what that one wrote there"
            }
            Ineligible::UnknownTimeline { .. } => {
                "is on a timeline of which nobody recorded where it began"
            }
            Ineligible::ForeignCluster { .. } => "belongs to another cluster",
            Ineligible::OtherCopy { .. } => "its copy is not the one that was synchronous",
            Ineligible::NotSynchronous { .. } => "is not in the synchronous set",
            Ineligible::NoQuorum { .. } => "too few of the synchronous set answer",
            Ineligible::Streams => "still streams from the last leader",
            Ineligible::StillStreams { .. } => {
                "another synchronous member still streams from the last leader"
            }
            Ineligible::BehindAnother { .. } => "another synchronous member holds more",
            Ineligible::Lags { .. } => "lags more than maximum_lag_on_failover",
            Ineligible::OlderTimeline { .. } => "is on an older timeline (check_timeline)",
        })
    }
}

impl Ineligible {
    /// The figures behind the rule, as a verdict shows them; empty where it needs none.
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
            | Ineligible::OlderTimeline { timeline, position, lag_bytes } => {
                format!("timeline={timeline} position={position} lag_bytes={lag_bytes}")
            }
            _ => String::new(),
        }
    }
}
