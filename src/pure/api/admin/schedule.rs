//! Parses the times of scheduled actions, which must have a UTC offset and be in the future.
use std::fmt;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use self::syntax::Parts;
use crate::api::Answer;

#[cfg(test)]
mod format_tests;
mod syntax;

/// The reason why a text is not a time. It is displayed as the continuation of an error message,
/// and is empty for an unknown format.
#[derive(Debug, PartialEq, Eq)]
pub struct Unreadable(Option<String>);

impl Unreadable {
    const FORMAT: Unreadable = Unreadable(None);

    fn because(reason: String) -> Unreadable {
        Unreadable(Some(reason))
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|reason| write!(f, "; {reason}"))
    }
}

/// A time with its UTC offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolved {
    civil: DateTime,
    offset: Offset,
    /// Whether the text gave an offset or a zone. Otherwise the offset is the local one.
    pub has_zone: bool,
}

impl Resolved {
    /// Returns the time in ISO 8601 format with its offset.
    pub fn text(&self) -> String {
        isoformat(self.civil, self.offset)
    }
}

/// Validates a schedule and returns it in ISO 8601 format with its offset.
///
/// `now_epoch_s` is the wall-clock time in seconds since the Unix epoch. `action` is `switchover`
/// or `restart`. A named zone must already have been replaced by [`resolve`].
pub fn check(text: &str, now_epoch_s: u64, action: &str) -> Result<String, Answer> {
    let unparsable = |why: Unreadable| {
        let text = format!(
            "Unable to parse scheduled timestamp. It should be in an unambiguous format, \
             e.g. ISO 8601{why}"
        );
        Answer::new(422, text)
    };
    let out_of_range = |_| unparsable(Unreadable::FORMAT);
    let now = Timestamp::from_second(now_epoch_s as i64).map_err(out_of_range)?;
    let time = resolve(text, now, &TimeZone::UTC, |_| None).map_err(unparsable)?;
    if !time.has_zone {
        let text = format!("Timezone information is mandatory for the scheduled {action}");
        return Err(Answer::new(400, text));
    }
    if time.offset.to_timestamp(time.civil).map_err(out_of_range)? < now {
        return Err(Answer::new(422, format!("Cannot schedule {action} in the past")));
    }
    Ok(time.text())
}

/// Parses a timestamp in a common human format. A time without a date is today, and a time without
/// a zone is in `local`, whose abbreviations are accepted. `named` looks up a zone by its name.
///
/// # Errors
/// Returns an error if the text has an unknown format, is ambiguous or contradicts itself.
pub fn resolve(
    text: &str,
    now: Timestamp,
    local: &TimeZone,
    named: impl Fn(&str) -> Option<TimeZone>,
) -> Result<Resolved, Unreadable> {
    let parts = syntax::parse(text, local.to_datetime(now).year())?;
    let name = parts.zone.as_deref();
    // Abbreviations are not looked up: the database's `EST` and `CET` are zones of their own.
    let zone = name.and_then(|name| match syntax::offset(name) {
        Some(offset) => Some(TimeZone::fixed(offset)),
        None => name.contains('/').then(|| named(name))?,
    });
    let abbreviation = name.filter(|_| zone.is_none());
    let zone = zone.as_ref().unwrap_or(local);
    let today = parts.offset.unwrap_or_else(|| zone.to_offset(now)).to_datetime(now).date();
    let civil = civil_time(&parts, today)?;
    let offset = match parts.offset {
        Some(offset) if name.is_none() || parts.is_zulu => offset,
        given => offset_in(zone, civil, given, abbreviation)?,
    };
    if offset.seconds() % 60 != 0 {
        return Err(Unreadable::because("the UTC offset must be in whole minutes".into()));
    }
    Ok(Resolved { civil, offset, has_zone: parts.offset.is_some() || name.is_some() })
}

fn civil_time(parts: &Parts, today: Date) -> Result<DateTime, Unreadable> {
    let reason = match (parts.date, parts.weekday) {
        (None, Some(_)) => "a weekday is not sufficient, so add the date".to_owned(),
        (Some(date), Some(weekday)) if date.weekday() != weekday => {
            format!("{date} is a {:?}, not a {weekday:?}", date.weekday())
        }
        (date, _) => return Ok(date.unwrap_or(today).to_datetime(parts.time)),
    };
    Err(Unreadable::because(reason))
}

