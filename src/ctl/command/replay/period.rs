//! Limits the timeline of `surus replay` to the period of `--since` and `--until`.
use jiff::Timestamp;
use jiff::tz::TimeZone;

use surus_pure::api::admin::schedule::resolve;
use surus_pure::api::format::units::milliseconds;
use surus_pure::dump::timeline::Entry;
use surus_pure::problem::{Problem, problem};

/// Removes the entries outside the period. An entry whose time is unknown remains.
///
/// # Errors
/// Returns an error if a bound is not a time, or if the period has no entry.
pub(super) fn retain(
    entries: &mut Vec<Entry>,
    since: Option<&str>,
    until: Option<&str>,
) -> Result<(), Problem> {
    if since.or(until).is_none() {
        return Ok(());
    }
    let times = || entries.iter().filter_map(|entry| Some((micros(&entry.at)?, &entry.at)));
    let (Some((_, first)), Some((_, last))) = (times().min(), times().max()) else {
        return Err("the timeline has no times".into());
    };
    let start = since.map_or(Ok(i64::MIN), |text| bound("--since", text, last))?;
    let end = until.map_or(Ok(i64::MAX), |text| bound("--until", text, last))?;
    let period = start..=end;
    if !times().any(|(at, _)| period.contains(&at)) {
        return Err(problem!("the period has no entries; the timeline is from {first} to {last}"));
    }
    entries.retain(|entry| micros(&entry.at).is_none_or(|at| period.contains(&at)));
    Ok(())
}

/// Parses the time of an entry, which is in ISO 8601 or in simulated milliseconds.
fn micros(at: &str) -> Option<i64> {
    match at.parse::<i64>() {
        Ok(ms) => ms.checked_mul(1000),
        Err(_) => at.parse().ok().map(Timestamp::as_microsecond),
    }
}

/// Returns the time in microseconds that `text` means in a timeline whose last entry is at `last`.
fn bound(option: &str, text: &str, last: &str) -> Result<i64, Problem> {
    let ms = milliseconds(text).filter(|ms| *ms >= 0 && text.ends_with(char::is_alphabetic));
    let duration = ms.map(|ms| ms.saturating_mul(1000));
    let is_simulated = last.parse::<i64>().is_ok();
    let Some(last) = last.parse::<Timestamp>().ok().filter(|_| !is_simulated) else {
        return duration
            .ok_or_else(|| problem!("{option} {text:?} is not a simulated time, such as 35s"));
    };
    if let Some(duration) = duration {
        return Ok(last.as_microsecond().saturating_sub(duration));
    }
    let invalid = |why: String| {
        problem!("could not read {option} {text:?}{why}; use a form such as 18:30 or 10min")
    };
    let time = resolve(text, last, &TimeZone::UTC, |name| TimeZone::get(name).ok())
        .map_err(|why| invalid(why.to_string()))?;
    micros(&time.text()).ok_or_else(|| invalid(String::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the indexes of the remaining entries, or the error.
    fn kept(times: &[&str], since: Option<&str>, until: Option<&str>) -> String {
        let entry = |(index, at): (usize, &&str)| Entry {
            at: (*at).into(),
            text: index.to_string(),
            ..Entry::default()
        };
        let mut entries = Vec::from_iter(times.iter().enumerate().map(entry));
        match retain(&mut entries, since, until) {
            Ok(()) => entries.into_iter().map(|entry| entry.text).collect(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn bounds_are_times_or_count_back_from_the_last_entry() {
        let times =
            ["2026-01-04T23:00:00Z", "2026-01-05T18:30:00.5+00:00", "2026-01-05T18:40:00Z", ""];
        for (since, until, expected) in [
            (None, None, "0123"),
            (Some("18:30"), None, "123"),
            (Some("5min"), None, "23"),
            (None, Some("5min"), "013"),
            (Some("18:30"), Some("2026-01-05T18:30:00.500000+00:00"), "13"),
            (Some("2026-01-04 22:00"), Some("19:00 +01"), "03"),
        ] {
            assert_eq!(kept(&times, since, until), expected, "{since:?} {until:?}");
        }
        assert!(kept(&times, Some("soon"), None).starts_with("could not read --since \"soon\""));
        assert!(kept(&times, Some("19:00"), None).ends_with("to 2026-01-05T18:40:00Z"));
    }

    #[test]
    fn simulated_times_count_from_the_start() {
        let times = ["900", "10000", "35000"];
        assert_eq!(kept(&times, Some("1s"), Some("10s")), "1");
        assert!(kept(&times, Some("18:30"), None).contains("not a simulated time"));
    }
}
