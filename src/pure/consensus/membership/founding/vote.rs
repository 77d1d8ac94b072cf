//! Handles the votes for a founder. Each node votes for only one founder, and a vote becomes
//! obsolete if that founder can never form the cluster.
use super::{Founding, FoundingOutput};
use crate::cluster::RaftId;
use crate::cluster::state::Member;
use crate::consensus::message::{Genesis, Greeting, PeerMessage};

impl Founding {
    pub(super) fn request_votes(&self) -> Vec<FoundingOutput> {
        let request = |peer: &Greeting| {
            let named = self.configured.iter().filter(|addr| peer.responds_at(addr));
            let at = named.max_by_key(|addr| **addr == peer.raft_addr).cloned();
            let message = PeerMessage::FoundingVoteRequest { founder: self.own, at };
            FoundingOutput::Say { addr: peer.addr.clone(), message }
        };
        self.configured_peers().map(request).collect()
    }

    /// Handles a cluster formation message from the node `from`.
    pub fn received(
        &mut self,
        from: RaftId,
        addr: &str,
        message: PeerMessage,
    ) -> Vec<FoundingOutput> {
        match message {
            PeerMessage::FoundingVoteRequest { founder, at } if founder == from => {
                self.shared = at.filter(|at| self.is_partner(at));
                self.on_vote_request(founder, addr)
            }
            PeerMessage::FoundingVote { founder, id, member, key }
                if founder == self.own && id == from =>
            {
                self.granted.insert(id, Member { key, ..*member });
                Vec::new()
            }
            PeerMessage::Genesis(genesis) => self.on_genesis(genesis),
            _ => Vec::new(),
        }
    }

    fn on_vote_request(&mut self, founder: RaftId, addr: &str) -> Vec<FoundingOutput> {
        let obstacle = self.shared_address().or_else(|| self.possible_cluster());
        if obstacle.or_else(|| self.absent_required_partners()).is_some() {
            return Vec::new();
        }
        self.release_obsolete_vote();
        let founder_addr = self.peers.get(&founder).map(|peer| peer.raft_addr.as_str());
        let yields_to_lower = self.founding_record.voted_for == Some(self.own)
            && founder_addr.is_some_and(|theirs| theirs < self.own_addr());
        let mut outputs = Vec::new();
        if self.founding_record.genesis.is_none()
            && (self.founding_record.voted_for.is_none() || yields_to_lower)
        {
            self.founding_record.voted_for = Some(founder);
            self.granted.clear();
            outputs.push(FoundingOutput::Persist(self.founding_record.clone()));
        }
        let answer = match self.founding_record.voted_for {
            Some(to) if to == founder => {
                PeerMessage::founding_vote(founder, self.own, self.member.clone())
            }
            to => PeerMessage::VotedForAnother { founder, voted_for: to.unwrap_or_default() },
        };
        outputs.push(FoundingOutput::Say { addr: addr.to_string(), message: answer });
        outputs
    }

    /// Handles the founder's result. A genesis is accepted only if it includes this node.
    fn on_genesis(&mut self, genesis: Genesis) -> Vec<FoundingOutput> {
        let ours = genesis.voters.iter().any(|(id, _)| *id == self.own);
        if !ours || self.founding_record.genesis.is_some() {
            return Vec::new();
        }
        self.founding_record.genesis = Some(genesis.clone());
        vec![FoundingOutput::Persist(self.founding_record.clone()), FoundingOutput::Begin(genesis)]
    }

    /// Releases this node's vote if its founder can never form the cluster.
    pub(super) fn release_obsolete_vote(&mut self) {
        let Some(to) = self.founding_record.voted_for.filter(|to| *to != self.own) else { return };
        let founder = self.peers.get(&to);
        let voted_for_another =
            founder.and_then(|p| p.standing.voted_for).is_some_and(|other| other != to);
        let founder_was_replaced = founder.is_none() && self.all_visible();
        if voted_for_another || founder_was_replaced {
            self.founding_record.voted_for = None;
        }
    }
}
