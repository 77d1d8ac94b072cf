//! Substitutes facts for synchronous standbys that have not yet reported to the leader's daemon.
//!
//! A daemon that has just restarted receives the members' reports one by one, and may act as the
//! leader before it has all of them. PostgreSQL has been waiting for its standbys throughout, so
//! the replicated state about a standby remains valid until that standby reports otherwise. If a
//! standby does not report for `ttl`, the situation replaces this substitute with an expired
//! report.
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::state::{ClusterState, Sync};
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

/// Returns substitute facts, built from the replicated state, for this leader's synchronous
/// standbys that are missing from `reported`.
pub(crate) fn unheard(leader: &str, cluster: &ClusterState, reported: &[&Facts]) -> Vec<Facts> {
    let Some(sync) = cluster.sync.as_ref().filter(|sync| sync.leader == leader) else {
        return Vec::new();
    };
    let is_unreported = |name: &&String| reported.iter().all(|facts| facts.name != **name);
    let unreported = sync.sync_standby.iter().filter(is_unreported);
    unreported.filter_map(|name| as_logged(name, sync, cluster)).collect()
}

/// Builds a standby's facts from the replicated state. Returns `None` if it is no longer a member.
fn as_logged(name: &str, sync: &Sync, cluster: &ClusterState) -> Option<Facts> {
    let (raft_id, member) = cluster.member_named(name)?;
    let data = DataDirectory::Present {
        system_identifier: cluster.system_identifier()?.to_owned(),
        timeline: 0,
        lsn: Lsn(0),
        was_primary: false,
        clean: false,
    };
    Some(Facts {
        raft_id,
        name: name.to_owned(),
        has_postgres: true,
        state: PgState::Running,
        data,
        copy: sync.copies.get(name).copied().unwrap_or_default(),
        tags: member.tags.clone(),
        leaving: member.left,
        ..Facts::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::Member;
    use crate::cluster::sync::next_step;
    use crate::cluster::sync::tests::{
        LEADER, copy_of, dynamic, leading, member, published, with_standbys,
    };
    use crate::config::{Dynamic, SynchronousMode};

    /// Otherwise, until the standby reported, commits would wait for another standby or for none,
    /// and the set would be empty. If the leader failed then, no member could lead.
    #[test]
    fn standby_that_has_not_reported_stays_synchronous() {
        let b = Member { name: "b".into(), ..Member::default() };
        let cluster = ClusterState { members: [(2, b)].into(), ..with_standbys(&["b"]) };
        for (mode, names) in [(SynchronousMode::On, "b"), (SynchronousMode::Quorum, "ANY 1 (b)")] {
            let next = |sql: SqlFacts, synchronous_mode_strict| {
                let dynamic = Dynamic { synchronous_mode_strict, ..dynamic(mode) };
                let a = member(LEADER, sql.clone());
                next_step((LEADER, copy_of(LEADER)), &cluster, &dynamic, &sql, &[&a])
            };
            let streams = || leading(names);
            assert_eq!((next(streams(), false), next(streams(), true)), (None, None), "{names}");
            let away = || SqlFacts { replication: Vec::new(), ..leading(names) };
            assert_eq!((next(away(), false), next(away(), true)), (published(&[]), None));
        }
    }
}
