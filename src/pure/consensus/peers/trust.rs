//! The senders whose messages count (SEC-5, SEC-9). Inside a group only members' do; a node outside
//! may ask to be let in. The host has checked that a sender is who answers at the address that it
//! is dialled at.
//!
//! A node that was away may not know the members of today, the arbiter among them. So members send
//! their book to each peer that connects, and a node that a member of ours names counts too: of
//! addresses that the configuration or our own book names, never of any that merely connects. Where a
//! new member needs a token, those of the configuration do not count: once a node is down, its address
//! may be that of any process that knows the password.
use super::gossip::Gossip;
use crate::cluster::RaftId;
use crate::cluster::state::MEMBERS_MAX;
use crate::consensus::context::Context;
use crate::consensus::message::{Book, Named, PeerMessage};
use crate::problem::{Problem, problem};

impl Gossip {
    /// True when this id is a member, or may be one that is not known here yet.
    pub fn is_known(&self, ctx: &Context, id: RaftId) -> bool {
        self.is_named(ctx, id) || self.vouched(ctx).any(|(other, _)| *other == id)
    }

    /// By our own book, or by the configuration's addresses where these count.
    fn is_named(&self, ctx: &Context, id: RaftId) -> bool {
        ctx.cluster.members.contains_key(&id)
            || !ctx.dynamic.join_requires_token && self.is_partner(ctx, id)
    }

    fn is_partner(&self, ctx: &Context, id: RaftId) -> bool {
        let mut partners = ctx.own.partners.iter();
        let greeting = self.greetings.get(&id);
        greeting.is_some_and(|greeting| partners.any(|addr| greeting.answers_at(addr)))
    }

    /// The sentence for a node at a partner's address that does not count, where no arbiter is known: all
    /// members that our book names may have been replaced while this node was away.
    pub fn unknown_partner(&self, ctx: &Context, id: RaftId) -> Option<Problem> {
        let greeting = self.greetings.get(&id).filter(|_| self.is_partner(ctx, id))?;
        let may_be_outdated = ctx.role.is_inside && ctx.role.arbiter == 0;
        may_be_outdated.then(|| {
            problem!(
                "the node at {} is no member by the log of this node, and join_requires_token is on: if \
                 every member was replaced while this node was away, move its raft.data_dir aside and give \
                 it a token (`surus ctl token new`)",
                greeting.addr
            )
        })
    }

    /// Members by the books of those that we know ourselves.
    pub fn vouched(&self, ctx: &Context) -> impl Iterator<Item = (&RaftId, &Named)> {
        let books = self.books.iter().filter(|(id, _)| self.is_named(ctx, **id));
        books.flat_map(|(_, book)| book)
    }

    /// True when this message may be looked at. Outside a group nothing is at stake yet. One that was removed while it
    /// answered may still have some on their way, and books of before name it.
    pub fn may_send(&self, ctx: &Context, from: RaftId, message: &PeerMessage) -> bool {
        let is_member = || !ctx.cluster.removed.contains(&from) && self.is_known(ctx, from);
        !ctx.role.is_inside || is_member() || message.is_of_strangers(from)
    }

    /// Our own book, for each peer that connects.
    pub fn book(ctx: &Context) -> Book {
        let members = ctx.cluster.members.iter();
        members.map(|(id, member)| (*id, Named::from(member))).collect()
    }

    /// A member sent its book; true if it differs from the one before. One that names too many is none.
    pub fn note_book(&mut self, from: RaftId, book: Book) -> bool {
        let is_new = book.len() <= MEMBERS_MAX && self.books.get(&from) != Some(&book);
        if is_new {
            self.books.insert(from, book);
        }
        is_new
    }
}
