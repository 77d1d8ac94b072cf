//! Splits a typed timestamp into its date, time and zone. Every word must be used.
use std::collections::BTreeSet;
use std::sync::LazyLock;

use jiff::civil::{Date, Time, Weekday};
use jiff::fmt::strtime;
use jiff::fmt::temporal::{Pieces, PiecesOffset};
use jiff::tz::Offset;
use regex_lite::Regex;

use super::Unreadable;

/// A time of day such as `2:00`, `02:00:00.5`, `2:00 PM` or `2pm`, after a separator.
static TIME: LazyLock<Regex> = LazyLock::new(|| {
    let (minutes, half) = (r"(:\d\d?(?::\d\d?(?:[.,]\d+)?)?)", r" ?([ap])\.?m\b\.?");
    let pattern = format!(r"(?i)(?:^|[ ,T])(\d\d?)(?:{minutes}(?:{half})?|{half})");
    Regex::new(&pattern).expect("the pattern is valid")
});

/// The orders in which a date can be written. A text that fits several must mean one date in all.
const DATE_FORMATS: [&str; 9] = [
    "%Y/%m/%d", "%d/%m/%Y", "%m/%d/%Y", "%Y/%b/%d", "%d/%b/%Y", "%b/%d/%Y", "%Y/%B/%d", "%d/%B/%Y",
    "%B/%d/%Y",
];

/// The parts of a timestamp.
#[derive(Default)]
pub(super) struct Parts {
    /// The date, or `None` for today.
    pub date: Option<Date>,
    pub weekday: Option<Weekday>,
    pub time: Time,
    pub offset: Option<Offset>,
    /// Whether the offset is `Z`, which says nothing about the offset of `zone` (RFC 9557).
    pub is_zulu: bool,
    /// A zone name such as `Asia/Tokyo`, or an abbreviation such as `JST`.
    pub zone: Option<String>,
}

/// Parses `text`. A date without a year is in `this_year`.
pub(super) fn parse(text: &str, this_year: i16) -> Result<Parts, Unreadable> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let Ok(pieces) = Pieces::parse(&text) else { return parse_words(&text, this_year) };
    let annotation = text.find('[').map(|at| &text[at..]);
    Ok(Parts {
        date: Some(pieces.date()),
        weekday: None,
        time: pieces.time().unwrap_or_default(),
        offset: pieces.to_numeric_offset(),
        is_zulu: matches!(pieces.offset(), Some(PiecesOffset::Zulu)),
        zone: annotation.map(|name| name.trim_matches(['[', '!', ']']).to_owned()),
    })
}

fn parse_words(text: &str, this_year: i16) -> Result<Parts, Unreadable> {
    let (time, rest) = split_time(text).ok_or(Unreadable::FORMAT)?;
    let mut parts = Parts { time: time.unwrap_or_default(), ..Parts::default() };
    let mut date = Vec::new();
    for word in rest.split([' ', ',', '(', ')', '[', ']']).filter(|word| !word.is_empty()) {
        let is_repeated = if let Some(offset) = offset(word) {
            parts.offset.replace(offset).is_some_and(|earlier| earlier != offset)
        } else if let Some(weekday) = named(word, ["%a", "%A"]).and_then(|it| it.weekday()) {
            parts.weekday.replace(weekday).is_some()
        } else if is_zone(word) {
            parts.zone.replace(word.to_owned()).is_some()
        } else {
            date.extend((word != "at").then_some(word));
            false
        };
        if is_repeated {
            return Err(Unreadable::FORMAT);
        }
    }
    if !date.is_empty() || time.is_none() {
        parts.date = Some(parse_date(&date.join("/"), this_year)?);
    }
    Ok(parts)
}

