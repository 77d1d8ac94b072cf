//! Runs the same histories step by step on a simulated and a real cluster, and compares them.
//!
//! After each step, both clusters run until they are quiescent. They then report the leader and its
//! timeline, the number of streaming replicas, and the number of lost acknowledged writes. The
//! reports must match.
mod made_up;
mod real;

use std::collections::BTreeSet;

use serde::Deserialize;

use super::stopwatch::Stopwatch;

/// Maximum simulated or real time, in seconds, for a cluster to become quiescent after a step.
const SETTLE_TIMEOUT_S: u64 = 90;

#[derive(Deserialize)]
pub struct History {
    pub name: String,
    pub steps: Vec<String>,
}

/// A three-node cluster to which the steps of a history can be applied.
pub trait Side {
    /// Returns the only node that accepts writes.
    fn leader(&self) -> Option<usize>;
    fn timeline(&self, node: usize) -> u32;
    /// Returns how many nodes in `among` stream from the leader.
    fn streaming(&self, leader: usize, among: &BTreeSet<usize>) -> usize;
    fn act(&mut self, step: &str, node: usize);
    /// Returns the number of acknowledged, replicated writes that were lost.
    fn lost(&self) -> usize;
    fn pass(&mut self, ms: u64);
}

/// Runs a history and tracks which nodes its steps have left available to lead or follow.
struct HistoryRunner<'a, S: Side> {
    side: &'a mut S,
    away: BTreeSet<usize>,
    leader: Option<usize>,
    first: u32,
}

/// Runs `history` and returns one summary line per step. Both sides must produce the same lines.
pub fn run_history(side: &mut impl Side, history: &History) -> Vec<String> {
    let mut runner = HistoryRunner { side, away: BTreeSet::new(), leader: None, first: 0 };
    runner.settle(SETTLE_TIMEOUT_S * 1000);
    runner.leader = runner.side.leader();
    runner.first = runner.leader.map_or(0, |leader| runner.side.timeline(leader));
    let lines = history.steps.iter().map(|step| runner.step(step));
    lines.collect()
}

impl<S: Side> HistoryRunner<'_, S> {
    fn step(&mut self, step: &str) -> String {
        let leader = self.leader.or_else(|| self.present().first().copied()).unwrap_or(0);
        let replica = self.present().into_iter().find(|k| *k != leader).unwrap_or(leader);
        let node = if step.ends_with("replica") { replica } else { leader };
        match step.split(' ').next().unwrap_or_default() {
            _ if step == "kill all" => self.away = (0..3).collect(),
            "kill" if step == "kill postmaster" => {}
            "kill" | "freeze" | "isolate" | "stop" => drop(self.away.insert(node)),
            "revive" | "thaw" | "heal" => self.away.clear(),
            _ => {}
        }
        self.side.act(step, node);
        self.settle(SETTLE_TIMEOUT_S * 1000);
        format!("{step}: {}", self.summary())
    }

    fn present(&self) -> BTreeSet<usize> {
        (0..3).filter(|k| !self.away.contains(k)).collect()
    }

    fn summary(&mut self) -> String {
        let leader = self.side.leader();
        let (before, lost) = (std::mem::replace(&mut self.leader, leader), self.side.lost());
        let Some(leader) = leader else { return format!("no leader, {lost} lost") };
        let streaming = self.side.streaming(leader, &self.present());
        let Some(before) = before else {
            // It is random which of the returning nodes becomes reachable first.
            self.first = self.side.timeline(leader);
            return format!("a node leads again, {streaming} streaming, {lost} lost");
        };
        let who = if before == leader { "the same" } else { "another" };
        let later = self.side.timeline(leader) - self.first;
        format!("{who} node leads, {later} timelines later, {streaming} streaming, {lost} lost")
    }

    /// Advances time until nothing changes anymore, for at most `ms_max` milliseconds.
    fn settle(&mut self, ms_max: u64) {
        let (mut passed, mut quiet) = (1500, 0);
        self.side.pass(1500); // the step takes a moment to have an effect
        while passed < ms_max && quiet < 8 {
            self.side.pass(250);
            passed += 250;
            quiet = if self.is_quiescent() { quiet + 1 } else { 0 };
        }
    }

    fn is_quiescent(&self) -> bool {
        let present = self.present();
        match self.side.leader() {
            Some(leader) => {
                let others = present.len().saturating_sub(1);
                present.contains(&leader) && self.side.streaming(leader, &present) == others
            }
            None => present.len() < 2,
        }
    }
}

fn histories() -> Vec<History> {
    serde_json::from_str(include_str!("histories.json")).expect("the histories are valid JSON")
}

/// Several seeds must give the same result, which shows that the compared values are not random.
#[test]
fn simulated_clusters_agree_across_seeds() {
    for history in histories() {
        let results: BTreeSet<Vec<String>> = (0..6)
            .map(|seed| run_history(&mut made_up::SimulatedCluster::new(seed), &history))
            .collect();
        assert_eq!(results.len(), 1, "{}: {results:#?}", history.name);
    }
}

#[test]
#[ignore = "takes ten minutes on an otherwise idle machine: cargo test --test cluster -- --ignored \
     simulated_and_real"]
fn simulated_and_real_clusters_agree() {
    let Some(mut real) = real::RealCluster::new() else { return };
    let (mut made_up, watch) = (made_up::SimulatedCluster::new(1), Stopwatch::start());
    let mut differences = Vec::new();
    for history in histories() {
        println!("{}", history.name);
        let real_lines = run_history(&mut real, &history);
        let simulated_lines = run_history(&mut made_up, &history);
        for (real, made_up) in real_lines.iter().zip(&simulated_lines) {
            println!("  {real}");
            if real != made_up {
                println!("  BUT SIMULATED  {made_up}");
                differences.push(format!("{}: {real} | {made_up}", history.name));
            }
        }
    }
    // A machine stall can cost the real cluster its lease, which is not a real difference.
    let stall = watch.longest();
    assert!(differences.is_empty(), "{differences:#?}\nthe machine stalled for {stall:?}");
}
