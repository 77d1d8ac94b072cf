//! Names every public Rust path of the releases since 0.2.0.
//!
//! The test is that this file compiles. The lists were generated from rustdoc's JSON output and
//! must not be edited: when an item moves, keep a re-export at its old path. From 0.4.0, the lists
//! also match every struct and enum exhaustively, so a new field or variant is an error. Signatures
//! and the members of traits are not checked.
#![allow(dead_code, deprecated, unreachable_patterns, unused_imports)]
use surus::pure::machine::{Flow, Input, Journal, Record};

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

/// Destructures a struct. The pattern has no `..` if a program could construct the struct.
macro_rules! structure {
    ($($segment:ident)::+ $(<$argument:ty>)?; $($pattern:tt)?) => {
        const _: fn(&$($segment)::+ $(<$argument>)?) = |$($segment)::+ $($pattern)?| ();
    };
}

/// Matches an enum without a wildcard, unless the enum is `non_exhaustive`.
macro_rules! enumeration {
    (
        $($segment:ident)::+ $(<$argument:ty>)?;
        $($variant:ident $({$($named:tt)*})? $(($($unnamed:tt)*))?,)* $(; $wildcard:pat)?
    ) => {
        const _: () = {
            use $($segment)::+ as Owner;
            fn check(value: Owner $(<$argument>)?) {
                match value {
                    $(Owner::$variant $({$($named)*})? $(($($unnamed)*))? => {})*
                    $($wildcard => {})?
                }
            }
        };
    };
}

/// Calls a generic method.
macro_rules! call {
    ($owner:ty; $($call:tt)+) => {
        const _: fn() = || {
            let _result = <$owner>::$($call)+;
        };
    };
}

struct ExampleJournal;

impl<F: Flow> Journal<F> for ExampleJournal {
    fn append(&mut self, _: Record<F>, _: Input<F>) -> std::io::Result<()> {
        any()
    }
}

/// Stands for an argument of any type.
fn any<T>() -> T {
    unreachable!("this file is only compiled")
}

#[cfg(feature = "sim")]
#[rustfmt::skip]
#[path = "golden/0.4.0/public_api.rs"]
mod release_0_4_0;
#[cfg(feature = "sim")]
#[rustfmt::skip]
#[path = "golden/0.5.0/public_api.rs"]
mod release_0_5_0;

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
