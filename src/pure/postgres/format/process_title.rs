//! Parses the process title of PostgreSQL's startup process. Titles are never translated.

/// Returns the activity in the title of a startup process, such as `recovering 0000…` or `waiting
/// for 0000…`. Returns `None` for another process, or if the title shows no activity.
pub fn startup_activity(title: &str) -> Option<&str> {
    let (_, activity) = title.split_once("startup ")?;
    Some(activity.trim_matches(['\0', ' '])).filter(|activity| !activity.is_empty())
}

/// Returns the WAL file that a startup process with this activity is waiting for, if any.
pub fn awaited_file(activity: &str) -> Option<&str> {
    activity.strip_prefix("waiting for ")
}
