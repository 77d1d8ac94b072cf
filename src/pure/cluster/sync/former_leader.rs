//! Makes the former leader the only synchronous standby of the new leader in strict mode.
//!
//! After a failover to the last synchronous standby, no commit is acknowledged until a standby is
//! available. The former leader has all earlier acknowledged commits. If the new leader has
//! acknowledged nothing yet and from now on waits for the former leader, both have all commits. The
//! former leader can then lead again if the new leader fails too.
//!
//! Invariant: the set records exactly the copy that led. It does so only if PostgreSQL was observed
//! to have acknowledged nothing before it waited for that name, on the only timeline that the new
//! leader has started.
use std::collections::BTreeSet;

use super::{SyncInputs, SyncStep};
use crate::cluster::state::CopyId;

/// Returns the next step when no standby qualifies: commits first wait for the former leader, which
/// is then added to the set. Returns `None` if the leader has already named its standbys or may
/// have led before, or if the former leader is no longer a member, may not be synchronous, or now
/// has a different copy. `setting` formats the names for the current mode.
pub(super) fn next_step(
    inputs: &SyncInputs,
    setting: impl Fn(&BTreeSet<String>) -> String,
) -> Option<SyncStep> {
    let (name, copy) = former_leader(inputs)?;
    let names = BTreeSet::from([name.clone()]);
    let setting = setting(&names);
    if inputs.sql.synchronous_standby_names != setting {
        return Some(SyncStep::Apply(setting));
    }
    if !inputs.sql.names_from_the_start {
        // Only the new leader has the commits that it has acknowledged.
        return inputs.publish(&BTreeSet::new(), 0);
    }
    let mut sync = inputs.set_of(&names, 0);
    sync.copies.insert(name, copy);
    Some(SyncStep::Publish(Some(sync)))
}

