//! Explains which member is the arbiter (Raft leader), and checks transfers of the role (CON-12).
use super::Answer;
use super::snapshot::Snapshot;
use crate::cluster::RaftId;

/// The number of entries by which a voter may lag and still take over immediately.
const LOG_LAG_MAX: u64 = 20;

/// Returns a message that names the arbiter and explains the choice.
pub fn describe(snapshot: &Snapshot) -> String {
    let view = snapshot.view;
    let Some(name) = view.cluster.name_of(view.raft.leader).filter(|_| snapshot.fresh()) else {
        return String::from("no arbiter (Raft leader) is known; electing one requires a majority");
    };
    match snapshot.leader() {
        Some(leader) if leader != name => format!(
            "{name} is the arbiter rather than the leader {leader}, so that a single failure \
             cannot take out both roles"
        ),
        Some(_) if view.raft.voters.len() > 2 => {
            format!(
                "{name} is both the arbiter and the leader; another voter will become the arbiter \
                 as soon as possible"
            )
        }
        Some(_) => {
            format!(
                "{name} is both the arbiter and the leader; with fewer than three voters, any \
                 voter may be the arbiter"
            )
        }
        None => format!("{name} is the arbiter"),
    }
}

/// Returns the ID of the member `name` if this node may transfer the arbiter role to it.
///
/// # Errors
/// Returns the reason why the transfer is not possible, or status 200 if there is nothing to do.
pub fn successor(snapshot: &Snapshot, name: &str) -> Result<RaftId, Answer> {
    let view = snapshot.view;
    if view.raft.leader != view.own_id {
        return Err(Answer::new(
            409,
            format!("this node is not the arbiter: {}", describe(snapshot)),
        ));
    }
    let id = snapshot.id_of(name).ok_or_else(|| Answer::no_member(name))?;
    let last = view.raft.last_index;
    let matched = view.raft.peers.iter().find(|peer| peer.id == id).and_then(|peer| peer.matched);
    let lag = last.saturating_sub(matched.unwrap_or(0));
    let why = match () {
        () if id == view.own_id => return Err(Answer::new(200, format!("{name} is the arbiter"))),
        () if !view.raft.voters.contains(&id) => "is not a voter".to_owned(),
        () if !snapshot.is_responsive(id) => "is not responding".to_owned(),
        () if lag > LOG_LAG_MAX => format!("is {lag} entries behind in the Raft log"),
        () if snapshot.leader() == Some(name) && view.raft.voters.len() > 2 => {
            "is the leader, and its failure would take out both roles".to_owned()
        }
        () if super::sites::would_lose_arbiter_role(snapshot, id) => {
            "is in the leader's site, and the loss of that site would take out both roles"
                .to_owned()
        }
        () => return Ok(id),
    };
    Err(Answer::new(409, format!("{name} cannot become the arbiter: it {why}")))
}
