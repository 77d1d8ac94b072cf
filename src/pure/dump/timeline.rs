//! Merges the transitions, events and log lines of any number of dumps into one timeline.
//!
//! Every member has a copy of the cluster's events, and two dumps of one member overlap. The
//! timeline has each fact once. The text of a dump, `surus replay` and `surus view` all show it.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::first_failures::excerpt::{Excerpt, FIELD};
use super::recent::{LogLine, Logs, Severity, event_key};
use crate::api::events;
use crate::cluster::state::{ClusterState, Decision};
use crate::problem::Problem;
use crate::replay::history::{History, Transition};

/// The names of the two logs.
const DAEMON: &str = "surus";
const SERVER: &str = "postgresql";
/// The source of the entry for the first occurrence of an error in a lasting fault.
pub(super) const FIRST_FAILURE: &str = "first failure";
/// The sources of the entries for an election, and for the WAL that its winner lacks.
pub(super) const DECISION: &str = "arbiter decision";
pub(super) const LOSS: &str = "loss";
const ONLY_EXCERPTS: &str = "the retries of a lasting fault have displaced older transitions, \
                             except those around its first failures";
/// The interval in which the members log the same entry of the Raft log.
const SAME_ENTRY_MS: i64 = 2000;
const NO_LOGS: &str = "the dump has no logs and may lack earlier transitions, because an older \
                       version wrote it or the request had no login";
const NO_MEMBERS: &str = "the other nodes are unknown, because this node is not in a cluster yet; \
                          run `surus dump` on each host";

/// One thing that happened.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Entry {
    /// Wall-clock time in ISO 8601, simulated milliseconds, or empty if the time is unknown.
    pub at: String,
    /// The members whose journal or log has the entry. Empty for an event of the cluster.
    pub members: Vec<String>,
    /// The flow, the log, or the kind of event.
    pub source: String,
    pub text: String,
    pub details: Vec<String>,
    /// The index in [`Timeline::history`], if the entry is a transition.
    pub transition: Option<usize>,
    pub severity: Option<Severity>,
    /// The number of later occurrences that have no entry.
    #[serde(skip)]
    pub repetitions: u64,
}

/// Formats the entry as one line, followed by an indented line for each detail.
impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = if self.at.is_empty() { "(time unknown)" } else { self.at.as_str() };
        let space = if self.members.is_empty() { "" } else { " " };
        write!(f, "{at} {}{space}{}: {}", self.members.join(","), self.source, self.text)?;
        self.details.iter().try_for_each(|detail| write!(f, "\n    {detail}"))
    }
}

/// The contents of one or more files.
#[derive(Default)]
pub struct Timeline {
    /// The transitions, for a replay.
    pub history: History,
    /// The replicated state of each dump, the latest first.
    clusters: Vec<ClusterState>,
    /// Each line with its member and its log.
    lines: Vec<(String, &'static str, LogLine)>,
    /// The severity with which the members have logged each event.
    severities: BTreeMap<String, Severity>,
    /// The first failures of lasting faults, by member, time and text.
    failures: BTreeMap<[String; 3], Entry>,
    /// What each dumped member's history lacks.
    gaps: BTreeMap<String, BTreeSet<String>>,
    /// The reason why `surus dump --all` got no dump, by member.
    unreachable: BTreeMap<String, String>,
}

impl Timeline {
    /// Adds a dump, the output of `surus dump --all`, or the history of a simulated run.
    ///
    /// # Errors
    /// Returns an error with the name of a missing field.
    pub fn add(&mut self, file: &Value) -> Result<(), Problem> {
        self.history.add_file(file)?;
        for (name, error) in file["unreachable"].as_object().into_iter().flatten() {
            self.unreachable.insert(name.clone(), error.as_str().unwrap_or_default().into());
        }
        for dump in super::dumps_in(file) {
            let Some(node) = dump["node"].as_str() else { continue };
            let gaps = self.gaps.entry(node.to_owned()).or_default();
            match ClusterState::deserialize(&dump["cluster"]) {
                Ok(cluster) => self.clusters.push(cluster),
                Err(error) => _ = gaps.insert(format!("could not read the events: {error}")),
            }
            let logs = Logs::deserialize(&dump["logs"]).unwrap_or_else(|error| {
                gaps.insert(match dump["logs"].is_null() {
                    true => NO_LOGS.into(),
                    false => format!("could not read the logs: {error}"),
                });
                Logs::default()
            });
            self.severities.extend(logs.events);
            gaps.extend(logs.gaps);
            for (log, lines) in [(DAEMON, logs.surus), (SERVER, logs.postgresql)] {
                self.lines.extend(lines.into_iter().map(|line| (node.to_owned(), log, line)));
            }
            self.add_first_failures(node, &dump[FIELD])?;
        }
        self.clusters.sort_by_key(|cluster| std::cmp::Reverse(cluster.applied));
        self.lines.sort_by_cached_key(|(_, _, line)| events::time(&line.at));
        Ok(())
    }

