//! The settings that Surus's own SQL sessions and tools depend on, set by themselves: defaults that
//! users set for their sessions (in postgresql.conf, `ALTER SYSTEM`, `ALTER ROLE`,
//! `ALTER DATABASE`) never reach them.
//!
//! Options of the start-up packet go before each of those defaults, from the first statement on.
//! Source: PostgreSQL's manual, "Setting Parameters" and the start-up message's `options`.

/// Every release that Surus manages knows these, and any role may set them.
const COMMON: &[(&str, &str)] = &[
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("default_transaction_deferrable", "off"),
    ("search_path", "pg_catalog, pg_temp"),
    ("lock_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
    ("role", "none"),
    // What is asked every second would be compiled every second. And pg_rewind's question for the files of its source
    // takes 40 ms; a loaded leader compiled it for two seconds before.
    ("jit", "off"),
];

/// Settings that the form of answers depends on; only a superuser may set the last ones.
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
    // Answers of some hundred rows would need temporary files, which a limit or a full disk refuses.
    ("work_mem", "4MB"),
    ("temp_file_limit", "-1"),
    // Asked every second, they would wait for workers every second.
    ("max_parallel_workers_per_gather", "0"),
    // Asked every second, they would fill the log of a server that logs all statements.
    ("log_statement", "none"),
    ("log_duration", "off"),
    ("log_min_duration_statement", "-1"),
    ("log_min_duration_sample", "-1"),
    ("auto_explain.log_min_duration", "-1"),
    ("pgaudit.log", "none"),
];

/// Added where the server accepts the login and then refuses the session: a login event trigger that
/// writes ends every session on a standby. PostgreSQL has them, and this setting, from 17 on.
pub const NO_EVENT_TRIGGERS: &str = "-c event_triggers=off";

/// Added for pg_rewind where PostgreSQL knows it (from 14 on): it leaves its session idle while it reads the WAL here.
pub const NO_IDLE_TIMEOUT: &str = "-c idle_session_timeout=0";

/// Timeouts that only later releases know: set by a statement, where the server has them. Not by `pg_settings`, which
/// takes a new session several times as long.
pub const LATER_TIMEOUTS: &str = "SELECT pg_catalog.set_config(name, '0', false) \
    FROM (VALUES ('idle_session_timeout'), ('transaction_timeout')) AS later (name) \
    WHERE pg_catalog.current_setting(name, true) IS NOT NULL";

/// Limit in ms for a statement of the daemon's own.
pub const STATEMENT_MS: u32 = 2000;

/// The same for the question about PostgreSQL's state, on which its role and its probes depend: half of `retry_timeout`
/// where that is more, as with Patroni.
pub fn question_ms(retry_timeout_ms: u64) -> u32 {
    u32::try_from(retry_timeout_ms / 2).unwrap_or(u32::MAX).max(STATEMENT_MS)
}

/// The `options` of a session of the daemon's own; `statement_timeout_ms` 0: none.
pub fn session_options(statement_timeout_ms: u32) -> String {
    let timeout = statement_timeout_ms.to_string();
    text(COMMON.iter().chain(OWN).copied().chain([("statement_timeout", timeout.as_str())]))
}

/// PGOPTIONS of PostgreSQL's tools (pg_basebackup, pg_rewind, psql), which log in as any role.
pub fn tool_options() -> String {
    text(COMMON.iter().copied().chain([("statement_timeout", "0")]))
}

fn text<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let one = |(name, value): (&str, &str)| format!("-c {name}={}", escaped(value));
    settings.map(one).collect::<Vec<_>>().join(" ")
}

/// White space and backslashes end or change a word of `options` unless a backslash precedes them.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace(' ', "\\ ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: ubicloud/ubicloud#5433, CVE-2026-55769.
    #[test]
    fn nothing_is_left_to_the_defaults_of_users() {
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

    /// A busy server would be taken out of service although the operator gives it more time.
    /// Spec: PR-10.
    #[test]
    fn a_question_to_postgresql_may_take_half_of_retry_timeout() {
        let asks = [1_000, 2_000, 10_000, u64::MAX].map(question_ms);
        assert_eq!(asks, [STATEMENT_MS, STATEMENT_MS, 5_000, u32::MAX]);
    }

    /// The role that replicates or rewinds is no superuser: it may not be given what only one may
    /// set.
    #[test]
    fn tools_set_what_any_role_may_set() {
        let tool = tool_options();
        assert!(tool.contains("search_path") && !tool.contains("session_preload_libraries"));
        assert!(tool.contains("-c jit=off"), "pg_rewind would wait for it");
    }
}
