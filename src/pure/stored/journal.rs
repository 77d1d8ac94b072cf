//! Converts the inputs in the journal records of earlier releases.
use serde_json::Value;

/// Returns the input of a journal record in today's form, or `None` if it was not stored.
pub(crate) fn input_of(record: &Value) -> Option<Value> {
    let mut input = record.get("input").filter(|input| !input.is_null())?.clone();
    // Releases up to 0.10.0 stored three delays under the name of another delay. The cause always
    // has the right name.
    let named = record["cause"].as_str().and_then(|cause| cause.strip_prefix("after "));
    if let Some((delay, name)) = input.pointer_mut("/Elapsed/delay").zip(named) {
        *delay = name.into();
    }
    Some(input)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn delay_gets_its_own_name() {
        let elapsed = |delay| json!({"Elapsed": {"visit": 4, "delay": delay}});
        let record = json!({"cause": "after leader_delay", "input": elapsed("stand_by_delay")});
        assert_eq!(input_of(&record), Some(elapsed("leader_delay")));
    }
}
