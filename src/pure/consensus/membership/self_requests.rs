//! This node's requests to give up its vote or update its member record, repeated until satisfied.
use super::description::{DescriptionCheck, Review};
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::Member;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::{Millis, RaftId};
use crate::config::POLL_MS_MAX;
use crate::consensus::context::Context;
use crate::consensus::io::{Outbox, Output};
use crate::consensus::peers::gossip::Gossip;
use crate::consensus::raft::Raft;
use crate::problem::Problem;

/// The interval in ms between repetitions of an unanswered request.
const REPEAT_MS: Millis = 500;
/// The time in ms without a message after which a stopping node no longer waits for a voter.
const SILENT_MS: Millis = 3 * POLL_MS_MAX;

#[derive(Default)]
pub struct Requests {
    /// The ticket of the request to give up the vote.
    leaving: Option<u64>,
    leave_asked_at: Millis,
    /// The time at which that request was first due.
    leaving_since: Option<Millis>,
    member_proposed_at: Option<Millis>,
    /// This node's record in the Raft log, as of the last check.
    logged: Option<LoggedMember>,
    review: Review,
    /// The reason why the cluster keeps this node's previous description.
    refusal: Option<Problem>,
}

/// A cached summary of this node's record in the Raft log. Every input needs it, but it changes
/// only when entries are applied or the configuration file changes.
#[derive(Clone, Copy)]
struct LoggedMember {
    /// The applied index at which the summary was computed.
    applied: u64,
    /// This node's published key, if any.
    key: Option<NodeKey>,
    /// Whether this node is recorded as having left.
    left: bool,
    /// Whether all other fields match this node's configuration.
    is_up_to_date: bool,
    /// Whether this node's Raft address differs from the recorded address.
    has_moved: bool,
}

impl LoggedMember {
    /// Computes the summary. Returns `None` if this node is not a member.
    fn from_context(ctx: &Context) -> Option<LoggedMember> {
        let (known, own) = (ctx.cluster.members.get(&ctx.own.id)?, &ctx.own.member);
        Some(LoggedMember {
            applied: ctx.cluster.applied,
            key: known.key,
            left: known.left,
            is_up_to_date: known.has_same_description(own),
            has_moved: known.raft_addr != own.raft_addr,
        })
    }
}

/// A request that is due.
pub enum Request {
    /// Asks the arbiter to demote this node to a learner.
    Leave,
    /// Ends the request to give up the vote, because the other voters need that vote.
    KeepVote,
    /// Proposes a command.
    Put(Box<Command>),
    /// Announces this node's new address to all peers, because no arbiter is dialing it.
    Move(Box<Member>),
    /// Stops the daemon, because its new name or Raft address cannot be recorded.
    Halt(Problem),
}

impl Requests {
    pub fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// Withdraws the request to give up the vote. A daemon that died during shutdown resumes that
    /// request on restart, and then learns that it keeps running.
    pub fn stay(&mut self) {
        self.leaving = None;
    }

    /// Asks to give up this node's vote before it stops. The result is a receipt with this ticket.
    pub fn give_up_vote(&mut self, ticket: u64) {
        (self.leaving, self.leave_asked_at, self.leaving_since) = (Some(ticket), 0, None);
    }

    /// Completes the request, because this node is a learner or must keep its vote.
    pub fn vote_given_up(&self, out: &mut Outbox) {
        if let Some(ticket) = self.leaving {
            out.push(Output::Receipt { ticket, outcome: Ok(Outcome::Done) });
        }
    }

    /// Records a configuration reload, after which the member record may have to be proposed again.
    pub fn member_changed(&mut self) {
        (self.member_proposed_at, self.logged) = (None, None);
    }

    /// Returns the notice about a refused change of this node's description.
    pub fn refusal(&self) -> Option<String> {
        let why = self.refusal.as_ref()?;
        Some(format!("the cluster keeps this member's previous addresses and tags: {why}"))
    }

    /// Returns true if this node's configuration differs from its record in the replicated state.
    pub fn has_outdated_record(&self) -> bool {
        self.logged.is_some_and(|logged| !logged.is_up_to_date)
    }

    /// Returns the request that is due now, if any.
    pub fn repeat(&mut self, ctx: &Context, raft: &Raft, gossip: &Gossip) -> Option<Request> {
        if !ctx.role.is_inside {
            return None;
        }
        let has_arbiter = ctx.role.arbiter != 0;
        if self.is_leaving() && must_ask_to_leave(ctx, raft) {
            let since = *self.leaving_since.get_or_insert(ctx.now);
            let due = ctx.now >= self.leave_asked_at + REPEAT_MS && has_arbiter;
            return due.then(|| {
                self.leave_asked_at = ctx.now;
                match completes_bare_majority(ctx, raft.voters(), gossip, since) {
                    true => Request::KeepVote,
                    false => Request::Leave,
                }
            });
        }
        let logged = self.logged.filter(|logged| logged.applied == ctx.cluster.applied);
        let logged = logged.or_else(|| LoggedMember::from_context(ctx))?;
        self.logged = Some(logged);
        let key = ctx.own.member.key.or(logged.key);
        let left = self.is_leaving();
        let due = self.member_proposed_at.is_none_or(|at| ctx.now >= at + 2 * REPEAT_MS);
        let is_up_to_date = logged.is_up_to_date && (logged.left, logged.key) == (left, key);
        if logged.is_up_to_date {
            (self.review, self.refusal) = (Review::default(), None);
        }
        if !has_arbiter {
            self.review = Review::default();
        }
        if is_up_to_date || !due || !(has_arbiter || logged.has_moved) {
            return None;
        }
        let wanted = Member { left, key, ..ctx.own.member.clone() };
        self.member_proposed_at = Some(ctx.now);
        match has_arbiter {
            true => self.update_record(ctx, gossip, wanted),
            // The peers apply the checks of a join.
            false => Some(Request::Move(Box::new(wanted))),
        }
    }

