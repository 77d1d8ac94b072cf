//! Tests of `surus ctl restore` and `surus ctl upgrade postgresql`.
mod fixture;
mod restore;
mod upgrade;
