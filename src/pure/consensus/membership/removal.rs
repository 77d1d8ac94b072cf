//! Executes the operator's removal requests on the arbiter. A lost member is either removed or
//! kept, with the reason recorded. A responsive member is removed only if the operator forces it
//! because its daemon cannot be stopped.
use raft::eraftpb::ConfChangeType;

use crate::cluster::RaftId;
use crate::cluster::state::command::Command;
use crate::consensus::context::Context;
use crate::consensus::event::ConsensusEvent;
use crate::consensus::io::Outbox;
use crate::consensus::peers::gossip::Gossip;
use crate::consensus::raft::Raft;

/// Processes one removal request. Returns true if anything was proposed.
pub fn carry_out_removal(
    ctx: &Context,
    raft: &mut Raft,
    gossip: &Gossip,
    out: &mut Outbox,
) -> bool {
    // The leader must first remove the member from the synchronous set. A standby leader does not
    // change that set.
    let is_standby_cluster = ctx.cluster.only_follows(ctx.dynamic);
    let waits = |id: &RaftId| {
        ctx.cluster.removing_alive.contains(id) && ctx.cluster.is_sync_standby_of_leader(*id)
    };
    let next = ctx.cluster.removing.iter().find(|(id, _)| is_standby_cluster || !waits(id));
    let Some((id, name)) = next.map(|(id, name)| (*id, name.clone())) else { return false };
    match objection(ctx, raft, gossip, (id, &name)) {
        Some(reason) => raft.put(ctx, Command::KeepMember { id, reason }),
        // This node first transfers the arbiter role, like any arbiter that is to lose its vote.
        // The next arbiter then removes it.
        None if id == ctx.own.id => return false,
        None => {
            out.emit_event(ConsensusEvent::RemovalProposed { name, id });
            raft.change(ConfChangeType::RemoveNode, id, Vec::new());
        }
    }
    true
}

