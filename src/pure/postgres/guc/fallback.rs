//! Chooses the value that stays in effect when PostgreSQL rejects a configured one.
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

/// Returns the entry to write in place of `rejected`, one of the `configured` entries. `previous`
/// has the values in effect, by their names in lower case. If the name was not in effect, it may be
/// a misspelling of a parameter that has just disappeared from the configuration.
pub fn fallback(rejected: &Entry, configured: &[Entry], previous: &Parameters) -> Option<Entry> {
    let name = rejected.name.to_lowercase();
    if let Some(text) = previous.get(&name) {
        return (*text != rejected.text).then(|| Entry { text: text.clone(), ..rejected.clone() });
    }
    let is_configured =
        |name: &str| configured.iter().any(|entry| entry.name.eq_ignore_ascii_case(name));
    let removed = previous.iter().filter(|(other, _)| !is_configured(other));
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
        let entry = fallback(&entries[0], &entries, &generated_settings(conf))?;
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
