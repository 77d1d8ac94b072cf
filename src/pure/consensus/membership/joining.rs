//! Forms a Raft cluster or joins an existing one, and records which cluster this node belongs to.
use super::founding::{Founding, FoundingOutput};
use super::founding_record::FoundingRecord;
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::event::ConsensusEvent;
use crate::consensus::io::{Options, Outbox, Output};
use crate::consensus::lease::Promise;
use crate::consensus::message::{FoundingStatus, Greeting, PeerMessage};
use crate::consensus::peers::gossip::Gossip;
use crate::problem::Problem;

/// This node's progress in forming or joining a cluster.
pub struct Joining {
    /// The state of cluster formation, or `None` once this node is in a Raft group.
    founding: Option<Founding>,
    record: FoundingRecord,
    /// The addresses of the members to which a join request was sent.
    asked: Vec<String>,
    /// The reason for the last refusal.
    refused: Option<String>,
    /// The time of the first attempt to enter a cluster.
    started_at: Option<Millis>,
}

/// Time for the first connections, before which an absent member is no reason for an error.
const FIRST_CONTACT_MS: Millis = 3000;

impl Joining {
    pub fn new(options: &Options) -> Joining {
        Joining {
            founding: Some(Founding::new(options)),
            record: options.founding_record.clone(),
            asked: Vec::new(),
            refused: None,
            started_at: None,
        }
    }

    /// Lets a new cluster form only while a node responds at every configured address.
    pub(crate) fn require_all_partners(&mut self) {
        self.founding.iter_mut().for_each(|founding| founding.requires_all = true);
    }

    pub fn record(&self) -> &FoundingRecord {
        &self.record
    }

    pub fn is_outside(&self) -> bool {
        self.founding.is_some()
    }

    /// Returns a description of what prevents this node from entering a cluster.
    pub fn waits_for(&self) -> Option<String> {
        match (&self.founding, &self.refused) {
            (Some(founding), Some(reason)) => Some(format!("{}: {reason}", founding.waits_for())),
            (Some(founding), None) => Some(founding.waits_for().to_owned()),
            (None, refused) => refused.clone(),
        }
    }

    fn status(&self) -> FoundingStatus {
        let FoundingRecord { voted_for, cluster_id, cluster_epoch, heard_of, .. } = &self.record;
        FoundingStatus {
            cluster_id: cluster_id.clone(),
            cluster_epoch: *cluster_epoch,
            voted_for: *voted_for,
            heard_of: heard_of.clone().filter(|_| cluster_id.is_none()),
        }
    }

    pub fn greeting_received(&mut self, greeting: &Greeting) {
        if let Some(founding) = &mut self.founding {
            founding.on_handshake(greeting.clone());
        }
    }

    pub fn peer_disconnected(&mut self, id: RaftId) {
        if let Some(founding) = &mut self.founding {
            founding.on_disconnect(id);
        }
    }

    /// Records that the node at `addr` responded, but one side refused the other.
    pub fn refused_at(&mut self, addr: String, reason: Problem) {
        if let Some(founding) = &mut self.founding {
            founding.refused_at(addr, reason);
        }
    }

    /// Advances cluster formation and returns its outputs. Does nothing once there is a Raft group.
    pub fn advance(
        &mut self,
        ctx: &Context,
        gossip: &Gossip,
        out: &mut Outbox,
    ) -> Vec<FoundingOutput> {
        let Some(founding) = &mut self.founding else { return Vec::new() };
        let outputs = founding.advance(ctx.now, gossip.traces(ctx));
        let started_at = *self.started_at.get_or_insert(ctx.now);
        if founding.is_blocked() && ctx.now >= started_at + FIRST_CONTACT_MS {
            let waits_for = founding.waits_for().to_owned();
            out.emit_event_once(ConsensusEvent::FoundingBlocked { waits_for });
        }
        outputs
    }

    /// Handles a cluster formation message from the node `from`.
    pub fn received(
        &mut self,
        from: RaftId,
        addr: &str,
        message: PeerMessage,
    ) -> Vec<FoundingOutput> {
        let founding = self.founding.as_mut();
        founding.map(|founding| founding.received(from, addr, message)).unwrap_or_default()
    }

    pub fn save_record(&mut self, out: &mut Outbox, record: FoundingRecord) {
        self.record = record;
        out.save_record(self.record.clone());
        out.push(Output::Greeting(self.status()));
    }

    /// Records that the lease of `epoch` was released. This is persisted before the step's outputs.
    pub fn relinquished(&mut self, out: &mut Outbox, epoch: u64) {
        self.record.relinquished_epoch = Some(epoch);
        out.save_record(self.record.clone());
    }

    /// Records a new failsafe promise to a leader that cannot reach an arbiter. The record is
    /// persisted before the outputs of this step.
    pub fn promised(&mut self, out: &mut Outbox, promise: Promise) {
        self.record.promise = Some(promise);
        out.save_record(self.record.clone());
    }

    /// Clears the expired promise. The record is written asynchronously, because a promise that
    /// survives a restart is only honored for longer.
    pub fn promise_ended(&mut self, out: &mut Outbox) {
        self.record.promise = None;
        out.save_record_later(self.record.clone());
    }

    /// Sends a request to join the existing cluster to the member at `addr`.
    pub fn join_at(&mut self, ctx: &Context, out: &mut Outbox, addr: String, cluster_id: String) {
        let message = PeerMessage::join(ctx.own.id, ctx.own.member.clone());
        if !ctx.role.is_inside && !self.asked.contains(&addr) {
            self.asked.push(addr.clone());
            out.emit_event(ConsensusEvent::JoinRequested { addr: addr.clone(), cluster_id });
        }
        out.send(&addr, message);
    }