/// Returns the reason why the member cannot be removed, if any. This includes the checks that the
/// replicated state cannot make: the member is alive, or no majority would remain.
fn objection(
    ctx: &Context,
    raft: &Raft,
    gossip: &Gossip,
    (id, name): (RaftId, &str),
) -> Option<String> {
    // In a standby cluster the synchronous set is left over from earlier, and no acknowledged
    // commit depends on it any more.
    let ignores_sync_set =
        ctx.cluster.only_follows(ctx.dynamic) && ctx.cluster.removing_alive.contains(&id);
    if let Some(objection) = ctx.cluster.objection_to_removal_request(id, ignores_sync_set) {
        return Some(objection);
    }
    let is_alive = gossip.is_responsive(ctx, id) || gossip.recent(ctx, id).is_some();
    if is_alive && !ctx.cluster.removing_alive.contains(&id) {
        return Some(format!(
            "{name} is still responding: stop its daemon first to remove it (a reachable member \
             can be removed only with --even-if-alive)"
        ));
    }
    let rest: Vec<RaftId> =
        raft.group()?.voters().iter().copied().filter(|voter| *voter != id).collect();
    let answer = rest.iter().filter(|voter| gossip.is_responsive(ctx, **voter)).count();
    (answer * 2 <= rest.len()).then(|| {
        format!(
            "without {name} only {answer} of {} voters would be reachable, which is not a \
             majority; start the other voters first",
            rest.len()
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::facts::Facts;
    use crate::cluster::state::{ClusterState, Lease, Member, Purpose, Sync};
    use crate::consensus::context::Example;

    #[test]
    fn removal_requires_unreachable_member_and_remaining_majority() {
        let members = (1..=3).map(|id| (id, Member::default())).collect();
        let example = Example::of(ClusterState { members, ..ClusterState::default() });
        let why = |responsive: &[RaftId]| {
            let ctx = example.at(1_000);
            let gossip = Gossip::with_answers(&ctx, responsive);
            objection(&ctx, &Raft::example(3), &gossip, (3, "n3")).unwrap_or_default()
        };
        assert_eq!(why(&[2]), "");
        assert!(why(&[2, 3]).starts_with("n3 is still responding: stop its daemon first"));
        assert!(why(&[]).starts_with("without n3 only 1 of 2 voters would be reachable"));
    }

    #[test]
    fn responsive_member_is_removed_when_forced() {
        let members = (1..=3).map(|id| (id, Member::default())).collect();
        let removing_alive = [3].into();
        let state = ClusterState { members, removing_alive, ..ClusterState::default() };
        let (example, raft) = (Example::of(state), Raft::example(3));
        let is_kept = |responsive: &[RaftId]| {
            let ctx = example.at(1_000);
            objection(&ctx, &raft, &Gossip::with_answers(&ctx, responsive), (3, "n3")).is_some()
        };
        assert_eq!([is_kept(&[2, 3]), is_kept(&[3])], [false, true]);
    }

    /// Otherwise the next leader could lack commits that only this standby has acknowledged (P2).
    #[test]
    fn sync_standby_is_removed_only_after_leaving_sync_set() {
        let member = |id: RaftId| (id, Member { name: format!("n{id}"), ..Member::default() });
        let example = |sync_standby: &[&str], config: Value| {
            let sync_standby = sync_standby.iter().map(|name| name.to_string()).collect();
            Example::of(ClusterState {
                members: (1..=3).map(member).collect(),
                lease: Some(Lease::new(2, 4, 6_000, Purpose::Lead)),
                sync: Some(Sync { leader: "n2".into(), sync_standby, ..Sync::default() }),
                removing: [(3, "n3".to_owned())].into(),
                removing_alive: [3].into(),
                config: Some(config),
                ..ClusterState::default()
            })
        };
        let found = |example: Example| {
            let (ctx, mut raft) = (example.at(1_000), Raft::example(3));
            let gossip = Gossip::with_answers(&ctx, &[2, 3]);
            let is_removable = objection(&ctx, &raft, &gossip, (3, "n3")).is_none();
            (carry_out_removal(&ctx, &mut raft, &gossip, &mut Outbox::default()), is_removable)
        };
        assert_eq!(found(example(&["n3"], json!({}))), (false, false));
        assert_eq!(found(example(&["n1"], json!({}))), (true, true));
        let is_standby_cluster = json!({"standby_cluster": {"host": "10.1.0.1"}});
        assert_eq!(
            found(example(&["n3"], is_standby_cluster)),
            (true, true),
            "a standby leader does not change the synchronous set"
        );
    }

    /// In raft-rs, a leader that has removed itself from the group remains the leader.
    #[test]
    fn arbiter_leaves_its_removal_to_successor() {
        let is_proposed = |id: RaftId| {
            let example = Example::of(ClusterState {
                members: (1..=3).map(|id| (id, Member::default())).collect(),
                removing: [(id, String::new())].into(),
                removing_alive: [id].into(),
                ..ClusterState::default()
            });
            let (ctx, mut raft) = (example.at(1_000), Raft::example(3));
            let gossip = Gossip::with_answers(&ctx, &[2, 3]);
            carry_out_removal(&ctx, &mut raft, &gossip, &mut Outbox::default())
        };
        assert_eq!([1, 3].map(is_proposed), [false, true]);
    }

    /// The member's Raft node may be slow while its PostgreSQL still accepts writes.
    #[test]
    fn member_with_recent_facts_is_not_removed() {
        let members = [(3, Member::default())].into();
        let example = Example::of(ClusterState { members, ..ClusterState::default() });
        let (then, now) = (example.at(1_000), example.at(5_000));
        let mut gossip = Gossip::with_answers(&then, &[2, 3]);
        let facts = Facts { raft_id: 3, ..Facts::default() };
        gossip.receive(&then, &mut Outbox::default(), facts.into());
        assert!(!gossip.is_responsive(&now, 3));
        let why = objection(&now, &Raft::example(3), &gossip, (3, "n3")).unwrap_or_default();
        assert!(why.starts_with("n3 is still responding: stop its daemon first"), "{why}");
    }
}
