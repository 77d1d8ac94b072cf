//! The demo's view of the cluster, combined from the latest response of each node.
//!
//! This module performs no I/O. It produces the rows and messages for the screen and decides when
//! the cluster is up.
use super::daemons::DaemonView;
use super::plan::Plan;
use super::watch::{Build, Member, PollResult};

#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub name: String,
    /// The node's PostgreSQL port.
    pub port: u16,
    pub daemon: DaemonView,
    /// The node's role; empty before the first response.
    pub role: String,
    /// State of PostgreSQL, or the reason why it is unavailable.
    pub state: String,
    pub timeline: Option<u64>,
    /// Replication lag in bytes; `None` for the leader or if unknown.
    pub lag_bytes: Option<u64>,
    /// The node's own status message; may be empty.
    pub sentence: String,
    /// Progress of the replica build, if one is running.
    pub build: Option<Build>,
}

/// The latest response of each node.
pub struct Picture {
    names: Vec<String>,
    ports: Vec<u16>,
    latest: Vec<PollResult>,
    /// For each node, whether it has responded at least once.
    has_responded: Vec<bool>,
    /// Name of the most recent leader; `None` until there has been one.
    last_leader: Option<String>,
}

impl Picture {
    pub fn new(plan: &Plan) -> Picture {
        let names = plan.names();
        Picture {
            ports: (0..plan.nodes).map(|k| plan.ports_of(k).postgresql).collect(),
            latest: (0..names.len())
                .map(|node| PollResult { node, ..PollResult::default() })
                .collect(),
            has_responded: vec![false; names.len()],
            names,
            last_leader: None,
        }
    }

    /// Records a node's latest poll result. Returns a message if the leader has changed.
    pub fn record(&mut self, poll: PollResult) -> Option<String> {
        let node = poll.node;
        self.has_responded[node] |= poll.own.is_some();
        self.latest[node] = poll;
        let leader = self.leader()?.to_string();
        let before = self.last_leader.replace(leader.clone());
        let timeline = self.member(&leader).and_then(|member| member.timeline);
        let on = timeline.map(|timeline| format!(" on timeline {timeline}")).unwrap_or_default();
        before
            .filter(|before| *before != leader)
            .map(|_| format!("{leader} is now the leader{on}."))
    }

    /// Returns the writable node, which reports itself as both a running primary and the leader.
    pub fn leader(&self) -> Option<&str> {
        let is_leader = |poll: &&PollResult| {
            let name = &self.names[poll.node];
            let own = poll.own.as_ref();
            own.is_some_and(|own| own.role == "primary" && own.state == "running")
                && poll.members.iter().any(|m| m.name == *name && m.role == "leader")
        };
        // If two nodes qualify, the node on the later timeline is the leader. The other node has
        // not yet noticed that it was replaced.
        let timeline = |poll: &&PollResult| poll.own.as_ref().and_then(|own| own.timeline);
        self.latest
            .iter()
            .filter(is_leader)
            .max_by_key(timeline)
            .map(|s| self.names[s.node].as_str())
    }

    /// Returns true if there is a leader and all other nodes are streaming.
    pub fn is_complete(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        self.names.iter().zip(&self.latest).all(|(name, poll)| {
            // The table shows the node's own response, which can be older than the leader's.
            let is_shown_running = poll.own.as_ref().is_some_and(|own| own.state == "running");
            let streams = self.member(name).is_some_and(|member| member.state == "streaming");
            name == leader || streams && is_shown_running
        })
    }

    /// Returns the rows of the table. Both `daemons` and the rows are in plan order.
    pub fn rows(&self, daemons: &[DaemonView]) -> Vec<Row> {
        daemons.iter().enumerate().map(|(node, daemon)| self.row(node, *daemon)).collect()
    }

