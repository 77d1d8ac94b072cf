//! Scenario files, which contain a cluster's settings, a sequence of faults and the expected
//! results. `docs/scenarios.md` describes the format, and [`Plan::quiet`] has the defaults.
//!
//! This file has the released types, which forward to [`story::Story`].
mod expectation;
mod heal_time;
pub(crate) mod story;
mod story_fault;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Plan;
use super::environment::Environment;
use super::schedule::Schedule;
use crate::runner::run::{Failure, Summary};
use story::Story;
use surus_pure::cluster::Millis;
use surus_pure::problem::{Problem, problem};

/// The expectations at one point in time. Omitted fields are not checked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Expect {
    /// `some`, `none`, a node such as `n1`, or `same` or `another` relative to the previous check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The timeline of the server that accepts writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeline: Option<u32>,
    /// The number of promotions so far, including the first start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotions: Option<u64>,
    /// The number of completed copies of a data directory so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u64>,
    /// The number of lost acknowledged commits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub voters: Option<usize>,
    /// The number of replication slots on the server that accepts writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slots: Option<usize>,
    /// How often logical slot consumers have started from scratch, including the first time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_begins: Option<u64>,
    /// Whether one member accepts writes and all other members stream from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub well: Option<bool>,
    /// Whether the cluster has a system identifier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initialized: Option<bool>,
    /// The upstream of each listed standby, such as `{n0: n1}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub upstreams: BTreeMap<String, String>,
}

/// A parsed scenario that is ready to run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// A short human-readable description.
    pub title: String,
    /// The origin of the scenario; may be empty.
    pub source: String,
    /// The cluster and its faults.
    pub plan: Plan,
    /// The expectations, each with its real time in ms.
    pub expects: Vec<(Millis, Expect)>,
}

impl Scenario {
    /// Parses a scenario file.
    ///
    /// # Errors
    /// Returns a one-line error with the line and column.
    pub fn parse(text: &str) -> Result<Scenario, Problem> {
        let Story { title, source, plan, schedule, expects } = Story::parse(text, &mut Vec::new())?;
        if !schedule.is_empty() {
            return Err(problem!("only `surus sim --scenario` can run {}", Schedule::KEYS));
        }
        let expects = expects.iter().map(|(at, expect)| Some((*at, expect.released()?)));
        let expects = expects
            .collect::<Option<_>>()
            .ok_or("only `surus sim --scenario` can check `standby_leader` and `states`")?;
        Ok(Scenario { title, source, plan, expects })
    }

    pub fn text(&self) -> String {
        self.text_with_schedule(&Schedule::default())
    }

    pub(crate) fn text_with_schedule(&self, schedule: &Schedule) -> String {
        let faults = self.plan.faults.iter().map(|(at, it)| json!({"at_ms": at, "fault": it}));
        let expects = self.expects.iter().map(|(at, it)| json!({"at_ms": at, "expect": it}));
        let mut story: Vec<Value> = faults.chain(expects).collect();
        story.sort_by_key(|moment| moment["at_ms"].as_u64());
        let mut file = json!({
            "scenario": self.title, "source": self.source, "cluster": self.plan, "story": story,
        });
        if !schedule.cutovers.is_empty() {
            file["cutovers"] = json!(schedule.cutovers);
        }
        if !schedule.long_steps.is_empty() {
            file["long_steps"] = json!(schedule.long_steps);
        }
        if let Some(revert) = schedule.revert {
            file["revert"] = json!(revert);
        }
        if schedule.environment != Environment::default() {
            file["environment"] = json!(schedule.environment);
        }
        serde_saphyr::to_string(&file).unwrap_or_else(|error| error.to_string())
    }

    /// Runs the scenario to completion.
    ///
    /// # Errors
    /// Returns the promise or expectation that was violated.
    pub fn run(&self, verbose: bool) -> Result<Summary, Box<Failure>> {
        let Scenario { title, source, plan, expects } = self.clone();
        let expects: Vec<_> = expects.iter().map(|(at, expect)| (*at, expect.into())).collect();
        let expects_until = story::expects_until(&expects);
        let schedule = Schedule { expects_until, ..Schedule::default() };
        Story { title, source, plan, schedule, expects }.run(verbose, &mut Vec::new())
    }
}

/// Returns the error without its source excerpt, such as `line 3 column 23: unknown variant …`.
pub fn first_line(error: &serde_saphyr::Error) -> String {
    let clearer = [
        (
            "cannot deserialize null into string; use Option<String>",
            "the value is empty, but must be a string",
        ),
        ("expected mapping start", "expected keys with values, written as {key: value}"),
        ("invalid u64", "expected a whole number without a unit"),
    ];
    let text = clearer.iter().fold(error.to_string(), |text, (old, new)| text.replace(old, new));
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests;
