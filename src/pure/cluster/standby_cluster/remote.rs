//! Describes what the leader of a standby cluster knows about the remote cluster that it follows.
//!
//! Like all facts, this is soft state: it is polled repeatedly and gossiped, but never written to
//! the Raft log.
use serde::{Deserialize, Serialize};

use crate::cluster::facts::RemoteFacts;
use crate::cluster::facts::sql::SqlFacts;
use crate::config::StandbyCluster;

/// The relation of the remote cluster to this cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemoteRelation {
    /// The remote has not been polled yet.
    #[default]
    Unknown,
    /// The remote does not respond.
    Silent,
    /// An unrelated cluster, which is never the source of replication, a rewind or a base backup.
    Foreign,
    /// The cluster that this cluster is a copy of. Also used if there is only an archive, which
    /// cannot be polled.
    Same,
}

/// The minimum number of consecutive polls that must find the slot in use. A single poll may still
/// see the connection of the previous standby leader.
pub const SLOT_BUSY_POLLS: u8 = 2;

impl RemoteFacts {
    /// Returns the facts of a primary at `r:5432`, for tests.
    #[cfg(any(test, feature = "testing"))]
    pub fn of_primary(identity: &str, timeline: u32) -> RemoteFacts {
        RemoteFacts {
            address: "r:5432".into(),
            answered_by: Some("r:5432".into()),
            system_identifier: identity.into(),
            timeline,
            accepts_writes: Some(true),
            ..RemoteFacts::default()
        }
    }

    /// Returns the relation of the polled remote to a cluster with this system identifier.
    pub fn relation(&self, identity: Option<&str>) -> RemoteRelation {
        match (&self.answered_by, identity) {
            (None, _) => RemoteRelation::Silent,
            (Some(_), Some(own)) if own != self.system_identifier => RemoteRelation::Foreign,
            (Some(_), _) => RemoteRelation::Same,
        }
    }
}

/// Returns how the remote in `section`, as last polled, relates to this system identifier.
pub fn relation(
    section: &StandbyCluster,
    facts: Option<&RemoteFacts>,
    identity: Option<&str>,
) -> RemoteRelation {
    match facts.filter(|facts| facts.address == section.address()) {
        _ if section.host.is_none() => RemoteRelation::Same,
        None => RemoteRelation::Unknown,
        Some(facts) => facts.relation(identity),
    }
}

/// Returns true if a standby leader is not streaming while its remote accepts writes. Only a
/// comparison of their histories can show whether it can still follow, because two sites can have
/// different timelines with the same ID.
pub fn is_behind_remote(facts: Option<&RemoteFacts>, own: Option<&SqlFacts>) -> bool {
    let (Some(remote), Some(own)) = (facts, own) else { return false };
    let streams = own.replication_state.as_deref() == Some("streaming");
    own.in_recovery && !streams && remote.timeline > 0 && remote.accepts_writes == Some(true)
}

/// The leader's last poll of the remote, and the system identifier of this cluster.
pub type Polled<'a> = (Option<&'a RemoteFacts>, Option<&'a str>);

/// Returns true while the standby leader is on an older timeline than this member and can still
/// obtain this member's timeline from the remote. As long as this holds, nothing has diverged.
pub fn leader_lacks_timeline(
    section: Option<&StandbyCluster>,
    polled: Polled<'_>,
    (theirs, ours): (u32, u32),
) -> bool {
    let is_followed = |section| !remote_lacks_timeline(section, polled, ours);
    ours > theirs && section.is_some_and(is_followed)
}

