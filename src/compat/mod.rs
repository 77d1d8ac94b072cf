//! Keeps the Rust paths of earlier releases compiling. Nothing in Surus uses the old names.
//!
//! `build.rs` generates this module from `paths.tsv` and the baseline. The other files contain
//! forwarders. Each is compiled as part of the crate that defines the types.
#![allow(ambiguous_glob_reexports, deprecated, hidden_glob_reexports, unused_imports)]

include!(concat!(env!("OUT_DIR"), "/paths.rs"));

mod root_methods;
