//! Tests of `surus ctl restore` and `surus ctl upgrade postgresql`.
mod backups;
mod drops;
pub(crate) mod fixture;
mod histories;
mod isolation;
pub(crate) mod layout;
mod lost_commits;
mod restore;
pub(crate) mod upgrade;
