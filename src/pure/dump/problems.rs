//! Summarizes a timeline as a short list of its distinct errors and warnings.
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;

use serde::Serialize;

use super::timeline::Entry;

/// The number of problems of each severity in the list.
const LISTED_MAX: usize = 10;

/// The entries whose texts differ only in their numbers, such as an attempt or a PID.
#[derive(Debug, Serialize)]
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
        let mut groups = BTreeMap::new();
        for (index, entry) in entries.iter().enumerate().filter(|(_, it)| it.severity.is_some()) {
            let new = Group { first: index, last: index, count: 0 };
            let group = groups.entry(wording(&entry.text)).or_insert(new);
            group.last = index;
            group.count = group.count.saturating_add(entry.repetitions).saturating_add(1);
        }
        let (total, mut listed) = (groups.len(), Vec::from_iter(groups.into_values()));
        listed.sort_by_key(|group| Reverse(group.last));
        let mut counts = BTreeMap::new();
        listed.retain(|group| {
            let count = counts.entry(entries[group.first].severity).or_insert(0_usize);
            *count += 1;
            *count <= LISTED_MAX
        });
        listed.sort_by_key(|group| group.first);
        Problems { omitted: total - listed.len(), listed }
    }
}

/// Returns the words that do not begin with a digit. A name such as `pg1` remains.
fn wording(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && !"/-".contains(c));
    words.filter(|word| word.starts_with(|c: char| !c.is_numeric())).collect()
}

/// Returns the list as a paragraph of text, which is empty if nothing has failed.
pub fn text(entries: &[Entry]) -> String {
    let Problems { listed, omitted } = Problems::of(entries);
    if listed.is_empty() {
        return String::new();
    }
    let mut text = String::from("Errors and warnings\n");
    for Group { first, count, .. } in listed {
        let times = if count > 1 { format!(" ({count} times)") } else { String::new() };
        _ = writeln!(text, "  {}{times}", Entry { details: Vec::new(), ..entries[first].clone() });
    }
    if omitted > 0 {
        _ = writeln!(text, "  The timeline has {omitted} more.");
    }
    text + "\n"
}
