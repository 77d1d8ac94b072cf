//! Delays a founding vote, or the request for one, until its connection is confirmed.
//!
//! Without the opposite connection, a request cannot be answered. Without the confirmation, the
//! Raft messages that follow a vote are dropped. A new cluster would then wait for a retry.
use crate::peer::PeerEvent;
use crate::peer::frame::Frame;

/// The start of the encoding of both messages.
const PREFIX: &[u8] = br#"{"founding_vote"#;
/// The number of challenges after which the message is delivered without a confirmation.
const CHALLENGES_MAX: u32 = 6;

/// The delayed message of one connection. It is still marked as unconfirmed when it is delivered.
#[derive(Default)]
pub(super) struct EarlyVote {
    event: Option<PeerEvent>,
    challenges: u32,
}

impl EarlyVote {
    /// Returns the event to deliver now. A second vote displaces the first.
    pub(super) fn filter(&mut self, event: PeerEvent) -> Option<PeerEvent> {
        match &event {
            PeerEvent::Frame { confirmed: false, frame: Frame::Peer(bytes), .. }
                if bytes.starts_with(PREFIX) =>
            {
                self.event.replace(event)
            }
            _ => Some(event),
        }
    }

    pub(super) fn count_challenge(&mut self) {
        self.challenges = self.challenges.saturating_add(1);
    }

    /// Returns the delayed event if its wait is over.
    pub(super) fn take_due(&mut self, is_confirmed: bool) -> Option<PeerEvent> {
        self.event.take_if(|_| is_confirmed || self.challenges > CHALLENGES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::cluster::state::Member;
    use surus_pure::consensus::message::PeerMessage;

    fn event(message: &PeerMessage, confirmed: bool) -> PeerEvent {
        let frame = Frame::Peer(serde_json::to_vec(message).expect("plain data"));
        PeerEvent::Frame { from: 2, confirmed, token: None, frame }
    }

    #[test]
    fn only_unconfirmed_votes_wait_and_stay_unconfirmed() {
        let mut early = EarlyVote::default();
        assert!(early.filter(event(&PeerMessage::Leave { id: 2 }, false)).is_some());
        let request = PeerMessage::FoundingVoteRequest { founder: 2, at: None };
        let member = Box::<Member>::default();
        for message in [request, PeerMessage::FoundingVote { founder: 1, id: 2, member, key: None }]
        {
            assert!(early.filter(event(&message, true)).is_some());
            assert!(early.filter(event(&message, false)).is_none());
            assert!(early.take_due(false).is_none());
            let due = early.take_due(true);
            assert!(matches!(due, Some(PeerEvent::Frame { confirmed: false, .. })));
        }
    }

    #[test]
    fn vote_is_delivered_if_confirmation_fails() {
        let mut early = EarlyVote::default();
        let request = PeerMessage::FoundingVoteRequest { founder: 2, at: None };
        assert!(early.filter(event(&request, false)).is_none());
        (0..=CHALLENGES_MAX).for_each(|_| early.count_challenge());
        assert!(early.take_due(false).is_some());
    }
}
