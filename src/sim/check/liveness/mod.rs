//! Liveness properties: progress that the cluster must make after faults stop.
pub mod commit_progress;
pub(crate) mod contradictions;
pub mod flow_termination;
pub mod idle_log;
pub mod lease_grant;
pub mod lease_stability;
pub(crate) mod long_steps;
pub mod no_spurious_stop;
pub(crate) mod poolers;
pub mod quiescence;
pub mod recovery;
pub(crate) mod restore;
pub(crate) mod second_site;
pub(crate) mod silent_standby;
pub mod successor;
pub mod votes;
pub(crate) mod write_pause;