    /// Adds the first failures of `node`, and the history around them.
    fn add_first_failures(&mut self, node: &str, field: &Value) -> Result<(), Problem> {
        let gaps = self.gaps.entry(node.to_owned()).or_default();
        let excerpts = Option::<Vec<Excerpt>>::deserialize(field).unwrap_or_else(|error| {
            gaps.insert(format!("could not read the first failures: {error}"));
            None
        });
        let transitions = self.history.transitions.len();
        for excerpt in excerpts.into_iter().flatten() {
            self.history.add_file(&excerpt.as_dump(node))?;
            let Excerpt { failure: LogLine { at, text, .. }, ended_by, surus, postgresql, .. } =
                excerpt;
            for (log, lines) in [(DAEMON, surus), (SERVER, postgresql)] {
                self.lines.extend(lines.into_iter().map(|line| (node.to_owned(), log, line)));
            }
            let key = [node.to_owned(), at.clone(), text.clone()];
            let (members, source) = (vec![node.to_owned()], FIRST_FAILURE.into());
            let new = Entry { at, members, source, text, ..Entry::default() };
            let entry = self.failures.entry(key).or_insert(new);
            if let Some(at) = ended_by {
                entry.details = vec![format!("the fault had ended by {at}")];
            }
        }
        if self.history.transitions.len() > transitions {
            gaps.insert(ONLY_EXCERPTS.into());
        }
        Ok(())
    }

    /// Returns the entries in the order of their timestamps, which come from each member's clock.
    pub fn entries(&self) -> Vec<Entry> {
        let mut entries = self.cluster_entries();
        entries.extend(self.history.transitions.iter().enumerate().map(transition));
        entries.extend(self.log_entries());
        entries.extend(self.failures.values().cloned());
        entries.sort_by_cached_key(|entry| events::time(&entry.at));
        entries
    }

    /// Returns what the timeline lacks, so that a reader does not take it for a quiet period.
    pub fn gaps(&self) -> Vec<String> {
        let members = self.clusters.iter().take(1).flat_map(|cluster| cluster.members.values());
        let absent = members.map(|it| &it.name).filter(|name| !self.gaps.contains_key(*name));
        let absent = absent.map(|name| match self.unreachable.get(name) {
            Some(error) => format!("could not get a dump from {name}: {error}"),
            None => format!("no dump of {name} is included"),
        });
        let of_members = self.gaps.iter();
        let of_members =
            of_members.flat_map(|(name, gaps)| gaps.iter().map(move |it| format!("{name}: {it}")));
        let is_unformed = self.clusters.first().is_some_and(|it| it.members.is_empty());
        absent.chain(of_members).chain(is_unformed.then(|| NO_MEMBERS.into())).collect()
    }

    /// Returns the events of the latest state, and those that only an earlier state still has.
    fn cluster_entries(&self) -> Vec<Entry> {
        let (mut seen, mut entries) = (BTreeSet::new(), Vec::new());
        for (index, cluster) in self.clusters.iter().enumerate() {
            for row in events::of_cluster(cluster) {
                let logged = self.severities.get(&event_key(&row)).copied();
                let severity = loss_severity(&row).or(logged);
                let entry = Entry { severity, ..event(cluster, &row) };
                // A later state has dated the event, or has counted the loss.
                let is_outdated = index > 0 && (entry.at.is_empty() || entry.source == LOSS);
                if !is_outdated && seen.insert((entry.at.clone(), entry.text.clone())) {
                    entries.push(entry);
                }
            }
        }
        entries
    }

