//! Marks lines with their syslog priority if standard error is systemd's journal (sd-daemon(3)).

/// Returns true if standard error is the journal. The variable alone proves nothing, because a
/// process whose output is redirected inherits it (systemd.exec(5)).
pub(super) fn is_stderr() -> bool {
    let (Ok(named), Ok(stat)) =
        (std::env::var("JOURNAL_STREAM"), rustix::fs::fstat(std::io::stderr()))
    else {
        return false;
    };
    named == format!("{}:{}", stat.st_dev, stat.st_ino)
}

/// Returns the prefix for the name of a level. The journal removes it and stores the priority.
pub(super) fn prefix(level: &str) -> &'static str {
    match level {
        "CRITICAL" => "<2>",
        "ERROR" => "<3>",
        "WARNING" => "<4>",
        "INFO" => "<6>",
        _ => "<7>",
    }
}

/// Writes an error directly to standard error, for use before logging starts or after it ends.
pub(crate) fn print_error(error: impl ToString) {
    let prefix = if is_stderr() { prefix("ERROR") } else { "" };
    error.to_string().lines().for_each(|line| eprintln!("{prefix}{line}"));
}
