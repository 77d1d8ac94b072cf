//! Deprecated forwarders for the renamed public methods of `surus_pure`.

mod cluster_facts_poll_sequence {
    use crate::cluster::facts::poll_sequence::PollSequence;

    impl PollSequence {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_newest`")]
        pub fn is_news(&mut self, number: u64) -> bool {
            Self::is_newest(self, number)
        }
    }
}

mod cluster_facts_sql {
    use crate::cluster::facts::sql::{Slot, SqlFacts, Walsender};
    use crate::postgres::wal::lsn::Lsn;

    impl SqlFacts {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `wrote_without_lease`")]
        pub fn is_beside(&self) -> bool {
            Self::wrote_without_lease(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_duplicate_standby_name`")]
        pub fn has_namesake(&self, name: &str) -> bool {
            Self::has_duplicate_standby_name(self, name)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `account_for_local_wal`")]
        pub fn count_held(&mut self, end: Lsn) {
            Self::account_for_local_wal(self, end)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `carry_over_waits`")]
        pub fn remember_waits(&mut self, previous: &SqlFacts) {
            Self::carry_over_waits(self, previous)
        }
    }

    impl Walsender {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `acknowledged_lsn`")]
        pub fn answered_lsn(&self, synchronous_commit: &str) -> Lsn {
            Self::acknowledged_lsn(self, synchronous_commit)
        }
    }

    impl Slot {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `retained_bytes`")]
        pub fn held(&self, end: Lsn) -> u64 {
            Self::retained_bytes(self, end)
        }
    }
}

mod cluster_failover_pause {
    use crate::cluster::RaftId;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::ClusterState;
    use crate::postgres::wal::timeline_history::Switch;

