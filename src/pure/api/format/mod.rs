//! Formats and parses values as Patroni does.
pub mod python_json;
pub mod strip_output;
pub mod units;
