//! The own requests to the group, repeated until they are met: to leave, or to be described
//! rightly.
use crate::cluster::Millis;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::Member;
use crate::cluster::state::command::{Command, Outcome};
use crate::consensus::context::Context;
use crate::consensus::io::{Outbox, Output};
use crate::consensus::raft::Raft;

/// Time between two repetitions of an unanswered request.
const REPEAT_MS: Millis = 500;

/// Time for which all members can read keys before one is told: until then an upgrade can be taken
/// back (CON-22).
const KEYS_AFTER_MS: Millis = 600_000;

/// The node's own requests.
#[derive(Default)]
pub struct Requests {
    /// The ticket of the request to give up the vote.
    leaving: Option<u64>,
    leave_asked_at: Millis,
    member_proposed_at: Option<Millis>,
    /// Since when all members can read keys; `None`: one cannot.
    keys_read_since: Option<Millis>,
    /// The operator does not want to wait for that.
    ends_upgrade: bool,
    /// This node as the log described it when that was looked at last.
    logged: Option<Logged>,
}

/// This node as the log describes it, and what that says about keys: asked for with every input, while it changes only
/// with what is applied and with the node's file.
#[derive(Clone, Copy)]
struct Logged {
    /// The index up to which entries were applied.
    applied: u64,
    /// All members can read keys.
    reads_keys: bool,
    /// A member has told its key.
    has_keys: bool,
    /// Its key; `None`: it has told none.
    key: Option<NodeKey>,
    /// It has left.
    left: bool,
    /// All the rest is as in its file.
    is_right: bool,
    /// Its raft address is another one by now.
    has_moved: bool,
}

impl Logged {
    /// `None` where this node is no member.
    fn look(ctx: &Context) -> Option<Logged> {
        let (known, own) = (ctx.cluster.members.get(&ctx.own.id)?, &ctx.own.member);
        Some(Logged {
            applied: ctx.cluster.applied,
            reads_keys: ctx.cluster.check_takes_keys().is_ok(),
            has_keys: ctx.cluster.has_keys(),
            key: known.key,
            left: known.left,
            is_right: known.is_described_like(own),
            has_moved: known.raft_addr != own.raft_addr,
        })
    }
}

/// A request that is due.
pub enum Request {
    /// The arbiter is to make this node a learner.
    Leave,
    /// To be put into the log.
    Put(Box<Command>),
    /// All peers are to learn this node's new address: no arbiter dials it.
    Move(Box<Member>),
}

impl Requests {
    pub fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// A daemon that died while it stopped resumes giving its vote up, and then learns that it
    /// stays.
    pub fn stay(&mut self) {
        self.leaving = None;
    }

    /// This node is to give up its vote before it stops; answered by a receipt with this ticket.
    pub fn give_up_vote(&mut self, ticket: u64) {
        (self.leaving, self.leave_asked_at) = (Some(ticket), 0);
    }

    /// This node is a learner, or there is no vote to give up.
    pub fn vote_given_up(&self, out: &mut Outbox) {
        if let Some(ticket) = self.leaving {
            out.push(Output::Receipt { ticket, outcome: Ok(Outcome::Done) });
        }
    }

    /// The file was read again: what this node is may have to be proposed anew.
    pub fn member_changed(&mut self) {
        (self.member_proposed_at, self.logged) = (None, None);
    }

    /// No member goes back to a version that cannot read keys.
    pub fn end_upgrade(&mut self) {
        self.ends_upgrade = true;
    }

