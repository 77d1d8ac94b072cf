//! Findings about a running server whose clients cannot connect or write.
use super::{Finding, Severity, critical, warning};

/// The age at which transaction IDs and multixact IDs wrap around.
const WRAPAROUND_AGE: i64 = (1 << 31) - 1;
/// The distance from the wraparound at which the latest PostgreSQL begins to warn.
const WARNING_MARGIN: i64 = 100_000_000;

/// Returns the finding for a server that has no connection slot for ordinary roles.
pub fn no_connections(detail: &str, is_leader: bool) -> Finding {
    let text = format!("clients cannot connect, because max_connections is exhausted: {detail}");
    let remedy = "find out what the sessions wait for in pg_stat_activity, and close those that \
                  are not needed, in the application or with `kill PID` (never `kill -9`); for \
                  more clients, use a connection pooler or raise max_connections";
    let severity = if is_leader { Severity::Critical } else { Severity::Warning };
    Finding::new(severity, "too_many_clients", text, remedy)
}

/// Reports a primary that refuses new transaction IDs or multixact IDs, or soon will. `ages` are
/// the greatest ages of `datfrozenxid` and `datminmxid`, and `version` is `server_version_num`.
pub fn wraparound(database: &str, ages: [i64; 2], version: i64) -> Option<Finding> {
    // PostgreSQL stops at these distances from the wraparound.
    let margins = if version < 140_000 { [1_000_000, 100] } else { [3_000_000; 2] };
    let at = usize::from(ages[1] + margins[1] > ages[0] + margins[0]);
    let (kind, column) = [("transaction", "datfrozenxid"), ("multixact", "datminmxid")][at];
    let cause = format!("{column} of database {database} has the age {}", ages[at]);
    let remedy = "end old transactions, including prepared ones, and drop replication slots with \
                  an old xmin; then run VACUUM as a superuser in every database (`vacuumdb \
                  --all`), without FULL or ANALYZE; a restart or a failover does not help";
    let left = WRAPAROUND_AGE - ages[at] - margins[at];
    if left <= 0 {
        let text = format!("writes fail at the wraparound limit of {kind} IDs: {cause}");
        return Some(critical("wraparound", text, remedy));
    }
    let text = format!("{left} {kind} IDs remain until the wraparound limit stops writes: {cause}");
    (WRAPAROUND_AGE - ages[at] <= WARNING_MARGIN).then(|| warning("wraparound", text, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraparound_is_critical_at_the_limit_of_each_version() {
        let rated = |ages, version| wraparound("d", ages, version).map(|it| it.severity);
        let limit = WRAPAROUND_AGE - 3_000_000;
        assert_eq!(rated([2_000_000_000, 0], 180_000), None);
        assert_eq!(rated([limit - 1, 0], 180_000), Some(Severity::Warning));
        assert_eq!(rated([limit, 0], 180_000), Some(Severity::Critical));
        assert_eq!(rated([0, limit], 180_000), Some(Severity::Critical));
        assert_eq!(rated([limit, 0], 130_000), Some(Severity::Warning));
    }
}
