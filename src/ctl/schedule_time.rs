//! Parses the time that an operator gives for a scheduled change: `now` or a timestamp. A timestamp
//! without an offset is in local time.
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ZonedDateTime};

use super::{Outcome, prompt};
use surus_pure::api::admin::schedule::resolve;

/// Returns the time as ISO 8601 with an offset, prompting if it is missing. `None` means now.
pub fn given_or_prompted(
    given: Option<&str>,
    action: &str,
    force: bool,
) -> Outcome<Option<String>> {
    let text = match given {
        Some(text) => text.to_owned(),
        None if force => return Ok(None),
        None => {
            let hour = ZonedDateTime::now().checked_add(SignedDuration::from_hours(1));
            let example = hour.map(|at| at.strftime("%Y-%m-%dT%H:%M").to_string());
            let example = example.unwrap_or_default();
            let question = format!("When should the {action} take place (e.g. {example} ) ");
            prompt::ask(&question, Some("now"))?
        }
    };
    parse(&text, &TimeZone::system(), Timestamp::now())
}

fn parse(text: &str, zone: &TimeZone, now: Timestamp) -> Outcome<Option<String>> {
    // Scripts may pass an empty variable.
    if text.is_empty() || text.trim() == "now" {
        return Ok(None);
    }
    let time = resolve(text, now, zone, |name| TimeZone::get(name).ok()).map_err(|why| {
        format!(
            "Unable to parse scheduled timestamp ({text}). It should be in an unambiguous format \
             (e.g. ISO 8601){why}"
        )
    })?;
    // The members reject a time in the past. patronictl prints their rejection and exits with 0.
    Ok(Some(time.text()))
}

#[cfg(test)]
mod tests {
    use jiff::tz::Offset;

    use super::*;

    /// Parses `text` at noon on 2026-12-22 in UTC+2.
    fn at(text: &str) -> Outcome<Option<String>> {
        let now = "2026-12-22T12:00:00+02:00".parse().expect("a time");
        parse(text, &TimeZone::fixed(Offset::constant(2)), now)
    }

    /// Spec: SD-1.
    #[test]
    fn time_without_date_means_today() {
        assert_eq!(at("23:30"), Ok(Some("2026-12-22T23:30:00+02:00".into())));
        assert_eq!(at("11:59"), Ok(Some("2026-12-22T11:59:00+02:00".into())));
    }

    /// Scripts search the output for the exact time that they passed.
    /// Spec: SD-1.
    #[test]
    fn microseconds_are_preserved() {
        let given = "2230-01-01T10:00:00.123456+00:00";
        assert_eq!(at(given), Ok(Some(given.into())));
    }

    #[test]
    fn time_without_offset_is_local() {
        assert_eq!((at("now"), at("")), (Ok(None), Ok(None)));
        assert_eq!(at("2230-01-01T10:00"), Ok(Some("2230-01-01T10:00:00+02:00".into())));
        assert_eq!(at("2230-01-01T10:00-01"), Ok(Some("2230-01-01T10:00:00-01:00".into())));
    }

    #[test]
    fn invalid_time_is_rejected_but_past_time_is_not() {
        assert!(at("soon").is_err());
        assert_eq!(at("2000-01-01T10:00Z"), Ok(Some("2000-01-01T10:00:00+00:00".into())));
    }
}
