//! Decides whose messages are accepted (SEC-5, SEC-9). A node in a Raft group accepts messages only
//! from members, except that a non-member may request to join. The host has already verified that a
//! sender is the node that responds at its dialed address.
//!
//! A node that was offline may not know the current members, including the arbiter. Members
//! therefore send their address book to each peer that connects, and a node listed in such a book
//! is also accepted. Only books from addresses in the configuration or in this node's own book are
//! used, never books from an arbitrary connection. If joining requires a token, the configured
//! addresses are not trusted, because once a node is down, any process that knows the password may
//! take its address.
use super::gossip::Gossip;
use crate::cluster::RaftId;
use crate::cluster::state::MEMBERS_MAX;
use crate::consensus::context::Context;
use crate::consensus::message::{Book, BookEntry, PeerMessage};
use crate::problem::{Problem, problem};

impl Gossip {
    /// Returns true if `id` is a member, or may be a member that this node has not learned of yet.
    pub fn is_known(&self, ctx: &Context, id: RaftId) -> bool {
        self.is_directly_known(ctx, id) || self.vouched(ctx).any(|(other, _)| *other == id)
    }

    /// Returns true if `id` is in this node's member list, or at a configured address while such
    /// addresses are trusted.
    fn is_directly_known(&self, ctx: &Context, id: RaftId) -> bool {
        ctx.cluster.members.contains_key(&id)
            || !ctx.dynamic.join_requires_token && self.is_partner(ctx, id)
    }

    fn is_partner(&self, ctx: &Context, id: RaftId) -> bool {
        let mut partners = ctx.own.partners.iter();
        let greeting = self.greetings.get(&id);
        greeting.is_some_and(|greeting| partners.any(|addr| greeting.responds_at(addr)))
    }

    /// Returns a warning about an untrusted node at a partner's address while no arbiter is known.
    /// All members that this node knows may have been replaced while it was offline.
    pub fn unknown_partner(&self, ctx: &Context, id: RaftId) -> Option<Problem> {
        let greeting = self.greetings.get(&id).filter(|_| self.is_partner(ctx, id))?;
        let may_be_outdated = ctx.role.is_inside && ctx.role.arbiter == 0;
        may_be_outdated.then(|| {
            problem!(
                "the node at {} is not a member according to this node's Raft log, and \
                 join_requires_token is on; if every member was replaced while this node was \
                 offline, move this node's raft.data_dir aside and give it a token (`surus ctl \
                 token new`)",
                greeting.addr
            )
        })
    }

    /// Returns the members listed in the address books of directly trusted nodes.
    pub fn vouched(&self, ctx: &Context) -> impl Iterator<Item = (&RaftId, &BookEntry)> {
        let books = self.books.iter().filter(|(id, _)| self.is_directly_known(ctx, **id));
        books.flat_map(|(_, book)| book)
    }

    /// Returns true if the message may be processed. A node outside a group has nothing to protect
    /// yet. A member that was removed while running is rejected explicitly, because its messages
    /// may still be in flight and older address books still list it.
    pub fn may_send(&self, ctx: &Context, from: RaftId, message: &PeerMessage) -> bool {
        let is_member = || !ctx.cluster.removed.contains(&from) && self.is_known(ctx, from);
        !ctx.role.is_inside || is_member() || message.is_allowed_from_non_member(from)
    }

    /// Returns this node's address book, which is sent to each peer that connects.
    pub fn book(ctx: &Context) -> Book {
        let members = ctx.cluster.members.iter();
        members.map(|(id, member)| (*id, BookEntry::from(member))).collect()
    }

    /// Stores a member's address book and returns true if it changed. An oversized book is ignored.
    pub fn store_book(&mut self, from: RaftId, book: Book) -> bool {
        let is_new = book.len() <= MEMBERS_MAX && self.books.get(&from) != Some(&book);
        if is_new {
            self.books.insert(from, book);
        }
        is_new
    }
}
