//! Converts the inputs in the journal records of earlier releases.
use serde_json::Value;

use crate::node::situation::LeaderTimeline;

/// The journal stores a leader under repair as timeline 0, which PostgreSQL never uses.
impl From<u32> for LeaderTimeline {
    fn from(stored: u32) -> LeaderTimeline {
        if stored == 0 { LeaderTimeline::UnderRepair } else { LeaderTimeline::Known(stored) }
    }
}

impl From<LeaderTimeline> for u32 {
    fn from(timeline: LeaderTimeline) -> u32 {
        timeline.known().unwrap_or(0)
    }
}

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
    fn leader_under_repair_is_stored_as_zero() {
        let both = [LeaderTimeline::UnderRepair, LeaderTimeline::Known(3)];
        assert_eq!(json!(both), json!([0, 3]));
        assert_eq!(serde_json::from_str("[0, 3]").ok(), Some(both));
    }

    #[test]
    fn delay_gets_its_own_name() {
        let elapsed = |delay| json!({"Elapsed": {"visit": 4, "delay": delay}});
        let record = json!({"cause": "after leader_delay", "input": elapsed("stand_by_delay")});
        assert_eq!(input_of(&record), Some(elapsed("leader_delay")));
    }
}
