//! A node as a value: the situation that its flows are given, and the status that it shows to
//! others.
pub mod assess;
pub mod clearing;
pub mod known;
pub mod requests;
pub mod situation;
pub mod slots;
pub mod status;
pub mod torn_record;