    /// Returns the request that records as much of `wanted` as passes the checks. A node can keep
    /// running under its previous record unless its name or Raft address has changed.
    fn update_record(&mut self, ctx: &Context, gossip: &Gossip, wanted: Member) -> Option<Request> {
        let (id, known) = (ctx.own.id, ctx.cluster.members.get(&ctx.own.id)?);
        let put = |member| Request::Put(Box::new(Command::SetMember { id, member }));
        self.refusal = match self.review.verdict(ctx, |other| gossip.recent(ctx, other)) {
            DescriptionCheck::Accepted => {
                self.refusal = None;
                return Some(put(wanted));
            }
            DescriptionCheck::Undecided => None,
            DescriptionCheck::Refused(why) => Some(why),
        };
        if (&known.name, &known.raft_addr) != (&wanted.name, &wanted.raft_addr) {
            return self.refusal.take().map(Request::Halt);
        }
        let Member { version, left, key, .. } = wanted;
        let kept = Member { version, left, key, ..known.clone() };
        (kept != *known).then(|| put(kept))
    }
}

/// Returns true if the voters have a majority only with this node, and would need as many votes
/// without it. The arbiter would then refuse the demotion until a silent voter returns, and the
/// cluster has no primary until this node has restarted (P10).
///
/// Silence counts only after the request, made at `since`, has been sent twice, because a daemon
/// that was frozen has not read its messages yet.
fn completes_bare_majority(
    ctx: &Context,
    voters: &[RaftId],
    gossip: &Gossip,
    since: Millis,
) -> bool {
    let is_silent = |id: &&RaftId| {
        **id != ctx.own.id && ctx.now >= gossip.last_message_at(**id).unwrap_or(since) + SILENT_MS
    };
    let silent = voters.iter().filter(is_silent).count();
    ctx.now >= since + 2 * REPEAT_MS && 2 * silent + 1 == voters.len()
}

/// Returns true if this node is one of several voters.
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
    fn stay_withdraws_leave_request() {
        let mut requests = Requests::default();
        requests.give_up_vote(7);
        assert!(requests.is_leaving());
        requests.stay();
        assert!(!requests.is_leaving());
    }

    /// Returns the requests that are due at the given times.
    fn due(requests: &mut Requests, example: &Example, times: [Millis; 3]) -> [&'static str; 3] {
        let (raft, gossip) = (Raft::example(2), Gossip::new(1));
        times.map(|now| match requests.repeat(&example.at(now), &raft, &gossip) {
            Some(Request::Leave) => "leave",
            Some(Request::KeepVote) => "keep",
            Some(Request::Put(_)) => "put",
            Some(Request::Move(_)) => "move",
            Some(Request::Halt(_)) => "halt",
            None => "",
        })
    }

    #[test]
    fn request_is_repeated_until_satisfied() {
        let members = [(1, Member::default())].into();
        let mut example = Example::of(ClusterState { members, ..ClusterState::default() });
        let mut requests = Requests::default();
        assert_eq!(due(&mut requests, &example, [1_000, 2_000, 3_000]), [""; 3]);
        example.own.member.version = "2".into();
        requests.member_changed();
        assert_eq!(due(&mut requests, &example, [4_000, 4_999, 5_000]), ["put", "", "put"]);
        requests.member_changed();
        assert_eq!(
            due(&mut requests, &example, [5_001, 5_002, 5_003]),
            ["put", "", ""],
            "the request is due immediately"
        );
        example.role.arbiter = 0;
        assert_eq!(
            due(&mut requests, &example, [7_000, 8_000, 9_000]),
            [""; 3],
            "there is no arbiter"
        );
        example.own.member.raft_addr = "elsewhere".into();
        requests.member_changed();
        assert_eq!(due(&mut requests, &example, [10_000, 10_999, 11_000]), ["move", "", "move"]);
        example.role.arbiter = 2;
        requests.give_up_vote(7);
        assert_eq!(due(&mut requests, &example, [12_000, 12_499, 12_500]), ["leave", "", "leave"]);
    }

    #[test]
    fn only_one_of_several_voters_must_request_demotion() {
        let must_ask = |id, voters| {
            let mut example = Example::of(ClusterState::default());
            example.own.id = id;
            must_ask_to_leave(&example.at(0), &Raft::example(voters))
        };
        assert!(must_ask(1, 2) && !must_ask(1, 1) && !must_ask(9, 2));
    }

    /// Promise P10.
    #[test]
    fn stop_does_not_wait_for_a_silent_voter_if_the_vote_is_needed() {
        let keeps_vote = |voters, heard: &[RaftId], now| {
            let example = Example::of(ClusterState::default());
            let (raft, mut requests) = (Raft::example(voters), Requests::default());
            let gossip = Gossip::with_answers(&example.at(now), heard);
            requests.give_up_vote(7);
            let mut request = |at| requests.repeat(&example.at(at), &raft, &gossip);
            assert!(matches!(request(10_000), Some(Request::Leave)));
            matches!(request(now), Some(Request::KeepVote))
        };
        assert!(keeps_vote(3, &[2], 13_000) && keeps_vote(5, &[2, 3], 13_000));
        assert!(!keeps_vote(3, &[2], 12_000), "the voter may still connect");
        assert!(!keeps_vote(3, &[2, 3], 13_000) && !keeps_vote(5, &[2, 3, 4], 13_000));
        assert!(!keeps_vote(2, &[], 13_000), "the other node can continue alone after a stall");
    }
}