    impl ClusterState {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `pause_is_active`")]
        pub fn pause_is_in_force(&self) -> bool {
            Self::pause_is_active(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `lease_expiry_is_suspended`")]
        pub fn no_lease_ends(&self) -> bool {
            Self::lease_expiry_is_suspended(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `timeline_written_without_lease`")]
        pub fn written_beside(
            &self,
            member: RaftId,
            guarded: bool,
            sql: Option<&SqlFacts>,
        ) -> Option<u32> {
            Self::timeline_written_without_lease(self, member, guarded, sql)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `timeline_collision`")]
        pub fn other_timeline(
            &self,
            member: &str,
            beside_on: u32,
            arg3: (u32, &[Switch]),
        ) -> Option<String> {
            Self::timeline_collision(self, member, beside_on, arg3)
        }
    }
}

mod cluster_failover_promotion_progress {
    use crate::cluster::Millis;
    use crate::cluster::failover::promotion_progress::ReplayProgress;
    use crate::postgres::wal::lsn::Lsn;

    impl ReplayProgress {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `observe`")]
        pub fn note(
            &mut self,
            now: Millis,
            position: Option<Lsn>,
            segment: Option<String>,
        ) -> Millis {
            Self::observe(self, now, position, segment)
        }
    }
}

mod cluster_failover_timelines {
    use crate::cluster::failover::timelines::Timelines;
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    impl Timelines {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record`")]
        pub fn note(&mut self, timeline: u32, switch_points: &[Switch]) {
            Self::record(self, timeline, switch_points)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `shared_position`")]
        pub fn kept(&self, timeline: u32, position: Lsn) -> Option<(u32, Lsn)> {
            Self::shared_position(self, timeline, position)
        }
    }
}

mod cluster_membership_known_keys {
    use crate::cluster::RaftId;
    use crate::cluster::membership::known_keys::KnownKeys;
    use crate::cluster::membership::node_key::NodeKey;

    impl KnownKeys {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_authenticated`")]
        pub fn is_proved(&self, id: RaftId, proved: &[NodeKey]) -> bool {
            Self::is_authenticated(self, id, proved)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_member_key`")]
        pub fn is_of_member(&self, key: NodeKey) -> bool {
            Self::is_member_key(self, key)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `find_member_by_key`")]
        pub fn member_whose_key(&self, predicate: impl Fn(NodeKey) -> bool) -> Option<RaftId> {
            Self::find_member_by_key(self, predicate)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `add_reported_member`")]
        pub fn add_named(&mut self, id: RaftId, addr: &str, key: NodeKey) {
            Self::add_reported_member(self, id, addr, key)
        }
    }
}

mod cluster_membership_removal {
    use crate::cluster::RaftId;
    use crate::cluster::state::ClusterState;

    impl ClusterState {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `objection_to_removal_request`")]
        pub fn objection_to_order(&self, id: RaftId, even_if_alive: bool) -> Option<String> {
            Self::objection_to_removal_request(self, id, even_if_alive)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_sync_standby_of_leader`")]
        pub fn leader_counts_on(&self, id: RaftId) -> bool {
            Self::is_sync_standby_of_leader(self, id)
        }
    }
}

mod cluster_membership_tokens {
    use crate::cluster::membership::tokens::IssuedToken;
    use crate::problem::Problem;

    impl IssuedToken {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_role`")]
        pub fn suits(&self, name: &str, is_witness: bool) -> Result<(), Problem> {
            Self::check_role(self, name, is_witness)
        }
    }
}

mod cluster_slots {
    use crate::cluster::Millis;
    use crate::cluster::facts::sql::Slot;
    use crate::cluster::slots::Orphans;
    use crate::config::Dynamic;

    impl Orphans {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `poll`")]
        pub fn look(
            &mut self,
            paused: bool,
            slots: &[Slot],
            known: &[&str],
            was_created: &dyn Fn(&str) -> bool,
            dynamic: &Dynamic,
            now: Millis,
        ) -> (Vec<String>, Vec<String>) {
            Self::poll(self, paused, slots, known, was_created, dynamic, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `remaining_ms`")]
        pub fn left_ms(&self, name: &str, dynamic: &Dynamic, now: Millis) -> Millis {
            Self::remaining_ms(self, name, dynamic, now)
        }
    }
}

mod cluster_slots_logical {
    use crate::cluster::facts::sql::{Slot, SqlFacts};
    use crate::cluster::failover::timelines::Timelines;
    use crate::cluster::slots::logical::LogicalSlotTracker;

    impl LogicalSlotTracker {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `observe`")]
        pub fn look(&mut self, wanted: &[&str], own: &[Slot], leaders: &[Slot], kept: u32) {
            Self::observe(self, wanted, own, leaders, kept)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `observe_unusable`")]
        pub fn look_without_use(&mut self, wanted: &[&str], own: &[Slot], leaders: &[Slot]) {
            Self::observe_unusable(self, wanted, own, leaders)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `validate_on_leader`")]
        pub fn judge(&mut self, wanted: &[&str], sql: &SqlFacts, begun: &Timelines) -> Vec<String> {
            Self::validate_on_leader(self, wanted, sql, begun)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `mark_lost`")]
        pub fn lose(&mut self, name: &str) {
            Self::mark_lost(self, name)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_dropped`")]
        pub fn note_dropped(&mut self, name: &str) {
            Self::record_dropped(self, name)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_managed`")]
        pub fn knows(&self, name: &str) -> bool {
            Self::is_managed(self, name)
        }
    }
}

mod cluster_slots_replica {
    use crate::cluster::RaftId;
    use crate::cluster::facts::Facts;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::slots::logical::LogicalSlotTracker;
    use crate::cluster::slots::replica::Replica;
    use crate::cluster::state::ClusterState;
    use crate::config::Decoding;

    impl<'a> Replica<'a> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `of_leader`")]
        pub fn beside_leader(
            arg0: (RaftId, bool),
            cluster: &'a ClusterState,
            sql: &'a SqlFacts,
            facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
        ) -> Option<Replica<'a>> {
            Self::of_leader(arg0, cluster, sql, facts_of)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `observe`")]
        pub fn look(&self, wanted: &[(String, Decoding)], known: &mut LogicalSlotTracker) {
            Self::observe(self, wanted, known)
        }
    }
}

mod cluster_slots_restarts {
    use crate::cluster::Millis;
    use crate::cluster::slots::restarts::Restarts;

    impl Restarts {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_restart`")]
        pub fn note(&mut self, waiting_slots: &[&str], now: Millis) {
            Self::record_restart(self, waiting_slots, now)
        }
    }
}

mod cluster_standby {
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::ClusterState;
    use crate::problem::Problem;

    impl ClusterState {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `needs_former_remote_archive`")]
        pub fn needs_left_archive(&self, timeline: u32, writes: bool) -> bool {
            Self::needs_former_remote_archive(self, timeline, writes)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_demotion_point_replayed`")]
        pub fn holds_what_was_acknowledged(&self, own: &SqlFacts) -> Result<(), Problem> {
            Self::check_demotion_point_replayed(self, own)
        }
    }
}

mod cluster_standby_remote {
    use crate::cluster::facts::RemoteFacts;
    use crate::cluster::standby_cluster::remote::RemoteRelation;

    impl RemoteFacts {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `relation`")]
        pub fn standing(&self, identity: Option<&str>) -> RemoteRelation {
            Self::relation(self, identity)
        }
    }
}

mod cluster_state {
    use crate::cluster::state::{ClusterState, FailoverRequest};

    impl ClusterState {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `active_request`")]
        pub fn order_in_force(&self) -> Option<&FailoverRequest> {
            Self::active_request(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `inactive_request_reason`")]
        pub fn idle_order_to(&self, name: &str) -> Option<String> {
            Self::inactive_request_reason(self, name)
        }
    }
}

mod cluster_state_feature_level {
    use crate::cluster::state::ClusterState;
    use crate::cluster::state::command::Command;
    use crate::problem::Problem;

    impl ClusterState {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_command_supported`")]
        pub fn check_known(&self, command: &Command) -> Result<(), Problem> {
            Self::check_command_supported(self, command)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_keys_supported`")]
        pub fn check_takes_keys(&self) -> Result<(), Problem> {
            Self::check_keys_supported(self)
        }
    }
}

mod cluster_state_leadership {
    use crate::cluster::state::Lease;

    impl Lease {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `renewal_ttl_ms`")]
        pub fn counted_ms(&self) -> u64 {
            Self::renewal_ttl_ms(self)
        }
    }
}

mod cluster_state_member {
    use crate::cluster::state::Member;

    impl Member {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_same_description`")]
        pub fn is_described_like(&self, other: &Member) -> bool {
            Self::has_same_description(self, other)
        }
    }
}

mod cluster_state_size_limits {
    use crate::cluster::state::{ClusterState, Member};
    use crate::problem::Problem;

    impl ClusterState {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_capacity_for`")]
        pub fn check_room_for(&self, member: &Member) -> Result<(), Problem> {
            Self::check_capacity_for(self, member)
        }
    }
}

mod config {
    use crate::config::{Config, Credentials};

    impl Config {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `qualified_scope`")]
        pub fn whole_scope(&self) -> String {
            Self::qualified_scope(self)
        }
    }

    impl Credentials {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `are_complete`")]
        pub fn are_whole(&self) -> bool {
            Self::are_complete(self)
        }
    }
}

mod config_parse_reader {
    use crate::config::parse::diagnostics::Fault;
    use crate::config::parse::reader::Section;

    impl<'a> Section<'a> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `forward_warning`")]
        pub fn pass_on(&self, warning: Fault) {
            Self::forward_warning(self, warning)
        }
    }
}

mod config_section_rest_users {
    use crate::config::RestApi;

    impl RestApi {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `requires_authentication`")]
        pub fn asks_for_password(&self) -> bool {
            Self::requires_authentication(self)
        }
    }
}

mod config_value_join_token {
    use crate::config::value::join_token::JoinToken;

    impl JoinToken {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `lists_key`")]
        pub fn names(&self, key: &[u8; 32]) -> bool {
            Self::lists_key(self, key)
        }
    }
}

mod consensus_context {
    use crate::cluster::Millis;
    use crate::consensus::context::Context;

    impl<'a> Context<'a> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `response_timeout_ms`")]
        pub fn answer_ms_max(&self) -> Millis {
            Self::response_timeout_ms(self)
        }
    }
}

mod consensus_io {
    use crate::consensus::event::ConsensusEvent;
    use crate::consensus::io::Outbox;
    use crate::consensus::membership::founding_record::FoundingRecord;

    impl Outbox {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `save_record`")]
        pub fn keep(&mut self, record: FoundingRecord) {
            Self::save_record(self, record)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `save_record_later`")]
        pub fn keep_later(&mut self, record: FoundingRecord) {
            Self::save_record_later(self, record)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `emit_event`")]
        pub fn note(&mut self, event: ConsensusEvent) {
            Self::emit_event(self, event)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `emit_event_once`")]
        pub fn note_once(&mut self, event: ConsensusEvent) {
            Self::emit_event_once(self, event)
        }
    }
}

mod consensus_lease_arbiter {
    use crate::cluster::state::Lease;
    use crate::cluster::{Millis, RaftId};
    use crate::consensus::context::Context;
    use crate::consensus::lease::Arbiter;
    use crate::consensus::lease::arithmetic::{Ack, Renewal};

    impl Arbiter {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_expired`")]
        pub fn is_over(&self, now: Millis, lease: &Lease) -> bool {
            Self::is_expired(self, now, lease)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `detect_suspension`")]
        pub fn wakes(&mut self, now: Millis, ttl_ms: Millis) {
            Self::detect_suspension(self, now, ttl_ms)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `defer_renewal`")]
        pub fn keep_early(&mut self, from: RaftId, renewal: Renewal) {
            Self::defer_renewal(self, from, renewal)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `take_deferred`")]
        pub fn take_early(&mut self) -> Option<(RaftId, Renewal)> {
            Self::take_deferred(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `take_acks`")]
        pub fn answers(&mut self, ctx: &Context) -> Vec<(RaftId, Ack)> {
            Self::take_acks(self, ctx)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `cancel_expiry`")]
        pub fn forget_end(&mut self) {
            Self::cancel_expiry(self)
        }
    }
}

mod consensus_lease_arithmetic {
    use crate::cluster::Millis;
    use crate::consensus::lease::arithmetic::{HeldLease, Nonce};

    impl HeldLease {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `extend_by_promises`")]
        pub fn goes_on(&mut self, sent: Millis, ttl_ms: Millis) -> bool {
            Self::extend_by_promises(self, sent, ttl_ms)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `acknowledged`")]
        pub fn answered(&mut self, epoch: u64, serial: u64, nonce: Nonce, ttl_ms: Millis) -> bool {
            Self::acknowledged(self, epoch, serial, nonce, ttl_ms)
        }
    }
}

mod consensus_lease_failsafe {
    use crate::cluster::{Millis, RaftId};
    use crate::consensus::context::Context;
    use crate::consensus::lease::arithmetic::Renewal;
    use crate::consensus::lease::failsafe::Failsafe;
    use std::collections::BTreeSet;

    impl Failsafe {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `arbiter_acked`")]
        pub fn arbiter_answered(&mut self, now: Millis) -> Option<Millis> {
            Self::arbiter_acked(self, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `start_round`")]
        pub fn ask(&mut self, ctx: &Context, renewal: Renewal, ttl_ms: Millis) -> BTreeSet<RaftId> {
            Self::start_round(self, ctx, renewal, ttl_ms)
        }
    }
}

mod consensus_lease_failsafe_status {
    use crate::cluster::Millis;
    use crate::consensus::context::Context;
    use crate::consensus::lease::failsafe::Failsafe;
    use crate::view::Promises;

    impl Failsafe {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `summary`")]
        pub fn shown(&self, ctx: &Context, deadline: Option<Millis>) -> Option<Promises> {
            Self::summary(self, ctx, deadline)
        }
    }
}

mod consensus_lease_holder {
    use crate::cluster::{Millis, RaftId};
    use crate::consensus::context::Context;
    use crate::consensus::io::Outbox;
    use crate::consensus::lease::Holder;
    use crate::consensus::lease::arithmetic::{Ack, Renewal};
    use std::collections::BTreeSet;

    impl Holder {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `drop_lease`")]
        pub fn let_go(&mut self, out: &mut Outbox) {
            Self::drop_lease(self, out)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `acknowledged`")]
        pub fn answered(&mut self, ctx: &Context, out: &mut Outbox, ack: &Ack) -> bool {
            Self::acknowledged(self, ctx, out, ack)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `promise_received`")]
        pub fn promise_came(
            &mut self,
            ctx: &Context,
            out: &mut Outbox,
            from: RaftId,
            renewal: Renewal,
            ttl_ms: Millis,
        ) {
            Self::promise_received(self, ctx, out, from, renewal, ttl_ms)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `expire_promise`")]
        pub fn promise_ends(&mut self, now: Millis) -> bool {
            Self::expire_promise(self, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `request_promises`")]
        pub fn ask_members(
            &mut self,
            ctx: &Context,
            out: &mut Outbox,
            renewal: Renewal,
        ) -> (BTreeSet<RaftId>, Millis) {
            Self::request_promises(self, ctx, out, renewal)
        }
    }
}

mod consensus_lease_holder_proposal {
    use crate::cluster::state::command::Command;
    use crate::consensus::context::Context;
    use crate::consensus::lease::Holder;

    impl Holder {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `retry_release`")]
        pub fn give_back_again(&mut self, ctx: &Context) -> Option<Command> {
            Self::retry_release(self, ctx)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `propose_failsafe_members`")]
        pub fn name_members(&mut self, ctx: &Context) -> Option<Command> {
            Self::propose_failsafe_members(self, ctx)
        }
    }
}

mod consensus_membership {
    use crate::consensus::context::Context;
    use crate::consensus::membership::{Membership, MembershipTools};

    impl Membership {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `maintain`")]
        pub fn keep(&mut self, ctx: &Context, tools: &mut MembershipTools, holds: bool) {
            Self::maintain(self, ctx, tools, holds)
        }
    }
}

mod consensus_membership_founding {
    use crate::cluster::RaftId;
    use crate::consensus::membership::founding::Founding;
    use crate::consensus::message::Greeting;

    impl Founding {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `on_handshake`")]
        pub fn greeted(&mut self, greeting: Greeting) {
            Self::on_handshake(self, greeting)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `on_disconnect`")]
        pub fn gone(&mut self, id: RaftId) {
            Self::on_disconnect(self, id)
        }
    }
}

mod consensus_message {
    use crate::cluster::RaftId;
    use crate::cluster::membership::node_key::NodeKey;
    use crate::consensus::message::PeerMessage;

    impl PeerMessage {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `with_verified_token`")]
        pub fn by_token(self, from: RaftId, token: Option<NodeKey>) -> PeerMessage {
            Self::with_verified_token(self, from, token)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_allowed_from_non_member`")]
        pub fn is_of_strangers(&self, from: RaftId) -> bool {
            Self::is_allowed_from_non_member(self, from)
        }
    }
}

mod consensus_message_hello {
    use crate::consensus::message::Greeting;

    impl Greeting {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `responds_at`")]
        pub fn answers_at(&self, addr: &str) -> bool {
            Self::responds_at(self, addr)
        }
    }
}

mod consensus {
    use crate::cluster::{Millis, RaftId};
    use crate::consensus::Consensus;
    use crate::view::ReceivedFacts;
    use std::collections::BTreeMap;

    impl Consensus {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `received_facts`")]
        pub fn heard(&self) -> &BTreeMap<RaftId, ReceivedFacts> {
            Self::received_facts(self)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `renewal_ttl_ms`")]
        pub fn counted_ms(&self) -> Millis {
            Self::renewal_ttl_ms(self)
        }
    }
}

mod consensus_peers_gossip {
    use crate::cluster::facts::Facts;
    use crate::cluster::{Millis, RaftId};
    use crate::consensus::context::Context;
    use crate::consensus::io::Outbox;
    use crate::consensus::message::Greeting;
    use crate::consensus::peers::gossip::Gossip;

    impl Gossip {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `on_handshake`")]
        pub fn greeted(&mut self, ctx: &Context, out: &mut Outbox, greeting: Greeting) {
            Self::on_handshake(self, ctx, out, greeting)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `on_disconnect`")]
        pub fn gone(&mut self, now: Millis, id: RaftId) {
            Self::on_disconnect(self, now, id)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `disconnected_at`")]
        pub fn parted_at(&self, id: RaftId) -> Option<Millis> {
            Self::disconnected_at(self, id)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `last_message_at`")]
        pub fn last_sign(&self, id: RaftId) -> Option<Millis> {
            Self::last_message_at(self, id)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `record_response`")]
        pub fn note_answer(&mut self, now: Millis, from: RaftId) {
            Self::record_response(self, now, from)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_newer`")]
        pub fn is_news(&self, ctx: &Context, facts: &Facts) -> bool {
            Self::is_newer(self, ctx, facts)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `mark_leaving`")]
        pub fn note_leaving(&mut self, id: RaftId) {
            Self::mark_leaving(self, id)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `on_facts_request`")]
        pub fn asked(&mut self, out: &mut Outbox, from: Option<RaftId>, round: u64) {
            Self::on_facts_request(self, out, from, round)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_responsive`")]
        pub fn answers(&self, ctx: &Context, id: RaftId) -> bool {
            Self::is_responsive(self, ctx, id)
        }
    }
}

mod consensus_peers_trust {
    use crate::cluster::RaftId;
    use crate::consensus::message::Book;
    use crate::consensus::peers::gossip::Gossip;

    impl Gossip {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `store_book`")]
        pub fn note_book(&mut self, from: RaftId, book: Book) -> bool {
            Self::store_book(self, from, book)
        }
    }
}

mod consensus_raft_group {
    use crate::consensus::raft::group::Group;

    impl Group {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `has_active_majority`")]
        pub fn hears_majority(&self) -> bool {
            Self::has_active_majority(self)
        }
    }
}

mod doctor_trend {
    use crate::doctor::Trend;

    impl Trend {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `record`")]
        pub fn note(&mut self, reading: u64) {
            Self::record(self, reading)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `decrease_per_minute`")]
        pub fn falls(&self) -> u64 {
            Self::decrease_per_minute(self)
        }
    }
}

mod flow_replica_build_failure {
    use crate::flow::replica_build::Failure;

    impl Failure {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `message`")]
        pub fn sentence(&self) -> String {
            Self::message(self)
        }
    }
}

mod guard {
    use crate::cluster::Millis;
    use crate::guard::Grant;

    impl Grant {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_expired`")]
        pub fn is_over(self, now: Millis) -> bool {
            Self::is_expired(self, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `can_expire`")]
        pub fn can_end(self) -> bool {
            Self::can_expire(self)
        }
    }
}

mod machine_record {
    use crate::machine::{Flow, Record};

    impl<F: Flow> Record<F> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `describe`")]
        pub fn sentence(&self) -> String {
            Self::describe(self)
        }
    }
}

mod node_assess {
    use crate::node::assess::Own;
    use crate::node::situation::Situation;

    impl Own<'_> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `rebuild_requested`")]
        pub fn rebuild_asked(&self, s: &Situation) -> bool {
            Self::rebuild_requested(self, s)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `replacement_requested`")]
        pub fn replacement_asked(&self, s: &Situation) -> bool {
            Self::replacement_requested(self, s)
        }
    }
}

mod node_running_flows {
    use crate::machine::any::AnyMachine;
    use crate::node::running_flows::Flows;

    impl Flows {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `update`")]
        pub fn note(&mut self, machine: &dyn AnyMachine) {
            Self::update(self, machine)
        }
    }
}

mod node_situation {
    use crate::node::situation::Situation;

    impl Situation {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `forget_detached_leader`")]
        pub fn forget_leader_of_before(&mut self, detached_at: u64) {
            Self::forget_detached_leader(self, detached_at)
        }
    }
}

mod node_status {
    use crate::node::status::StatusFacts;

    impl StatusFacts<'_> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `message`")]
        pub fn sentence(&self) -> String {
            Self::message(self)
        }
    }
}

mod patroni_members_removal {
    use crate::patroni::Answer;
    use crate::patroni::members::Removal;

    impl Removal {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `from_query`")]
        pub fn asked(query: &str) -> Result<Removal, Answer> {
            Self::from_query(query)
        }
    }
}

mod patroni_snapshot {
    use crate::cluster::RaftId;
    use crate::patroni::snapshot::Snapshot;
    use serde_json::Value;

    impl<'a> Snapshot<'a> {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `redact_output`")]
        pub fn shown(&self, part: Value) -> Value {
            Self::redact_output(self, part)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `is_responsive`")]
        pub fn answers(&self, id: RaftId) -> bool {
            Self::is_responsive(self, id)
        }
    }
}

mod postgres_guc_recovery_target {
    use crate::postgres::guc::recovery_target::RecoveryEnd;
    use crate::problem::Problem;

    impl RecoveryEnd {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_target_reached`")]
        pub fn judge(&self) -> Result<(), Problem> {
            Self::check_target_reached(self)
        }
    }
}

mod replay_history {
    use crate::replay::Replay;
    use crate::replay::history::History;

    impl History {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `replay`")]
        pub fn again(&self, index: usize) -> Replay {
            Self::replay(self, index)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `first_difference`")]
        pub fn parts_from(&self, other: &History) -> Option<usize> {
            Self::first_difference(self, other)
        }
    }
}

mod watchdog {
    use crate::cluster::Millis;
    use crate::config;
    use crate::watchdog::Countdown;

    impl Countdown {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `effective_s`")]
        pub fn kept_s(&self, requested_s: i64, took_s: i64) -> i64 {
            Self::effective_s(self, requested_s, took_s)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `remaining_s`")]
        pub fn lasts_s(&self, deadline: Millis, now: Millis) -> Option<i64> {
            Self::remaining_s(self, deadline, now)
        }

        #[doc(hidden)]
        #[deprecated(note = "renamed to `may_stay_open`")]
        pub fn may_stay(&self, config: &config::Watchdog) -> bool {
            Self::may_stay_open(self, config)
        }
    }
}
