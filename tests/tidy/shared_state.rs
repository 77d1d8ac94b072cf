//! Keeps the set of modules that modify the daemon's shared `LocalState` from growing.
//!
//! A value that any module may change hides who decides. New code takes arguments, keeps its state
//! in its own task, or borrows a named part, as `src/host/postgres/parts.rs` does.
use std::collections::BTreeSet;

use super::source::{Source, modules, parse};
use super::{assert_none, read};

const WRITERS: &str = "tests/tidy/seen_writers.txt";

fn modifies_seen(source: &Source) -> bool {
    let methods = ["borrow_mut", "try_borrow_mut", "replace", "replace_with", "swap", "take"];
    methods.iter().any(|method| source.names.contains(&format!("seen.{method}")))
}

#[test]
fn only_listed_modules_modify_seen() {
    let (modules, text) = (modules(), read(WRITERS));
    let writers =
        modules.iter().filter(|(path, it)| path.starts_with("host/") && modifies_seen(it));
    let writers: BTreeSet<&str> = writers.map(|(path, _)| path.as_str()).collect();
    let listed: BTreeSet<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    let added = writers.difference(&listed).map(|module| {
        format!("{module} must not modify `seen`; return the value to a module in {WRITERS}")
    });
    let stale = listed.difference(&writers).map(|it| format!("{it}: remove it from {WRITERS}"));
    assert_none(added.chain(stale));
}

#[test]
fn modification_is_distinguished_from_read() {
    let modifies = |body: &str| modifies_seen(&parse("host/a", &format!("fn f() {{ {body} }}")));
    assert!(modifies("context.seen\n.borrow_mut().serial += 1;"));
    assert!(!modifies("context.seen.borrow().serial; context.flows.borrow_mut();"));
}
