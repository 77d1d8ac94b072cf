//! Classifies a dumped member by its report. A condition that keeps a member from serving lasts for
//! the entire simulation, because the dump does not show whether it will end.
use surus_pure::cluster::facts::{DataDirectory, Facts, Phase};
use surus_pure::cluster::failover::eligibility::{Ineligible, may_lead};
use surus_pure::cluster::state::{ClusterState, Member};
use surus_pure::config::Tags;
use surus_pure::postgres::state::PgState;

use crate::model::host::Impairments;

/// The state in which a member enters the simulation.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Condition {
    /// The host stays down until an action starts it.
    Down,
    Witness,
    /// The daemon votes, but PostgreSQL never runs. The reason follows the member's name.
    Unusable(String),
    Running(Impairments),
}

/// What a working member reports about its server.
pub(super) struct Expected<'a> {
    pub cluster: &'a ClusterState,
    pub system_identifier: &'a str,
    pub timeline: u32,
    pub in_recovery: bool,
    /// Whether the member has a running leader to stream from.
    pub streams: bool,
}

impl Condition {
    /// Classifies a member by its current report, which is `None` if the member was unreachable.
    pub(super) fn of(member: &Member, report: Option<&Facts>, expected: &Expected) -> Condition {
        let Some(facts) = report.filter(|facts| !facts.leaving) else { return Condition::Down };
        if member.witness {
            return Condition::Witness;
        }
        if let Some(reason) = defect(member, facts, expected) {
            return Condition::Unusable(reason);
        }
        let streams = facts.sql.as_ref().is_some_and(|sql| sql.streams_on(expected.timeline));
        let is_stalled = facts.sql.as_ref().is_some_and(|sql| sql.reception_stalled);
        Condition::Running(Impairments {
            cannot_stream: expected.streams && (!streams || is_stalled),
            watchdog_failed: facts.watchdog_failed,
            pre_promote_failed: facts.pre_promote_failed.clone(),
            sort_order: facts
                .sort_order
                .clone()
                .filter(|_| expected.cluster.sorts_differently(facts)),
        })
    }

    /// Describes what the simulation assumes about the member, unless the member is healthy.
    pub(super) fn note(&self, name: &str, has_data: bool) -> Option<String> {
        let lasting = |reason: &str| format!("{name} {reason}; this is assumed to last");
        match self {
            Condition::Down if has_data => Some(format!(
                "{name} is treated as down; `start {name}` assumes that its data is intact"
            )),
            Condition::Down => Some(format!("{name} is treated as down, and has no data")),
            Condition::Witness => Some(format!("{name} is a witness")),
            Condition::Unusable(reason) => {
                Some(format!("{name} {reason}; its PostgreSQL is assumed to stay down"))
            }
            Condition::Running(Impairments {
                cannot_stream,
                watchdog_failed,
                pre_promote_failed,
                sort_order,
            }) => {
                let declined = pre_promote_failed.clone();
                let reasons = [
                    cannot_stream.then(|| String::from("does not stream")),
                    watchdog_failed.then(|| Ineligible::WatchdogUnusable.to_string()),
                    declined.map(|at| Ineligible::PrePromoteFailed { at }.to_string()),
                    sort_order.as_ref().map(|_| Ineligible::SortsDifferently.to_string()),
                ];
                let reasons: Vec<String> = reasons.into_iter().flatten().collect();
                (!reasons.is_empty()).then(|| lasting(&reasons.join(" and ")))
            }
        }
    }
}

/// Returns false if the report shows that the member has no usable copy of this cluster.
pub(super) fn has_data(facts: &Facts, system_identifier: &str) -> bool {
    let is_ours = match (&facts.sql, &facts.data) {
        (Some(sql), _) => sql.system_identifier == system_identifier,
        (None, DataDirectory::Present { system_identifier: own, .. }) => own == system_identifier,
        (None, data) => *data == DataDirectory::Unknown,
    };
    is_ours && facts.phase != Phase::Rebuilding
}

/// Returns the reason why the member's server cannot be simulated as a working one.
fn defect(member: &Member, facts: &Facts, expected: &Expected) -> Option<String> {
    if !has_data(facts, expected.system_identifier) {
        return Some("has no usable copy of the cluster's data".into());
    }
    let Some(sql) = facts.sql.as_ref().filter(|_| facts.state == PgState::Running) else {
        let denied = facts.sql_failure.as_ref().map(|failure| failure.text.clone());
        let stopped = Ineligible::NotAnswering { state: facts.state };
        return Some(denied.map_or(stopped, |failure| Ineligible::Denied { failure }).to_string());
    };
    if sql.in_recovery != expected.in_recovery {
        let role = if sql.in_recovery { "standby" } else { "primary" };
        return Some(format!("unexpectedly runs as a {role}"));
    }
    if sql.timeline != expected.timeline || sql.wrote_without_lease() {
        return Some(format!("is not on the leader's timeline {}", expected.timeline));
    }
    // The simulation reproduces the tags and the impairments. They would hide any further reason.
    let tags = Tags::default();
    let rest = Facts { tags, watchdog_failed: false, pre_promote_failed: None, ..facts.clone() };
    may_lead(member, Some(&rest)).err().map(|reason| reason.to_string())
}
