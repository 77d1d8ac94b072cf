//! Computes the path of WAL from the leader to a replica by following `replicatefrom` tags.
use crate::cluster::RaftId;
use crate::cluster::state::{ClusterState, Member};

/// Returns the members through which `own` streams, starting with `own` and excluding the leader.
pub fn upstream_chain(cluster: &ClusterState, own: RaftId) -> Vec<&Member> {
    let leader = cluster.lease.as_ref().map(|lease| lease.holder);
    let mut chain = Vec::new();
    let mut next = cluster.members.get(&own);
    while let Some(member) = next.filter(|_| chain.len() < cluster.members.len()) {
        chain.push(member);
        let upstream = member.tags.replicatefrom();
        let upstream = upstream.and_then(|name| cluster.member_named(&name));
        next = upstream.filter(|(id, _)| Some(*id) != leader).map(|(_, member)| member);
    }
    chain
}

/// Returns true if the replica, or one of its upstream members, receives WAL only from an archive.
/// The leader retains no deleted rows for such a replica, so a copy of a logical slot would be
/// useless there.
pub fn is_fed_by_archive(chain: &[&Member]) -> bool {
    chain.iter().any(|member| member.tags.nostream())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::state::{Lease, Purpose};

    /// n1 is the leader. n2 follows the archive, n3 streams from n2, n4 streams from the leader,
    /// and n5 and n6 stream from each other.
    /// Spec: SL-11, TG-8.
    #[test]
    fn replica_downstream_of_nostream_member_is_fed_by_archive() {
        let lease = Some(Lease::new(1, 1, 30_000, Purpose::Lead));
        let mut cluster = ClusterState { lease, ..ClusterState::default() };
        for (id, tags) in [
            (1, json!({})),
            (2, json!({"nostream": true})),
            (3, json!({"replicatefrom": "n2"})),
            (4, json!({"replicatefrom": "n1"})),
            (5, json!({"replicatefrom": "n6"})),
            (6, json!({"replicatefrom": "n5"})),
        ] {
            let member =
                Member { name: format!("n{id}"), tags: (&tags).into(), ..Member::default() };
            cluster.members.insert(id, member);
        }
        let archived = |own| is_fed_by_archive(&upstream_chain(&cluster, own));
        assert_eq!([2, 3, 4, 5].map(archived), [true, true, false, false]);
        let names =
            |own| upstream_chain(&cluster, own).iter().map(|m| m.name.clone()).collect::<Vec<_>>();
        assert_eq!(names(3), ["n3", "n2"]);
        assert_eq!(names(4), ["n4"], "the leader is excluded");
        assert_eq!(names(5).len(), 6, "a cycle terminates");
    }
}
