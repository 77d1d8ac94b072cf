//! Model checking: explores every history of small models built from the production decision types.
//!
//! Random simulation finds the likely failures, whereas these tests cover everything within their
//! bounds. Each model includes mutations that must violate its promise, which shows that the model
//! can detect a violation.
mod election;
mod failsafe;
mod lease;
mod log;
mod stall;
mod suspension;
mod sync;
