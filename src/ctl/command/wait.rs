//! `wait`: polls the cluster until all given conditions hold at the same time.
pub(crate) mod condition;
mod evaluate;

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use self::condition::Condition;
use self::evaluate::{Observation, Status, obstacles};
use crate::ctl::args::{Format, RoleChoice, Wait};
use crate::ctl::client::{Client, listing, parse};
use crate::ctl::render::table::{self, Column, Row, line};
use crate::ctl::render::terminal;
use crate::ctl::select::{self, Member};
use crate::ctl::steps::StepWatch;
use crate::ctl::{Outcome, Stop};
use surus_host::rest_client::NOT_A_BALANCER;
use surus_pure::config::Dynamic;
use surus_pure::problem::{Problem, ResultExt};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

const COLUMNS: [Column; 3] =
    [Column::left("condition"), Column::left("holds"), Column::left("missing")];

/// A condition and the reasons why it does not hold.
type ConditionResult<'a> = (&'a Condition, Vec<String>);

pub fn wait(client: &Client, task: &Wait) -> Outcome {
    let (started, mut steps) = (Instant::now(), StepWatch::begin());
    let (verdicts, holds) = loop {
        let verdicts = check(client, &task.conditions, &mut steps);
        let holds = verdicts.iter().all(|(_, missing)| missing.is_empty());
        let left = steps.time_left(task.timeout.map(Duration::from_secs));
        if holds || left.is_zero() {
            break (verdicts, holds);
        }
        thread::sleep(POLL_INTERVAL.min(left));
    };
    let rows: Vec<Row> = verdicts.iter().map(row).collect();
    let document = json!({"holds": holds, "conditions": rows});
    match task.format {
        Format::Pretty if holds => {
            let names: Vec<String> = task.conditions.iter().map(Condition::to_string).collect();
            line(&format!("Conditions met: {}", names.join(", ")));
        }
        Format::Pretty => {
            let waited_s = task.timeout.unwrap_or(started.elapsed().as_secs());
            return Err(failure(&verdicts, waited_s).into());
        }
        Format::Tsv => line(&table::render(task.format, None, &COLUMNS, &rows)),
        Format::Json | Format::Yaml => line(&table::document(task.format, &document)),
    }
    if holds { Ok(()) } else { Err(Stop::Code(1)) }
}

/// Checks each condition once. If the cluster cannot be queried, no condition holds.
fn check<'a>(
    client: &Client,
    conditions: &'a [Condition],
    steps: &mut StepWatch,
) -> Vec<ConditionResult<'a>> {
    let needs_replicas = conditions.iter().any(|it| !matches!(it, Condition::Leader(_)));
    let observation = observe(client, needs_replicas);
    if let Ok(Observation { cluster, .. }) = &observation {
        let leader = cluster.members.iter().find(|row| row.is_leader() && !needs_replicas);
        steps.observe_members(cluster, |name| leader.is_none_or(|row| row.name == name));
    }
    let missing = |condition| match &observation {
        Ok(observation) => obstacles(condition, observation),
        Err(problem) => vec![problem.to_string()],
    };
    conditions.iter().map(|condition| (condition, missing(condition))).collect()
}

/// Queries the cluster and then the members themselves, because `/cluster` repeats a member's last
/// report for up to `ttl` after the member has failed.
fn observe(client: &Client, needs_replicas: bool) -> Result<Observation, Problem> {
    let cluster = listing(client)?;
    let is_initialized = cluster.surus.initialize.as_ref().is_some_and(|id| !id.is_empty());
    let mut observation = Observation { cluster, ..Observation::default() };
    if observation.cluster.surus.quorum != Some(true) || !is_initialized {
        return Ok(observation);
    }
    let config = client.any("/config").and_then(parse);
    let config = config.context("could not read the dynamic configuration")?;
    observation.dynamic = Dynamic::with_defaults(Some(&config), observation.cluster.surus.defaults);
    for member in select::all(&observation.cluster) {
        if needs_replicas || select::is_leader(&member) {
            let status = status(client, &member).map_err(|problem| problem.to_string());
            observation.statuses.insert(member.name, status);
        }
    }
    Ok(observation)
}

fn status(client: &Client, member: &Member) -> Result<Status, Problem> {
    let is_standby_leader = select::has_role(member, RoleChoice::StandbyLeader);
    let path = if is_standby_leader { "/standby-leader" } else { "/primary" };
    let response = client.get(&member.base, &format!("{path}?{NOT_A_BALANCER}"))?;
    let body = serde_json::from_str(&response.body)
        .context(format_args!("unexpected response with status code {}", response.code))?;
    Ok(Status { leads: response.code == 200, body })
}

fn row((condition, missing): &ConditionResult) -> Row {
    let cells = json!({"condition": condition.to_string(), "holds": missing.is_empty(),
        "missing": missing});
    cells.as_object().cloned().unwrap_or_default()
}

fn failure(verdicts: &[ConditionResult], timeout_s: u64) -> String {
    let mut text = match timeout_s {
        0 => String::from("the conditions are not met"),
        _ => format!("the conditions were not met within {timeout_s} s"),
    };
    for (condition, missing) in verdicts {
        text.extend(missing.iter().map(|reason| format!("\n  {condition}: {reason}")));
    }
    terminal::wrap(&text, terminal::width())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing;

    /// The daemon may not be listening yet when `systemctl start` returns.
    #[test]
    fn polling_continues_while_no_member_responds() {
        let mut requests = 0;
        let client = testing::client(move |_| {
            requests += 1;
            let surus = json!({"quorum": true, "initialize": "7", "members": {}});
            (requests > 2).then(|| json!({"members": [], "surus": surus}))
        });
        let conditions = vec![Condition::NoPendingRestart];
        let mut task = Wait { conditions, timeout: Some(0), format: Format::Json };
        assert_eq!(wait(&client, &task), Err(Stop::Code(1)));
        task.timeout = None;
        assert_eq!(wait(&client, &task), Ok(()));
    }
}
