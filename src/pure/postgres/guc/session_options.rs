//! The settings on which Surus's own SQL sessions and tools depend. The sessions set them
//! explicitly, so user defaults (from postgresql.conf, `ALTER SYSTEM`, `ALTER ROLE` or `ALTER
//! DATABASE`) never affect them.
//!
//! Options in the startup packet take precedence over all of those defaults, starting with the
//! first statement. Source: the PostgreSQL manual, "Setting Parameters" and the startup message's
//! `options`.

/// Settings that exist in every supported release and that any role may set.
const COMMON: &[(&str, &str)] = &[
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("default_transaction_deferrable", "off"),
    ("search_path", "pg_catalog, pg_temp"),
    ("lock_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("role", "none"),
    // Queries that run every second would be JIT-compiled every second. Also, pg_rewind's file list
    // query takes 40 ms, but a loaded leader can spend two seconds compiling it.
    ("jit", "off"),
];

/// Settings on which the format of query results depends. Only a superuser may set the last ones.
const OWN: &[(&str, &str)] = &[
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("bytea_output", "hex"),
    ("standard_conforming_strings", "on"),
    ("row_security", "off"),
    ("default_tablespace", ""),
    ("default_text_search_config", "pg_catalog.simple"),
    ("local_preload_libraries", ""),
    ("session_preload_libraries", ""),
    ("pg_stat_statements.track", "none"),
    ("client_min_messages", "warning"),
    // Otherwise results with a few hundred rows could need temporary files, which fail under a
    // limit or on a full disk.
    ("work_mem", "4MB"),
    ("temp_file_limit", "-1"),
    // Otherwise queries that run every second would wait for parallel workers each time.
    ("max_parallel_workers_per_gather", "0"),
    // Otherwise the queries run every second would flood a server that logs all statements.
    ("log_statement", "none"),
    ("log_duration", "off"),
    ("log_min_duration_statement", "-1"),
    ("log_min_duration_sample", "-1"),
    ("auto_explain.log_min_duration", "-1"),
    ("pgaudit.log", "none"),
];

/// Option that is added if the server accepts the login and then terminates the session. On a
/// standby, a login event trigger that writes terminates every session. Login event triggers and
/// this setting exist since PostgreSQL 17.
pub const NO_EVENT_TRIGGERS: &str = "-c event_triggers=off";

/// Option that is added for pg_rewind on PostgreSQL 14 and later, because pg_rewind leaves its
/// session idle while it reads the local WAL.
pub const NO_IDLE_TIMEOUT: &str = "-c idle_session_timeout=0";

/// Statement that disables the timeouts of later releases, if the server has them. It avoids
/// `pg_settings`, which takes several times as long in a new session.
pub const LATER_TIMEOUTS: &str = "SELECT pg_catalog.set_config(name, '0', false) \
    FROM (VALUES ('idle_session_timeout'), ('transaction_timeout')) AS later (name) \
    WHERE pg_catalog.current_setting(name, true) IS NOT NULL";

/// Statement timeout for the daemon's own queries, in ms.
pub const STATEMENT_MS: u32 = 2000;

/// Returns the timeout in ms for the status query, on which PostgreSQL's role and the health checks
/// depend. As in Patroni, it is half of `retry_timeout` if that exceeds the regular statement
/// timeout.
pub fn status_query_timeout_ms(retry_timeout_ms: u64) -> u32 {
    u32::try_from(retry_timeout_ms / 2).unwrap_or(u32::MAX).max(STATEMENT_MS)
}

/// Returns the `options` for the daemon's sessions. A `statement_timeout_ms` of 0 means no timeout.
pub fn session_options(statement_timeout_ms: u32) -> String {
    let timeout = statement_timeout_ms.to_string();
    text(COMMON.iter().chain(OWN).copied().chain([("statement_timeout", timeout.as_str())]))
}

/// Returns PGOPTIONS for pg_basebackup, pg_rewind and psql, which may log in as any role.
pub fn tool_options() -> String {
    text(COMMON.iter().copied().chain([("statement_timeout", "0")]))
}

fn text<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let one = |(name, value): (&str, &str)| format!("-c {name}={}", escaped(value));
    settings.map(one).collect::<Vec<_>>().join(" ")
}

/// Escapes white space and backslashes, which would end or alter an argument in `options`.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace(' ', "\\ ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: ubicloud/ubicloud#5433, CVE-2026-55769.
    #[test]
    fn session_options_override_user_defaults() {
        let own = session_options(2000);
        for expected in [
            "-c default_transaction_isolation=read\\ committed",
            "-c default_transaction_read_only=off",
            "-c search_path=pg_catalog,\\ pg_temp",
            "-c session_preload_libraries= ",
            "-c role=none",
            "-c pgaudit.log=none",
            "-c work_mem=4MB",
            "-c temp_file_limit=-1",
            "-c statement_timeout=2000",
        ] {
            assert!(format!("{own} ").contains(expected), "{expected}: {own}");
        }
    }

    /// Otherwise a busy server would be taken out of service although the operator configured a
    /// longer timeout.
    /// Spec: PR-10.
    #[test]
    fn status_query_timeout_is_half_of_retry_timeout() {
        let timeouts = [1_000, 2_000, 10_000, u64::MAX].map(status_query_timeout_ms);
        assert_eq!(timeouts, [STATEMENT_MS, STATEMENT_MS, 5_000, u32::MAX]);
    }

    /// The replication and rewind roles are not superusers, so their options must not include
    /// superuser-only settings.
    #[test]
    fn tool_options_need_no_superuser() {
        let tool = tool_options();
        assert!(tool.contains("search_path") && !tool.contains("session_preload_libraries"));
        assert!(tool.contains("-c jit=off"), "pg_rewind would wait for JIT compilation");
    }
}
