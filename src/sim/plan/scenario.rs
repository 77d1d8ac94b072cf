//! Scenario files, which contain a cluster's settings, a sequence of faults and the expected
//! results. `docs/scenarios.md` describes the format, and [`Plan::quiet`] has the defaults.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_saphyr::Spanned;

use super::Plan;
use super::cutover::Scheduled;
use super::environment::Environment;
use super::long_steps::LongStep;
use super::revert::Revert;
use super::schedule::Schedule;
use crate::check::Violation;
use crate::engine::world::World;
use crate::fault::Fault;
use crate::inject::cutover_schedule::Operator;
use crate::runner::run::{self, Failure, Summary, Watch};
use surus_pure::cluster::Millis;
use surus_pure::config::Dynamic;
use surus_pure::problem::{Problem, problem};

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

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Moment {
    at_ms: Millis,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fault: Option<Fault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expect: Option<Expect>,
}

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
        match Scenario::parse_with_schedule(text)? {
            (scenario, schedule) if schedule.is_empty() => Ok(scenario),
            _ => Err("only `surus sim --scenario` can run `cutovers`, `long_steps`, `revert` and \
                 `environment`"
                .into()),
        }
    }

    pub(crate) fn parse_with_schedule(text: &str) -> Result<(Scenario, Schedule), Problem> {
        Scenario::parse_with_warnings(text, &mut Vec::new())
    }

    /// Also adds a message to `warnings` for each part of the file that does not apply as written.
    pub(crate) fn parse_with_warnings(
        text: &str,
        warnings: &mut Vec<String>,
    ) -> Result<(Scenario, Schedule), Problem> {
        let file: File = serde_saphyr::from_str(text).map_err(|error| first_line(&error))?;
        let written: Written = serde_saphyr::from_str(text).map_err(|error| first_line(&error))?;
        let (mut plan, mut expects) = (file.cluster, Vec::new());
        if plan.nodes == 0 || plan.nodes > NODES_MAX {
            return Err(problem!(
                "cluster.nodes is {}, but must be from 1 to {NODES_MAX}",
                plan.nodes
            ));
        }
        if plan.witnesses >= plan.nodes {
            return Err("cluster.witnesses must be less than cluster.nodes".into());
        }
        if let Some(mistake) = file.revert.and_then(|it| it.mistake(plan.nodes)) {
            return Err(mistake.into());
        }
        if file.environment.slow_receiver.is_some_and(|it| it.node >= Some(plan.nodes)) {
            return Err("environment.slow_receiver.node must be less than cluster.nodes".into());
        }
        let second_events = file.long_steps.iter().filter_map(|step| step.during);
        if second_events.flat_map(|it| it.fault.node_numbers()).any(|node| node >= plan.nodes) {
            return Err(problem!(
                "long_steps: the cluster has only the nodes n0 to n{}",
                plan.nodes - 1
            ));
        }
        plan.ppm.resize(plan.nodes, 0);
        for moment in file.story {
            let place = moment.referenced;
            let Moment { at_ms, fault, expect } = moment.value;
            let wrong = |what: &str| {
                Err(problem!("line {} column {}: {what}", place.line(), place.column()))
            };
            match &fault {
                Some(fault) if fault.node_numbers().iter().any(|node| *node >= plan.nodes) => {
                    return wrong(&format!(
                        "the cluster has only the nodes n0 to n{}",
                        plan.nodes - 1
                    ));
                }
                None if expect.is_none() => return wrong("neither `fault` nor `expect` is given"),
                _ => {}
            }
            plan.faults.extend(fault.map(|fault| (at_ms, fault)));
            expects.extend(expect.map(|expect| (at_ms, expect)));
        }
        expects.sort_by_key(|(at, _)| *at);
        plan.read_config();
        warnings.extend(Dynamic::from_value(Some(&plan.config)).warnings);
        let schedule = Schedule {
            cutovers: file.cutovers,
            long_steps: file.long_steps,
            environment: file.environment,
            revert: file.revert,
        };
        let mut scenario = Scenario { title: file.scenario, source: file.source, plan, expects };
        warnings.extend(scenario.set_heal_at(&schedule, written.cluster.heal_at.is_some()));
        Ok((scenario, schedule))
    }

    /// Postpones the default `heal_at` until the faults have ended. If the file sets the key,
    /// returns a warning for a fault that it cuts short before an expectation.
    fn set_heal_at(&mut self, schedule: &Schedule, is_written: bool) -> Option<String> {
        let plan = &mut self.plan;
        let checked_until = self.expects.last().map_or(0, |(at, _)| at.saturating_add(1));
        let period = |(at, fault): &(Millis, Fault)| (*at, end_of(fault, *at, checked_until));
        let revert = schedule.revert.map(|it| (it.at_ms, it.at_ms.saturating_add(it.ms)));
        let periods: Vec<(Millis, Millis)> = plan.faults.iter().map(period).chain(revert).collect();
        if plan.heal_at == Plan::default().heal_at {
            // The run could otherwise end before the story does.
            let is_late = checked_until > plan.heal_at + run::RECOVERY_MS_MAX;
            let late = (is_late && schedule.long_steps.is_empty()).then_some(checked_until);
            let starts = periods.iter().map(|(at, _)| at.saturating_add(1));
            plan.heal_at = starts.chain(late).fold(plan.heal_at, Millis::max);
        }
        if !is_written {
            let limit = plan.heal_at.max(checked_until).saturating_add(AFTER_STORY_MS_MAX);
            let ends = periods.iter().map(|(_, end)| limit.min(*end));
            plan.heal_at = ends.fold(plan.heal_at, Millis::max);
        }
        let heal_at = plan.heal_at;
        let (at, _) = periods.iter().find(|(_, end)| checked_until.min(*end) > heal_at)?;
        Some(format!(
            "cluster.heal_at ends all faults at {heal_at} ms, which cuts the fault at {at} ms short \
             before an expectation; remove the key unless that is intended"
        ))
    }

    pub fn text(&self) -> String {
        self.text_with_schedule(&Schedule::default())
    }

    pub(crate) fn text_with_schedule(&self, schedule: &Schedule) -> String {
        let faults = self.plan.faults.iter().map(|(at_ms, fault)| Moment {
            at_ms: *at_ms,
            fault: Some(*fault),
            expect: None,
        });
        let expects = self.expects.iter().map(|(at_ms, expect)| Moment {
            at_ms: *at_ms,
            fault: None,
            expect: Some(expect.clone()),
        });
        let mut story: Vec<Moment> = faults.chain(expects).collect();
        story.sort_by_key(|moment| moment.at_ms);
        let mut file = serde_json::json!({
            "scenario": self.title, "source": self.source, "cluster": self.plan, "story": story,
        });
        if !schedule.cutovers.is_empty() {
            file["cutovers"] = serde_json::json!(schedule.cutovers);
        }
        if !schedule.long_steps.is_empty() {
            file["long_steps"] = serde_json::json!(schedule.long_steps);
        }
        if let Some(revert) = schedule.revert {
            file["revert"] = serde_json::json!(revert);
        }
        if schedule.environment != Environment::default() {
            file["environment"] = serde_json::json!(schedule.environment);
        }
        serde_saphyr::to_string(&file).unwrap_or_else(|error| error.to_string())
    }

    /// Runs the scenario to completion.
    ///
    /// # Errors
    /// Returns the promise or expectation that was violated.
    pub fn run(&self, verbose: bool) -> Result<Summary, Box<Failure>> {
        self.run_with_schedule(&Schedule::default(), verbose)
    }

    pub(crate) fn run_with_schedule(
        &self,
        schedule: &Schedule,
        verbose: bool,
    ) -> Result<Summary, Box<Failure>> {
        let mut operator = Operator::new(&schedule.cutovers);
        let mut expects = self.expects.iter();
        let mut next = expects.next();
        let mut previous_leader = None;
        let watch: Watch = &mut |world: &mut World, before: Millis| {
            while let Some((at, expect)) = next.filter(|(at, _)| *at < before) {
                expect.check(world, &mut previous_leader).map_err(|what| Violation {
                    promise: "expectation",
                    what: format!("at {at} ms: {what}"),
                })?;
                next = expects.next();
            }
            Ok(operator.act(world)? && next.is_none())
        };
        run::ended(self.plan.clone(), schedule, verbose, Some(watch))
    }
}

