//! Computes and checks PostgreSQL's configuration parameters (GUCs).
pub mod entries;
pub mod fallback;
pub mod inherited;
pub mod managed;
pub mod overrides;
pub mod recovery;
pub mod recovery_target;
pub mod restore_guard;
pub mod session_options;
pub mod settings;
pub mod startup_checks;
pub mod sync_standby_names;
