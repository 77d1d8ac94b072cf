//! Chooses the server from which a member of a standby cluster is rewound.
//!
//! Every member of such a cluster is in recovery, and pg_rewind of PostgreSQL 13 cannot read from a
//! standby. The other site's primary serves instead if it has the same history.
use crate::cluster::facts::RemoteFacts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::standby_cluster::remote::RemoteRelation;

/// Returns true if pg_rewind of this major version accepts a standby as its source.
pub fn can_rewind_from_standby(major: u32) -> bool {
    major >= 14
}

/// The source for a pg_rewind that cannot read from a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewindSource {
    /// The other site's primary.
    RemotePrimary,
    /// The followed member, which is not known to be in recovery.
    Member,
    /// The followed member, although it is in recovery. The rewind is going to fail.
    UnreadableMember,
}

/// Chooses between the `remote` and the `followed` member, whose facts may be unknown.
pub fn choose_source(
    remote: &RemoteFacts,
    system_identifier: Option<&str>,
    followed: Option<&SqlFacts>,
) -> RewindSource {
    let Some(followed) = followed else { return RewindSource::Member };
    let is_usable = remote.relation(system_identifier) == RemoteRelation::Same
        && remote.accepts_writes == Some(true)
        && remote.timeline == followed.timeline;
    if is_usable {
        RewindSource::RemotePrimary
    } else if followed.in_recovery {
        RewindSource::UnreadableMember
    } else {
        RewindSource::Member
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_clusters_primary_on_the_followed_timeline_replaces_the_member() {
        assert!(!can_rewind_from_standby(13) && can_rewind_from_standby(14));
        let primary = RemoteFacts {
            answered_by: Some("10.1.0.1:5432".into()),
            system_identifier: "7".into(),
            timeline: 3,
            accepts_writes: Some(true),
            ..RemoteFacts::default()
        };
        let followed = SqlFacts { in_recovery: true, timeline: 3, ..SqlFacts::default() };
        let source = |remote: &RemoteFacts| choose_source(remote, Some("7"), Some(&followed));
        assert_eq!(source(&primary), RewindSource::RemotePrimary);
        for remote in [
            RemoteFacts { answered_by: None, ..primary.clone() },
            RemoteFacts { system_identifier: "8".into(), ..primary.clone() },
            RemoteFacts { timeline: 4, ..primary.clone() },
            RemoteFacts { accepts_writes: Some(false), ..primary.clone() },
        ] {
            assert_eq!(source(&remote), RewindSource::UnreadableMember, "{remote:?}");
        }
        assert_eq!(choose_source(&primary, Some("7"), None), RewindSource::Member);
    }
}
