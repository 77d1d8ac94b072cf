//! Lists the Patroni keys that Surus accepts but does not use, each with the behavior of Surus.

/// Rows of section, keys and the behavior of Surus.
const UNUSED_KEYS: &[(&str, &str, &str)] = &[
    ("", "thread_pool_size thread_stack_size", "threads are sized automatically"),
    ("log", "traceback_level", "errors are logged without tracebacks"),
    ("log", "max_queue_size", "up to 1000 lines are queued while the log cannot be written"),
    ("log", "loggers", "`log.level` applies to all modules"),
    ("log", "deduplicate_heartbeat_logs", "the HA loop status is logged only when it changes"),
    (
        "restapi",
        "thread_pool_size request_queue_size",
        "connections are limited per client address",
    ),
    ("restapi", "handshake_timeout request_timeout", "the REST API has fixed time limits"),
    ("postgresql", "pg_hosts", "pg_hosts.conf is not generated, so maintain that file yourself"),
    (
        "raft",
        "min_timeout max_timeout connection_timeout append_entries_period connection_retry_time \
         leader_fallback_timeout",
        "all consensus timeouts are derived from `ttl`",
    ),
    (
        "postgresql",
        "use_unix_socket_repl",
        "Surus does not query the local server over a replication connection",
    ),
];

/// The warning for `consul.register_service`, which explains how to replace it.
pub const REGISTERS_SERVICE: &str = "has no effect in Surus, so clients can no longer resolve primary.SCOPE.service.consul; \
     register the service with each node's Consul agent yourself, with a health check on GET \
     /primary (and a second service with GET /replica)";

/// The error for Citus settings. If they were ignored, the coordinator would keep sending queries
/// to the former primary of a worker after a failover.
pub(super) const CITUS: &str =
    "Citus is not supported; remove this setting, or manage this cluster with Patroni";

/// Returns the keys of a section that have no effect.
pub fn keys(section: &str) -> impl Iterator<Item = &'static str> {
    let rows = UNUSED_KEYS.iter().filter(move |(at, ..)| *at == section);
    rows.flat_map(|(_, keys, _)| keys.split_whitespace())
}

/// Returns the warning for an unused key.
pub fn warning(section: &str, key: &str) -> String {
    let names = |keys: &str| keys.split_whitespace().any(|name| name == key);
    let row = UNUSED_KEYS.iter().find(|(at, keys, _)| *at == section && names(keys));
    let instead = row.map_or("the key is not read", |(.., instead)| instead);
    format!("is a Patroni setting and has no effect in Surus: {instead}; it can be removed")
}
