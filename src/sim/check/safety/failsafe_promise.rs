//! Checks I-FS: a member's failsafe promise to a leader survives a daemon restart and a power loss.
//!
//! After a restart, the record on disk is the only trace of the promise. The record must therefore
//! be durable before the response is sent, and must remain for as long as the leader may rely on
//! it.
use crate::check::Checks;
use crate::model::host::Host;
use surus_pure::cluster::Millis;
use surus_pure::consensus::lease::Promise;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::PeerMessage;

/// Checks a message sent at `local` on the host's clock. A promise takes effect when it is sent.
pub fn message_sent(checks: &mut Checks, host: &Host, message: &PeerMessage, local: Millis) {
    let PeerMessage::Promised { epoch, ttl_ms, .. } = *message else { return };
    let until = local + ttl_ms;
    checks.promises.insert(host.raft_id, (Promise { epoch, ttl_ms }, until));
    record_persisted(checks, host, &host.disk.founding_record, local);
}

/// Checks that the record now on the host's disk covers its outstanding promise. A promise to a
/// later leader supersedes earlier promises.
pub fn record_persisted(checks: &mut Checks, host: &Host, record: &FoundingRecord, local: Millis) {
    let Some((given, until)) = checks.promises.get(&host.raft_id).copied() else { return };
    let covers = |kept: &Promise| {
        kept.epoch > given.epoch || kept.epoch == given.epoch && kept.ttl_ms >= given.ttl_ms
    };
    if local < until && !record.promise.as_ref().is_some_and(covers) {
        let (name, epoch, more) = (&host.name, given.epoch, until - local);
        let what = format!(
            "the leader of epoch {epoch} relies on the promise of {name} for {more} ms, but a \
             restart would lose it"
        );
        checks.violate("I-FS", what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::rng::Rng;
    use crate::plan::Plan;

    fn kept(epoch: u64, ttl_ms: Millis) -> FoundingRecord {
        let promise = Some(Promise { epoch, ttl_ms });
        FoundingRecord { promise, ..FoundingRecord::default() }
    }

    #[test]
    fn promise_lost_by_restart_is_reported() {
        let mut host = Host::new(0, &Plan::quiet(1, 1), &mut Rng::new(1));
        let mut checks = Checks::default();
        let message = PeerMessage::Promised { epoch: 4, serial: 1, nonce: [1, 2], ttl_ms: 2_000 };
        message_sent(&mut checks, &host, &message, 1_000);
        assert!(checks.end_event().is_err(), "no promise is on disk");
        host.disk.founding_record = kept(4, 2_000);
        message_sent(&mut checks, &host, &message, 1_000);
        assert_eq!(checks.end_event(), Ok(()));
        let mut is_violation = |record: &FoundingRecord, local| {
            record_persisted(&mut checks, &host, record, local);
            checks.end_event().is_err()
        };
        let nothing = FoundingRecord::default();
        assert!(
            is_violation(&nothing, 2_999) && !is_violation(&nothing, 3_000),
            "the promise has expired"
        );
        assert!(is_violation(&kept(4, 1_000), 1_500) && is_violation(&kept(3, 2_000), 1_500));
        assert!(!is_violation(&kept(5, 1_000), 1_500), "a later leader supersedes the promise");
    }
}
