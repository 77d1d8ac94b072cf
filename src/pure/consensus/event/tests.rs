use super::*;
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::phases::Phases;
use crate::cluster::failover::previous::Previous;
use crate::cluster::state::{Decision, MemberVerdict, Purpose};

#[test]
fn failover_messages_name_both_primaries_and_the_cause() {
    let reason = Cause::Unreachable.expiry_reason("b", 5_000, "");
    let command = Box::new(Command::LeaseOver { epoch: 1, reason, last: None, judged_at: None });
    assert_eq!(
        ConsensusEvent::Applied { index: 8, command }.to_string(),
        "primary b has not renewed its lease for 5 s; starting failover"
    );
    let (outcome, rule) = ("chosen".into(), "is furthest ahead".into());
    let chosen = MemberVerdict { member: "a".into(), outcome, rule, inputs: String::new() };
    let (cause, ttl_ms) = (Cause::Unreachable, 5_000);
    let previous = Previous { name: "b".into(), cause, ttl_ms, ..Previous::default() };
    let decision = Decision {
        epoch: 2,
        winner: Some("a".into()),
        reason: String::new(),
        verdicts: vec![chosen, previous.to_verdict()],
        at: String::new(),
    };
    let command = Command::Grant {
        epoch: 2,
        holder: 1,
        ttl_ms: 1,
        purpose: Purpose::Lead,
        decision,
        timeline: 0,
        copy: None,
        config_version: None,
    };
    let text = ConsensusEvent::Applied { index: 9, command: Box::new(command) }.to_string();
    assert_eq!(text, "failover from b to a: b was unreachable for 5 s; a is furthest ahead");
}

#[test]
fn failover_request_message_names_leader_and_candidate() {
    let text = |leader: Option<&str>, candidate: Option<&str>| {
        let [leader, candidate] = [leader, candidate].map(|name| name.map(str::to_owned));
        let request = FailoverRequest { leader, candidate, scheduled_at: None };
        Summary(&Command::SetFailover { request }).to_string()
    };
    assert_eq!(text(Some("a"), Some("b")), "failover requested from a to b");
    assert_eq!(
        text(None, None),
        "failover requested from the current leader to the best candidate"
    );
}

/// If the set is empty after a standby has left a quorum, the message must state the consequence.
#[test]
fn sync_set_message_lists_eligible_standbys() {
    let text = |standbys: &[&str], quorum: u32| {
        let sync_standby = standbys.iter().map(|name| name.to_string()).collect();
        let sync = Some(Sync { leader: "a".into(), sync_standby, quorum, ..Sync::default() });
        Summary(&Command::SetSync { epoch: 1, sync, expected: None }).to_string()
    };
    assert_eq!(text(&["b", "c"], 0), "synchronous with a: b, c");
    assert_eq!(text(&["b", "c"], 1), "synchronous with a: all but 1 of b, c");
    assert!(text(&[], 0).ends_with("none is eligible for automatic failover"), "{}", text(&[], 0));
}

#[test]
fn messages_include_values_and_reasons() {
    let text = |command: Command| Summary(&command).to_string();
    let verdict = |member: &str| MemberVerdict {
        member: member.into(),
        outcome: String::new(),
        rule: "lags".into(),
        inputs: String::new(),
    };
    let (verdicts, reason, at) =
        (["a", "b"].map(verdict).into(), "no member is eligible".into(), String::new());
    let decision = Decision { epoch: 2, winner: None, reason, verdicts, at };
    let undecided = text(Command::NobodyEligible { decision });
    assert_eq!(undecided, "no primary: no member is eligible: a lags; b lags");
    let phases = Phases { noticed: Some(20), granted: Some(2_060), ..Phases::default() };
    let change = LeaderChange { leader: "b".into(), phases, ..LeaderChange::default() };
    assert_eq!(
        text(Command::NotePhases { change }),
        "b is the leader; phase times in ms since the previous leader's last heartbeat: noticed=20 granted=2060"
    );
    let order = |token: Option<&str>| {
        let token = token.map(|token| token.parse().expect("a token"));
        text(Command::PromoteCluster {
            order: PromotionOrder { token, ..PromotionOrder::default() },
        })
    };
    assert_eq!(order(None), "promotion of the cluster requested");
    assert!(order(Some("771:3:0/64")).ends_with(", after replaying up to 771:3:0/64"));
}
