//! Tests `surus delta-copy`, the child process of the `delta` method, against real servers.
//!
//! Only PostgreSQL's own programs run the servers and check the copies.
mod bad_input;
mod copier;
mod crash;
mod lab;
mod layout;
mod pages;
mod trace;
mod under_load;
mod verify;