    fn row(&self, node: usize, daemon: DaemonView) -> Row {
        let name = self.names[node].clone();
        let mut row = Row {
            port: self.ports[node],
            daemon,
            role: String::new(),
            state: if self.has_responded[node] { "no response".into() } else { "starting".into() },
            timeline: None,
            lag_bytes: None,
            sentence: String::new(),
            build: None,
            name,
        };
        if let DaemonView::StartsIn { .. } = daemon {
            row.state = "daemon down".into();
            return row;
        }
        let Some(own) = &self.latest[node].own else { return row };
        let member = self.member(&row.name);
        row.role = member.map(|m| m.role.clone()).unwrap_or_else(|| own.role.clone());
        row.state = own.replication_state.clone().unwrap_or_else(|| own.state.clone());
        row.timeline = own.timeline;
        row.lag_bytes = member.and_then(|m| m.lag_bytes);
        row.sentence = [&own.sentence, &own.node_state]
            .into_iter()
            .find(|s| !s.is_empty())
            .cloned()
            .unwrap_or_default();
        row.build = own.build.clone();
        row
    }

    /// Looks up a member in the leader's response, or else in any other node's response.
    fn member(&self, name: &str) -> Option<&Member> {
        let of = |poll: &PollResult| poll.members.iter().position(|m| m.name == name);
        let leader = self.leader().and_then(|leader| self.names.iter().position(|n| n == leader));
        let first = leader.into_iter().map(|node| &self.latest[node]);
        let sources = first.chain(&self.latest);
        sources.filter_map(|poll| Some(&poll.members[of(poll)?])).next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::plan::{Passwords, Ports};
    use crate::demo::watch::NodeStatus;

    fn picture() -> Picture {
        Picture::new(&Plan {
            dir: "/d".into(),
            nodes: 2,
            ports: Ports::default(),
            bin_dir: None,
            version: 15,
            passwords: Passwords::generate().expect("random bytes"),
        })
    }

    fn poll(node: usize, role: &str, timeline: u64, roles: [(&str, &str); 2]) -> PollResult {
        let own = NodeStatus {
            state: "running".into(),
            role: role.into(),
            timeline: Some(timeline),
            ..NodeStatus::default()
        };
        let member = |(k, (role, state)): (usize, (&str, &str))| Member {
            name: format!("n{}", k + 1),
            role: role.into(),
            state: state.into(),
            timeline: Some(timeline),
            lag_bytes: Some(7),
        };
        let members = roles.into_iter().enumerate().map(member).collect();
        PollResult { node, own: Some(own), members }
    }

    const N1_LEADS: [(&str, &str); 2] = [("leader", "running"), ("replica", "streaming")];
    const N2_LEADS: [(&str, &str); 2] = [("replica", "streaming"), ("leader", "running")];

    #[test]
    fn complete_requires_all_replicas_streaming() {
        let mut picture = picture();
        assert!(!picture.is_complete());
        picture.record(poll(
            0,
            "primary",
            1,
            [("leader", "running"), ("replica", "creating replica")],
        ));
        assert_eq!((picture.leader(), picture.is_complete()), (Some("n1"), false));
        picture.record(poll(0, "primary", 1, N1_LEADS));
        assert!(!picture.is_complete(), "the table does not show n2 as running yet");
        picture.record(poll(1, "replica", 1, N1_LEADS));
        assert!(picture.is_complete());
    }

    #[test]
    fn later_timeline_wins_between_two_leaders() {
        let mut picture = picture();
        assert_eq!(picture.record(poll(0, "primary", 1, N1_LEADS)), None);
        let message = picture.record(poll(1, "primary", 2, N2_LEADS));
        assert_eq!(message.as_deref(), Some("n2 is now the leader on timeline 2."));
        assert_eq!(picture.leader(), Some("n2"));
    }

    #[test]
    fn unresponsive_node_is_shown_as_no_answer() {
        let mut picture = picture();
        picture.record(poll(0, "primary", 1, N1_LEADS));
        picture.record(PollResult { node: 0, ..PollResult::default() });
        let rows =
            picture.rows(&[DaemonView::Runs { pid: 5 }, DaemonView::StartsIn { seconds: 2 }]);
        assert_eq!(
            (rows[0].state.as_str(), rows[1].state.as_str()),
            ("no response", "daemon down")
        );
        let rows = picture.rows(&[DaemonView::Runs { pid: 5 }, DaemonView::Runs { pid: 6 }]);
        assert_eq!(rows[1].state, "starting");
        assert_eq!(picture.leader(), None);
    }
}
