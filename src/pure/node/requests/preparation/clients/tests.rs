use super::SlotClient::{Absent, Connected, Disconnected};
use super::Verdict::{Cancel, Proceed, Wait};
use super::*;
use crate::cluster::state::{ClusterState, FailoverRequest, Member};
use crate::config::Dynamic;
use crate::postgres::state::PgState;

/// The leader a and the replica b, which has one gap.
struct Fixture {
    wait: ClientWait,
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
        Fixture { wait: ClientWait::default(), state, replica, is_hurried: false }
    }

    /// Returns the situation that the flows receive.
    fn review(&mut self, asked: &Situation, now: Millis) -> Situation {
        let members = [(2, Member { name: "b".into(), ..Member::default() })].into();
        let cluster = &ClusterState { members, ..ClusterState::default() };
        let own = Facts { raft_id: 1, state: PgState::Running, ..Facts::default() };
        let (dynamic, reports) = (&Dynamic::from_value(None), &[&own, &self.replica]);
        let seen = Observation { own: 1, cluster, dynamic, reports, segment_bytes: 1, now };
        let mut s = asked.clone();
        self.wait.review(&mut s, Some(self.state), &seen, self.is_hurried);
        s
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
    for (asked, client, verdicts) in [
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
                let verdict = verdicts[usize::from(now >= WAIT_MS)];
                let passed = match verdict {
                    Wait => serving(false),
                    Cancel => request(Some("a"), None),
                    Proceed => asked.clone(),
                };
                assert_eq!(fixture.review(asked, now), passed, "{client:?} {now}");
                assert_eq!(fixture.wait.verdict(), Some(verdict));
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
    assert_eq!((fixture.review(&overdue, 2), fixture.wait.verdict()), (due, None));
}

#[test]
fn stop_does_not_wait_on_replica_or_after_second_signal() {
    let hurried = Fixture { is_hurried: true, ..Fixture::new(State::Leading, Connected) };
    for mut fixture in [hurried, Fixture::new(State::Following, Connected)] {
        assert_eq!(fixture.review(&serving(true), 0), serving(true));
    }
}
