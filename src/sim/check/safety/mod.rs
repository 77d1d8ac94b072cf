//! Safety properties: conditions that must hold at every instant.
pub mod durability;
pub mod failsafe_promise;
pub mod health_checks;
pub mod last_copy;
pub mod leader_completeness;
pub mod logical_continuity;
pub mod pause;
pub mod second_primary;
pub mod single_bootstrap;
pub mod single_writer;
pub mod slot_retention;
pub mod state_agreement;
pub mod strict_sync;
pub mod switchover;
pub mod unique_timeline;
pub mod watchdog_reset;
pub mod write_ahead;