    /// Returns the log lines. A line that several daemons have logged together becomes one entry.
    fn log_entries(&self) -> Vec<Entry> {
        let (mut seen, mut entries) = (BTreeSet::new(), Vec::<Entry>::new());
        // The index of the last entry without details, by its text.
        let mut latest = BTreeMap::<String, usize>::new();
        let millisecond = |at: &str| events::time(at).as_millisecond();
        for (member, log, line) in &self.lines {
            if !seen.insert((member, log, &line.at, &line.text)) {
                continue;
            }
            let text = format!("{}: {}", line.level, line.text);
            let repeated = line.repeated.iter();
            let details: Vec<String> =
                repeated.map(|(count, at)| format!("and {count} more until {at}")).collect();
            let since_ms = millisecond(&line.at) - SAME_ENTRY_MS;
            let is_shared = *log == DAEMON && !line.at.is_empty() && details.is_empty();
            let recent = latest.get(&text).map(|index| &mut entries[*index]);
            match recent.filter(|it| is_shared && millisecond(&it.at) >= since_ms) {
                Some(same) if same.source == DAEMON && !same.members.contains(member) => {
                    same.members.push(member.clone());
                    same.members.sort();
                }
                _ => {
                    if details.is_empty() {
                        latest.insert(text.clone(), entries.len());
                    }
                    entries.push(Entry {
                        at: line.at.clone(),
                        members: vec![member.clone()],
                        source: String::from(*log),
                        text,
                        details,
                        transition: None,
                        severity: line.severity(),
                        repetitions: line.repeated.as_ref().map_or(0, |(count, _)| *count),
                    });
                }
            }
        }
        entries
    }
}

fn transition((index, it): (usize, &Transition)) -> Entry {
    let from = Some(it.text("from")).filter(|from| !from.is_empty()).unwrap_or("nowhere");
    Entry {
        at: it.at.clone(),
        members: vec![it.node.clone()],
        source: it.flow.clone(),
        text: format!("{from} → {}", it.text("to")),
        details: vec![format!("because {}", it.text("cause"))],
        transition: Some(index),
        ..Entry::default()
    }
}

/// Rates a row of `GET /events` that reports a loss or the possibility of one.
fn loss_severity(row: &Value) -> Option<Severity> {
    match (row["kind"].as_str()?, row["commits"].as_u64()) {
        ("loss", Some(1..)) => Some(Severity::Error),
        ("loss" | "loss_unknown", None) => Some(Severity::Warning),
        _ => None,
    }
}

/// Converts a row of `GET /events`.
fn event(cluster: &ClusterState, row: &Value) -> Entry {
    let field = |key: &str| row[key].as_str().unwrap_or_default();
    let (at, what) = (field("at"), field("what"));
    let entry = |source: &str, text: String| Entry {
        at: at.into(),
        source: source.into(),
        text,
        ..Entry::default()
    };
    let decision = cluster.decisions.iter().find(|it| it.at == at && it.headline() == what);
    match (decision, field("kind")) {
        (Some(decision), _) => {
            let winner = decision.winner.as_deref().unwrap_or("no member");
            let text = format!("{winner} leads (epoch {}): {what}", decision.epoch);
            Entry { details: verdicts(decision), ..entry(DECISION, text) }
        }
        (None, "operator") if field("by") != "Surus" => {
            let [by, from, member, answer] = ["by", "from", "member", "answer"].map(&field);
            let text = format!("{what} by {by} from {from} on {member}: {} {answer}", row["code"]);
            entry("request", text.trim_end().to_owned())
        }
        (None, "loss" | "loss_unknown") => entry(LOSS, what.into()),
        (None, _) => entry("event", what.into()),
    }
}

fn verdicts(decision: &Decision) -> Vec<String> {
    let verdicts = decision.verdicts.iter().map(|it| {
        let inputs = if it.inputs.is_empty() { String::new() } else { format!(" ({})", it.inputs) };
        format!("{}: {}, {}{inputs}", it.member, it.outcome, it.rule)
    });
    verdicts.collect()
}
