//! Checks the layout of the repository, and that its documents match the code.
//!
//! Rules that clippy can check are in `[workspace.lints]` and the `clippy.toml` files instead.
use std::fs;
use std::path::Path;

mod advice;
mod conformance;
mod demo;
mod dependencies;
mod fields;
mod files;
mod incidents;
mod keys;
mod layers;
mod links;
mod mutations;
#[path = "../common/prerequisite.rs"]
mod prerequisite;
mod routes;
mod service;
mod shared_state;
mod situation;
mod source;
mod tiers;
mod timeouts;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Reads a file of the repository. All paths in these tests are relative to its root.
fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Lists the files and subdirectories of `directory` in alphabetical order.
fn entries(directory: &str) -> Vec<String> {
    let entries = fs::read_dir(root().join(directory)).expect("the directory exists").flatten();
    let mut paths: Vec<String> =
        entries.map(|entry| format!("{directory}/{}", entry.file_name().display())).collect();
    paths.sort();
    paths
}

/// Lists the Rust files of the product and its tests.
fn rust_files() -> Vec<String> {
    let mut files = files_under(&["src", "statecharts", "tests"], ".rs");
    files.retain(|path| !path.starts_with("tests/golden/"));
    files
}

/// Lists the files in `directories` and their subdirectories whose names end in `suffix`.
fn files_under(directories: &[&str], suffix: &str) -> Vec<String> {
    let mut pending: Vec<String> = directories.iter().map(ToString::to_string).collect();
    let mut files = vec![];
    while let Some(path) = pending.pop() {
        if root().join(&path).is_dir() {
            pending.extend(entries(&path));
        } else if path.ends_with(suffix) {
            files.push(path);
        }
    }
    files
}

#[track_caller]
fn assert_none(errors: impl IntoIterator<Item = String>) {
    let errors: Vec<String> = errors.into_iter().collect();
    assert!(errors.is_empty(), "\n{}\n", errors.join("\n"));
}

/// Compares a generated document with the committed one, or rewrites it if `UPDATE` is set.
#[track_caller]
fn assert_current(path: &str, expected: &str) {
    if std::env::var_os("UPDATE").is_some() {
        fs::write(root().join(path), expected).expect("the document is writable");
    }
    for (old, new) in read(path).lines().zip(expected.lines()) {
        assert_eq!(old, new, "{path} is out of date; run UPDATE=1 cargo nextest run --test tidy");
    }
}
