//! Resolves the named time zone of a scheduled time, which needs this host's time zone database.
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::{Map, Value};

use surus_pure::api::admin::schedule;

/// Replaces the time at `key` with its ISO 8601 form if it has a zone that this host knows. Any
/// other value is left for the validation of the request.
pub(super) fn resolve(body: &mut Map<String, Value>, key: &str) {
    let Some(Value::String(text)) = body.get_mut(key) else { return };
    let named = |name: &str| TimeZone::get(name).ok();
    let resolved = schedule::resolve(text, Timestamp::now(), &TimeZone::system(), named);
    if let Some(time) = resolved.ok().filter(|time| time.has_zone) {
        *text = time.text();
    }
}
