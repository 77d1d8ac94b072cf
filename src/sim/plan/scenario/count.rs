//! An expected number, written as `3` or as a range such as `{min: 1, max: 50}`.
use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub(super) enum Count {
    Exactly(u64),
    Within(Bounds),
}

/// Both bounds are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Bounds {
    #[serde(skip_serializing_if = "Option::is_none")]
    min: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max: Option<u64>,
}

impl Count {
    pub(super) fn admits(self, found: u64) -> bool {
        match self {
            Count::Exactly(wanted) => found == wanted,
            Count::Within(Bounds { min, max }) => {
                (min.unwrap_or(0)..=max.unwrap_or(u64::MAX)).contains(&found)
            }
        }
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Count::Exactly(wanted) => write!(f, "{wanted}"),
            Count::Within(Bounds { min, max: None }) => write!(f, "at least {}", min.unwrap_or(0)),
            Count::Within(Bounds { min, max: Some(max) }) => {
                write!(f, "{} to {max}", min.unwrap_or(0))
            }
        }
    }
}

// An untagged enum would replace the specific error messages with a generic one.
impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Count, D::Error> {
        deserializer.deserialize_any(CountVisitor)
    }
}

struct CountVisitor;

impl<'de> Visitor<'de> for CountVisitor {
    type Value = Count;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number, or a range such as {min: 1, max: 50}")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Count, E> {
        Ok(Count::Exactly(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Count, E> {
        let count = u64::try_from(number).map(Count::Exactly);
        count.map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Count, E> {
        text.parse().map(Count::Exactly).map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Count, A::Error> {
        match Bounds::deserialize(MapAccessDeserializer::new(map))? {
            Bounds { min: None, max: None } => Err(Error::custom("a range needs `min` or `max`")),
            Bounds { min: Some(min), max: Some(max) } if min > max => {
                Err(Error::custom("`min` is greater than `max`"))
            }
            bounds => Ok(Count::Within(bounds)),
        }
    }
}
