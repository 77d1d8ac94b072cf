//! Tests which changes of a member's description are refused.
use super::*;
use crate::consensus::context::Example;
use crate::consensus::raft::encoding::tests::nested;

fn member(id: RaftId) -> Member {
    Member {
        name: format!("n-{id}"),
        raft_addr: format!("h{id}:2380"),
        api_url: format!("http://h{id}:8008/patroni"),
        conn_url: format!("postgres://h{id}:5432/postgres"),
        ..Member::default()
    }
}

fn cluster() -> ClusterState {
    ClusterState { members: [1, 2].map(|id| (id, member(id))).into(), ..ClusterState::default() }
}

/// Returns the refusal of a change to member 1, given the report of member 2.
fn refusal(cluster: &ClusterState, changed: &Member, report: Option<&Facts>) -> Option<Problem> {
    check_change(cluster, (1, changed), |_| report).err()
}

#[test]
fn name_of_another_member_is_refused_even_while_it_is_down() {
    let renamed =
        |name: &str| refusal(&cluster(), &Member { name: name.into(), ..member(1) }, None);
    for name in ["n-2", "N-2", "n.2"] {
        assert!(renamed(name).is_some_and(|why| why.says("this node is the member n-1")), "{name}");
    }
    assert_eq!((renamed("n-3"), renamed("N-1")), (None, None));
}

#[test]
fn address_is_refused_only_while_another_member_uses_it() {
    let (running, mut moving) = (Facts::default(), Facts::default());
    moving.derived.has_outdated_record = true;
    let changes = [
        ("raft.self_addr", Member { raft_addr: "H2:2380".into(), ..member(1) }),
        ("restapi.connect", Member { api_url: "https://h2:8008/patroni".into(), ..member(1) }),
        ("postgresql.connect", Member { conn_url: "postgres://h2:5432/db".into(), ..member(1) }),
    ];
    for (key, changed) in changes {
        let refused = |report| refusal(&cluster(), &changed, report);
        assert!(refused(Some(&running)).is_some_and(|why| why.says(key)), "{key}");
        assert_eq!((refused(None), refused(Some(&moving))), (None, None), "{key}");
    }
}

/// A node that returned under a new ID shares everything with its old ID.
#[test]
fn recorded_values_are_accepted() {
    let members = [(1, member(1)), (2, member(1))].into();
    let cluster = ClusterState { members, ..ClusterState::default() };
    let upgraded = Member { version: "9.0.0".into(), ..member(1) };
    assert_eq!(refusal(&cluster, &upgraded, Some(&Facts::default())), None);
}

#[test]
fn loopback_address_conflicts_only_in_cluster_on_one_host() {
    let local = |id, raft_addr: &str| Member {
        raft_addr: raft_addr.into(),
        api_url: "http://127.0.0.1:8008/patroni".into(),
        ..member(id)
    };
    let mut cluster = cluster();
    cluster.members.insert(2, local(2, "h2:2380"));
    let is_refused = |at| refusal(&cluster, &local(1, at), Some(&Facts::default())).is_some();
    assert!(is_refused("127.0.0.1:2381") && !is_refused("h1:2380"));
}

#[test]
fn oversized_description_is_refused() {
    let deep = Member { tags: (&nested(120)).into(), ..member(1) };
    let large = Member { conn_url: "x".repeat(MEMBER_BYTES_MAX), ..member(1) };
    assert!(refusal(&cluster(), &deep, None).is_some_and(|why| why.says("nested deeper")));
    assert!(refusal(&cluster(), &large, None).is_some_and(|why| why.says("the limit is 65536")));
}

/// The owner of the name may have been removed while this node was down.
#[test]
fn conflict_is_final_only_after_time_to_catch_up() {
    let mut example = Example::of(cluster());
    example.own.member = Member { name: "n-2".into(), ..member(1) };
    let mut review = Review::default();
    let mut verdict = |example: &Example, now| review.verdict(&example.at(now), |_| None);
    assert_eq!(verdict(&example, 61_000), DescriptionCheck::Undecided);
    assert_eq!(verdict(&example, 65_999), DescriptionCheck::Undecided);
    assert!(matches!(verdict(&example, 66_000), DescriptionCheck::Refused(_)));
    example.cluster.members.remove(&2);
    assert_eq!(verdict(&example, 67_000), DescriptionCheck::Accepted);
}
