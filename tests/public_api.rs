//! Names every public Rust path of release 0.2.0 (commit f9640382).
//!
//! The test is that this file compiles. The lists were generated from rustdoc's JSON output for
//! that commit and must not be edited: when an item moves, keep a re-export at its old path.
//! Signatures and the members of traits are not checked.
#![allow(dead_code, deprecated, unreachable_patterns, unused_imports)]

/// Imports a module and its items.
macro_rules! items {
    ($($module:ident)::+; $($item:ident)*) => {
        const _: () = {
            use $($module)::+ as _;
            use $($module)::+::{$($item as _),*};
        };
    };
}

/// Refers to the inherent methods and associated constants of a type.
macro_rules! methods {
    ($owner:ty; $($method:ident)+) => {
        const _: fn() = || {
            $(let _ = <$owner>::$method;)+
        };
    };
}

/// Matches the variants of an enum.
macro_rules! variants {
    ($($segment:ident)::+ $(<$argument:ty>)?; $($variant:ident)+) => {
        const _: () = {
            use $($segment)::+ as Owner;
            fn check(value: &Owner $(<$argument>)?) -> bool {
                $(matches!(value, Owner::$variant { .. }))||+
            }
        };
    };
}

/// Borrows the public fields of a struct.
macro_rules! fields {
    ($owner:ty; $($field:ident)+) => {
        const _: fn(&$owner) = |value| {
            $(let _ = &value.$field;)+
        };
    };
}

#[rustfmt::skip]
#[path = "public_api/commands.rs"]
mod commands;
#[path = "public_api/generic_methods.rs"]
mod generic_methods;
#[rustfmt::skip]
#[path = "public_api/host.rs"]
mod host;
#[rustfmt::skip]
#[path = "public_api/pure.rs"]
mod pure;
#[rustfmt::skip]
#[path = "public_api/pure_cluster_members.rs"]
mod pure_cluster_members;
#[rustfmt::skip]
#[path = "public_api/pure_members.rs"]
mod pure_members;
#[cfg(feature = "sim")]
#[rustfmt::skip]
#[path = "public_api/sim.rs"]
mod sim;
