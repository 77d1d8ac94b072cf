//! The statements of the steps that end an outage.
//!
//! They call functions instead of reading views, so they lock no catalog. PostgreSQL still reads a
//! catalog to parse and plan a statement, unless the session has cached the rows. Each statement
//! must therefore be part of the [`rehearsal`].
use super::bytes;
use super::session::literal;
use super::spare::FREE_CONNECTIONS;
use surus_pure::node::standby::held_replay::Sessions;

/// Makes the following statements fail at once if a catalog is locked, without a line in the log.
pub(crate) const WITHOUT_WAITING: &str =
    "SET LOCAL lock_timeout = 1; SET LOCAL log_min_messages = fatal";

/// The monitoring query, which each kept session prepares after its login.
pub(crate) const FACTS: &str = "EXECUTE surus_facts";
pub(crate) const IN_RECOVERY: &str = "SELECT pg_is_in_recovery()";
/// Queries the timeline and the WAL position of a primary. It fails during recovery.
pub(crate) const POSITION: &str = "SELECT \
    ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int, \
    pg_current_wal_flush_lsn()";
/// Queries the timeline that a standby is streaming.
pub(crate) const RECEIVED_TIMELINE: &str = "SELECT received_tli FROM pg_stat_get_wal_receiver()";
/// Queries whether an upstream is set, and the PID of the WAL receiver.
pub(crate) const RECEIVER: &str = "SELECT current_setting('primary_conninfo') <> '', \
    (SELECT pid FROM pg_stat_get_activity(NULL) WHERE backend_type = 'walreceiver' LIMIT 1)";
/// Queries the PID and the wait event of a checkpointer that sleeps between or within checkpoints.
pub(crate) const IDLE_CHECKPOINTER: &str = "SELECT pid, wait_event \
    FROM pg_stat_get_activity(NULL) WHERE backend_type = 'checkpointer' \
    AND wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')";
/// Returns a row if replay is waiting for a client's snapshot, lock or buffer pin.
pub(crate) const REPLAY_WAIT: &str = "SELECT wait_event, wait_event_type, pid \
    FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup' AND wait_event IS NOT NULL \
    AND (wait_event LIKE 'RecoveryConflict%' OR wait_event_type IN ('Lock', 'BufferPin', 'Buffer'))";
/// Queries each walsender's PID, client name, kind and slot. Only its slot distinguishes a logical
/// walsender. A client that has not begun to stream may be a replica.
pub(crate) const WALSENDERS: &str = "SELECT pid, \
    (SELECT application_name FROM pg_stat_get_activity(sender.pid)), CASE \
    WHEN (SELECT slot_type FROM pg_get_replication_slots() \
        WHERE active_pid = pid AND slot_type = 'logical' LIMIT 1) IS NOT NULL THEN 'logical' \
    WHEN state = 'backup' THEN 'backup' \
    WHEN replay_lsn IS NULL AND state <> 'startup' THEN 'receiver' END, \
    (SELECT slot_name FROM pg_get_replication_slots() \
        WHERE active_pid = pid AND NOT temporary LIMIT 1) \
    FROM pg_stat_get_wal_senders() sender";

pub(crate) const BACKEND_PID: &str = "SELECT pg_backend_pid()";
pub(crate) const IS_ANY_COMMIT_WAITING: &str =
    "SELECT EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep')";
/// Queries a transaction ID above all that a standby has replayed. Returns NULL on a primary.
pub(crate) const NEXT_TRANSACTION: &str =
    "SELECT CASE WHEN pg_is_in_recovery() THEN txid_snapshot_xmax(txid_current_snapshot()) END";
/// Maximum number of transactions to examine. If there are more, some count as committed.
const TRANSACTIONS_MAX: u32 = 10_000;

/// Queries the [`bytes`] of a setting.
pub(crate) fn setting(name: &str) -> String {
    format!("SELECT {}", bytes::of(&format!("current_setting({})", literal(name))))
}

/// Writes the smallest WAL record. Only a transactional one needs a transaction ID.
pub(crate) fn message(is_transactional: bool) -> String {
    format!("SELECT pg_logical_emit_message({is_transactional}, 'surus', '')")
}

