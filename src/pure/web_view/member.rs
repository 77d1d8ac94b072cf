//! Describes each member for the web view: its role, its replication and its flows.
use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;

use super::Reports;
use super::flows::{Flow, Position, Step};
use crate::api::snapshot::{Snapshot, SyncDuty, valid_sql_facts};
use crate::cluster::Millis;
use crate::cluster::facts::{BuildProgress, Facts};
use crate::flow::any::NODE;
use crate::flow::replica_build::BASEBACKUP;
use crate::why::diagnosis::diagnose;

#[derive(Debug, Default, Serialize)]
pub(super) struct MemberData {
    pub(super) name: String,
    /// `primary`, `standby_leader`, `replica`, `witness` or `unknown`.
    pub(super) role: &'static str,
    /// The state as in `GET /cluster`.
    pub(super) state: String,
    site: Option<String>,
    /// The address of the member's own web view.
    ui_url: Option<String>,
    voter: bool,
    arbiter: bool,
    /// `sync` or `quorum` if commits wait for this member.
    sync: Option<&'static str>,
    /// The member from which this one streams or is being copied.
    upstream: Option<String>,
    timeline: Option<u64>,
    /// The WAL that the member has not received, and the WAL that it has not replayed.
    lag_bytes: Option<u64>,
    replay_lag_bytes: Option<u64>,
    sentence: String,
    /// `None` if that is unknown, as in the dump of a stopped daemon.
    pub(super) responsive: Option<bool>,
    /// The age of the member's facts.
    age_ms: Option<Millis>,
    build: Option<BuildProgress>,
    step: Option<LongStep>,
    flows: Vec<Flow>,
    /// The reason why the flows are missing or outdated.
    flows_problem: Option<String>,
    pub(super) flows_age_ms: Option<Millis>,
}

#[derive(Debug, Serialize)]
struct LongStep {
    text: String,
    /// `None` if the total is unknown, or if the replica build has a progress bar.
    percent: Option<u64>,
}

impl MemberData {
    /// Returns a member of which only the flows are known.
    pub(super) fn with_flows(name: &str, reports: &Reports, history: &[Step]) -> MemberData {
        let member = MemberData { name: name.into(), role: "unknown", ..MemberData::default() };
        let Some(reported) = reports.get(name) else {
            return MemberData { flows_problem: Some("no dump of this member".into()), ..member };
        };
        MemberData {
            flows: reported.report.as_ref().map(|it| it.running(history)).unwrap_or_default(),
            flows_problem: reported.problem.clone(),
            flows_age_ms: reported.age_ms,
            ..member
        }
    }

    /// Adds what the cluster knows about the member. `body` is that of `GET /cluster`.
    fn describe(&mut self, snapshot: &Snapshot, body: &Value) {
        let (view, name) = (snapshot.view, self.name.as_str());
        let id = snapshot.id_of(name);
        let Some((id, member)) = id.and_then(|id| Some((id, view.cluster.members.get(&id)?)))
        else {
            return;
        };
        let rows = [&body["members"], &body["surus"]["silent_members"]];
        let mut rows = rows.into_iter().filter_map(Value::as_array).flatten();
        let row = rows.find(|row| row["name"] == name).unwrap_or(&Value::Null);
        let is_responsive = snapshot.is_responsive(id);
        let last = view.facts.get(&id).and_then(|heard| heard.facts.sql.as_ref());
        let was_primary = last.is_some_and(|sql| !sql.in_recovery);
        // Without a quorum, `/cluster` names no leader. The page shows the last one, with a notice.
        self.role = match (view.cluster.leader() == Some(name), snapshot.in_standby_cluster()) {
            _ if member.witness => "witness",
            (true, true) => "standby_leader",
            (true, false) => "primary",
            (false, _) if !is_responsive && was_primary => "unknown",
            (false, _) => "replica",
        };
        self.state = String::from(match row["state"].as_str() {
            _ if member.left && !is_responsive => "stopped",
            _ if !is_responsive => "unknown",
            state => state.unwrap_or("running"),
        });
        let is_http = |url: &&str| url.starts_with("http://") || url.starts_with("https://");
        let base = member.api_url.strip_suffix("/patroni").filter(is_http);
        self.ui_url = base.map(|base| format!("{base}/ui/"));
        self.site = member.site().map(str::to_owned);
        (self.voter, self.arbiter) = (view.raft.voters.contains(&id), view.raft.leader == id);
        self.sync = snapshot.sync_duty(name).map(|duty| match duty {
            SyncDuty::Sync => "sync",
            SyncDuty::Quorum => "quorum",
        });
        (self.timeline, self.lag_bytes) = (row["timeline"].as_u64(), row["lag"].as_u64());
        self.replay_lag_bytes = row["replay_lag"].as_u64();
        self.responsive = Some(is_responsive);
        let Some(heard) = view.facts.get(&id) else { return };
        let age_ms = snapshot.now.saturating_sub(heard.heard_at);
        self.age_ms = Some(if id == view.own_id { 0 } else { age_ms });
        let diagnosis = diagnose(snapshot, id).filter(|_| is_responsive);
        self.sentence = diagnosis.map_or_else(|| heard.facts.sentence.clone(), |it| it.text());
        if is_responsive {
            self.add_current_facts(snapshot, &heard.facts);
        }
    }

    fn add_current_facts(&mut self, snapshot: &Snapshot, facts: &Facts) {
        self.build = facts.build.as_deref().cloned();
        self.step = facts.step.map(|step| match self.build {
            Some(_) => LongStep { text: step.text_in_build(), percent: None },
            None => LongStep { text: step.text(), percent: step.percent() },
        });
        self.upstream = match &self.build {
            // A custom method is given a source, but may read a backup repository instead.
            Some(build) if build.method != BASEBACKUP && build.bytes_fetched.is_none() => None,
            Some(build) => Some(build.source.clone()).filter(|source| !source.is_empty()),
            None if self.state == "streaming" => sender(snapshot, &self.name),
            None => None,
        };
        // The facts contain the state of the node flow, which is newer than an outdated report.
        if self.flows_problem.is_some() && !facts.node_state.is_empty() {
            let mut position = Position::new(NODE);
            position.enter(&facts.node_state);
            (self.flows, self.flows_age_ms) = (vec![Flow::at(position)], None);
        }
    }
}

/// Returns the member whose PostgreSQL sends WAL to the streaming replica `name`.
fn sender(snapshot: &Snapshot, name: &str) -> Option<String> {
    let sends = |facts: &&Facts| {
        let mut senders = valid_sql_facts(facts).into_iter().flat_map(|sql| &sql.replication);
        senders.any(|sender| sender.application_name == name)
    };
    let reachable = snapshot.view.facts.iter().filter(|(id, _)| snapshot.is_responsive(**id));
    let found = reachable.map(|(_, heard)| &*heard.facts).find(sends);
    found.map(|facts| facts.name.clone())
}

/// Returns the members of the cluster and the other nodes that have reported, ordered by name.
pub(super) fn all(
    snapshot: &Snapshot,
    body: &Value,
    reports: &Reports,
    history: &[Step],
) -> Vec<MemberData> {
    let members = snapshot.view.cluster.members.values().map(|member| &member.name);
    let names: BTreeSet<&String> = members.chain(reports.keys()).collect();
    let describe = |name: &String| {
        let mut member = MemberData::with_flows(name, reports, history);
        member.describe(snapshot, body);
        member
    };
    names.into_iter().map(describe).collect()
}
