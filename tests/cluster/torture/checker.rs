//! Checks whether acknowledged writes were lost, duplicated or reordered, and which node accepted
//! writes when.
//!
//! The check is a pure function of the clients' history and the cluster's final contents. Two facts
//! make its rules exact. First, replication preserves a prefix of the WAL, so a write that
//! completed before a surviving write on the same timeline also survives. Second, every new leader
//! starts a new timeline, so a timeline and a node identify one leadership period, and these
//! periods must not interleave.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::history::{Act, Entry, Final, Micros, Position};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mode {
    /// At most `lag_max` bytes may be lost, plus what the leader wrote after it became unreachable.
    Async {
        lag_max: u64,
    },
    Sync,
}

#[derive(Clone, Copy, Debug)]
pub struct Rules {
    pub mode: Mode,
    pub ttl: Micros,
    /// Gaps between two acknowledged writes that are shorter than this are ignored.
    pub pause: Micros,
}

#[derive(Debug, Default)]
pub struct Report {
    pub acknowledged: usize,
    pub unknown: usize,
    pub reads: usize,
    pub lost: usize,
    /// For each timeline, the WAL bytes from its surviving end to its last acknowledged write.
    pub lost_bytes: BTreeMap<u32, u64>,
    /// The number of reads that returned an unacknowledged value that was later lost.
    pub withdrawn: usize,
    /// The number of timelines with writes, excluding the first.
    pub failovers: usize,
    /// Timelines whose end is missing from the cluster's history.
    pub silent: Vec<u32>,
    pub not_writable: Micros,
    pub longest_pause: Micros,
    pub violations: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = |micros: Micros| micros as f64 / 1e6;
        writeln!(f, "acknowledged   {} writes ({} more unknown)", self.acknowledged, self.unknown)?;
        writeln!(f, "lost           {} acknowledged, bytes {:?}", self.lost, self.lost_bytes)?;
        writeln!(
            f,
            "reads          {}; {} returned a value that was later lost",
            self.reads, self.withdrawn
        )?;
        let (count, silent) = (self.failovers, &self.silent);
        writeln!(f, "failovers      {count}; not in the history: timelines {silent:?}")?;
        let (all, most) = (s(self.not_writable), s(self.longest_pause));
        writeln!(f, "not writable   {all:.1} s in total, {most:.1} s at most")?;
        write!(f, "violations     {}", self.violations.len())?;
        self.violations.iter().try_for_each(|what| write!(f, "\n  {what}"))
    }
}

/// The period in which one node was the leader on one timeline.
#[derive(Clone, Copy, Debug)]
struct Tenure {
    timeline: u32,
    node: usize,
    from: Micros,
    to: Micros,
}

/// Maximum number of violations of one kind that are reported in detail.
const REPORTED_MAX: usize = 5;

struct Checker<'a> {
    history: &'a [Entry],
    last: &'a Final,
    rules: Rules,
    set: BTreeMap<(usize, u64), Vec<u64>>,
    stamps: BTreeMap<u64, u64>,
    kinds: BTreeMap<&'static str, usize>,
    report: Report,
}

pub fn check(history: &[Entry], last: &Final, rules: Rules) -> Report {
    let mut set: BTreeMap<(usize, u64), Vec<u64>> = BTreeMap::new();
    for (client, seq, index) in &last.set {
        set.entry((*client, *seq)).or_default().push(*index);
    }
    let stamps = last.steps.iter().map(|(version, stamp)| (*stamp, *version)).collect();
    let report = Report::default();
    let mut checker = Checker { history, last, rules, set, stamps, kinds: BTreeMap::new(), report };
    checker.count();
    checker.check_one_writer();
    checker.losses();
    checker.check_duplicates();
    checker.check_set_order();
    checker.check_register_order();
    checker.check_set_reads();
    checker.check_register_reads();
    checker.find_unreported_timelines();
    checker.summarize_omitted();
    checker.report
}