/// Returns true if the remote accepts writes on a timeline older than `timeline`. No member can
/// then obtain `timeline` from the remote, and a leader that is on it is rewound.
pub fn remote_lacks_timeline(
    section: &StandbyCluster,
    (facts, identity): Polled<'_>,
    timeline: u32,
) -> bool {
    let polled = facts.filter(|facts| facts.address == section.address());
    polled.is_some_and(|facts| {
        let is_same = facts.relation(identity) == RemoteRelation::Same;
        is_same && facts.accepts_writes == Some(true) && facts.timeline < timeline
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(answered: bool, identity: &str) -> RemoteFacts {
        RemoteFacts {
            address: "a:5432".into(),
            answered_by: answered.then(|| "a".into()),
            system_identifier: identity.into(),
            ..RemoteFacts::default()
        }
    }

    /// Spec: SC-25, EX-91, EX-94.
    #[test]
    fn remote_is_foreign_only_if_system_identifier_differs() {
        let section = StandbyCluster { host: Some("a".into()), ..StandbyCluster::default() };
        let at = |facts: Option<&RemoteFacts>| relation(&section, facts, Some("771"));
        assert_eq!(at(None), RemoteRelation::Unknown);
        assert_eq!(at(Some(&facts(false, ""))), RemoteRelation::Silent);
        assert_eq!(at(Some(&facts(true, "771"))), RemoteRelation::Same);
        assert_eq!(at(Some(&facts(true, "772"))), RemoteRelation::Foreign);
        let old = RemoteFacts { address: "b:5432".into(), ..facts(true, "772") };
        assert_eq!(at(Some(&old)), RemoteRelation::Unknown, "the poll was of another remote");
        let archive = StandbyCluster { restore_command: Some("x".into()), ..Default::default() };
        assert_eq!(relation(&archive, None, Some("771")), RemoteRelation::Same);
    }

    /// Otherwise a replica would wait indefinitely for a leader that was rewound, or would be
    /// rewound to a leader that merely lags.
    #[test]
    fn leader_lacks_timeline_only_while_it_can_obtain_it() {
        let section = StandbyCluster { host: Some("r".into()), ..StandbyCluster::default() };
        let writes = |timeline| RemoteFacts::of_primary("771", timeline);
        let lacks = |remote: &RemoteFacts, ours| {
            leader_lacks_timeline(Some(&section), (Some(remote), Some("771")), (4, ours))
        };
        assert!(lacks(&writes(5), 5) && !lacks(&writes(5), 4));
        assert!(!lacks(&writes(4), 5), "the remote has no such timeline");
        let foreign = RemoteFacts { system_identifier: "772".into(), ..writes(4) };
        let standby = RemoteFacts { accepts_writes: Some(false), ..writes(4) };
        let last = RemoteFacts { address: "b:5432".into(), ..writes(4) };
        let silent = RemoteFacts { answered_by: None, ..writes(0) };
        assert!([foreign, standby, last, silent].iter().all(|remote| lacks(remote, 5)));
        assert!(
            !leader_lacks_timeline(None, (None, None), (4, 5)),
            "the cluster follows no remote"
        );
    }

    #[test]
    fn non_streaming_member_is_behind_remote() {
        let remote = RemoteFacts { timeline: 2, accepts_writes: Some(true), ..facts(true, "771") };
        let own = |state: Option<&str>, timeline| SqlFacts {
            in_recovery: true,
            timeline,
            replication_state: state.map(str::to_owned),
            ..SqlFacts::default()
        };
        assert!(is_behind_remote(Some(&remote), Some(&own(None, 1))));
        assert!(!is_behind_remote(Some(&remote), Some(&own(Some("streaming"), 1))));
        assert!(is_behind_remote(Some(&remote), Some(&own(None, 2))));
        let standby = RemoteFacts { accepts_writes: Some(false), ..remote };
        assert!(
            !is_behind_remote(Some(&standby), Some(&own(None, 1))),
            "a standby is never a rewind source"
        );
    }

    #[test]
    fn primary_or_unknown_timeline_is_not_behind_remote() {
        let remote =
            |timeline| RemoteFacts { timeline, accepts_writes: Some(true), ..facts(true, "771") };
        let own = |in_recovery| SqlFacts { in_recovery, timeline: 1, ..SqlFacts::default() };
        assert!(is_behind_remote(Some(&remote(2)), Some(&own(true))));
        assert!(!is_behind_remote(Some(&remote(2)), Some(&own(false))));
        assert!(
            !is_behind_remote(Some(&remote(0)), Some(&own(true))),
            "the remote reported no timeline"
        );
        assert!(!is_behind_remote(Some(&remote(2)), None) && !is_behind_remote(None, None));
    }
}
