//! Checks that the tests and scenarios named in `tests/incidents.md` exist.
use std::fs;

use super::{read, root};

/// Returns the entries in the last column of each row: tests, scenarios, or why there is no test.
fn rows(table: &str) -> Vec<Vec<&str>> {
    let rows = table.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| |"));
    let cells = rows.filter_map(|line| line.strip_suffix(" |")?.rsplit(" | ").next());
    cells.map(|cell| cell.split("<br>").map(|name| name.trim_matches('`')).collect()).collect()
}

/// Returns true if `name`, which is a file or `file::function`, exists.
fn exists(name: &str) -> bool {
    let (file, function) = name.split_once("::").unwrap_or((name, ""));
    let text = fs::read_to_string(root().join(file)).unwrap_or_default();
    text.contains(&format!("fn {function}(")) || function.is_empty() && !text.is_empty()
}

#[test]
fn every_incident_has_test_or_reason() {
    let table = read("tests/incidents.md");
    let rows = rows(&table);
    let names = rows.iter().flatten().filter(|name| !name.starts_with("no test: "));
    let missing: Vec<_> = names.filter(|name| !exists(name)).collect();
    assert!(missing.is_empty() && rows.len() > 40, "{} rows; missing: {missing:?}", rows.len());
}

#[test]
fn missing_test_is_detected() {
    assert_eq!(rows("| | What | Tests |\n|---|---|---|\n| 1 | a | `b`<br>`c` |\n"), [["b", "c"]]);
    assert!(!exists("tests/tidy/incidents.rs::gone") && !exists("tests/gone.yaml"));
    assert!(exists("tests/tidy/incidents.rs::rows") && exists("tests/incidents.md"));
}
