//! Generates the test column of `tests/conformance.md` from the `Spec:` comments of the tests.
use std::collections::{BTreeMap, BTreeSet};

use super::{assert_current, read, rust_files};

const DOCUMENT: &str = "tests/conformance.md";
const SUMMARY: &str = " rules have a test.";

/// The tests of each rule, as `file::function` in backticks.
type Tests = BTreeMap<String, BTreeSet<String>>;

/// Collects comments such as `/// Spec: B-10, EX-22.`, which apply to the next function. A list
/// that ends in a comma continues on the next line.
fn tests_by_rule() -> Tests {
    let mut tests = Tests::new();
    for path in rust_files() {
        let (mut rules, mut prefix) = (Vec::new(), "/// Spec:");
        for line in read(&path).lines().map(str::trim) {
            if let Some(list) = line.strip_prefix(prefix) {
                prefix = if list.ends_with(',') { "///" } else { "/// Spec:" };
                let ids = list.trim_end_matches(['.', ',']).split(',');
                rules.extend(ids.map(|id| id.trim().to_owned()));
            } else if let Some(name) = function_name(line) {
                for rule in rules.drain(..) {
                    tests.entry(rule).or_default().insert(format!("`{path}::{name}`"));
                }
            }
        }
        assert!(rules.is_empty(), "{path}: no function follows `Spec: {}`", rules.join(", "));
    }
    tests
}

fn function_name(line: &str) -> Option<&str> {
    let line = line.trim_start_matches("pub ").trim_start_matches("async ");
    line.strip_prefix("fn ")?.split(['(', '<']).next()
}

/// Splits a table row into ID, rule, tests and remark.
fn row(line: &str) -> Option<[&str; 4]> {
    let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").collect();
    cells.try_into().ok().filter(|cells: &[&str; 4]| cells[0].contains('-'))
}

fn regenerate(document: &str, tests: &Tests) -> String {
    let ids: Vec<&str> = document.lines().filter_map(row).map(|[id, ..]| id).collect();
    let tested = ids.iter().filter(|id| tests.contains_key(**id)).count();
    let lines = document.lines().map(|line| match row(line) {
        Some([id, rule, _, remark]) => {
            let names: Vec<&str> =
                tests.get(id).into_iter().flatten().map(String::as_str).collect();
            format!("| {id} | {rule} | {} | {remark} |\n", names.join("<br>"))
        }
        None if line.ends_with(SUMMARY) => format!("{tested} of {}{SUMMARY}\n", ids.len()),
        None => format!("{line}\n"),
    });
    lines.collect()
}

#[test]
fn conformance_table_matches_spec_comments() {
    let mut tests = tests_by_rule();
    let expected = regenerate(&read(DOCUMENT), &tests);
    assert_current(DOCUMENT, &expected);
    for [id, _, names, remark] in expected.lines().filter_map(row) {
        assert!(!names.is_empty() || !remark.is_empty(), "{id} has neither a test nor a remark");
        tests.remove(id);
    }
    assert!(tests.is_empty(), "tests name rules that do not exist: {tests:?}");
}

#[test]
fn outdated_row_is_regenerated() {
    let table = "| B-1 | a rule | `old` |  |\n";
    let tests = Tests::from([("B-1".into(), BTreeSet::from(["`new`".into()]))]);
    assert_eq!(regenerate(table, &tests), "| B-1 | a rule | `new` |  |\n");
    assert_eq!(regenerate(table, &Tests::new()), "| B-1 | a rule |  |  |\n");
}
