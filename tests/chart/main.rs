//! General statechart tests: validation of incomplete charts, diagrams, and the walker.
mod charts;
mod pictures;
mod walker;
