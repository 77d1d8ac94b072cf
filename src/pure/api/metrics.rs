//! Builds the response of `GET /metrics`: Patroni's series in Patroni's order, then Surus's series.
//!
//! Names, types and labels match Patroni's, because alert rules depend on them. The help texts
//! differ.
mod backups;
pub mod certificates;
mod cutover;
pub mod guard;
mod own;
mod replacements;
pub mod storage;

use super::PATRONI_VERSION;
use super::keys;
use super::snapshot::{SUSPENDED, Snapshot, SyncDuty};
use crate::cluster::facts::sql::SqlFacts;
use crate::postgres::state::{PgState, Role};

/// Returns all metrics in the Prometheus text format.
///
/// `files` has the expiry times of the certificate files that only the daemon knows.
pub fn text(snapshot: &Snapshot, files: &[(&'static str, i64)]) -> String {
    let mut page = Page::new(snapshot);
    identity(&mut page, snapshot);
    positions(&mut page, snapshot);
    replication(&mut page, snapshot);
    cluster(&mut page, snapshot);
    own::own(&mut page, snapshot, files);
    replacements::add(&mut page, snapshot);
    cutover::add(&mut page, snapshot);
    backups::add(&mut page, snapshot);
    page.text
}

/// Returns the series that follows those of [`text`]. Only the REST server knows its value.
pub fn wrong_passwords(snapshot: &Snapshot, count: u64) -> String {
    let mut page = Page::new(snapshot);
    let help = "Number of REST API requests with a wrong password.";
    page.counter("surus_rest_wrong_passwords_total", help, count);
    page.text
}

/// Returns the series about the last reload. Only the daemon knows its value.
pub fn last_reload(snapshot: &Snapshot, is_successful: bool) -> String {
    let mut page = Page::new(snapshot);
    let help = "0 if the last reload rejected the configuration file or a value in it, else 1.";
    page.flag("surus_config_last_reload_successful", help, is_successful);
    page.text
}

/// Returns the series about the crashes that the daemon has counted.
pub fn crashes(snapshot: &Snapshot, count: u64) -> String {
    let mut page = Page::new(snapshot);
    let help = "Number of crashes of the postmaster or of a child process that ended all sessions.";
    page.counter("surus_postgres_crashes_total", help, count);
    page.text
}

struct Page {
    labels: String,
    text: String,
}

impl Page {
    fn new(snapshot: &Snapshot) -> Page {
        let scope = escape(&snapshot.config.scope);
        let name = escape(&snapshot.config.name);
        Page { labels: format!("{{scope=\"{scope}\",name=\"{name}\"}}"), text: String::new() }
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl ToString) {
        self.series("gauge", name, help, "", value.to_string());
    }

    fn flag(&mut self, name: &str, help: &str, value: bool) {
        self.gauge(name, help, u8::from(value));
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.series("counter", name, help, "", value.to_string());
    }

    /// Adds a gauge with one additional label and one sample per label value.
    fn gauges<'a>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        rows: impl Iterator<Item = (&'a str, String)>,
    ) {
        self.labeled("gauge", name, help, label, rows);
    }

    fn labeled<'a>(
        &mut self,
        kind: &str,
        name: &str,
        help: &str,
        label: &str,
        rows: impl Iterator<Item = (&'a str, String)>,
    ) {
        let labels = self.labels.trim_end_matches('}');
        let rows = rows.map(|(which, value)| {
            format!("{name}{labels},{label}=\"{}\"}} {value}\n", escape(which))
        });
        let rows: String = rows.collect();
        self.text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{rows}"));
    }

    fn series(&mut self, kind: &str, name: &str, help: &str, comment: &str, value: String) {
        let labels = &self.labels;
        let advice = replacements::of(name).map(|new| format!(" Prefer {new}."));
        let advice = advice.unwrap_or_default();
        let text = format!(
            "# HELP {name} {help}{advice}\n{comment}# TYPE {name} {kind}\n{name}{labels} {value}\n"
        );
        self.text.push_str(&text);
    }
}

/// Escapes backslashes, quotes and newlines in a label value.
fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Formats a version with two digits per part, for example `4.1.4` as `040104`.
fn version_digits(version: &str) -> String {
    version.split('.').map(|part| format!("{part:0>2}")).collect()
}

/// Converts a PostgreSQL UTC timestamp to Unix time in seconds. Returns 0 if there is none.
fn epoch(text: Option<&str>) -> String {
    match text.and_then(|text| text.parse::<jiff::Timestamp>().ok()) {
        None => "0".to_owned(),
        Some(at) => {
            let micros = at.as_microsecond();
            format!("{}.{:06}", micros.div_euclid(1_000_000), micros.rem_euclid(1_000_000))
        }
    }
}

