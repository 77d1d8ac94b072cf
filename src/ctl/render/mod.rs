//! Formats the output of commands as tables, trees and progress lines.
pub(crate) mod escape;
pub(crate) mod failover_steps;
mod fit;
pub(crate) mod footer;
pub(crate) mod progress;
pub(crate) mod row;
pub(crate) mod table;
pub(crate) mod terminal;
pub(crate) mod tree;
pub(crate) mod units;
