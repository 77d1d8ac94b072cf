use super::*;
use crate::cluster::failover::phases::Phases;
use crate::cluster::state::{Decision, Purpose, Verdict};

#[test]
fn grant_message_explains_each_losing_member() {
    let verdict = |member: &str, rule: &str| Verdict {
        member: member.into(),
        outcome: String::new(),
        rule: rule.into(),
        inputs: String::new(),
    };
    let decision = Decision {
        epoch: 2,
        winner: Some("a".into()),
        reason: "the lease was free".into(),
        verdicts: vec![verdict("a", "is best"), verdict("b", "lags")],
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
    assert_eq!(text, "entry 9 applied: grant of epoch 2 to a: the lease was free; b: lags");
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
    let verdict = |member: &str| Verdict {
        member: member.into(),
        outcome: String::new(),
        rule: "lags".into(),
        inputs: String::new(),
    };
    let (verdicts, reason, at) = (["a", "b"].map(verdict).into(), String::new(), String::new());
    let decision = Decision { epoch: 2, winner: None, reason, verdicts, at };
    let undecided = text(Command::NobodyEligible { decision });
    assert_eq!(undecided, "no member is eligible to lead: a lags, b lags");
    let phases = Phases { noticed: Some(20), granted: Some(2_060), ..Phases::default() };
    let change = LeaderChange { leader: "b".into(), phases, ..LeaderChange::default() };
    assert_eq!(
        text(Command::NotePhases { change }),
        "b is the leader; phase times in ms since the previous leader's last heartbeat: noticed=20 granted=2060"
    );
    let order = |token: Option<&str>| {
        let token = token.map(|token| token.parse().expect("a token"));
        text(Command::PromoteCluster { order: Order { token, ..Order::default() } })
    };
    assert_eq!(order(None), "promotion of the cluster requested");
    assert!(order(Some("771:3:0/64")).ends_with(", after replaying up to 771:3:0/64"));
}
