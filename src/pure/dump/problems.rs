//! Summarizes a timeline as a short list of its distinct errors and warnings.
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use serde::Serialize;

use super::timeline::{DECISION, Entry, FIRST_FAILURE, LOSS};
use crate::api::events::time;

/// The number of problems of each severity in the list. Elections and losses are counted apart.
const LISTED_MAX: usize = 10;
/// A problem that returns after this many seconds belongs to a new incident, and is listed anew.
const INCIDENT_GAP_S: i64 = 3600;

/// The entries whose texts differ only in numbers and in the names of members. Each election
/// and each loss is a group of its own.
#[derive(Clone, Copy, Debug, Serialize)]
struct Group {
    /// The indexes of the first and the last entry.
    first: usize,
    last: usize,
    count: u64,
}

/// The latest errors and warnings, in the order in which they first occurred.
#[derive(Debug, Serialize)]
pub(crate) struct Problems {
    listed: Vec<Group>,
    omitted: usize,
}

impl Problems {
    pub(crate) fn of(entries: &[Entry]) -> Problems {
        let names: BTreeSet<&str> =
            entries.iter().flat_map(|it| &it.members).flat_map(|name| words(name)).collect();
        let second = |index: usize| time(&entries[index].at).as_second();
        let mut groups = BTreeMap::new();
        for (index, entry) in entries.iter().enumerate().filter(|(_, it)| it.severity.is_some()) {
            let new = Group { first: index, last: index, count: 0 };
            let wording: BTreeSet<&str> = words(&entry.text).collect();
            let own = is_of_failover(entry).then_some(index);
            let group = groups.entry((own, &wording - &names)).or_insert(new);
            if second(index) - second(group.last) > INCIDENT_GAP_S {
                *group = new;
            }
            group.last = index;
            group.count = group.count.saturating_add(entry.repetitions).saturating_add(1);
        }
        let (total, mut listed) = (groups.len(), Vec::from_iter(groups.into_values()));
        listed.sort_by_key(|group| Reverse(group.last));
        let mut counts = BTreeMap::new();
        listed.retain(|group| {
            let entry = &entries[group.first];
            let count = counts.entry((entry.severity, is_of_failover(entry))).or_insert(0_usize);
            *count += 1;
            *count <= LISTED_MAX
        });
        listed.sort_by_key(|group| group.first);
        Problems { omitted: total - listed.len(), listed }
    }
}

fn is_of_failover(entry: &Entry) -> bool {
    [DECISION, LOSS].contains(&entry.source.as_str())
}

/// Returns the words that do not begin with a digit.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && !"/-".contains(c));
    words.filter(|word| word.starts_with(|c: char| !c.is_numeric()))
}

/// Returns the list and the first failures of lasting faults as paragraphs of text. The text is
/// empty if nothing has failed.
pub fn text(entries: &[Entry]) -> String {
    errors_and_warnings(entries) + &lasting_faults(entries)
}

fn lasting_faults(entries: &[Entry]) -> String {
    let failures = entries.iter().filter(|entry| entry.source == FIRST_FAILURE);
    let lines: String = failures.map(|entry| format!("  {entry}\n")).collect();
    if lines.is_empty() { lines } else { format!("Lasting faults\n{lines}\n") }
}

fn errors_and_warnings(entries: &[Entry]) -> String {
    let Problems { listed, omitted } = Problems::of(entries);
    if listed.is_empty() {
        return String::new();
    }
    let mut text = String::from("Errors and warnings\n");
    for Group { first, count, .. } in listed {
        let times = if count > 1 { format!(" (first of {count})") } else { String::new() };
        _ = writeln!(text, "  {}{times}", Entry { details: Vec::new(), ..entries[first].clone() });
    }
    if omitted > 0 {
        _ = writeln!(text, "  The timeline has {omitted} more.");
    }
    text + "\n"
}
