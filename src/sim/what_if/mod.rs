//! Implements `surus what-if`, which simulates failures on a cluster built from a dump. It reports
//! which member becomes the leader, what is lost and how long recovery takes.
use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;

use self::action::Action;
use self::single::single_failures;
use self::start::Dumped;
use super::check::liveness::recovery::streams;
use super::cli::output::print_line;
use super::engine::world::{World, newest};
use super::inject::inject;
use super::input_file::read_limited;
use surus_pure::cluster::Millis;
use surus_pure::input::{RECORDING_BYTES_MAX, decode_json};
use surus_pure::problem::{Problem, ResultExt};

mod action;
mod single;
mod start;

/// `surus what-if …`
#[derive(Args, Debug)]
pub struct WhatIfArgs {
    /// File that contains the output of `surus dump --json`
    #[arg(long, value_name = "FILE")]
    dump: PathBuf,
    /// Actions to simulate, in order: "kill n2", "cut n1 n3", "wait 10s", "switchover", …
    #[arg(required_unless_present = "each")]
    actions: Vec<String>,
    /// Simulate the loss of each member, each zone (from the zone tag) and each connection between
    /// two members, one at a time
    #[arg(long, conflicts_with = "actions")]
    each: bool,
    /// Number of runs, each with different random numbers
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    runs: u64,
    /// Print every event of the first run
    #[arg(long, alias = "aloud")]
    verbose: bool,
}

/// The time limit for a simulated cluster to reach a working state.
const SETTLING_MS_MAX: Millis = 60_000;
/// How long a run continues after the last action, as a multiple of `ttl` and as a minimum in ms.
const WATCHED_TTLS: Millis = 4;
const WATCHED_MS_MIN: Millis = 30_000;
/// The maximum number of attempts to start a run. An attempt fails if the dumped leader randomly
/// loses its lease.
const STARTS_MAX: u64 = 50;

/// Runs the command. Returns exit code 0 on success, 1 if a promise was broken, and 2 for invalid
/// input.
pub fn main(args: &WhatIfArgs) -> i32 {
    match try_main(args) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{error}");
            2
        }
    }
}

fn try_main(args: &WhatIfArgs) -> Result<i32, Problem> {
    let file = args.dump.display();
    let bytes = read_limited(&args.dump, RECORDING_BYTES_MAX).context(&file)?;
    let text = decode_json(&bytes).context(&file)?;
    let dumped = Dumped::parse(&text).context(&file)?;
    let actions = parsed(&args.actions, &dumped)?;
    for sentence in &dumped.left_out {
        print_line!("note: {sentence}");
    }
    if args.each {
        return simulate_single_failures(&dumped, args);
    }
    let Some(answers) = results(&dumped, &actions, args)? else { return Ok(1) };
    print(&dumped, &answers);
    Ok(0)
}

fn parsed(texts: &[String], dumped: &Dumped) -> Result<Vec<Action>, Problem> {
    texts.iter().map(|words| action::parse(words, dumped)).collect()
}

/// Returns the results of all runs. If a promise is broken, prints the violation and returns
/// `None`.
fn results(
    dumped: &Dumped,
    actions: &[Action],
    args: &WhatIfArgs,
) -> Result<Option<Vec<RunResult>>, Problem> {
    let mut answers = Vec::new();
    for run in 0..args.runs {
        let verbose = args.verbose && run == 0;
        let mut world = settled(dumped, run, verbose)?;
        match simulate(&mut world, actions) {
            Ok(result) => answers.push(result),
            Err(broken) => {
                print_line!("run {run}: {broken}");
                return Ok(None);
            }
        }
    }
    Ok(Some(answers))
}

/// Simulates each single failure, because counting votes does not show which failures the cluster
/// tolerates (CON-19).
fn simulate_single_failures(dumped: &Dumped, args: &WhatIfArgs) -> Result<i32, Problem> {
    let mut not_tolerated = Vec::new();
    for failure in single_failures(dumped) {
        let actions = parsed(&failure, dumped)?;
        let Some(answers) = results(dumped, &actions, args)? else { return Ok(1) };
        print_line!("{}:", failure.join(", "));
        print(dumped, &answers);
        let is_leaderless = answers.iter().any(|result| result.leader.is_none());
        not_tolerated.extend(is_leaderless.then(|| failure.join(", ")));
    }
    match not_tolerated.is_empty() {
        true => print_line!("The cluster has a leader after any single failure."),
        false => print_line!("There may be no leader after: {}", not_tolerated.join("; ")),
    }
    Ok(0)
}

