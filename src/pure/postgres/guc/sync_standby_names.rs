//! Formats and parses synchronous_standby_names.
use std::collections::BTreeSet;

/// Formats a priority-based standby list: `a` for a single standby, otherwise `N (a,b)`. An empty
/// set yields an empty string, which disables synchronous replication.
pub fn first_names(count: u32, names: &BTreeSet<String>) -> String {
    let list = list(names);
    match names.len() {
        0 => String::new(),
        1 => list,
        _ => format!("{} ({list})", count.max(1)),
    }
}

/// Formats a quorum-based standby list, `ANY n (a,b)`. A commit waits for any `count` standbys.
pub fn any_names(count: u32, names: &BTreeSet<String>) -> String {
    if names.is_empty() { String::new() } else { format!("ANY {} ({})", count.max(1), list(names)) }
}

fn list(names: &BTreeSet<String>) -> String {
    names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(",")
}

/// Quotes a standby name unless it is a plain identifier and not a keyword.
pub fn quoted(name: &str) -> String {
    let letter = |b: u8| b.is_ascii_alphabetic() || b == b'_';
    let plain = name.bytes().next().is_some_and(letter)
        && name.bytes().all(|b| letter(b) || b.is_ascii_digit() || b == b'$')
        && !["first", "any"].iter().any(|word| word.eq_ignore_ascii_case(name));
    if plain { name.to_string() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// Returns the standbys that every commit waits for: all listed standbys if the count equals their
/// number, and none if PostgreSQL can choose among them, as in `1 (a,b)` or `ANY 1 (a,b)`.
pub fn waited_for(setting: &str) -> BTreeSet<String> {
    let (count, names) = read(setting).unwrap_or_default();
    if count == names.len() { names.into_iter().collect() } else { BTreeSet::new() }
}

/// Returns the number of standbys that commits wait for, and the listed names. Returns `None` if
/// commits wait for no standby or the setting cannot be parsed.
pub fn read(setting: &str) -> Option<(usize, Vec<String>)> {
    if setting.is_empty() {
        return None;
    }
    // A parenthesis after a quote is part of a name.
    let parts = setting.split_once('(').filter(|(head, _)| !head.contains('"'));
    let (head, list) = parts.unwrap_or(("", setting));
    let names = names_in(list.trim_end().trim_end_matches(')'));
    let count = head.rsplit(' ').find(|word| !word.is_empty()).map_or(Ok(1), str::parse);
    Some((count.ok()?, names)).filter(|(_, names)| !names.is_empty())
}

/// Splits a comma-separated list into unquoted names.
fn names_in(list: &str) -> Vec<String> {
    let (mut names, mut inside, mut last) = (vec![String::new()], false, ' ');
    for c in list.chars() {
        match c {
            '"' if !inside && last == '"' => names.last_mut().into_iter().for_each(|n| n.push('"')),
            '"' => {}
            ',' if !inside => names.push(String::new()),
            c if inside || !c.is_whitespace() => {
                names.last_mut().into_iter().for_each(|n| n.push(c))
            }
            _ => {}
        }
        inside ^= c == '"';
        last = c;
    }
    names.retain(|name| !name.is_empty());
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(list: &[&str]) -> BTreeSet<String> {
        list.iter().map(|name| name.to_string()).collect()
    }

    /// Spec: QC-10.
    #[test]
    fn priority_list_matches_patroni_format() {
        assert_eq!(first_names(1, &names(&[])), "");
        assert_eq!(first_names(1, &names(&["a"])), "a");
        assert_eq!(first_names(2, &names(&["pg-2", "b"])), "2 (b,\"pg-2\")");
    }

    #[test]
    fn quorum_list_always_includes_count() {
        assert_eq!(any_names(1, &names(&["a"])), "ANY 1 (a)");
        assert_eq!(any_names(2, &names(&["a", "c", "b"])), "ANY 2 (a,b,c)");
    }

    #[test]
    fn waited_for_returns_required_standbys() {
        for list in [&["a"][..], &["a", "b"], &["pg-2", "x,y", "q\"q"], &["Any"], &[]] {
            let all = names(list);
            assert_eq!(waited_for(&first_names(all.len() as u32, &all)), all, "{list:?}");
        }
        for choice in ["1 (a,b)", "ANY 1 (a,b)", "FIRST 1 (a, b)", "*,a", "3 (a,b)", "x (a)"] {
            assert!(waited_for(choice).is_empty(), "{choice}");
        }
        assert_eq!(waited_for("FIRST 2 (a, \"b\")"), names(&["a", "b"]));
    }

    /// Spec: QC-10.
    #[test]
    fn keywords_and_special_names_are_quoted() {
        let cases = [("Any", "\"Any\""), ("a\"b", "\"a\"\"b\""), ("1a", "\"1a\""), ("a1$", "a1$")];
        for (name, expected) in cases {
            assert_eq!(quoted(name), expected);
        }
    }

    #[test]
    fn parenthesis_in_a_quoted_name_begins_no_list() {
        for setting in ["\"Db (x)\"", "ANY 1 (\"Db (x)\")"] {
            assert_eq!(read(setting), Some((1, vec![String::from("Db (x)")])));
        }
    }
}
