//! Tests `surus delta-copy`, the child process of the `delta` method, against real servers.
//!
//! Only PostgreSQL's own programs run the servers and check the copies. The servers have the first
//! version on `PATH`. A copy must become consistent with its own WAL. It then catches up, is
//! promoted, and must pass a comparison of table hashes, `amcheck`, `pg_check_visible`,
//! `pg_check_frozen` and, if it has checksums, `pg_checksums`.
mod bad_input;
mod copier;
mod crash;
mod lab;
mod layout;
mod pages;
mod trace;
mod under_load;
mod verify;