fn identity(page: &mut Page, snapshot: &Snapshot) {
    let running = snapshot.state_text() == "running";
    let started = snapshot.sql().map(|sql| sql.postmaster_start_time.as_str());
    let role = snapshot.role();
    page.gauge(
        "patroni_version",
        "Version of the implemented Patroni interfaces, two digits per part.",
        version_digits(PATRONI_VERSION),
    );
    page.flag("patroni_postgres_running", "1 if PostgreSQL is running and responding.", running);
    page.gauge(
        "patroni_postmaster_start_time",
        "Start time of the postmaster, in seconds since the Unix epoch.",
        epoch(started),
    );
    page.flag("patroni_primary", "1 if PostgreSQL is a primary.", role == Role::Primary);
    // Patroni 4 dropped this series. It is kept because an alert on a missing series never fires.
    page.flag(
        "patroni_master",
        "1 if PostgreSQL is a primary (former name of the primary metric).",
        role == Role::Primary,
    );
    let location = snapshot.sql().filter(|sql| !sql.in_recovery).map(|sql| sql.flush_lsn.0);
    page.counter(
        "patroni_xlog_location",
        "Bytes of WAL the primary has flushed, 0 on a replica.",
        location.unwrap_or(0),
    );
    let standby_leader = role == Role::StandbyLeader;
    page.flag("patroni_standby_leader", "1 if this node is a standby leader.", standby_leader);
    let remote = snapshot.facts().and_then(|f| f.remote.as_ref());
    let problem_count = remote.filter(|_| snapshot.in_standby_cluster()).map(|r| r.problems.len());
    page.gauge(
        "surus_remote_problems",
        "Number of problems with the remote cluster that this standby leader follows.",
        problem_count.unwrap_or(0),
    );
    page.flag("patroni_replica", "1 if PostgreSQL is a replica.", role == Role::Replica);
    let duty = snapshot.own_sync_duty();
    let sync = duty == Some(SyncDuty::Sync);
    page.flag("patroni_sync_standby", "1 if this replica is a synchronous standby.", sync);
    let quorum = duty == Some(SyncDuty::Quorum);
    page.flag("patroni_quorum_standby", "1 if this replica participates in quorum commit.", quorum);
}

fn positions(page: &mut Page, snapshot: &Snapshot) {
    let replica = snapshot.sql().filter(|sql| sql.in_recovery);
    let received = |sql: &SqlFacts| {
        if sql.receive_lsn.0 > 0 { sql.receive_lsn.0 } else { sql.replay_lsn.0 }
    };
    page.counter(
        "patroni_xlog_received_location",
        "Bytes of WAL the replica has received, 0 on a primary.",
        replica.map_or(0, received),
    );
    page.counter(
        "patroni_xlog_replayed_location",
        "Bytes of WAL the replica has replayed, 0 on a primary.",
        replica.map_or(0, |sql| sql.replay_lsn.0),
    );
    page.gauge(
        "patroni_xlog_replayed_timestamp",
        "Commit time of the last replayed transaction, in seconds since the Unix epoch.",
        epoch(replica.and_then(|sql| sql.replay_timestamp.as_deref())),
    );
    let paused = replica.is_some_and(|sql| sql.replay_paused);
    page.flag("patroni_xlog_paused", "1 if WAL replay is paused.", paused);
}

fn replication(page: &mut Page, snapshot: &Snapshot) {
    if let Some(sql) = snapshot.sql() {
        let is = |wanted| sql.replication_state.as_deref() == Some(wanted);
        page.flag("patroni_postgres_streaming", "1 if the replica is streaming.", is("streaming"));
        page.flag(
            "patroni_postgres_in_archive_recovery",
            "1 if the replica reads WAL from the archive.",
            is("in archive recovery"),
        );
    }
    page.gauge(
        "patroni_postgres_server_version",
        "Version number of PostgreSQL, 0 while it is not responding.",
        snapshot.sql().map_or(0, |sql| sql.server_version),
    );
}

fn cluster(page: &mut Page, snapshot: &Snapshot) {
    page.flag("patroni_cluster_unlocked", "1 if the cluster has no leader.", snapshot.unlocked());
    let active = snapshot.view.lease.failsafe;
    page.flag(
        "patroni_failsafe_mode_is_active",
        "1 if failsafe mode is keeping a primary running.",
        active,
    );
    let enabled = snapshot.dynamic.failsafe_mode;
    page.flag("patroni_failsafe_mode_enabled", "1 if failsafe_mode is configured.", enabled);
    let is_member =
        keys::failsafe(snapshot).is_some_and(|map| map.contains_key(&snapshot.config.name));
    page.flag("patroni_failsafe_member", "1 if this node is in the failsafe map.", is_member);
    let timeline = snapshot.sql().map_or(0, |sql| sql.timeline);
    page.gauge("patroni_postgres_timeline", "Timeline of PostgreSQL, 0 if unknown.", timeline);
    page.gauge(
        "patroni_dcs_last_seen",
        "Time at which a quorum was last seen, in seconds since the Unix epoch.",
        snapshot.view.raft.quorum_at_epoch_s,
    );
    let pending = snapshot.facts().is_some_and(|facts| !facts.pending_restart.is_empty());
    page.flag("patroni_pending_restart", "1 if PostgreSQL needs a restart.", pending);
    let paused = snapshot.view.cluster.pause_is_active();
    page.flag("patroni_is_paused", "1 if the cluster is paused.", paused);
    let state = match snapshot.state_text() {
        "unknown" | SUSPENDED => -1,
        _ => snapshot.state().number(),
    };
    let help = "State of PostgreSQL as a number, -1 if unknown.";
    page.series("gauge", "patroni_postgres_state", help, &states(), state.to_string());
    let priority = snapshot
        .facts()
        .map_or(1, |facts| if facts.nofailover() { 0 } else { facts.failover_priority() });
    page.gauge(
        "patroni_failover_priority",
        "Failover priority, 0 if this node is never promoted.",
        priority,
    );
}

fn states() -> String {
    let values: Vec<_> =
        PgState::ALL.iter().map(|state| format!("{}={}", state.number(), state.text())).collect();
    format!("# Values: {}\n", values.join(", "))
}

#[cfg(test)]
mod tests;
