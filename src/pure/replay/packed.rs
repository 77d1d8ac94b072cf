//! Keeps the large fields of journal records as JSON text until they are replayed.
//!
//! These fields make up most of a dump, and a parsed value needs ten times the memory of its text.
use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// The fields that only a replay reads.
const LARGE_FIELDS: [&str; 5] = ["knowledge", "input", "run", "chart", "visit"];
/// The field that replaces the large ones. It contains them as the text of one object.
const PACKED: &str = "packed";

/// Packs the large fields of a record.
pub(super) fn pack(record: &mut Map<String, Value>) {
    let large = LARGE_FIELDS.iter().filter_map(|key| record.shift_remove_entry(*key));
    let large = Map::from_iter(large);
    if !large.is_empty() {
        let mut text = Value::Object(large).to_string();
        text.shrink_to_fit();
        record.insert(PACKED.into(), text.into());
        // A map does not release the memory of removed entries.
        *record = std::mem::take(record).into_iter().collect();
    }
}

/// Returns a record with all its fields, whether or not it is packed.
pub(super) fn unpack(record: &Value) -> Cow<'_, Value> {
    let large = record[PACKED].as_str().and_then(|text| serde_json::from_str(text).ok());
    let (Some(Value::Object(mut all)), Some(small)) = (large, record.as_object()) else {
        return Cow::Borrowed(record);
    };
    let small = small.iter().filter(|(key, _)| *key != PACKED);
    all.extend(small.map(|(key, value)| (key.clone(), value.clone())));
    Cow::Owned(all.into())
}

/// A JSON value whose records are packed as soon as each one has been parsed.
pub(super) struct Packed(pub Value);

impl<'de> Deserialize<'de> for Packed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Packed, D::Error> {
        deserializer.deserialize_any(PackingVisitor).map(Packed)
    }
}

struct PackingVisitor;

impl<'de> Visitor<'de> for PackingVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Packed(item)) = seq.next_element()? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some((key, Packed(value))) = map.next_entry::<String, _>()? {
            fields.insert(key, value);
        }
        if fields.contains_key("seq") && fields.contains_key("to") {
            pack(&mut fields);
        }
        Ok(fields.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_records_are_packed_and_nothing_is_lost() {
        let other = json!({"input": [1, -2, 0.1, null, true, "\"é"], "knowledge": {}});
        let record = json!({"seq": 1, "to": "a", "knowledge": other, "input": null});
        let text = json!([other, record]).to_string();
        let Packed(file) = serde_json::from_str(&text).expect("valid JSON");
        assert_eq!(file[0], other);
        assert_eq!((file[1].get("knowledge"), &file[1]["to"]), (None, &json!("a")));
        assert_eq!(*unpack(&file[1]), record);
        assert_eq!(*unpack(&record), record);
    }
}