impl Checker<'_> {
    fn violation(&mut self, kind: &'static str, what: String) {
        let count = self.kinds.entry(kind).or_default();
        *count += 1;
        if *count <= REPORTED_MAX {
            self.report.violations.push(format!("{kind}: {what}"));
        }
    }

    fn summarize_omitted(&mut self) {
        for (kind, count) in self.kinds.iter().filter(|(_, count)| **count > REPORTED_MAX) {
            let more = count - REPORTED_MAX;
            self.report.violations.push(format!("{kind}: and {more} more"));
        }
    }

    fn survives(&self, entry: &Entry) -> bool {
        match &entry.act {
            Act::Added { seq, .. } => self.set.contains_key(&(entry.client, *seq)),
            Act::Swapped { to, version, .. } => self.stamps.get(to) == Some(version),
            _ => true,
        }
    }

    fn acked(&self) -> Vec<(&Entry, Position)> {
        self.history.iter().filter_map(|e| Some((e, e.written_at()?))).collect()
    }

    fn count(&mut self) {
        let mut times: Vec<Micros> = self.acked().iter().map(|(e, _)| e.answered).collect();
        times.sort_unstable();
        let pauses = times.windows(2).map(|pair| pair[1] - pair[0]);
        let pauses: Vec<Micros> = pauses.filter(|pause| *pause >= self.rules.pause).collect();
        let timelines: BTreeSet<u32> = self.acked().iter().map(|(_, at)| at.timeline).collect();
        let is = |wanted: fn(&Act) -> bool| self.history.iter().filter(|e| wanted(&e.act)).count();
        let report = Report {
            acknowledged: times.len(),
            unknown: is(|a| matches!(a, Act::MaybeAdded { .. } | Act::MaybeSwapped { .. })),
            reads: is(|a| matches!(a, Act::ReadRegister { .. } | Act::ReadSet { .. })),
            failovers: timelines.len().saturating_sub(1),
            not_writable: pauses.iter().sum(),
            longest_pause: pauses.into_iter().max().unwrap_or(0),
            ..Report::default()
        };
        self.report = report;
    }

    /// Checks that no write of an earlier leadership period starts after a write of a later period
    /// was acknowledged.
    fn check_one_writer(&mut self) {
        let mut first: BTreeMap<(u32, usize), Micros> = BTreeMap::new();
        for (entry, at) in self.acked() {
            let started = first.entry((at.timeline, entry.node)).or_insert(entry.answered);
            *started = (*started).min(entry.answered);
        }
        let mut tenures: Vec<_> = first.into_iter().collect();
        tenures.sort_by_key(|(_, started)| *started);
        let next = |tenure: (u32, usize)| {
            let index = tenures.iter().position(|(r, _)| *r == tenure)?;
            tenures.get(index + 1).copied()
        };
        let mut late = Vec::new();
        for (entry, at) in self.acked() {
            let Some(((timeline, node), started)) = next((at.timeline, entry.node)) else {
                continue;
            };
            if entry.sent > started {
                let ms = (entry.sent - started) / 1000;
                let new = format!("n{} wrote on timeline {timeline}", node + 1);
                late.push(format!("{ms} ms after {new}, the old leader still accepted: {entry}"));
            }
        }
        late.into_iter().for_each(|what| self.violation("two writers", what));
    }

    /// Returns the LSN at which the surviving history branches off this timeline.
    fn end_of(&self, timeline: u32) -> u64 {
        let mut ends = self.last.ends.range(..=timeline);
        ends.next_back().map_or(u64::MAX, |(_, end)| *end)
    }

    fn losses(&mut self) {
        let lost: Vec<(Entry, Position)> = self
            .acked()
            .into_iter()
            .filter(|(entry, _)| !self.survives(entry))
            .map(|(e, at)| (e.clone(), at))
            .collect();
        self.report.lost = lost.len();
        for (entry, at) in &lost {
            let end = self.end_of(at.timeline);
            let behind = self.report.lost_bytes.entry(at.timeline).or_default();
            *behind = (*behind).max(at.lsn.saturating_sub(end));
            if self.rules.mode == Mode::Sync {
                self.violation("lost in synchronous mode", entry.to_string());
            }
        }
        self.check_holes(&lost);
        if let Mode::Async { lag_max } = self.rules.mode {
            self.check_loss_bound(&lost, lag_max);
        }
    }

    /// Reports each lost write for which a later write survives. A write is later if it was sent
    /// after the lost write's response, in the same leadership period.
    fn check_holes(&mut self, lost: &[(Entry, Position)]) {
        let mut latest: BTreeMap<(u32, usize), Micros> = BTreeMap::new();
        for (entry, at) in self.acked().into_iter().filter(|(e, _)| self.survives(e)) {
            let sent = latest.entry((at.timeline, entry.node)).or_default();
            *sent = (*sent).max(entry.sent);
        }
        for (entry, at) in lost {
            let tenure = (at.timeline, entry.node);
            if latest.get(&tenure).is_some_and(|sent| *sent > entry.answered) {
                self.violation("lost, though later writes survive", entry.to_string());
            }
        }
    }

    /// Checks that losses stay within `lag_max`. Writes from the old leader's last `ttl` are
    /// exempt, because the other members may not have known about them.
    fn check_loss_bound(&mut self, lost: &[(Entry, Position)], lag_max: u64) {
        let mut last: BTreeMap<u32, Micros> = BTreeMap::new();
        for (entry, at) in self.acked() {
            let sent = last.entry(at.timeline).or_default();
            *sent = (*sent).max(entry.sent);
        }
        for (entry, at) in lost {
            let bytes = at.lsn.saturating_sub(self.end_of(at.timeline));
            let was_known = entry.answered + self.rules.ttl < last[&at.timeline];
            if was_known && bytes > lag_max {
                self.violation(
                    "lost beyond maximum_lag_on_failover",
                    format!("{bytes} bytes: {entry}"),
                );
            }
        }
    }

    fn check_duplicates(&mut self) {
        let tried: BTreeSet<(usize, u64)> = self
            .history
            .iter()
            .filter_map(|e| match &e.act {
                Act::Added { seq, .. } | Act::MaybeAdded { seq } => Some((e.client, *seq)),
                _ => None,
            })
            .collect();
        for ((client, seq), indexes) in self.set.clone() {
            if indexes.len() > 1 {
                let times = indexes.len();
                self.violation(
                    "doubled",
                    format!("element {seq} of client {client}, {times} times"),
                );
            }
            if !tried.contains(&(client, seq)) {
                self.violation("invented", format!("element {seq} of client {client}"));
            }
        }
        let mut versions = BTreeSet::new();
        for (version, stamp) in &self.last.steps {
            if !versions.insert(*version) {
                self.violation(
                    "doubled",
                    format!("version {version} of the register, now {stamp}"),
                );
            }
        }
    }

    /// Checks that each client's acknowledged elements are stored in acknowledgment order.
    fn check_set_order(&mut self) {
        let mut before: BTreeMap<usize, (u64, u64)> = BTreeMap::new();
        let mut wrong = Vec::new();
        for entry in self.history {
            let Act::Added { seq, .. } = &entry.act else { continue };
            let Some(index) = self.set.get(&(entry.client, *seq)).map(|indexes| indexes[0]) else {
                continue;
            };
            if let Some((earlier, _)) = before.get(&entry.client).filter(|(_, p)| *p > index) {
                wrong.push(format!("client {}: {seq} is stored before {earlier}", entry.client));
            }
            before.insert(entry.client, (*seq, index));
        }
        wrong.into_iter().for_each(|what| self.violation("reordered", what));
    }

    /// Checks that versions are consecutive and that acknowledged changes are stored in the order
    /// of their responses.
    fn check_register_order(&mut self) {
        let gaps: Vec<(u64, u64)> = self
            .last
            .steps
            .windows(2)
            .map(|p| (p[0].0, p[1].0))
            .filter(|(one, next)| *next > one + 1)
            .collect();
        for (one, next) in gaps {
            self.violation(
                "reordered",
                format!("version {one} of the register is followed by {next}"),
            );
        }
        let mut swaps: Vec<(Micros, Micros, u64)> = self
            .acked()
            .into_iter()
            .filter_map(|(e, _)| match &e.act {
                Act::Swapped { to, .. } => Some((e.sent, e.answered, *self.stamps.get(to)?)),
                _ => None,
            })
            .collect();
        swaps.sort_unstable();
        self.check_monotonic(&swaps, "a change of the register");
    }

    /// Checks that no number is lower than any number that was known when its request was sent.
    fn check_monotonic(&mut self, numbers: &[(Micros, Micros, u64)], what: &str) {
        let mut known: Vec<(Micros, u64)> = numbers.iter().map(|(_, a, n)| (*a, *n)).collect();
        known.sort_unstable();
        let (mut highest, mut at) = (0, 0);
        let mut wrong = Vec::new();
        for (sent, _, number) in numbers {
            while at < known.len() && known[at].0 < *sent {
                highest = highest.max(known[at].1);
                at += 1;
            }
            if *number < highest {
                wrong.push(format!("{what}, {number} after {highest}"));
            }
        }
        wrong.into_iter().for_each(|what| self.violation("went backwards", what));
    }

    /// Checks that each read returns every earlier acknowledged write that survives. In
    /// asynchronous mode a leader may have lacked writes that another node's return brings back, so
    /// only the writes that this leader acknowledged are required.
    fn check_set_reads(&mut self) {
        let wanted = match self.rules.mode {
            Mode::Sync => vec![None],
            Mode::Async { .. } => self.tenures().into_iter().map(Some).collect(),
        };
        wanted.into_iter().for_each(|tenure| self.reads_within(tenure));
    }

    /// Returns every leadership period with the times of its first and last acknowledged write.
    fn tenures(&self) -> Vec<Tenure> {
        let mut tenures: BTreeMap<(u32, usize), (Micros, Micros)> = BTreeMap::new();
        for (entry, at) in self.acked() {
            let span = tenures.entry((at.timeline, entry.node)).or_insert((entry.answered, 0));
            *span = (span.0.min(entry.answered), span.1.max(entry.sent));
        }
        let tenure = |((timeline, node), (from, to))| Tenure { timeline, node, from, to };
        tenures.into_iter().map(tenure).collect()
    }

    fn reads_within(&mut self, tenure: Option<Tenure>) {
        let wrote = |e: &&Entry| {
            tenure.is_none_or(|r| {
                r.node == e.node && e.written_at().is_some_and(|at| at.timeline == r.timeline)
            })
        };
        let read = |e: &&Entry| {
            let during = |r: Tenure| r.node == e.node && r.from < e.sent && e.answered < r.to;
            matches!(e.act, Act::ReadSet { .. }) && tenure.is_none_or(during)
        };
        let mut acknowledged: Vec<(Micros, usize, u64)> = self
            .history
            .iter()
            .filter(wrote)
            .filter_map(|e| {
                let Act::Added { seq, .. } = &e.act else { return None };
                self.survives(e).then_some((e.answered, e.client, *seq))
            })
            .collect();
        acknowledged.sort_unstable();
        let mut reads: Vec<&Entry> = self.history.iter().filter(read).collect();
        reads.sort_by_key(|e| e.sent);
        let (mut known, mut at) = (BTreeMap::<usize, u64>::new(), 0);
        let mut wrong = Vec::new();
        for read in reads {
            let Act::ReadSet { highest } = &read.act else { continue };
            while at < acknowledged.len() && acknowledged[at].0 < read.sent {
                let (_, client, seq) = acknowledged[at];
                let most = known.entry(client).or_default();
                *most = (*most).max(seq);
                at += 1;
            }
            for (client, seq) in &known {
                if highest.get(client).is_none_or(|seen| seen < seq) {
                    wrong.push(format!("{seq} of client {client} was acknowledged before: {read}"));
                }
            }
        }
        wrong
            .into_iter()
            .for_each(|what| self.violation("read missed an acknowledged write", what));
    }

    /// Checks that reads and surviving acknowledged changes agree on one order. See
    /// `check_set_reads`.
    fn check_register_reads(&mut self) {
        let wanted = match self.rules.mode {
            Mode::Sync => vec![None],
            Mode::Async { .. } => self.tenures().into_iter().map(Some).collect(),
        };
        for tenure in wanted {
            let numbers = self.versions_within(tenure);
            self.check_monotonic(&numbers, "the register was read as or set to");
        }
        let of = |e: &Entry| match &e.act {
            Act::Swapped { to, .. } => Some(*to),
            _ => None,
        };
        let acknowledged: BTreeSet<u64> = self.history.iter().filter_map(of).collect();
        let gone = |e: &&Entry| match &e.act {
            Act::ReadRegister { version, stamp } => {
                self.stamps.get(stamp) != Some(version) && !acknowledged.contains(stamp)
            }
            _ => false,
        };
        self.report.withdrawn = self.history.iter().filter(gone).count();
    }

    /// Returns the surviving versions as they were set or read, ordered by request time.
    fn versions_within(&self, tenure: Option<Tenure>) -> Vec<(Micros, Micros, u64)> {
        let during = |e: &Entry| {
            tenure.is_none_or(|r| r.node == e.node && r.from < e.sent && e.answered < r.to)
        };
        let mut numbers: Vec<(Micros, Micros, u64)> = Vec::new();
        for entry in self.history.iter().filter(|e| during(e)) {
            let (stamp, version) = match &entry.act {
                Act::Swapped { to, version, .. } => (to, version),
                Act::ReadRegister { version, stamp } => (stamp, version),
                _ => continue,
            };
            if self.stamps.get(stamp) == Some(version) {
                numbers.push((entry.sent, entry.answered, *version));
            }
        }
        numbers.sort_unstable();
        numbers
    }

    /// Records the timelines whose end is missing from the cluster's history. This is not a
    /// violation, because a leader may die between its promotion and writing its history row.
    fn find_unreported_timelines(&mut self) {
        let ends = self.last.ends.keys().copied();
        let silent = |timeline: &u32| !self.last.reported.contains(timeline);
        self.report.silent = ends.filter(silent).collect();
    }
}
