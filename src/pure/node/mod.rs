//! A node as a value: the situation that its flows are given, and the status that it shows to
//! others.
pub mod assess;
pub mod requests;
pub mod running_flows;
pub mod situation;
pub mod slots;
pub mod status;
pub mod torn_record;
pub mod wipe_check;
