//! Decides when the archive contains another cluster's WAL in place of this cluster's, and when a
//! standby then runs without restore_command.
//!
//! The guard in [`crate::postgres::guc::restore_guard`] protects a standby's WAL until then.
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::ClusterState;
use crate::postgres::version::{Feature, Version};
use crate::postgres::wal::file_name;

/// Returns the segment that this server writes or receives, if the archive must not have another
/// cluster's file of that name.
///
/// A major upgrade changes the system identifier. Both the upgrade and its undo begin a new
/// timeline, so the other identifier is harmless on all earlier timelines.
pub fn segment_to_check(cluster: &ClusterState, sql: &SqlFacts, bytes: u64) -> Option<String> {
    let is_current = cluster.standby.is_some() || sql.timeline >= cluster.binds_from;
    let is_member = cluster.system_identifier() == Some(sql.system_identifier.as_str());
    (is_current && is_member && sql.timeline > 0)
        .then(|| file_name(sql.timeline, sql.position(), bytes))
}

/// Another cluster's segment in the archive, at the position of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignSegment {
    pub name: String,
    pub system_identifier: String,
    /// Whether the archive has the history file of the next timeline.
    pub has_next_timeline: bool,
    /// The start time of the server. The next server may have other data, and need the archive.
    pub found_by: String,
}

impl ForeignSegment {
    /// Returns true if the server that reports `sql` runs without restore_command.
    ///
    /// It keeps the command if the archive has a later timeline. A standby may have to follow that
    /// timeline, and a promotion must not use its ID again. PostgreSQL 13 keeps the command too,
    /// because it could get it back only by a restart.
    pub fn suspends_archive(&self, sql: &SqlFacts) -> bool {
        let can_resume = Version(sql.server_version).has(Feature::RESTORE_COMMAND_BY_RELOAD);
        let is_same_server = sql.postmaster_start_time == self.found_by;
        sql.in_recovery && is_same_server && can_resume && !self.has_next_timeline
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Initialize;
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn wal_from_before_upgrade_or_undo_is_not_checked() {
        let initialize = Initialize::Done { system_identifier: "7".into() };
        let cluster = ClusterState { initialize, binds_from: 3, ..ClusterState::default() };
        let checked = |identifier: &str, timeline| {
            let (system_identifier, flush_lsn) = (identifier.to_owned(), Lsn(0x300_0060));
            let sql = SqlFacts { system_identifier, timeline, flush_lsn, ..SqlFacts::default() };
            segment_to_check(&cluster, &sql, 16 << 20)
        };
        assert_eq!(checked("7", 3).as_deref(), Some("000000030000000000000003"));
        assert_eq!([checked("7", 1), checked("8", 3)], [None, None]);
    }

    #[test]
    fn archive_is_suspended_only_if_standby_does_not_need_it() {
        let suspends = |server_version, started: &str, has_next_timeline| {
            let (name, system_identifier, found_by) = (String::new(), "8".into(), "t".into());
            let sql = SqlFacts { in_recovery: true, server_version, ..SqlFacts::default() };
            ForeignSegment { name, system_identifier, has_next_timeline, found_by }
                .suspends_archive(&SqlFacts { postmaster_start_time: started.into(), ..sql })
        };
        assert!(suspends(150_000, "t", false));
        assert!(!suspends(130_000, "t", false) && !suspends(150_000, "u", false));
        assert!(!suspends(150_000, "t", true));
    }
}
