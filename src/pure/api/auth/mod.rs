//! Authentication, user roles and join tokens of the REST API.
pub mod basic;
pub mod roles;
pub mod tokens;
