//! Keeps the number of background tasks, and of modifications of the daemon's shared `LocalState`,
//! from rising.
//!
//! A value that any module may change hides who decides, and the simulator runs no task. New code
//! takes arguments, keeps its state in a flow, or borrows a named part, as
//! `src/host/postgres/parts.rs` does.
use super::{files_under, read};

const TASKS_MAX: usize = 29;
const MUTABLE_BORROWS_MAX: usize = 141;

/// Counts the mutable borrows of `seen` in a source file, up to its inline tests.
fn mutable_borrows(source: &str) -> usize {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or(source);
    let code: String = code.split_whitespace().collect();
    let methods = ["borrow_mut", "try_borrow_mut", "replace", "replace_with", "swap", "take"];
    methods.iter().map(|method| code.matches(&format!("seen.{method}(")).count()).sum()
}

#[test]
fn mutable_borrows_of_local_state_do_not_increase() {
    let is_test = |path: &str| path.ends_with("tests.rs") || path.ends_with("testing.rs");
    let files = files_under(&["src/host"], ".rs");
    let code = files.iter().filter(|path| !is_test(path));
    let count: usize = code.map(|path| mutable_borrows(&read(path))).sum();
    assert!(
        count <= MUTABLE_BORROWS_MAX,
        "`LocalState` is borrowed mutably in {count} places, but the limit is \
         {MUTABLE_BORROWS_MAX}; return the value to its owner instead"
    );
}

#[test]
fn scheduled_tasks_do_not_increase() {
    let count = read("src/host/daemon/tasks.rs").matches("    start::<").count();
    assert!(
        count <= TASKS_MAX,
        "there are {count} scheduled tasks, but the limit is {TASKS_MAX}; extend a flow or a task"
    );
}

#[test]
fn modification_is_distinguished_from_read_and_from_test() {
    assert_eq!(mutable_borrows("context.seen\n    .borrow_mut().serial += 1;"), 1);
    assert_eq!(mutable_borrows("context.seen.borrow().serial; context.flows.borrow_mut();"), 0);
    assert_eq!(mutable_borrows("#[cfg(test)]\nmod tests { context.seen.borrow_mut(); }"), 0);
}
