//! Parses the titles of PostgreSQL's recovery processes. Titles are never translated.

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

/// Returns true for the title of the startup process, such as `postgres: demo: startup recovering
/// 000000010000000000000003`. The cluster_name is optional.
pub fn is_startup_process(title: &str) -> bool {
    has_type(title, "startup", &["recovering ", "waiting for ", "performing "])
}

pub fn is_checkpointer(title: &str) -> bool {
    has_type(title, "checkpointer", &["performing "])
}

/// A backend's title begins with its role and database, and the role may have the same name.
fn has_type(title: &str, name: &str, activities: &[&str]) -> bool {
    let title = title.trim_end_matches(['\0', ' ']);
    let Some((_, rest)) = title.rsplit_once(&format!(": {name}")) else { return false };
    let is_activity = |rest: &str| activities.iter().any(|it| rest.trim_start().starts_with(it));
    title.starts_with("postgres:") && (rest.is_empty() || is_activity(rest))
}
