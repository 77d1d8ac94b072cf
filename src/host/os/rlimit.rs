//! Manages the open file limit and the reserved part of it (SEC-40).
use rustix::process::{Resource, getrlimit, setrlimit};

/// Highest limit that is requested.
const LIMIT_MAX: u64 = 65_536;
/// Minimum number of descriptors reserved for the Raft log, peers, external commands and PostgreSQL
/// polls. A quarter of the limit is reserved if that is more.
const RESERVED_MIN: u64 = 256;

/// Raises the soft limit toward the hard limit. On failure the limit is left unchanged.
pub fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(LIMIT_MAX).min(LIMIT_MAX);
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "could not raise the open file limit");
        }
    }
}

/// Returns the number of connections that the REST API may keep open, at most `wanted_max`.
pub fn client_connection_limit(wanted_max: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(LIMIT_MAX);
    share(limit, wanted_max)
}

/// Returns the unreserved part of the limit. This is at least an eighth of a very low limit, so
/// that the REST API always responds.
fn share(limit: u64, wanted_max: usize) -> usize {
    let left = limit.saturating_sub(RESERVED_MIN.max(limit / 4)).max(limit / 8);
    wanted_max.min(usize::try_from(left).unwrap_or(wanted_max))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SEC-40.
    #[test]
    fn reserve_is_one_quarter_and_at_least_256() {
        assert_eq!(share(65_536, 512), 512);
        assert_eq!(share(1024, 4096), 768);
        assert_eq!(share(512, 4096), 256);
        assert_eq!(share(300, 512), 44);
        assert_eq!(share(128, 512), 16);
    }
}
