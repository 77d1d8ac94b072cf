//! The state of a node on which the supervision of its standby depends.
use super::archive_bypass;
use crate::cluster::Millis;
use crate::cluster::facts::Phase;
use crate::cluster::facts::contradiction::Contradictions;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::{ClusterState, CopyId};
use crate::config::{Dynamic, Tags};
use crate::flow::standby::Subject;
use crate::postgres::version::Version;

/// A node at the time of a decision.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    pub now: Millis,
    pub name: &'a str,
    pub tags: &'a Tags,
    pub dynamic: &'a Dynamic,
    pub cluster: &'a ClusterState,
    /// True while the leader continues without a majority.
    pub is_failsafe: bool,
    pub phase: Phase,
    /// The copy ID of the data, or 0 if it has none.
    pub copy: CopyId,
    /// True while a postmaster is running.
    pub is_running: bool,
    /// The last poll, or `None` if the server does not respond.
    pub sql: Option<&'a SqlFacts>,
    /// The version of the server, if it responds.
    pub version: Option<Version>,
    pub contradictions: &'a Contradictions,
    /// True while the `node` flow has a request for a restart that it has not begun.
    pub is_restart_pending: bool,
}

impl<'a> Observed<'a> {
    pub(super) fn is_paused(&self) -> bool {
        self.cluster.is_paused() || self.dynamic.pause
    }

    /// Returns true if the server is in service as a replica or as the standby leader.
    pub(super) fn follows(&self) -> bool {
        matches!(self.phase, Phase::Following | Phase::LeadingStandby)
    }

    pub(super) fn is_primary(&self) -> bool {
        self.phase == Phase::Leading && self.sql.is_some_and(|sql| !sql.in_recovery)
    }

    pub(super) fn streams(&self) -> bool {
        self.sql.is_some_and(|sql| sql.replication_state.as_deref() == Some("streaming"))
    }

    pub(super) fn subject(&self) -> Subject {
        let standby = self.sql.filter(|sql| sql.in_recovery);
        Subject {
            copy: self.copy,
            timeline: standby.map(replay_timeline),
            recovery_pid: standby.map(|sql| sql.recovery_pid),
        }
    }

    pub(super) fn for_bypass(&self, version: Version) -> archive_bypass::Standby<'a> {
        archive_bypass::Standby {
            tags: self.tags,
            dynamic: self.dynamic,
            phase: self.phase,
            version,
        }
    }
}

/// A standby reports the timeline that it receives, although replay may not have entered it yet.
fn replay_timeline(sql: &SqlFacts) -> u32 {
    match sql.left {
        Some(switch) if sql.replay_lsn <= switch.at => switch.timeline,
        _ => sql.timeline,
    }
}
