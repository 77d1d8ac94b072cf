//! Tests of authentication, TLS and hostile clients.
//!
//! These tests, and others below `tests/`, cover the following adversaries:
//!
//! - A client without secrets tries floods, guessing and garbage: `host/consensus/peers/`,
//!   `host/rest/` and `connection_flood`.
//! - A relay between nodes tries tampering, replay and a TLS downgrade: `host/consensus/relay.rs`.
//! - A token holder tries spent, expired, revoked and foreign tokens: `tokens` and `joining`.
//! - A node with the password impersonates an absent or removed member: `host/consensus/keys.rs`
//!   and `identity`.
//! - A node with a member's key extends a lease, and sends floods and oversized entries: `forged`
//!   and `hostile`.
//! - PostgreSQL's OS user prepares links and special files for a root daemon: `privileges` and
//!   `src/host/os/fs/tests.rs`.
//! - An unprivileged OS user reads secrets and uses the socket: `hostile` and `state_files`.
//! - An unprivileged OS user tries every way into a cluster with default settings: `strangers`.
pub(crate) mod connection_flood;
pub(crate) mod custom_ca;
pub(crate) mod foreign_input;
pub(crate) mod forged;
pub(crate) mod hostile;
pub(crate) mod identity;
pub(crate) mod postgres_tls;
pub(crate) mod rest_tls;
pub(crate) mod state_files;
pub(crate) mod strangers;
