//! Reads and writes scenario files.
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use serde_saphyr::Spanned;
use surus_pure::cluster::Millis;
use surus_pure::config::Dynamic;
use surus_pure::problem::{Problem, problem};

use super::Scenario;
use super::expectation::Expectation;
use super::fault_name::NamedFault;
use super::heal_time::set_heal_at;
use crate::plan::Plan;
use crate::plan::cutover::Scheduled;
use crate::plan::environment::Environment;
use crate::plan::long_steps::LongStep;
use crate::plan::revert::Revert;

/// The largest cluster that can be simulated.
const NODES_MAX: usize = 9;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    scenario: String,
    #[serde(default)]
    source: String,
    #[serde(default)]
    cluster: Plan,
    story: Vec<Spanned<Moment>>,
    #[serde(default)]
    cutovers: Vec<Scheduled>,
    #[serde(default)]
    long_steps: Vec<LongStep>,
    #[serde(default)]
    environment: Environment,
    #[serde(default)]
    revert: Option<Revert>,
}

/// Shows whether a file sets `heal_at`, which [`Plan`] cannot distinguish from the default.
#[derive(Deserialize)]
struct Written {
    #[serde(default)]
    cluster: WrittenCluster,
}

#[derive(Default, Deserialize)]
struct WrittenCluster {
    heal_at: Option<Millis>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Moment {
    at_ms: Millis,
    #[serde(default)]
    fault: Option<NamedFault>,
    #[serde(default)]
    expect: Option<Expectation>,
}

impl Scenario {
    /// Parses a scenario file, and adds to `warnings` each part that does not apply as written.
    ///
    /// # Errors
    /// Returns a one-line error with the line and column.
    pub fn parse(text: &str, warnings: &mut Vec<String>) -> Result<Scenario, Problem> {
        let (file, written): (File, Written) = (from_yaml(text)?, from_yaml(text)?);
        file.validate()?;
        let File { cutovers, long_steps, environment, revert, .. } = file;
        let mut plan = Plan { cutovers, long_steps, environment, revert, ..file.cluster };
        plan.ppm.resize(plan.nodes, 0);
        plan.read_config();
        warnings.extend(Dynamic::from_value(Some(&plan.config)).warnings);
        let mut expects = Vec::new();
        for Spanned { value: moment, referenced, .. } in file.story {
            let place = format!("line {} column {}", referenced.line(), referenced.column());
            moment.validate(plan.nodes).map_err(|error| problem!("{place}: {error}"))?;
            if !plan.standby && moment.fault.is_some_and(|it| it.0.needs_other_site()) {
                warnings.push(format!(
                    "{place}: the fault needs another site; add standby_cluster to cluster.config"
                ));
            }
            plan.faults.extend(moment.fault.map(|it| (moment.at_ms, it.0)));
            expects.extend(moment.expect.map(|expect| (moment.at_ms, expect)));
        }
        expects.sort_by_key(|(at, _)| *at);
        plan.expects_until = expects.last().map_or(0, |(at, _)| at.saturating_add(1));
        warnings.extend(set_heal_at(&mut plan, written.cluster.heal_at.is_some()));
        Ok(Scenario { title: file.scenario, source: file.source, plan, expects })
    }

    /// Formats the scenario as a file.
    pub fn text(&self) -> String {
        let plan = &self.plan;
        let faults = plan.faults.iter().map(|(at, it)| json!({"at_ms": at, "fault": it}));
        let expects = self.expects.iter().map(|(at, it)| json!({"at_ms": at, "expect": it}));
        let mut story: Vec<Value> = faults.chain(expects).collect();
        story.sort_by_key(|moment| moment["at_ms"].as_u64());
        let mut file = json!({
            "scenario": self.title, "source": self.source, "cluster": plan, "story": story,
        });
        if !plan.cutovers.is_empty() {
            file["cutovers"] = json!(plan.cutovers);
        }
        if !plan.long_steps.is_empty() {
            file["long_steps"] = json!(plan.long_steps);
        }
        if let Some(revert) = plan.revert {
            file["revert"] = json!(revert);
        }
        if plan.environment != Environment::default() {
            file["environment"] = json!(plan.environment);
        }
        serde_saphyr::to_string(&file).unwrap_or_else(|error| error.to_string())
    }
}

impl File {
    /// Checks everything except the story.
    fn validate(&self) -> Result<(), Problem> {
        let nodes = self.cluster.nodes;
        if nodes == 0 || nodes > NODES_MAX {
            return Err(problem!("cluster.nodes is {nodes}, but must be from 1 to {NODES_MAX}"));
        }
        if self.cluster.witnesses >= nodes {
            return Err("cluster.witnesses must be less than cluster.nodes".into());
        }
        if let Some(mistake) = self.revert.and_then(|it| it.mistake(nodes)) {
            return Err(mistake.into());
        }
        if self.environment.slow_receiver.is_some_and(|it| it.node >= Some(nodes)) {
            return Err("environment.slow_receiver.node must be less than cluster.nodes".into());
        }
        let second_events = self.long_steps.iter().filter_map(|step| step.during);
        if second_events.flat_map(|it| it.fault.node_numbers()).any(|node| node >= nodes) {
            return Err(problem!(
                "long_steps: the cluster has only the nodes n0 to n{}",
                nodes - 1
            ));
        }
        Ok(())
    }
}

impl Moment {
    fn validate(&self, nodes: usize) -> Result<(), Problem> {
        if self.fault.is_none() && self.expect.is_none() {
            return Err("neither `fault` nor `expect` is given".into());
        }
        if self.fault.iter().flat_map(|it| it.0.node_numbers()).any(|node| node >= nodes) {
            return Err(problem!("the cluster has only the nodes n0 to n{}", nodes - 1));
        }
        self.expect.as_ref().map_or(Ok(()), |expect| expect.validate(nodes))
    }
}

fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let options = serde_saphyr::options! { coerce_quoted_scalars: true };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| first_line(&error))
}

/// Returns the error without its source excerpt, such as `line 3 column 23: unknown variant …`.
fn first_line(error: &serde_saphyr::Error) -> String {
    let needs_keys = "expected keys with values, written as {key: value}";
    let clearer = [
        (
            "cannot deserialize null into string; use Option<String>",
            "the value is empty, but must be a string",
        ),
        ("expected mapping start", needs_keys),
        ("invalid type: unit variant, expected struct variant", needs_keys),
        ("invalid u64", "expected a whole number without a unit"),
    ];
    let text = clearer.iter().fold(error.to_string(), |text, (old, new)| text.replace(old, new));
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}
