//! Chooses the value that stays in effect when PostgreSQL rejects a configured one.
use std::collections::BTreeSet;

use super::entries::{Entry, Kind};
use super::inherited::parse_line;
use super::settings::Parameters;

/// Maximum number of edits by which a misspelled parameter name differs from the intended one.
const MISSPELLING_MAX: usize = 2;

/// Returns the settings that Surus or Patroni generated in a postgresql.conf, which follow the
/// include directive. The names are in lower case.
pub fn generated_settings(conf: &str) -> Parameters {
    let lines = conf.lines().filter_map(parse_line);
    lines.skip_while(|(name, _)| name != "include").skip(1).collect()
}

/// Returns the `previous` settings that none of the `configured` entries names any more.
pub fn removed(configured: &[Entry], previous: &Parameters) -> Parameters {
    let names = BTreeSet::from_iter(configured.iter().map(|entry| entry.name.to_ascii_lowercase()));
    let mut removed = previous.clone();
    removed.retain(|name, _| !names.contains(&name.to_ascii_lowercase()));
    removed
}

/// Returns the entry to write in place of `rejected`. `previous` has the values in effect, by their
/// names in lower case. If the name was not in effect, it may be a misspelling of a parameter that
/// has just been [`removed`].
pub fn fallback(rejected: &Entry, removed: &Parameters, previous: &Parameters) -> Option<Entry> {
    let name = rejected.name.to_lowercase();
    if let Some(text) = previous.get(&name) {
        return (*text != rejected.text).then(|| Entry { text: text.clone(), ..rejected.clone() });
    }
    let removed = removed.iter().filter(|(it, _)| it.len().abs_diff(name.len()) <= MISSPELLING_MAX);
    let scored = removed.map(|(other, text)| (strsim::osa_distance(&name, other), other, text));
    let (edits, name, text) = scored.min()?;
    (rejected.kind == Kind::Parameter && edits <= MISSPELLING_MAX).then(|| Entry {
        name: name.clone(),
        text: text.clone(),
        ..rejected.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::guc::entries::of_settings;

    fn kept(configured: &[(&str, &str)]) -> Option<String> {
        let conf = "jit = 'on'\ninclude 'base.conf'\n\nWork_Mem = '8MB'\nmax_wal_size = '9GB'\n";
        let entry = |(name, text): &(&str, &str)| {
            of_settings(Kind::Parameter, "", &[(String::from(*name), String::from(*text))].into())
        };
        let entries: Vec<Entry> = configured.iter().flat_map(entry).collect();
        let previous = generated_settings(conf);
        let entry = fallback(&entries[0], &removed(&entries, &previous), &previous)?;
        Some(format!("{}={}", entry.name, entry.text))
    }

    #[test]
    fn previous_value_replaces_invalid_value_or_misspelled_name() {
        assert_eq!(kept(&[("work_mem", "16mb")]).as_deref(), Some("work_mem=8MB"));
        assert_eq!(kept(&[("work_mme", "16MB")]).as_deref(), Some("work_mem=8MB"));
        assert_eq!(kept(&[("work_mme", "16MB"), ("work_mem", "1MB")]), None);
        assert_eq!(kept(&[("work_mem", "8MB")]), None, "the previous value is invalid, too");
        assert_eq!(kept(&[("jit", "maybe")]), None, "a default yields to the included file");
    }
}
