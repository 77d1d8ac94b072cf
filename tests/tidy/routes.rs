//! Checks that `docs/reference/rest.md` lists exactly the routes of the REST API.
//!
//! The server selects a handler by the method and the first path segment, so a route is such a pair.
use std::collections::BTreeSet;

use surus_pure::api::auth::roles::required_role;

use super::{assert_none, read};

const DOCUMENT: &str = "docs/reference/rest.md";
const CHANGE_METHODS: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];

fn route(method: &str, path: &str) -> String {
    let segment = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    format!("{method} /{segment}")
}

/// Returns the string literals in those lines of a source file that `selects` accepts. Unit tests
/// are omitted.
fn literals(path: &str, selects: fn(&str) -> bool) -> Vec<String> {
    let source = read(path);
    let code = source.split("\n#[cfg(test)]").next().unwrap_or_default();
    let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//") && selects(line));
    let patterns = lines.map(|line| line.split(" => ").next().unwrap_or_default());
    patterns.flat_map(|line| line.split('"').skip(1).step_by(2)).map(String::from).collect()
}

fn implemented() -> BTreeSet<String> {
    let is_arm =
        |line: &str| line.trim_start_matches("Some(").starts_with('"') && line.contains("=>");
    let is_check = |line: &str| line.contains("has(\"") || line.starts_with("\"/");
    let reads = [
        literals("src/host/rest/mod.rs", is_arm),
        literals("src/host/rest/routes/read.rs", is_arm),
        literals("src/pure/api/health.rs", is_check),
    ];
    let mut routes: BTreeSet<_> = reads.iter().flatten().map(|path| route("GET", path)).collect();
    for segment in literals("src/pure/api/auth/roles.rs", |_| true) {
        let methods = CHANGE_METHODS.iter().filter(|it| required_role(it, &segment).is_some());
        routes.extend(methods.map(|method| route(method, &segment)));
    }
    routes
}

/// Returns the routes in the first column of the page's tables.
fn documented() -> BTreeSet<String> {
    let page = read(DOCUMENT);
    let cells = page.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let requests = cells.flat_map(|cell| cell.split('`').filter_map(|it| it.split_once(" /")));
    requests.map(|(method, path)| route(method, path)).collect()
}

#[test]
fn rest_reference_lists_exactly_the_implemented_routes() {
    let (implemented, documented) = (implemented(), documented());
    let missing = implemented.difference(&documented).map(|it| format!("{DOCUMENT} lacks {it}"));
    let stale = documented.difference(&implemented).map(|it| format!("{it} does not exist"));
    assert_none(missing.chain(stale));
}
