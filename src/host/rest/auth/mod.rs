//! Authenticates, rate-limits and audits REST requests.
pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod audit_file;
pub(crate) mod csrf;
pub(crate) mod lockout;
pub(crate) mod member_hosts;
pub(crate) mod rate_limit;
