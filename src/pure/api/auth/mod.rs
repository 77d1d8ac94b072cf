//! Authentication, user roles and join tokens of the REST API.
pub mod admission;
pub mod basic;
pub mod recipient;
pub mod roles;
pub mod tokens;