/// Returns a running simulation of the dumped cluster with the same leader.
fn settled(dumped: &Dumped, run: u64, verbose: bool) -> Result<World, Problem> {
    for start in 0..STARTS_MAX {
        let mut world = dumped.world(1 + run * STARTS_MAX + start);
        world.ctx.verbose = verbose;
        while world.ctx.now < SETTLING_MS_MAX {
            world.step().map_err(|broken| broken.to_string())?;
            let leader = world.leader();
            let kept = dumped.leader().is_none() || leader == dumped.leader();
            if kept && world.ctx.now > 5_000 && world.arbiter().is_some() {
                return Ok(world);
            }
            if leader.is_some() && !kept {
                break;
            }
        }
        // If the dump has no leader or there is no quorum, the cluster cannot get any closer to a
        // working state.
        if dumped.leader().is_none_or(|_| world.arbiter().is_none()) {
            return Ok(world);
        }
    }
    Err("could not bring the simulated cluster into the state of the dumped cluster".into())
}

/// The result of one run.
struct RunResult {
    leader: Option<usize>,
    /// The reason for the last decision, which is shown if the cluster has no leader.
    reason: String,
    /// The total time in ms without a writable server since the first action.
    not_writable_ms: Millis,
    lost: u64,
    acknowledged: u64,
    streaming: usize,
}

fn simulate(world: &mut World, actions: &[Action]) -> Result<RunResult, super::check::Violation> {
    let began = world.ctx.now;
    let (mut not_writable_ms, lost) = (0, world.checks.lost());
    let mut until = began;
    let mut run_until = |world: &mut World, until: Millis| {
        while world.ctx.next_at() <= until {
            let writable = world.leader().is_some();
            let before = world.ctx.now;
            world.step()?;
            not_writable_ms += if writable { 0 } else { world.ctx.now - before };
        }
        Ok(())
    };
    for action in actions {
        match action {
            Action::Wait(ms) => {
                until += ms;
                run_until(world, until)?;
            }
            Action::Inject(faults) => faults.iter().for_each(|fault| inject(world, *fault)),
        }
    }
    let watched = (WATCHED_TTLS * world.ctx.plan.ttl_ms).max(WATCHED_MS_MIN);
    run_until(world, until + watched)?;
    let leader = world.leader();
    let last = newest(&world.hosts).and_then(|core| core.cluster().decisions.last());
    let quorum = world.arbiter().is_some();
    let reason = if quorum { last.map(|d| d.reason.clone()) } else { None };
    Ok(RunResult {
        leader,
        reason: reason.unwrap_or_else(|| String::from("a majority of the voters is unavailable")),
        not_writable_ms,
        lost: world.checks.lost() - lost,
        acknowledged: world.client.commits.len() as u64 + world.checks.lost(),
        streaming: world.hosts.iter().filter(|host| streams(host, world.ctx.now)).count(),
    })
}

fn print(dumped: &Dumped, results: &[RunResult]) {
    let runs = results.len();
    let mut outcomes = BTreeMap::<String, Vec<&RunResult>>::new();
    for result in results {
        let outcome = match result.leader {
            Some(at) if Some(at) == dumped.leader() => {
                format!("{} remains the leader", dumped.members[at].name)
            }
            Some(at) => format!("{} becomes the leader", dumped.members[at].name),
            None => format!("no server accepts writes: {}", result.reason),
        };
        outcomes.entry(outcome).or_default().push(result);
    }
    let mut outcomes: Vec<_> = outcomes.into_iter().collect();
    outcomes.sort_by_key(|(_, results)| std::cmp::Reverse(results.len()));
    for (outcome, results) in &outcomes {
        print_line!("{outcome} (in {} of {runs} runs)", results.len());
        if results.iter().any(|result| result.leader.is_some()) {
            let seconds = |ms: u64| format!("{:.1} s", ms as f64 / 1000.0);
            print_line!("  not writable: {}", span(results, |a| a.not_writable_ms, &seconds));
        }
        let count = |n: u64| n.to_string();
        let lost = span(results, |a| a.lost, &count);
        let of = span(results, |a| a.acknowledged, &count);
        print_line!("  acknowledged commits lost: {lost} of {of} (simulated load)");
        print_line!("  replicas streaming: {}", span(results, |a| a.streaming as u64, &count));
    }
}

