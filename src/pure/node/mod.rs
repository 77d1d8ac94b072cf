//! The pure model of a node: the situation its flows receive, and the status it reports to peers.
pub mod archive_bypass;
pub mod assess;
pub mod catch_up;
pub mod lease_in_pause;
pub mod outdated_state;
pub mod paused_replay;
pub mod promotion_restarts;
pub mod recovery_timeline;
pub mod repair;
pub mod requests;
pub mod running_flows;
pub mod situation;
pub mod slots;
pub mod status;
pub mod torn_record;
pub mod wipe_check;
