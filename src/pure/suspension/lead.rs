//! Computes the lead: the time by which the guard's deadline precedes the lease's margin (P1).
//!
//! The guard shares the CPUs with the backends that it must suspend or stop. Even at a high
//! priority, Linux may first run every active backend for one timer tick, and it may do so again
//! when the guard has used up its own time slice. Any session can become active at any time, so the
//! lead depends on `max_connections` and not on the current load.
use crate::cluster::Millis;
use crate::config::Dynamic;
use crate::config::value::scalar::parse_int;
use crate::consensus::lease::MARGIN_MS;

/// The time in ms by which one active session on the guard's CPU can delay it: two ticks at 250 Hz.
const SESSION_MS: Millis = 8;
/// The delay in ms that [`MARGIN_MS`] already covers.
const COVERED_MS: Millis = 400;
const DEFAULT_MAX_CONNECTIONS: u64 = 100;

/// Returns the lead in ms for a server with this many sessions that may use `cpus` CPUs.
pub fn lead_ms(sessions: u64, cpus: u64, ttl_ms: Millis) -> Millis {
    let delay_ms = sessions.saturating_mul(SESSION_MS) / cpus.max(1);
    delay_ms.saturating_sub(COVERED_MS).min(lead_ms_max(ttl_ms))
}

/// Returns the longest lead in ms. It leaves time to repeat a lost renewal, and to collect the
/// promises of `failsafe_mode`, which begins after a third of the ttl.
pub fn lead_ms_max(ttl_ms: Millis) -> Millis {
    ttl_ms.saturating_sub(MARGIN_MS) / 3
}

/// Returns the cluster's `max_connections`.
pub fn max_connections(dynamic: &Dynamic) -> u64 {
    let mut parameters = dynamic.postgresql.parameters.iter();
    let given = parameters.rfind(|(name, _)| name.eq_ignore_ascii_case("max_connections"));
    let number = given.and_then(|(_, value)| u64::try_from(parse_int(value, None)?).ok());
    number.unwrap_or(DEFAULT_MAX_CONNECTIONS)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lead_grows_with_sessions_per_cpu_up_to_a_third_of_the_lease() {
        let leads = [(100, 2), (100, 1), (2_000, 16), (2_000, 1), (u64::MAX, 0)]
            .map(|(sessions, cpus)| lead_ms(sessions, cpus, 10_000));
        assert_eq!(leads, [0, 400, 600, 3_100, 3_100]);
    }

    #[test]
    fn max_connections_is_read_as_postgresql_reads_it() {
        let read = |parameters| {
            let config = json!({ "postgresql": { "parameters": parameters } });
            max_connections(&Dynamic::from_value(Some(&config)))
        };
        let given = [json!({}), json!({"max_connections": 500}), json!({"Max_Connections": "700"})];
        assert_eq!(given.map(read), [100, 500, 700]);
    }
}