/// Formats the range of the values, or the single value if all are equal.
fn span(
    results: &[&RunResult],
    of: fn(&RunResult) -> u64,
    format_value: &dyn Fn(u64) -> String,
) -> String {
    let values = || results.iter().map(|result| of(result));
    let (low, high) = (values().min().unwrap_or(0), values().max().unwrap_or(0));
    if format_value(low) == format_value(high) {
        format_value(low)
    } else {
        format!("{} to {}", format_value(low), format_value(high))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::action::{Action, parse};
    use super::start::Dumped;
    use super::{settled, simulate, single_failures};
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::cluster::state::{ClusterState, Initialize, Lease, Member, Purpose};
    use surus_pure::postgres::wal::lsn::Lsn;

    /// Returns a dump of three members. n1 is the leader. n2 lags far behind, but would be chosen
    /// next among equal candidates.
    fn dump() -> Value {
        let mut cluster = ClusterState {
            applied: 90,
            epoch: 4,
            initialize: Initialize::Done { system_identifier: "7300000000000000001".into() },
            config: Some(json!({"ttl": 5, "loop_wait": 1, "maximum_lag_on_failover": 1_048_576})),
            ..ClusterState::default()
        };
        let (holder, purpose) = (11, Purpose::Lead);
        cluster.lease = Some(Lease::new(holder, 4, 5000, purpose));
        let mut facts = serde_json::Map::new();
        for (id, name, lag) in [(11, "n1", 0), (22, "n2", 5_000_000), (33, "n3", 0)] {
            cluster.members.insert(id, Member { name: name.into(), ..Member::default() });
            let at = Lsn(0x9000_0000 - lag);
            let sql = SqlFacts {
                in_recovery: id != 11,
                timeline: 3,
                flush_lsn: at,
                receive_lsn: at,
                replay_lsn: at,
                ..SqlFacts::default()
            };
            let heard =
                Facts { raft_id: id, name: name.into(), sql: Some(sql), ..Facts::default() };
            facts.insert(id.to_string(), json!({"facts": heard, "heard_at": 1}));
        }
        let raft = json!({"cluster_id": "c", "term": 7, "voters": [11, 22, 33], "learners": []});
        json!({"node": "n1", "cluster": cluster, "raft": raft, "facts": facts})
    }

    fn leader_after(texts: &[&str]) -> Option<usize> {
        let dumped = Dumped::parse(&dump().to_string()).expect("the dump parses");
        let actions: Vec<Action> =
            texts.iter().map(|q| parse(q, &dumped).expect("the action parses")).collect();
        let mut world = settled(&dumped, 0, false).expect("the simulated cluster settles");
        assert_eq!(world.leader(), Some(0));
        simulate(&mut world, &actions).expect("no promise is broken").leader
    }

    #[test]
    fn lagging_member_does_not_become_leader() {
        assert_eq!(leader_after(&["kill n1"]), Some(2));
        assert_eq!(leader_after(&["cut n1"]), Some(2));
    }

    #[test]
    fn leader_is_chosen_only_with_majority() {
        assert_eq!(leader_after(&["kill n1", "kill n2"]), None);
        assert_eq!(leader_after(&["kill n1", "kill n2", "wait 20s", "start n1"]), Some(0));
    }

    /// By vote count alone, any member could fail.
    /// Spec: CON-19.
    #[test]
    fn single_failures_cover_members_zones_and_links() {
        let mut dump = dump();
        for (id, zone) in [("11", "a"), ("22", "b"), ("33", "b")] {
            dump["cluster"]["members"][id]["tags"] = json!({ "zone": zone });
        }
        let dumped = Dumped::parse(&dump.to_string()).expect("the dump parses");
        let failures = single_failures(&dumped);
        let described: Vec<String> = failures.iter().map(|failure| failure.join(", ")).collect();
        let wanted = [
            "kill n1",
            "kill n2",
            "kill n3",
            "kill n2, kill n3",
            "cut n1 n2",
            "cut n1 n3",
            "cut n2 n3",
        ];
        assert_eq!(described, wanted);
        assert_eq!(leader_after(&["kill n2", "kill n3"]), None, "one zone has the majority");
    }

    #[test]
    fn invalid_actions_and_dumps_are_reported() {
        let dumped = Dumped::parse(&dump().to_string()).expect("the dump parses");
        for (text, words) in
            [("kill n7", "the members are n1, n2, n3"), ("dance", "use `kill NAME`")]
        {
            let error = parse(text, &dumped).expect_err(text);
            assert!(error.says(words), "{error}");
        }
        let error = Dumped::parse("{").expect_err("the JSON is truncated");
        assert!(error.to_string().starts_with("line 1, column 1"), "{error}");
        let mut uninitialized = dump();
        uninitialized["cluster"]["initialize"] = json!("Absent");
        let error = Dumped::parse(&uninitialized.to_string()).expect_err("no cluster");
        assert!(error.says("not initialized"), "{error}");
    }
}
