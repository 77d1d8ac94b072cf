//! Lists the Patroni keys that Surus accepts but does not use, each with the behavior of Surus.

/// Rows of section, keys and the behavior of Surus.
const INSTEAD: &[(&str, &str, &str)] = &[
    ("", "thread_pool_size thread_stack_size", "it sizes its threads itself"),
    ("log", "traceback_level", "errors are sentences, without tracebacks"),
    ("log", "max_queue_size", "up to 1000 lines wait while the log cannot be written"),
    ("log", "loggers", "`log.level` counts for all modules"),
    ("log", "deduplicate_heartbeat_logs", "the sentence of a cycle is logged when it changes"),
    ("restapi", "thread_pool_size request_queue_size", "connections are limited by address"),
    (
        "raft",
        "min_timeout max_timeout connection_timeout append_entries_period connection_retry_time \
         leader_fallback_timeout",
        "all times of consensus follow from `ttl`",
    ),
    (
        "postgresql",
        "use_unix_socket_repl",
        "its own server is asked nothing over a replication connection",
    ),
];

/// The warning for `consul.register_service`, which explains how to replace it.
pub const REGISTERS_SERVICE: &str = "has no effect in Surus, and clients that look for primary.SCOPE.service.consul find \
    nobody any more: register the service with each node's Consul agent yourself, with a check of GET /primary (and a \
    second one, with GET /replica)";

/// Returns the keys of a section that have no effect.
pub fn keys(section: &str) -> impl Iterator<Item = &'static str> {
    let rows = INSTEAD.iter().filter(move |(at, ..)| *at == section);
    rows.flat_map(|(_, keys, _)| keys.split_whitespace())
}

/// Returns the warning for an unused key.
pub fn told(section: &str, key: &str) -> String {
    let names = |keys: &str| keys.split_whitespace().any(|name| name == key);
    let row = INSTEAD.iter().find(|(at, keys, _)| *at == section && names(keys));
    let instead = row.map_or("nothing reads it", |(.., instead)| instead);
    format!("is Patroni's and has no effect in Surus: {instead}; it may stay or go")
}