/// Returns the time of day, if there is one, and the remaining text. Returns `None` if the time is
/// invalid.
fn split_time(text: &str) -> Option<(Option<Time>, String)> {
    let Some(found) = TIME.captures(text) else { return Some((None, text.to_owned())) };
    let (before, after) = (&text[..found.get(0)?.start()], &text[found.get(0)?.end()..]);
    if after.starts_with(|next: char| next.is_ascii_digit() || matches!(next, ':' | '.')) {
        return None;
    }
    let mut hour: u8 = found[1].parse().ok()?;
    if let Some(half) = found.get(3).or(found.get(4)) {
        let is_afternoon = half.as_str().eq_ignore_ascii_case("p");
        hour = (1..=12).contains(&hour).then_some(hour % 12 + if is_afternoon { 12 } else { 0 })?;
    }
    let clock = format!("{hour}{}", found.get(2).map_or(":0", |rest| rest.as_str()));
    let clock = clock.replace(',', ".");
    let time = ["%H:%M", "%H:%M:%S%.f"].iter().find_map(|it| Time::strptime(it, &clock).ok())?;
    Some((Some(time), format!("{before} {after}")))
}

/// Parses `+2`, `+02`, `+0200`, `+02:00` and the names of UTC.
pub(super) fn offset(word: &str) -> Option<Offset> {
    if ["UTC", "GMT", "Z"].iter().any(|name| word.eq_ignore_ascii_case(name)) {
        return Some(Offset::UTC);
    }
    let (sign, digits) = word.split_at_checked(1)?;
    let padding = if digits.find(':').unwrap_or(digits.len()) == 1 { "0" } else { "" };
    let pieces = format!("1970-01-01T00:00{sign}{padding}{digits}");
    Pieces::parse(&pieces).ok().filter(|_| matches!(sign, "+" | "-"))?.to_numeric_offset()
}

/// Parses the name of a weekday or month in one of the two formats.
fn named(word: &str, formats: [&str; 2]) -> Option<strtime::BrokenDownTime> {
    formats.iter().find_map(|format| strtime::parse(format, word.trim_end_matches('.')).ok())
}

/// Returns true for a word such as `Europe/Berlin`, `CET` or `UTC+3`.
fn is_zone(word: &str) -> bool {
    let is_name = |part: &str| part.starts_with(|first: char| first.is_ascii_uppercase());
    let letters = word.split(['+', '-']).next().unwrap_or_default();
    let is_abbreviation = (3..=5).contains(&letters.len())
        && letters.bytes().all(|letter| letter.is_ascii_uppercase())
        && named(letters, ["%b", "%B"]).is_none();
    is_abbreviation || word.contains('/') && word.split('/').all(is_name)
}

fn parse_date(text: &str, this_year: i16) -> Result<Date, Unreadable> {
    let fields = text.split(['/', '-', '.']).filter(|field| !field.is_empty());
    let mut fields: Vec<String> = fields.map(plain_field).collect();
    match fields.as_slice() {
        [digits] if digits.len() == 8 => return digits.parse().map_err(|_| Unreadable::FORMAT),
        [a, b] if [a, b].iter().any(|field| named(field, ["%b", "%B"]).is_some()) => {
            fields.push(this_year.to_string());
        }
        _ => {}
    }
    let text = fields.join("/");
    let dates = DATE_FORMATS.iter().filter_map(|format| Date::strptime(format, &text).ok());
    // A year with two digits could also be the day.
    let dates: BTreeSet<Date> = dates.filter(|date| date.year() >= 1000).collect();
    match Vec::from_iter(dates)[..] {
        [date] => Ok(date),
        [one, other] => {
            Err(Unreadable::because(format!("the date could be either {one} or {other}")))
        }
        _ => Err(Unreadable::FORMAT),
    }
}

/// Removes the suffix of an ordinal such as `1st`, and shortens `Sept` to three letters.
fn plain_field(field: &str) -> String {
    let field = field.to_ascii_lowercase();
    let number = ["st", "nd", "rd", "th"].iter().find_map(|suffix| field.strip_suffix(suffix));
    match number.filter(|number| number.parse::<u8>().is_ok()) {
        Some(number) => number.to_owned(),
        None if field == "sept" => "sep".to_owned(),
        None => field,
    }
}