/// The largest cluster that can be simulated.
const NODES_MAX: usize = 9;
/// How long a fault can outlast the story by default. A file may use a huge duration for "forever".
const AFTER_STORY_MS_MAX: Millis = 3_600_000;

/// Returns the end of a fault that begins at `at`. A lasting fault without a duration must remain
/// until the last expectation, which precedes `checked_until`.
fn end_of(fault: &Fault, at: Millis, checked_until: Millis) -> Millis {
    if let Fault::Tag { .. }
    | Fault::Journal { .. }
    | Fault::FailOperations { .. }
    | Fault::HangOperations { .. } = fault
    {
        return at.max(checked_until);
    }
    let value = serde_json::to_value(fault).unwrap_or_default();
    let fields = &value[fault.kind()];
    let duration = ["ms", "back_ms", "in_ms"].into_iter().find_map(|key| fields[key].as_u64());
    at.saturating_add(duration.unwrap_or(0))
}

/// Returns the error without its source excerpt, such as `line 3 column 23: unknown variant …`.
pub fn first_line(error: &serde_saphyr::Error) -> String {
    let empty = "cannot deserialize null into string; use Option<String>";
    let text = error.to_string().replace(empty, "the value is empty, but must be a string");
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

impl Expect {
    fn check(&self, world: &World, previous_leader: &mut Option<usize>) -> Result<(), Problem> {
        let leader = world.leader();
        if let Some(wanted) = &self.leader {
            let name = |node: Option<usize>| node.map_or("no node".into(), |n| format!("n{n}"));
            let holds = match wanted.as_str() {
                "some" => leader.is_some(),
                "none" => leader.is_none(),
                "same" => leader.is_some() && leader == *previous_leader,
                "another" => leader.is_some() && leader != *previous_leader,
                node => name(leader) == node,
            };
            if !holds {
                let (now, old) = (name(leader), name(*previous_leader));
                return Err(problem!("the leader is {now}, not {wanted} (previous check: {old})"));
            }
        }
        *previous_leader = leader.or(*previous_leader);
        let cluster = leader.and_then(|at| world.hosts[at].postgres.cluster());
        let voters = leader.and_then(|at| world.hosts[at].daemon.as_ref());
        let voters = voters.and_then(|d| d.core.group().map(|group| group.voters().len()));
        same("timeline", self.timeline, cluster.map(|c| c.wal.timeline()))?;
        same("promotions", self.promotions, Some(world.checks.promotions))?;
        same("copies", self.copies, Some(world.checks.copies))?;
        same("commits lost", self.lost, Some(world.checks.lost()))?;
        same("voters", self.voters, voters)?;
        same("slots", self.slots, cluster.map(|c| c.slots.all.len()))?;
        let begins = world.client.consumers.values().map(|consumer| consumer.begins).sum::<u64>();
        same("consumer starts", self.consumer_begins, Some(begins))?;
        same("initialized", self.initialized, Some(world.checks.identity.is_some()))?;
        for (standby, wanted) in &self.upstreams {
            let host = world.hosts.iter().find(|host| host.name == *standby);
            let from = host.and_then(|host| host.postgres.server.as_ref()?.upstream);
            let found = from.map(|node| format!("n{node}"));
            same(&format!("upstream of {standby}"), Some(wanted), found.as_ref())?;
        }
        match (self.well, world.missing()) {
            (Some(true), Some(missing)) => Err(missing.into()),
            (Some(false), None) => Err("the cluster is unexpectedly healthy".into()),
            _ => Ok(()),
        }
    }
}

fn same<T: PartialEq + std::fmt::Display>(
    what: &str,
    wanted: Option<T>,
    found: Option<T>,
) -> Result<(), Problem> {
    match (wanted, found) {
        (Some(wanted), None) => Err(problem!("{what}: found none, expected {wanted}")),
        (Some(wanted), Some(found)) if found != wanted => {
            Err(problem!("{what}: found {found}, expected {wanted}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::Scenario;

    const VALID: &str = "scenario: x\nstory:\n  - {at_ms: 10000, fault: switchover}\n";

    #[test]
    fn scenario_round_trips() {
        let text = format!("{VALID}  - {{at_ms: 12000, expect: {{leader: another, lost: 0}}}}\n");
        let one = Scenario::parse(&text).expect("the scenario parses");
        let two = Scenario::parse(&one.text()).unwrap_or_else(|e| panic!("{e}\n{}", one.text()));
        assert_eq!((one.plan, one.expects), (two.plan, two.expects));
    }

    #[test]
    fn long_steps_round_trip() {
        let step = "{at_ms: 1, step: base_backup, ms: 9000, progress_ms: 5}";
        let text = format!("{VALID}long_steps:\n  - {step}\n");
        let (scenario, one) = Scenario::parse_with_schedule(&text).expect("the scenario parses");
        let saved = scenario.text_with_schedule(&one);
        let (_, two) = Scenario::parse_with_schedule(&saved).expect("the saved scenario parses");
        assert_eq!((one.long_steps.len(), &one), (1, &two));
        assert!(Scenario::parse(&saved).is_err(), "the long step would be lost");
    }

    #[test]
    fn parse_errors_have_line_and_column() {
        for (text, expected) in [
            ("scenario: x\nstory:\n  - {at_ms: 1, fault: swichover}\n", "line 3 column 23"),
            ("scenario: x\nstory:\n  - {at_ms: 1}\n", "line 3 column 5: neither"),
            (
                "scenario: x\nstory:\n  - {at_ms: 1, fault: {freeze: {target: n12, ms: 4}}}\n",
                "n0 to n2",
            ),
            (
                "scenario: x\nstory:\n  - {at_ms: 1, fault: {freeze: {target: me, ms: 4}}}\n",
                "`me` is not a valid target",
            ),
            ("scenario: x\ncluster: {nods: 3}\nstory: []\n", "nods"),
            ("scenario: [\n", "line 1 column 11"),
        ] {
            let error = Scenario::parse(text).expect_err(text);
            assert!(error.says(expected) && error.says("line"), "{text}: {error}");
            assert_eq!(error.to_string().lines().count(), 1, "{error}");
        }
    }

    #[test]
    fn faults_end_after_the_last_one_by_default() {
        let text = format!("{VALID}  - {{at_ms: 90000, fault: switchover}}\n");
        let scenario = Scenario::parse(&text).expect("the scenario parses");
        assert_eq!(scenario.run(false).expect("every promise holds").promotions, 3);
    }

    fn heal_at_and_warnings(cluster: &str, fault: &str) -> (u64, String) {
        let text = format!(
            "scenario: x\ncluster: {{{cluster}}}\nstory:\n- {{at_ms: 51000, fault: {{{fault}}}}}\n\
             - {{at_ms: 90000, expect: {{lost: 0}}}}\n"
        );
        let mut warnings = Vec::new();
        let (scenario, _) = Scenario::parse_with_warnings(&text, &mut warnings).expect(&text);
        (scenario.plan.heal_at, warnings.join("\n"))
    }

    #[test]
    fn default_heal_at_cuts_no_fault_short() {
        for (fault, expected) in [
            ("isolate: {target: leader, ms: 1000}", 60_000),
            ("isolate: {target: leader, ms: 120000}", 171_000),
            ("kill_daemon: {target: n1, back_ms: 20000}", 71_000),
            ("fail_operations: {target: n1, count: 99}", 90_001),
            ("pause: {ms: 999999999999}", 3_690_001),
        ] {
            assert_eq!(heal_at_and_warnings("", fault), (expected, String::new()), "{fault}");
        }
    }

    #[test]
    fn settings_that_do_not_apply_as_written_cause_warnings() {
        for (cluster, heal_at, expected) in [
            ("heal_at: 60000", 60_000, "cuts the fault at 51000 ms short"),
            ("config: {syncronous_mode: true}", 71_000, "did you mean `synchronous_mode`"),
            ("config: {synchronous_mode: quorom}", 71_000, "must be on, off or quorum"),
        ] {
            let found = heal_at_and_warnings(cluster, "pause: {ms: 20000}");
            assert!(found.0 == heal_at && found.1.contains(expected), "{cluster}: {found:?}");
        }
    }

    #[test]
    fn yaml_tag_can_name_fault() {
        let with = |fault| {
            let text = format!("{VALID}  - {{at_ms: 20000, fault: {fault}}}\n");
            Scenario::parse(&text).expect(&text).plan.faults
        };
        assert_eq!(with("!freeze {target: n1, ms: 5}"), with("{freeze: {target: n1, ms: 5}}"));
    }

    #[test]
    fn failed_expectation_is_reported() {
        let text = format!("{VALID}  - {{at_ms: 20000, expect: {{leader: same}}}}\n");
        let text = text.replace("story:\n", "story:\n  - {at_ms: 9000, expect: {leader: some}}\n");
        let failure = Scenario::parse(&text)
            .expect("the scenario parses")
            .run(false)
            .expect_err("the leader changed");
        assert!(failure.violation.what.contains("not same"), "{failure}");
    }
}
