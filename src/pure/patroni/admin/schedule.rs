//! Parses the times of scheduled actions, which must have a UTC offset and be in the future.
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

use crate::patroni::Answer;

/// Validates a schedule and returns it in ISO 8601 format with its offset.
///
/// `now_epoch_s` is the wall-clock time in seconds since the Unix epoch. `action` is `switchover`
/// or `restart`.
pub fn check(text: &str, now_epoch_s: u64, action: &str) -> Result<String, Answer> {
    let unparsable = || {
        Answer::new(
            422,
            "Unable to parse scheduled timestamp. It should be in an unambiguous format, \
             e.g. ISO 8601",
        )
    };
    let now = Timestamp::from_second(now_epoch_s as i64).map_err(|_| unparsable())?;
    let today = |offset: Option<Offset>| offset.unwrap_or(Offset::UTC).to_datetime(now).date();
    let (civil, offset) = read(text, today).ok_or_else(unparsable)?;
    let offset = offset.ok_or_else(|| {
        let text = format!("Timezone information is mandatory for the scheduled {action}");
        Answer::new(400, text)
    })?;
    let at = offset.to_timestamp(civil).map_err(|_| unparsable())?;
    if at < now {
        return Err(Answer::new(422, format!("Cannot schedule {action} in the past")));
    }
    Ok(isoformat(civil, offset))
}

/// Parses a timestamp in a common human format, and returns it with its offset, if any. A time
/// without a date is on `today`, the current date at that offset. Returns `None` for invalid text.
pub fn read(
    text: &str,
    today: impl Fn(Option<Offset>) -> Date,
) -> Option<(DateTime, Option<Offset>)> {
    let text = &padded(joined(text.trim()));
    if let Ok(pieces) = Pieces::parse(text) {
        let time = pieces.time().unwrap_or(Time::midnight());
        return Some((DateTime::from_parts(pieces.date(), time), pieces.to_numeric_offset()));
    }
    if text.find(':') != Some(2) {
        return None;
    }
    let dated = format!("1970-01-01T{text}");
    let pieces = Pieces::parse(&dated).ok()?;
    let offset = pieces.to_numeric_offset();
    Some((DateTime::from_parts(today(offset), pieces.time()?), offset))
}

/// Joins the offset to the time and converts `UTC` to an offset, because `date` prints a space
/// before the offset or a zone name.
fn joined(text: &str) -> String {
    match text.rsplit_once(' ') {
        Some((time, "UTC" | "GMT" | "Z")) => format!("{}Z", time.trim_end()),
        Some((time, offset)) if offset.starts_with(['+', '-']) => {
            format!("{}{offset}", time.trim_end())
        }
        _ => text.to_owned(),
    }
}

/// Pads the hour to two digits, as ISO 8601 requires.
fn padded(text: String) -> String {
    let hour_ends = text.find(':').unwrap_or_default();
    let hour = text[..hour_ends].rfind([' ', 'T', 't']).map_or(0, |at| at + 1);
    if hour_ends - hour == 1 { format!("{}0{}", &text[..hour], &text[hour..]) } else { text }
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
