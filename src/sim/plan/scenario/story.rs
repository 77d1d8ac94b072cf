//! Parses and runs a scenario file, including the parts that the released `Scenario` cannot hold.
use serde::Deserialize;
use serde_saphyr::Spanned;
use surus_pure::cluster::Millis;
use surus_pure::config::Dynamic;
use surus_pure::problem::{Problem, problem};

use super::expectation::Expectation;
use super::first_line;
use super::heal_time::set_heal_at;
use super::story_fault::StoryFault;
use crate::check::Violation;
use crate::engine::world::World;
use crate::fault::added::AddedFault;
use crate::fault::{Fault, Members, Target};
use crate::inject::cutover_schedule::Operator;
use crate::plan::Plan;
use crate::plan::cutover::Scheduled;
use crate::plan::environment::Environment;
use crate::plan::long_steps::LongStep;
use crate::plan::revert::Revert;
use crate::plan::schedule::Schedule;
use crate::runner::run::{self, Failure, Summary, Watch};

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
    fault: Option<StoryFault>,
    #[serde(default)]
    expect: Option<Expectation>,
}

/// The complete contents of a scenario file.
#[derive(Debug)]
pub(crate) struct Story {
    pub title: String,
    pub source: String,
    pub plan: Plan,
    pub schedule: Schedule,
    /// The expectations in the order of their real times in ms.
    pub expects: Vec<(Millis, Expectation)>,
}

impl Story {
    /// Parses a file, and adds to `warnings` each part that does not apply as written.
    pub(crate) fn parse(text: &str, warnings: &mut Vec<String>) -> Result<Story, Problem> {
        let file: File = serde_saphyr::from_str(text).map_err(|error| first_line(&error))?;
        let written: Written = serde_saphyr::from_str(text).map_err(|error| first_line(&error))?;
        file.validate()?;
        let mut plan = file.cluster;
        plan.ppm.resize(plan.nodes, 0);
        plan.read_config();
        warnings.extend(Dynamic::from_value(Some(&plan.config)).warnings);
        let mut schedule = Schedule {
            cutovers: file.cutovers,
            long_steps: file.long_steps,
            environment: file.environment,
            revert: file.revert,
            ..Schedule::default()
        };
        let mut expects = Vec::new();
        for Spanned { value: moment, referenced, .. } in file.story {
            let place = format!("line {} column {}", referenced.line(), referenced.column());
            moment.validate(plan.nodes).map_err(|error| problem!("{place}: {error}"))?;
            if !plan.standby && moment.fault.is_some_and(needs_other_site) {
                warnings.push(format!(
                    "{place}: the fault needs another site; add standby_cluster to cluster.config"
                ));
            }
            match moment.fault {
                Some(StoryFault::Released(fault)) => plan.faults.push((moment.at_ms, fault)),
                Some(StoryFault::Added(fault)) => schedule.added_faults.push((moment.at_ms, fault)),
                None => {}
            }
            expects.extend(moment.expect.map(|expect| (moment.at_ms, expect)));
        }
        schedule.added_faults.sort_by_key(|(at, _)| *at);
        expects.sort_by_key(|(at, _)| *at);
        schedule.expects_until = expects_until(&expects);
        warnings.extend(set_heal_at(&mut plan, &schedule, written.cluster.heal_at.is_some()));
        Ok(Story { title: file.scenario, source: file.source, plan, schedule, expects })
    }

    /// Runs the story to completion, and warns about each fault of a step that affected nothing.
    pub(crate) fn run(
        &self,
        verbose: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Summary, Box<Failure>> {
        let mut operator = Operator::new(&self.schedule.cutovers);
        let mut expects = self.expects.iter().peekable();
        let mut previous_leader = None;
        let mut unused = Vec::new();
        let watch: Watch = &mut |world: &mut World, before: Millis| {
            unused.clear();
            unused.extend(world.ctx.step_faults.iter().filter(|it| it.attempts == 0).copied());
            while let Some((at, expect)) = expects.next_if(|(at, _)| *at < before) {
                expect.check(world, &mut previous_leader).map_err(|what| Violation {
                    promise: "expectation",
                    what: format!("at {at} ms: {what}"),
                })?;
            }
            Ok(operator.act(world)? && expects.peek().is_none())
        };
        let outcome = run::ended(self.plan.clone(), &self.schedule, verbose, Some(watch));
        warnings.extend(unused.iter().map(|fault| {
            let (step, target) = (fault.step, fault.target);
            format!(
                "{step} did not run on {target} during its fault, which therefore had no effect"
            )
        }));
        outcome
    }
}

/// Returns the first time in ms at which no expectation remains.
pub(super) fn expects_until(expects: &[(Millis, Expectation)]) -> Millis {
    expects.iter().map(|(at, _)| at.saturating_add(1)).max().unwrap_or(0)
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
        if self.fault.into_iter().flat_map(node_numbers).any(|node| node >= nodes) {
            return Err(problem!("the cluster has only the nodes n0 to n{}", nodes - 1));
        }
        self.expect.as_ref().map_or(Ok(()), |expect| expect.validate(nodes))
    }
}

fn node_numbers(fault: StoryFault) -> Vec<usize> {
    match fault {
        StoryFault::Released(fault) => fault.node_numbers(),
        StoryFault::Added(
            AddedFault::FailStep { target: Members::One(Target::Node(node)), .. }
            | AddedFault::HangStep { target: Members::One(Target::Node(node)), .. },
        ) => vec![node],
        StoryFault::Added(_) => Vec::new(),
    }
}

fn needs_other_site(fault: StoryFault) -> bool {
    match fault {
        StoryFault::Released(fault) => matches!(
            fault,
            Fault::RemoteDown { .. }
                | Fault::RemoteReplaced { .. }
                | Fault::SectionSlips { .. }
                | Fault::SitesChange { .. }
                | Fault::BothSitesWrite
        ),
        StoryFault::Added(fault) => {
            matches!(fault, AddedFault::PromoteCluster | AddedFault::RemoteFailover { .. })
        }
    }
}
