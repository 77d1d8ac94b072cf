//! Orders the members as a replication tree.
use surus_pure::api::bodies::cluster::Row;
use surus_pure::config::Tags;

/// Returns the members with their depths, so that parents precede their children. A member's parent
/// is the member named in its `replicatefrom` tag, or else the leader.
pub fn tree(members: &[Row]) -> Vec<(&Row, usize)> {
    let (leaders, mut waiting): (Vec<&Row>, Vec<&Row>) =
        members.iter().partition(|it| it.is_leader());
    let parent = |member: &Row| {
        let wanted = Tags::from(&member.tags).replicatefrom().filter(|name| *name != member.name);
        members.iter().find(|it| Some(&it.name) == wanted.as_ref()).or(leaders.first().copied())
    };
    let mut ordered: Vec<(&Row, usize)> = leaders.iter().map(|leader| (*leader, 0)).collect();
    loop {
        let before = waiting.len();
        waiting.retain(|member| {
            let Some(at) = ordered.iter().position(|(it, _)| Some(*it) == parent(member)) else {
                return true;
            };
            let depth = ordered[at].1;
            let below = ordered[at + 1..].iter().take_while(|(_, other)| *other > depth).count();
            ordered.insert(at + 1 + below, (member, depth + 1));
            false
        });
        if waiting.len() == before {
            // The parents of these members form a cycle, or there is no leader.
            ordered.extend(waiting.into_iter().map(|member| (member, 1)));
            return ordered;
        }
    }
}