    /// The request that is due now.
    pub fn repeat(&mut self, ctx: &Context, raft: &Raft) -> Option<Request> {
        if !ctx.role.is_inside {
            return None;
        }
        let has_arbiter = ctx.role.arbiter != 0;
        if self.is_leaving() && must_ask_to_leave(ctx, raft) {
            let due = ctx.now >= self.leave_asked_at + REPEAT_MS && has_arbiter;
            return due.then(|| {
                self.leave_asked_at = ctx.now;
                Request::Leave
            });
        }
        let logged = self.logged.filter(|logged| logged.applied == ctx.cluster.applied);
        let logged = logged.or_else(|| Logged::look(ctx))?;
        self.logged = Some(logged);
        let key = self.key_to_tell(ctx, &logged).or(logged.key);
        let left = self.is_leaving();
        let due = self.member_proposed_at.is_none_or(|at| ctx.now >= at + 2 * REPEAT_MS);
        let is_right = logged.is_right && (logged.left, logged.key) == (left, key);
        (!is_right && due && (has_arbiter || logged.has_moved)).then(|| {
            self.member_proposed_at = Some(ctx.now);
            let wanted = Member { left, key, ..ctx.own.member.clone() };
            match has_arbiter {
                true => {
                    Request::Put(Box::new(Command::SetMember { id: ctx.own.id, member: wanted }))
                }
                false => Request::Move(Box::new(wanted)),
            }
        })
    }

    fn key_to_tell(&mut self, ctx: &Context, logged: &Logged) -> Option<NodeKey> {
        let since = self.keys_read_since.unwrap_or(ctx.now);
        self.keys_read_since = logged.reads_keys.then_some(since);
        let is_over = |since: Millis| self.ends_upgrade || ctx.now >= since + KEYS_AFTER_MS;
        let stays = self.keys_read_since.is_some_and(is_over);
        ctx.own.member.key.filter(|_| stays || logged.has_keys)
    }
}

/// This node has a vote, and is not the only one.
pub fn must_ask_to_leave(ctx: &Context, raft: &Raft) -> bool {
    let voters = raft.voters();
    voters.len() > 1 && voters.contains(&ctx.own.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::ClusterState;
    use crate::consensus::context::Example;

    #[test]
    fn who_stays_asks_to_leave_no_more() {
        let mut requests = Requests::default();
        requests.give_up_vote(7);
        assert!(requests.is_leaving());
        requests.stay();
        assert!(!requests.is_leaving());
    }

    /// The requests that are due at these times.
    fn due(requests: &mut Requests, example: &Example, times: [Millis; 3]) -> [&'static str; 3] {
        let raft = Raft::example(2);
        times.map(|now| match requests.repeat(&example.at(now), &raft) {
            Some(Request::Leave) => "leave",
            Some(Request::Put(_)) => "put",
            Some(Request::Move(_)) => "move",
            None => "",
        })
    }

    #[test]
    fn each_request_is_repeated_until_it_is_met() {
        let members = [(1, Member::default())].into();
        let mut example = Example::of(ClusterState { members, ..ClusterState::default() });
        let mut requests = Requests::default();
        assert_eq!(due(&mut requests, &example, [1_000, 2_000, 3_000]), [""; 3]);
        example.own.member.version = "2".into();
        requests.member_changed();
        assert_eq!(due(&mut requests, &example, [4_000, 4_999, 5_000]), ["put", "", "put"]);
        requests.member_changed();
        assert_eq!(due(&mut requests, &example, [5_001, 5_002, 5_003]), ["put", "", ""], "at once");
        example.role.arbiter = 0;
        assert_eq!(due(&mut requests, &example, [7_000, 8_000, 9_000]), [""; 3], "nobody decides");
        example.own.member.raft_addr = "elsewhere".into();
        requests.member_changed();
        assert_eq!(due(&mut requests, &example, [10_000, 10_999, 11_000]), ["move", "", "move"]);
        example.role.arbiter = 2;
        requests.give_up_vote(7);
        assert_eq!(due(&mut requests, &example, [12_000, 12_499, 12_500]), ["leave", "", "leave"]);
    }

    #[test]
    fn only_one_of_several_voters_has_a_vote_to_give_up() {
        let has_one = |id, voters| {
            let mut example = Example::of(ClusterState::default());
            example.own.id = id;
            must_ask_to_leave(&example.at(0), &Raft::example(voters))
        };
        assert!(has_one(1, 2) && !has_one(1, 1) && !has_one(9, 2));
    }
}
