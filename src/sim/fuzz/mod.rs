//! The fuzz targets, which a property test also runs on the stable toolchain.
//!
//! Each target accepts any bytes and either returns or panics with the violated property. A small
//! wrapper in `fuzz/fuzz_targets/` calls it under libFuzzer, and `scripts/fuzz` runs all targets.
//! Targets for parsers that only the host uses are in `surus_host::fuzz`. Inputs that have exposed
//! a bug are kept in `fuzz/corpus/`.
//!
//! `fuzz/Cargo.toml` compiles this directory as a separate library, so it must not use the rest of
//! the simulator.
use std::io;

use serde::Deserialize;
use surus_pure::machine::{Flow, Input, Journal, Record};

pub mod arbitrary;
pub mod bytes;
pub mod chart;
pub mod config;
pub mod flows;
pub mod journal;
pub mod replicated;
pub mod rest;
pub mod texts;

/// A fuzz target: a function that accepts any bytes.
pub type Target = fn(&[u8]);

/// All fuzz targets for the decision code. The name also identifies the target's file and corpus.
pub static TARGETS: &[(&str, Target)] = &[
    ("chart_source", chart::source),
    ("config", config::file),
    ("dynamic_config", config::dynamic),
    ("flow_inputs", flows::inputs),
    ("journal_record", journal::record),
    ("replicated_state", replicated::state),
    ("rest_request", rest::request),
    ("server_files", texts::server_files),
    ("settings_text", texts::settings),
    ("tool_output", texts::tool_output),
];

/// An in-memory journal that stores its record as text, so that it is serialized like a real one.
pub struct Memory(pub String);

impl<F: Flow> Journal<F> for Memory {
    fn append(&mut self, record: Record<F>, input: Input<F>) -> io::Result<()> {
        self.0 = serde_json::to_string(&record)?;
        let read: Record<F> = serde_json::from_str(&self.0)?;
        assert_eq!(read, record, "a record round-trips");
        let serialized = serde_json::to_value(&input)?;
        let read = Input::<F>::deserialize(&serialized)?;
        assert_eq!(serde_json::to_value(read)?, serialized, "the record's input round-trips");
        Ok(())
    }
}

/// Converts the bytes to text, replacing invalid UTF-8.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