fn former_leader(inputs: &SyncInputs) -> Option<(String, CopyId)> {
    let logged = inputs.logged().filter(|set| set.sync_standby.is_empty())?;
    // The leader may have lost the lease before naming its standbys and then been granted it again.
    // Commits on the timeline of its first grant were not checked.
    let is_first = inputs.sql.timeline == logged.timeline;
    // After several consecutive unused grants, the last actual leader is uncertain.
    let before = logged.before.as_deref().filter(|set| is_first && set.before.is_none())?;
    let copy = before.copies.get(&before.leader)?;
    let (id, member) = inputs.cluster.member_named(&before.leader)?;
    let is_another = before.leader != inputs.leader;
    let stays = is_another && !inputs.cluster.removing.contains_key(&id) && !member.tags.nosync();
    let is_same = inputs.copies.get(&before.leader) == Some(copy);
    (stays && is_same && inputs.is_in_permitted_site(&before.leader))
        .then(|| (before.leader.clone(), *copy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::Facts;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{ClusterState, Member, Sync};
    use crate::cluster::sync::tests::{LEADER, copy_of, member, with_standbys};
    use crate::cluster::sync::{STRICT_PLACEHOLDER, next_step};
    use crate::config::{Dynamic, SynchronousMode};

    /// `b` led with `a` as its synchronous standby. Now `a` leads, and no standby is connected.
    fn taken_over(b: serde_json::Value) -> ClusterState {
        let copies = [("b".to_owned(), copy_of("b")), (LEADER.to_owned(), copy_of(LEADER))].into();
        let sync_standby = vec![LEADER.to_owned()];
        let before = Sync { leader: "b".into(), sync_standby, copies, ..Sync::default() };
        let member = Member { name: "b".into(), tags: (&b).into(), ..Member::default() };
        let sync = Some(before.granted(LEADER.into(), Some(copy_of(LEADER)), 2));
        ClusterState { members: [(2, member)].into(), sync, ..ClusterState::default() }
    }

    fn step(
        cluster: &ClusterState,
        mode: SynchronousMode,
        names: &str,
        first: bool,
        b: &Facts,
    ) -> Option<SyncStep> {
        let sql = SqlFacts {
            timeline: 2,
            synchronous_standby_names: names.into(),
            names_from_the_start: first,
            ..SqlFacts::default()
        };
        let dynamic =
            Dynamic { synchronous_mode: mode, synchronous_mode_strict: true, ..Dynamic::default() };
        let a = member(LEADER, sql.clone());
        next_step((LEADER, copy_of(LEADER)), cluster, &dynamic, &sql, &[&a, b])
    }

    fn named(step: Option<SyncStep>) -> Vec<String> {
        match step {
            Some(SyncStep::Publish(Some(sync))) if sync.before.is_none() => {
                assert_eq!(sync.copies.len(), 1 + sync.sync_standby.len(), "{sync:?}");
                sync.sync_standby
            }
            other => panic!("{other:?}"),
        }
    }

    /// Spec: QC-14, QC-20, QC-22.
    #[test]
    fn new_leader_without_standby_waits_for_former_leader() {
        let (cluster, b) = (taken_over(serde_json::json!({})), member("b", SqlFacts::default()));
        for (mode, names, placeholder) in [
            (SynchronousMode::On, "b", STRICT_PLACEHOLDER.to_owned()),
            (SynchronousMode::Quorum, "ANY 1 (b)", format!("ANY 1 ({STRICT_PLACEHOLDER})")),
        ] {
            let found = step(&cluster, mode, STRICT_PLACEHOLDER, false, &b);
            assert_eq!(found, Some(SyncStep::Apply(names.into())));
            assert_eq!(named(step(&cluster, mode, names, true, &b)), ["b"]);
            let none: [&str; 0] = [];
            assert_eq!(
                named(step(&cluster, mode, names, false, &b)),
                none,
                "the new leader has acknowledged commits"
            );

            // The former leader is in the set, so it stays there and commits wait.
            let Some(SyncStep::Publish(sync)) = step(&cluster, mode, names, true, &b) else {
                panic!()
            };
            let counted = ClusterState { sync, ..cluster.clone() };
            assert_eq!(step(&counted, mode, names, true, &b), None);
            let Some(SyncStep::Publish(sync)) = step(&cluster, mode, names, false, &b) else {
                panic!()
            };
            let alone = ClusterState { sync, ..cluster.clone() };
            let found = step(&alone, mode, names, false, &b);
            assert_eq!(found, Some(SyncStep::Apply(placeholder)), "any standby is acceptable");
        }
    }

    /// The leader was partitioned before it named its standbys. The former leader lacks the commits
    /// acknowledged on timeline 1, and could otherwise lead without them. Promise P2.
    #[test]
    fn regranted_leader_does_not_add_former_leader() {
        let mut cluster = taken_over(serde_json::json!({}));
        let b = member("b", SqlFacts::default());
        cluster.sync.iter_mut().for_each(|sync| sync.timeline = 1);
        let found = step(&cluster, SynchronousMode::On, STRICT_PLACEHOLDER, true, &b);
        assert_eq!(named(found), [""; 0]);
        let any = format!("ANY 1 ({STRICT_PLACEHOLDER})");
        assert_eq!(step(&cluster, SynchronousMode::Quorum, &any, true, &b), None);

        let own = with_standbys(&["b"]).sync.expect("a synchronous set exists");
        cluster.sync = Some(own.granted(LEADER.into(), Some(copy_of(LEADER)), 2));
        cluster.members = [(1, Member { name: LEADER.into(), ..Member::default() })].into();
        let found = step(&cluster, SynchronousMode::On, STRICT_PLACEHOLDER, true, &b);
        assert_eq!(named(found), [""; 0], "the leader is itself the former leader");
    }

    #[test]
    fn unsuitable_former_leader_is_not_awaited() {
        let waits = |cluster: &ClusterState, b: &Facts| {
            let found = step(cluster, SynchronousMode::On, STRICT_PLACEHOLDER, false, b);
            found == Some(SyncStep::Apply("b".into()))
        };
        let b = member("b", SqlFacts::default());
        assert!(waits(&taken_over(serde_json::json!({})), &b));
        assert!(!waits(&taken_over(serde_json::json!({"nosync": true})), &b));
        let cluster = taken_over(serde_json::json!({}));
        assert!(
            !waits(&cluster, &Facts { copy: 8, ..b.clone() }),
            "the member has a different copy"
        );
        let removing = [(2, "b".to_owned())].into();
        assert!(!waits(&ClusterState { removing, ..cluster.clone() }, &b));
        assert!(!waits(&ClusterState { members: [].into(), ..cluster.clone() }, &b));
        let granted = |sync: Sync, name: &str| sync.granted(name.into(), Some(copy_of(name)), 2);
        let sync = cluster.sync.clone().map(|sync| granted(granted(sync, "b"), LEADER));
        assert!(!waits(&ClusterState { sync, ..cluster }, &b), "the last leader is uncertain");
    }
}
