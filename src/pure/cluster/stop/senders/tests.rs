use serde_json::json;

use super::SenderDecision::{Await, Keep};
use super::*;
use crate::cluster::state::{Member, Sync};

const BEFORE: Stage = Stage::BeforeCheckpoint;
const WRITTEN: Stage = Stage::Written { timeline: 1, checkpoint: Lsn(99) };
const END: SenderDecision = SenderDecision::End(Reason::NotNeeded);

/// A primary whose WAL ends at 100, with the replicas n2 and n3.
struct Fixture {
    cluster: ClusterState,
    own: SqlFacts,
    facts: BTreeMap<RaftId, Facts>,
}

impl Fixture {
    fn new(positions: [u64; 2]) -> Fixture {
        let own = SqlFacts { timeline: 1, flush_lsn: Lsn(40), ..SqlFacts::default() };
        let (mut cluster, mut facts) = (ClusterState::default(), BTreeMap::new());
        for (id, at) in [(2, positions[0]), (3, positions[1])] {
            cluster.members.insert(id, Member { name: format!("n{id}"), ..Member::default() });
            let sql = Some(SqlFacts { in_recovery: true, receive_lsn: Lsn(at), ..own.clone() });
            facts.insert(id, Facts { has_postgres: true, sql, ..Facts::default() });
        }
        Fixture { cluster, own, facts }
    }

    fn sql(&mut self, id: RaftId) -> &mut SqlFacts {
        self.facts.get_mut(&id).and_then(|facts| facts.sql.as_mut()).expect("a running member")
    }

    /// Lists the needed clients. `site` is a replica outside the cluster, and `tool` a receiver.
    fn needed(&self, occasion: Occasion, candidate: Option<&str>, stage: Stage) -> String {
        let (cluster, before) = (&self.cluster, Some(&self.own));
        let stop = Stop { occasion, is_primary: true, cluster, candidate, before };
        let needs = stop.needs(|id| self.facts.get(id), stage);
        let mut senders = ["n2", "n3", "site"].map(|name| blocked(name, Client::Replica)).to_vec();
        senders.extend([blocked("tool", Client::Receiver), blocked("backup", Client::Backup)]);
        senders.retain(|sender| needs.includes(sender));
        Vec::from_iter(senders.into_iter().map(|sender| sender.name)).join(" ")
    }
}

fn blocked(name: &str, client: Client) -> Sender {
    Sender { name: name.into(), client, is_blocked: true, idle_ms: 0 }
}

fn at(stage: Stage, ms: Millis) -> Moment {
    Moment { stage, elapsed_ms: ms, stage_ms: ms }
}

/// Promise P10.
#[test]
fn handover_needs_only_its_successor() {
    let mut fixture = Fixture::new([100, 50]);
    for (occasion, name) in [(Occasion::Switchover, Some("n2")), (Occasion::DaemonStop, None)] {
        assert_eq!(fixture.needed(occasion, name, BEFORE), "n2");
        assert_eq!(fixture.needed(occasion, name, WRITTEN), "");
    }
    assert_eq!(fixture.needed(Occasion::Switchover, Some("n3"), WRITTEN), "n3");
    let cascading = fixture.cluster.members.get_mut(&3).expect("a member");
    cascading.tags = (&json!({"replicatefrom": "n2"})).into();
    assert_eq!(fixture.needed(Occasion::Switchover, Some("n3"), WRITTEN), "n2 n3");
}

/// Promise P2.
#[test]
fn every_client_is_needed_until_successor_has_all_wal() {
    let all = "n2 n3 site tool";
    assert_eq!(Fixture::new([99, 50]).needed(Occasion::DaemonStop, None, WRITTEN), all);
    assert_eq!(Fixture::new([30, 20]).needed(Occasion::DaemonStop, None, BEFORE), all);
    let mut fixture = Fixture::new([100, 50]);
    assert_eq!(fixture.needed(Occasion::Switchover, None, WRITTEN), all, "a cutover");
    fixture.cluster.sync = Some(Sync { sync_standby: vec!["n3".into()], ..Sync::default() });
    assert_eq!(fixture.needed(Occasion::DaemonStop, None, WRITTEN), all, "n2 is asynchronous");
}

#[test]
fn restart_needs_no_client_and_demotion_needs_other_site() {
    let mut fixture = Fixture::new([50, 50]);
    assert_eq!(fixture.needed(Occasion::Restart, None, WRITTEN), "");
    assert_eq!(fixture.needed(Occasion::SiteHandover, None, WRITTEN), "site");
    let remote = Walsender { application_name: "site".into(), ..Walsender::default() };
    fixture.sql(3).replication = vec![remote];
    assert_eq!(fixture.needed(Occasion::SiteHandover, None, WRITTEN), "n3 site");
}

/// Promises P9 and P10.
#[test]
fn unneeded_sender_is_ended_only_if_it_prolongs_shutdown() {
    let needs = Needs::none();
    let behind = blocked("n3", Client::Replica);
    let senders = [Sender { is_blocked: false, ..behind.clone() }, behind.clone()];
    assert_eq!(needs.judge(&senders, at(BEFORE, GRACE_MS)), [Keep, END]);
    assert_eq!(needs.judge(&senders, at(Stage::Checkpoint, 60_000)), [Keep, Keep]);
    assert_eq!(needs.judge(&senders, at(WRITTEN, GRACE_MS - 1)), [Keep, Keep]);
    assert_eq!(needs.judge(&senders, at(WRITTEN, GRACE_MS)), [END, END]);
    let senders = [blocked("cdc", Client::Logical), behind];
    assert_eq!(needs.judge(&senders, at(BEFORE, 4_999)), [Await, Keep]);
    assert_eq!(
        needs.judge(&senders, at(BEFORE, 5_000)),
        [SenderDecision::End(Reason::Overdue), END]
    );
}

/// Promise P9.
#[test]
fn needed_sender_is_awaited_while_it_progresses() {
    let needs = Needs { unreachable: vec!["n3".into()], ..Needs::default() };
    let verdict = |name: &str, client, idle_ms| {
        needs.judge(&[Sender { idle_ms, ..blocked(name, client) }], at(WRITTEN, 600_000))[0]
    };
    for (client, limit_ms) in [(Client::Replica, 10_000), (Client::Receiver, 5_000)] {
        assert_eq!(verdict("n2", client, limit_ms - 1), Await);
        assert_eq!(verdict("n2", client, limit_ms), SenderDecision::End(Reason::Stalled));
    }
    assert_eq!(verdict("n3", Client::Replica, 0), SenderDecision::End(Reason::Unreachable));
}

#[test]
fn unknown_client_may_be_logical_or_successor() {
    let senders = [blocked("4711", Client::Unknown)];
    assert_eq!(Needs::none().judge(&senders, at(BEFORE, 4_999)), [Await]);
    assert_eq!(Needs::none().judge(&senders, at(WRITTEN, GRACE_MS)), [END]);
    let needs = Needs { replicas: Selection::Only(vec!["n2".into()]), ..Needs::default() };
    assert_eq!(needs.judge(&senders, at(WRITTEN, GRACE_MS)), [Await]);
}
