//! Decides which checks and preparations precede a start of PostgreSQL.
pub mod archive_check;
pub mod new_data;
pub mod unlogged;
