//! Support for unit tests that have prerequisites, read the files of earlier releases, or run a
//! part of the test in a child process.
use std::path::{Path, PathBuf};

#[path = "../../tests/common/prerequisite.rs"]
pub(crate) mod prerequisite;

/// Returns the path of a file in `tests/golden/`, which an earlier release wrote.
pub(crate) fn golden(path: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden")).join(path)
}

/// Returns test binary arguments that run only `name`, even if it is ignored. `module` is the
/// caller's `module_path!()`.
pub(crate) fn only_test(module: &str, name: &str) -> [String; 3] {
    let (_crate_name, module) = module.split_once("::").expect("the test is in a module");
    [format!("{module}::{name}"), "--exact".into(), "--include-ignored".into()]
}