pub(crate) fn wait_event(pid: &str) -> String {
    format!("SELECT wait_event FROM pg_stat_get_activity({pid})")
}

pub(crate) fn cancel(pid: &str) -> String {
    format!("SELECT pg_cancel_backend({pid})")
}

/// Checks that no transaction from `first` on was committed or prepared.
pub(crate) fn none_committed(first: u64) -> String {
    let first = format!("'{first}'::bigint");
    format!(
        "SELECT CASE WHEN next - {first} > {TRANSACTIONS_MAX} THEN false ELSE NOT EXISTS (
            SELECT FROM generate_series({first}, next - 1) AS id
                WHERE txid_status(id) = 'committed')
            AND NOT EXISTS (SELECT FROM pg_prepared_xact()
                WHERE (transaction::text::bigint - {first}) & 4294967295 < 2147483648) END
        FROM txid_snapshot_xmax(txid_current_snapshot()) AS next"
    )
}

/// Terminates all clients whose transaction is at least `seconds` old. For snapshot conflicts,
/// PostgreSQL does not show which client blocks replay.
pub(crate) fn terminate_transactions(seconds: u32) -> String {
    format!(
        "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_get_activity(NULL) \
         WHERE backend_type = 'client backend' \
         AND xact_start <= clock_timestamp() - interval '{seconds} s' \
         AND application_name NOT LIKE 'Surus %' AND pid <> pg_backend_pid()"
    )
}

/// Terminates `sessions`, provided that replay is waiting for a client.
pub(crate) fn terminate_blockers(sessions: Sessions) -> String {
    let condition = match sessions {
        Sessions::Blocking => {
            "CASE WHEN replay.wait_event_type = 'Lock' \
             THEN client.pid = ANY (pg_blocking_pids(replay.pid)) \
             WHEN replay.wait_event = 'RecoveryConflictSnapshot' \
             THEN snapshot_age = (SELECT max(snapshot_age) FROM client) \
             ELSE xact_start = (SELECT min(xact_start) FROM client) END"
        }
        Sessions::All => "xact_start IS NOT NULL",
    };
    format!(
        "WITH replay AS ({REPLAY_WAIT}), client AS (\
         SELECT pid, xact_start, age(backend_xmin) AS snapshot_age \
         FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend' \
         AND application_name NOT LIKE 'Surus %' \
         AND (backend_xmin IS NOT NULL OR xact_start IS NOT NULL)) \
         SELECT pg_terminate_backend(client.pid) FROM client, replay WHERE {condition}"
    )
}

/// Drops a slot unless it is in use.
pub(crate) fn drop_slot(name: &str) -> String {
    format!(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_get_replication_slots() \
         WHERE slot_name = {} AND NOT active",
        literal(name)
    )
}

/// Returns a row if the slot exists.
pub(crate) fn find_slot(name: &str) -> String {
    format!("SELECT slot_name FROM pg_get_replication_slots() WHERE slot_name = {}", literal(name))
}

/// Returns a request that plans all statements without running them.
pub(crate) fn rehearsal() -> String {
    let fixed = [
        FACTS,
        IN_RECOVERY,
        POSITION,
        RECEIVED_TIMELINE,
        RECEIVER,
        IDLE_CHECKPOINTER,
        REPLAY_WAIT,
        WALSENDERS,
        FREE_CONNECTIONS,
        BACKEND_PID,
        IS_ANY_COMMIT_WAITING,
        NEXT_TRANSACTION,
    ];
    let built = [
        setting("port"),
        message(true),
        wait_event("0"),
        cancel("0"),
        none_committed(0),
        terminate_transactions(0),
        terminate_blockers(Sessions::Blocking),
        terminate_blockers(Sessions::All),
        drop_slot(""),
        find_slot(""),
    ];
    format!(
        "{WITHOUT_WAITING}; EXPLAIN {}; EXPLAIN {}",
        fixed.join("; EXPLAIN "),
        built.join("; EXPLAIN ")
    )
}
