//! A journal record as shown by REST and the dump.
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// JSON that is stored as shared text, because it is rarely displayed but often copied.
#[derive(Clone, Debug, Default)]
pub struct Recorded(Option<Arc<str>>);

impl Recorded {
    pub fn of(value: &serde_json::Value) -> Recorded {
        Recorded(Some(value.to_string().into()))
    }

    fn value(&self) -> serde_json::Value {
        let text = self.0.as_deref().unwrap_or("null");
        serde_json::from_str(text).unwrap_or_default()
    }
}

impl Serialize for Recorded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Recorded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Recorded, D::Error> {
        serde_json::Value::deserialize(deserializer).map(|value| Recorded::of(&value))
    }
}
