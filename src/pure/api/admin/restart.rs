//! Parses the conditions in the body of `POST /restart`, and checks whether this node meets them.
use serde_json::{Map, Value, json};

use super::fields::flag;
use super::schedule;
use crate::api::Answer;
use crate::api::format::units;
use crate::api::snapshot::Snapshot;

/// The key of the postmaster start time in a schedule, which applies only to that server run.
pub const STARTED: &str = "postmaster_start_time";

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Restart {
    /// The time of the restart in ISO 8601 format, or `None` for an immediate restart.
    pub schedule: Option<String>,
    /// The role, by Patroni's name, that the server must have. `None` matches any role.
    pub role: Option<String>,
    /// The release that the server must be older than, as text and as PostgreSQL's version number.
    /// `None` matches any version.
    pub postgres_version: Option<(String, u32)>,
    /// The start timeout in ms, or `None` for the default.
    pub timeout_ms: Option<u64>,
    pub restart_pending: bool,
}

/// Parses the body's keys in their given order, and returns an error for the first invalid one.
pub fn parse(body: &Map<String, Value>, now_epoch_s: u64) -> Result<Restart, Answer> {
    let mut restart = Restart::default();
    for (key, value) in body {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match key.as_str() {
            "schedule" => {
                restart.schedule = Some(schedule::check(&text, now_epoch_s, "restart")?);
            }
            "role" => restart.role = Some(role(text)?),
            "postgres_version" => {
                let number = version(&text).ok_or_else(|| {
                    Answer::new(400, format!("Invalid PostgreSQL version format: {text}"))
                })?;
                restart.postgres_version = Some((text, number));
            }
            "timeout" => {
                let ms = units::milliseconds(&text).filter(|ms| *ms > 0).ok_or_else(|| {
                    Answer::new(400, "Timeout should be a positive number of seconds")
                })?;
                restart.timeout_ms = Some(ms as u64);
            }
            "restart_pending" => restart.restart_pending = flag(Some(value), key)? != Some(false),
            other => {
                let text = format!("Unknown filter for the scheduled restart: {other}");
                return Err(Answer::new(400, text));
            }
        }
    }
    Ok(restart)
}

fn role(text: String) -> Result<String, Answer> {
    match text.as_str() {
        "primary" | "standby_leader" | "replica" => Ok(text),
        _ => Err(Answer::new(
            400,
            "PostgreSQL role should be either primary, standby_leader, or replica",
        )),
    }
}

/// Converts `15.4` or `9.6.2` to PostgreSQL's version number. Versions have two parts from 10
/// onward, and three parts before that.
pub fn version(text: &str) -> Option<u32> {
    let digits = |part: &&str| !part.is_empty() && part.len() <= 2;
    let parts: Vec<&str> = text.split('.').collect();
    let number = |part: &&str| part.parse::<u32>().ok();
    let numbers: Vec<u32> = parts.iter().filter(|p| digits(p)).filter_map(number).collect();
    match (parts.len(), numbers.as_slice()) {
        (2, [major, minor]) if *major >= 10 => Some(major * 10_000 + minor),
        (3, [major, minor, patch]) if *major < 10 => Some(major * 10_000 + minor * 100 + patch),
        _ => None,
    }
}

/// Returns true if this node currently meets the conditions.
pub fn applies(restart: &Restart, snapshot: &Snapshot) -> bool {
    let role = snapshot.facts().map(|facts| facts.role.text()).unwrap_or_default();
    let version = snapshot.sql().map_or(0, |sql| sql.server_version);
    let pending = snapshot.facts().is_some_and(|facts| !facts.pending_restart.is_empty());
    restart.role.as_deref().is_none_or(|wanted| wanted == role)
        && restart.postgres_version.as_ref().is_none_or(|(_, wanted)| version < *wanted)
        && (!restart.restart_pending || pending)
}

/// Returns the value of `scheduled_restart` that members report: the schedule and its conditions.
pub fn scheduled(restart: &Restart) -> Option<Value> {
    let mut value = json!({"schedule": restart.schedule.as_deref()?});
    if let Some(role) = &restart.role {
        value["role"] = role.as_str().into();
    }
    if let Some((text, _)) = &restart.postgres_version {
        value["postgres_version"] = text.as_str().into();
    }
    if let Some(ms) = restart.timeout_ms {
        // Round up, because a timeout of 0 s would release the lease immediately.
        value["timeout"] = ms.div_ceil(1000).into();
    }
    if restart.restart_pending {
        value["restart_pending"] = true.into();
    }
    Some(value)
}

/// Returns a node's schedule as shown in `/patroni`, where Patroni omits the postmaster start time.
pub fn without_start_time(schedule: &Value) -> Value {
    let mut shown = schedule.clone();
    if let Some(keys) = shown.as_object_mut() {
        keys.shift_remove(STARTED);
    }
    shown
}

/// Parses the conditions of a schedule written by [`scheduled`].
pub fn of_schedule(value: &Value) -> Restart {
    let text = |key: &str| value[key].as_str().map(str::to_owned);
    Restart {
        schedule: text("schedule"),
        role: text("role"),
        postgres_version: text("postgres_version").and_then(|t| version(&t).map(|n| (t, n))),
        timeout_ms: value["timeout"].as_u64().map(|s| s * 1000),
        restart_pending: value["restart_pending"] == true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_795_332_227;

    fn refusal(body: Value) -> (u16, String) {
        let answer = parse(body.as_object().expect("an object"), NOW).expect_err("refused");
        (answer.code, answer.text)
    }

    #[test]
    fn each_invalid_key_has_specific_error() {
        let role = "PostgreSQL role should be either primary, standby_leader, or replica";
        assert_eq!(refusal(json!({"role": "master"})), (400, role.into()));
        let timeout = "Timeout should be a positive number of seconds";
        for bad in [json!(0), json!(-1), json!("soon"), json!([])] {
            assert_eq!(refusal(json!({"timeout": bad})), (400, timeout.into()));
        }
        let unknown = "Unknown filter for the scheduled restart: x";
        assert_eq!(refusal(json!({"x": 1})), (400, unknown.into()));
        assert_eq!(refusal(json!({"postgres_version": "9.6"})).0, 400);
        assert_eq!(refusal(json!({"schedule": "2020-01-01T00:00:00Z"})).0, 422);
    }

    #[test]
    fn versions_parse_to_postgres_numbers() {
        assert_eq!(version("15.4"), Some(150_004));
        assert_eq!(version("9.6.2"), Some(90_602));
        for bad in ["9.6", "15", "15.4.1", "a.b", "", "15.x", "15.", "100.1"] {
            assert_eq!(version(bad), None, "{bad}");
        }
    }

    #[test]
    fn schedule_round_trips_with_conditions() {
        let body = json!({"schedule": "2030-01-01T00:00:00+00:00", "role": "replica",
            "postgres_version": "15.99", "timeout": 30, "restart_pending": true});
        let restart = parse(body.as_object().expect("an object"), NOW).expect("good");
        assert_eq!(restart.timeout_ms, Some(30_000));
        assert_eq!(scheduled(&restart), Some(body));
        assert_eq!(of_schedule(&scheduled(&restart).expect("a schedule")), restart);
        assert_eq!(scheduled(&Restart::default()), None);
        let short = Restart { timeout_ms: Some(500), ..restart };
        assert_eq!(scheduled(&short).expect("a schedule")["timeout"], 1);
    }
}
