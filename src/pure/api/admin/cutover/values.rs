//! Reads the values in the body of a request.
use serde_json::{Map, Value};

use crate::api::Answer;
use crate::api::admin::fields::flag;
use crate::api::format::units;
use crate::cluster::Millis;

const DURATION_MS_MAX: Millis = 86_400_000;

pub(super) fn invalid(text: impl Into<String>) -> Answer {
    Answer::new(400, text.into() + "; nothing was changed")
}

pub(super) fn is_set(body: &Map<String, Value>, key: &str) -> Result<bool, Answer> {
    flag(body.get(key), key).map(|value| value == Some(true))
}

pub(super) fn text(body: &Map<String, Value>, key: &str) -> Result<Option<String>, Answer> {
    let is_valid = |text: &str| (1..=256).contains(&text.len()) && !text.contains(char::is_control);
    match body.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Number(number)) => Ok(Some(number.to_string())),
        Some(Value::String(text)) if is_valid(text) => Ok(Some(text.clone())),
        Some(_) => Err(invalid(format!("{key} must be one line of 1 to 256 bytes"))),
    }
}

pub(super) fn number(body: &Map<String, Value>, key: &str) -> Result<Option<u32>, Answer> {
    let parsed = |text: String| {
        let number = text.parse().ok().filter(|number| *number > 0);
        number.ok_or_else(|| invalid(format!("{key} must be a positive integer, not {text:?}")))
    };
    text(body, key)?.map(parsed).transpose()
}

pub(super) fn duration(body: &Map<String, Value>, key: &str) -> Result<Option<Millis>, Answer> {
    let parsed = |text: String| {
        let ms = units::milliseconds(&text).and_then(|ms| Millis::try_from(ms).ok());
        ms.filter(|ms| *ms <= DURATION_MS_MAX).ok_or_else(|| {
            invalid(format!("{key} must be a duration of at most one day, not {text:?}"))
        })
    };
    text(body, key)?.map(parsed).transpose()
}
