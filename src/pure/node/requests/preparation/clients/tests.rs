use super::ClientDecision::{Cancel, Proceed, Wait};
use super::SlotClient::{Absent, Connected, Disconnected};
use super::*;
use crate::cluster::state::{ClusterState, FailoverRequest, Member};
use crate::config::Dynamic;
use crate::flow::planned_stop::Outcome;
use crate::node::requests::preparation::tests::{States, due};
use crate::node::requests::preparation::{self, StopPreparation};
use crate::postgres::state::PgState;

/// The leader a and the replica b, which has one gap.
struct Fixture {
    stop: StopPreparation,
    state: State,
    replica: Facts,
    is_hurried: bool,
}

impl Fixture {
    fn new(state: State, client: SlotClient) -> Fixture {
        let (name, sql) = ("b".into(), Some(Default::default()));
        let mut replica = Facts { raft_id: 2, name, has_postgres: true, sql, ..Facts::default() };
        let gap = SlotGap { slot: "site".into(), bytes: 1, client };
        replica.slot_gaps.push(gap);
        Fixture { stop: StopPreparation::default(), state, replica, is_hurried: false }
    }

    /// Returns the requests on which the flows act, if a checkpoint takes no time.
    fn review(&mut self, asked: &Situation, now: Millis) -> Situation {
        let members = [(2, Member { name: "b".into(), ..Member::default() })].into();
        let cluster = &ClusterState { members, ..ClusterState::default() };
        let own = Facts { raft_id: 1, state: PgState::Running, ..Facts::default() };
        let (dynamic, reports) = (&Dynamic::from_value(None), &[&own, &self.replica]);
        let seen = Observation { own: 1, cluster, dynamic, reports, segment_bytes: 1, now };
        let mut s = asked.clone();
        let (state, is_hurried) = (Some(self.state), self.is_hurried);
        let member =
            preparation::Member { state, observation: seen, is_hurried, is_in_service: true };
        while let Some(number) =
            self.stop.review(&mut s, &member, &mut States::default()).expect("written")
        {
            self.stop.end(number, Outcome::Written);
        }
        due(s, self.state)
    }
}

fn serving(stop: bool) -> Situation {
    let mut s = Situation::default();
    (s.local.postmaster_alive, s.requests.stop) = (true, stop);
    s
}

fn request(leader: Option<&str>, candidate: Option<&str>) -> Situation {
    let request = FailoverRequest { leader: leader.map(String::from), ..Default::default() };
    let hand_over = Some(HandOver { request, candidate: candidate.map(String::from) });
    Situation { hand_over, ..serving(false) }
}

/// Promises P10 and P11.
#[test]
fn wait_depends_on_request_and_client_and_has_limit() {
    let (switchover, failover) = (request(Some("a"), Some("b")), request(None, Some("b")));
    for (asked, client, decisions) in [
        (&switchover, Connected, [Wait, Cancel]),
        (&switchover, Disconnected, [Wait, Cancel]),
        (&switchover, SlotClient::Member, [Wait, Proceed]),
        (&switchover, Absent, [Proceed; 2]),
        (&serving(true), Connected, [Wait, Proceed]),
        (&serving(true), Disconnected, [Wait, Proceed]),
        (&serving(true), Absent, [Proceed; 2]),
        (&failover, Connected, [Proceed; 2]),
    ] {
        for state in [State::Leading, State::StandbyLeading] {
            let mut fixture = Fixture::new(state, client);
            for now in [0, WAIT_MS - 1, WAIT_MS, WAIT_MS + 1] {
                let decision = decisions[usize::from(now >= WAIT_MS)];
                let passed = match decision {
                    Wait => serving(false),
                    Cancel => request(Some("a"), None),
                    Proceed => asked.clone(),
                };
                assert_eq!(fixture.review(asked, now), passed, "{client:?} {now}");
                assert_eq!(fixture.stop.clients.decision(), Some(decision));
            }
        }
    }
}

#[test]
fn switchover_survives_overdue_schedule_and_missing_report() {
    let (due, overdue) = (request(Some("a"), Some("b")), request(Some("a"), None));
    let mut fixture = Fixture::new(State::Leading, Connected);
    fixture.review(&due, 0);
    fixture.replica.slot_gaps.clear();
    let sql = fixture.replica.sql.take();
    assert_eq!(fixture.review(&overdue, 1), serving(false));
    fixture.replica.sql = sql;
    assert_eq!((fixture.review(&overdue, 2), fixture.stop.clients.decision()), (due, None));
}

#[test]
fn stop_does_not_wait_on_replica_or_after_second_signal() {
    let hurried = Fixture { is_hurried: true, ..Fixture::new(State::Leading, Connected) };
    for mut fixture in [hurried, Fixture::new(State::Following, Connected)] {
        assert_eq!(fixture.review(&serving(true), 0), serving(true));
    }
}
