//! Checks that the product reads every configuration field.
//!
//! A key that is parsed but never read appears to have an effect and has none.
use std::collections::BTreeSet;

use super::source::{Modules, is_within, modules, parse};

/// Returns the public fields in `pure/config` that no other module mentions, sorted by name.
fn unread_fields(modules: &Modules) -> Vec<&str> {
    let (config, others): (Vec<_>, Vec<_>) =
        modules.iter().partition(|(module, _)| is_within(module, "pure/config"));
    let fields = config.iter().flat_map(|(_, source)| &source.public_fields);
    let unread = fields.filter(|field| !others.iter().any(|(_, it)| it.names.contains(*field)));
    unread.map(String::as_str).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Spec: CK-4.
#[test]
fn every_config_field_is_read() {
    assert_eq!(unread_fields(&modules()), [""; 0], "use or remove each unread field");
}

#[test]
fn unread_field_is_detected() {
    let files = [
        ("pure/config", "pub struct A { pub used: u8, pub idle: u8 }"),
        ("host", "fn f(a: &A) { a.used; }"),
    ];
    let modules = files.map(|(module, text)| (module.to_owned(), parse(module, text))).into();
    assert_eq!(unread_fields(&modules), ["idle"]);
}
