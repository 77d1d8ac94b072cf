//! Support for unit tests that have prerequisites or run a part of the test in a child process.
#[path = "../../tests/common/prerequisite.rs"]
pub(crate) mod prerequisite;

/// Returns test binary arguments that run only `name`. `module` is the caller's `module_path!()`.
pub(crate) fn only_test(module: &str, name: &str) -> [String; 2] {
    let (_crate_name, module) = module.split_once("::").expect("the test is in a module");
    [format!("{module}::{name}"), String::from("--exact")]
}
