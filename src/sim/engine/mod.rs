//! The discrete-event engine: the event queue, simulated time and randomness.
pub mod context;
pub(crate) mod dispatch;
pub mod event;
pub(crate) mod queue;
pub mod rng;
pub mod world;