    pub fn refused(&mut self, out: &mut Outbox, reason: String) {
        if self.refused.as_ref() != Some(&reason) {
            self.refused = Some(reason.clone());
            out.emit_event(ConsensusEvent::JoinRefused { reason });
            out.push(Output::Changed);
        }
    }

    /// Clears earlier refusals after an arbiter has admitted this node.
    pub fn admitted(&mut self) {
        self.refused = None;
    }

    /// Records that this node is now in the Raft group of the given cluster.
    pub fn enter(&mut self, out: &mut Outbox, cluster_id: String, cluster_epoch: u64) {
        let cluster_id = Some(cluster_id);
        self.save_record(out, FoundingRecord { cluster_id, cluster_epoch, ..self.record.clone() });
        self.founding = None;
    }

    /// Skips cluster formation because this node was in a Raft group before the restart.
    pub fn restore(&mut self) {
        self.founding = None;
    }

    /// Sends the genesis to an initial voter that was unreachable when the cluster was formed.
    pub fn resend_genesis(&self, out: &mut Outbox, greeting: &Greeting) {
        let Some(genesis) = &self.record.genesis else { return };
        let has_no_cluster = greeting.standing.cluster_id.is_none();
        if has_no_cluster && genesis.voters.iter().any(|(id, _)| *id == greeting.id) {
            out.send(&greeting.addr, PeerMessage::Genesis(genesis.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::{ClusterState, Member};
    use crate::consensus::context::Example;
    use crate::consensus::message::{Genesis, HeardOf};

    /// The same thread sends heartbeats and renewals, so a slow disk would cost the lease.
    #[test]
    fn promise_expiry_does_not_wait_for_disk() {
        let record = FoundingRecord {
            promise: Some(Promise { epoch: 4, ttl_ms: 2_000 }),
            ..FoundingRecord::default()
        };
        let mut joining =
            Joining { founding: None, record, asked: Vec::new(), refused: None, started_at: None };
        let mut out = Outbox::default();
        joining.promise_ended(&mut out);
        let without = FoundingRecord::default();
        let outputs = out.take().persist(|_| Err("unexpected synchronous write"));
        assert_eq!(outputs, Ok(vec![Output::Record(without.into())]));
        joining.promise_ended(&mut out);
        joining.relinquished(&mut out, 7);
        let mut written = None;
        let outputs = out.take().persist(|record| {
            written = Some(record);
            Ok::<_, ()>(())
        });
        assert_eq!(outputs, Ok(vec![]), "an older record must not be written after a newer one");
        assert_eq!(written.and_then(|record| record.relinquished_epoch), Some(7));
    }

    fn joined(record: FoundingRecord) -> Joining {
        Joining { founding: None, record, asked: Vec::new(), refused: None, started_at: None }
    }

    fn outputs(out: &mut Outbox) -> usize {
        out.take().persist(|_| Ok::<(), ()>(())).map_or(0, |outputs| outputs.len())
    }

    #[test]
    fn genesis_is_resent_only_to_absent_initial_voter() {
        let voters = vec![(2, Member::default())];
        let genesis = Some(Genesis { cluster_id: "c".into(), voters });
        let joining = joined(FoundingRecord { genesis, ..FoundingRecord::default() });
        let is_sent = |id, cluster_id: Option<&str>| {
            let cluster_id = cluster_id.map(str::to_owned);
            let standing = FoundingStatus { cluster_id, ..FoundingStatus::default() };
            let mut out = Outbox::default();
            joining.resend_genesis(&mut out, &Greeting { id, standing, ..Greeting::default() });
            outputs(&mut out) > 0
        };
        assert!(is_sent(2, None) && !is_sent(2, Some("c")) && !is_sent(3, None));
    }

    #[test]
    fn repeated_refusal_is_reported_once() {
        let (mut joining, mut out) = (joined(FoundingRecord::default()), Outbox::default());
        let mut output_count = |joining: &mut Joining, reason: &str| {
            joining.refused(&mut out, reason.into());
            outputs(&mut out)
        };
        assert_eq!(
            ["no", "no", "never"].map(|reason| output_count(&mut joining, reason)),
            [2, 0, 2]
        );
        assert_eq!(joining.waits_for().as_deref(), Some("never"));
        joining.admitted();
        assert_eq!(joining.waits_for(), None);
    }

    #[test]
    fn join_request_is_logged_once_per_member() {
        let mut example = Example::of(ClusterState::default());
        example.role.is_inside = false;
        let mut joining = joined(FoundingRecord::default());
        let mut request_join = |example: &Example, addr: &str| {
            let mut out = Outbox::default();
            joining.join_at(&example.at(1), &mut out, addr.into(), "c".into());
            outputs(&mut out)
        };
        assert_eq!(["a:1", "a:1", "b:1"].map(|addr| request_join(&example, addr)), [2, 1, 2]);
        example.role.is_inside = true;
        assert_eq!(request_join(&example, "a:1"), 1);
    }

    /// A node that belongs to a cluster does not advertise another cluster that it has discovered.
    #[test]
    fn greeting_advertises_own_or_discovered_cluster() {
        let advertised = |cluster_id: Option<&str>| {
            let (cluster_id, heard_of) = (cluster_id.map(str::to_owned), Some(HeardOf::default()));
            let (mut joining, mut out) = (joined(FoundingRecord::default()), Outbox::default());
            joining.save_record(
                &mut out,
                FoundingRecord { cluster_id, heard_of, ..Default::default() },
            );
            match out.take().persist(|_| Ok::<(), ()>(())).as_deref() {
                Ok([Output::Greeting(status)]) => {
                    (status.cluster_id.clone(), status.heard_of.is_some())
                }
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(
            (advertised(Some("c")), advertised(None)),
            ((Some("c".into()), false), (None, true))
        );
    }
}