/// Returns the offset of `zone` at this time. It must agree with the typed offset and abbreviation,
/// which also select one occurrence of a time that is repeated when daylight saving time ends.
fn offset_in(
    zone: &TimeZone,
    civil: DateTime,
    given: Option<Offset>,
    abbreviation: Option<&str>,
) -> Result<Offset, Unreadable> {
    let refused = |reason: String| Err(Unreadable::because(reason));
    let mut offsets = match zone.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Fold { before, after } => vec![before, after],
        AmbiguousOffset::Gap { .. } => {
            return refused(format!("{civil} does not exist, because the clocks are set forward"));
        }
    };
    if let Some(name) = abbreviation {
        let has_name = |at: Timestamp| zone.to_offset_info(at).abbreviation() == name;
        offsets.retain(|offset| offset.to_timestamp(civil).is_ok_and(has_name));
        if offsets.is_empty() {
            return refused(format!(
                "the time zone {name} is unknown or does not apply to this time, so use only a \
                 UTC offset such as +02:00"
            ));
        }
    }
    offsets.retain(|offset| given.is_none_or(|given| given == *offset));
    match offsets[..] {
        [offset] => Ok(offset),
        [one, other] => {
            refused(format!("{civil} occurs twice, so add the offset {one} or {other}"))
        }
        _ => refused("the UTC offset does not match the time zone, so omit one of them".into()),
    }
}

/// Formats a timestamp like Python's `isoformat`, with microseconds only if they are nonzero.
pub fn isoformat(civil: DateTime, offset: Offset) -> String {
    let micros = civil.subsec_nanosecond() / 1000;
    let seconds = civil.strftime("%Y-%m-%dT%H:%M:%S");
    let fraction = if micros == 0 { String::new() } else { format!(".{micros:06}") };
    let minutes = offset.seconds() / 60;
    let sign = if minutes < 0 { '-' } else { '+' };
    let (hours, minutes) = (minutes.abs() / 60, minutes.abs() % 60);
    format!("{seconds}{fraction}{sign}{hours:02}:{minutes:02}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_795_332_227;

    /// Spec: SD-1.
    #[test]
    fn valid_schedules_are_returned_in_isoformat() {
        let ok = |text: &str| check(text, NOW, "restart").expect("a good schedule");
        assert_eq!(ok("2030-01-01T00:00+00:00"), "2030-01-01T00:00:00+00:00");
        assert_eq!(ok("2030-01-01 10:00:00.5+01:30"), "2030-01-01T10:00:00.500000+01:30");
        assert_eq!(ok("2030-01-01T00:00:00Z"), "2030-01-01T00:00:00+00:00");
        assert_eq!(ok("2030-01-01T00:00:00-08"), "2030-01-01T00:00:00-08:00");
        assert_eq!(ok("2030-01-01 10:00 +0200"), "2030-01-01T10:00:00+02:00");
        assert_eq!(ok("2030-01-01 10:00:00 UTC"), "2030-01-01T10:00:00+00:00");
        assert_eq!(ok("2030-01-01 2:00+02:00"), "2030-01-01T02:00:00+02:00");
    }

    /// Spec: SD-1.
    #[test]
    fn time_without_date_means_today() {
        let at = |text: &str| check(text, NOW, "restart").map_err(|answer| answer.code);
        assert_eq!(at("23:30Z"), Ok("2026-11-22T23:30:00+00:00".into()));
        assert_eq!(
            at("23:30-08"),
            Ok("2026-11-21T23:30:00-08:00".into()),
            "it is still the previous day at that offset"
        );
        assert_eq!(at("8:30Z"), Ok("2026-11-22T08:30:00+00:00".into()));
        assert_eq!((at("01:00Z"), at("23:30"), at("23")), (Err(422), Err(400), Err(422)));
    }

    #[test]
    fn invalid_schedules_have_specific_errors() {
        let code = |text: &str| check(text, NOW, "switchover").expect_err("a bad schedule");
        assert_eq!(code("2030-01-01T00:00:00").code, 400);
        assert_eq!(code("2020-01-01T00:00:00Z").text, "Cannot schedule switchover in the past");
        for text in ["", "soon", "2030-13-01T00:00:00Z", "2030-01-01T25:00:00Z"] {
            assert_eq!(code(text).code, 422, "{text}");
        }
    }
}
