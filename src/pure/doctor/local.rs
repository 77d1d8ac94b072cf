//! Findings that only the node itself can detect, about its guard, disk and configuration file.
use super::{Finding, Severity, critical, warning};
use crate::api::admin::hba_check;
use crate::api::snapshot::Snapshot;
use crate::config::hba_check::Lockout;
use crate::config::{Config, is_loopback};
use crate::watchdog::Countdown;

/// An attacker who has recorded a handshake can guess a shorter password.
const PASSWORD_LENGTH_MIN: usize = 16;

pub fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let found = [guard(snapshot), fenced(snapshot), watchdog(snapshot), slow_log(snapshot)];
    let found = found.into_iter().flatten().chain(suspended(snapshot));
    let found = found.chain(blocking_rules(snapshot));
    found.map(|finding| finding.of(&snapshot.config.name)).collect()
}

/// Returns the finding for a partner or member address at which a node of another cluster responds.
/// That node has the same scope and password, so clients may take its primary for this cluster's.
pub fn other_cluster(addr: &str, cluster_id: &str) -> Finding {
    let text = format!(
        "the node at {addr} belongs to another cluster with the same name (ID {cluster_id}), so \
         there may be two primaries with different data"
    );
    let remedy = "find out which cluster has your data, and stop the nodes of the other one; on each \
                  of them, move the data directory and raft.data_dir aside, and start it again";
    critical("other_cluster", text, remedy)
}

/// Reports authentication rules that block Surus's login or other members' replication.
fn blocking_rules(snapshot: &Snapshot) -> Vec<Finding> {
    let found = hba_check::blocked_logins(snapshot, snapshot.dynamic);
    let findings = found.into_iter().map(|Lockout { key, what, rule }| {
        let remedy = format!("add `{rule}` as the first rule");
        warning("shut_out", format!("postgresql.{key} {what}"), remedy)
    });
    findings.collect()
}

fn guard(snapshot: &Snapshot) -> Option<Finding> {
    let is_unguarded = snapshot.is_writable() && snapshot.local.guard.pid.is_none();
    let text = "the member is the primary, but no guard is running to stop PostgreSQL when the lease \
         expires";
    is_unguarded.then(|| {
        critical(
            "no_guard",
            text,
            "the daemon starts a guard automatically; if this persists, check its limits on processes \
             and open files",
        )
    })
}

fn suspended(snapshot: &Snapshot) -> Option<Finding> {
    let text = "the guard has suspended PostgreSQL because the lease was not renewed; clients get \
         no response";
    let remedy = "restore this member's connection to a majority; the sessions continue if the lease \
         is renewed within primary_suspend_timeout, whereas a restart ends them";
    snapshot.is_suspended().then(|| critical("suspended", text, remedy))
}

fn fenced(snapshot: &Snapshot) -> Option<Finding> {
    let times = snapshot.local.guard.fenced_count;
    let often = if times == 1 { "once".to_owned() } else { format!("{times} times") };
    let text = format!("the guard has fenced PostgreSQL {often} since the daemon started");
    let remedy = "the lease was not renewed in time; check whether this member could not reach a \
                  majority, or whether its host or disk stalled";
    (times > 0).then(|| warning("fenced", text, remedy))
}

fn watchdog(snapshot: &Snapshot) -> Option<Finding> {
    let watchdog = &snapshot.local.watchdog;
    let problem = watchdog.problem.as_ref().filter(|_| watchdog.mode == "automatic")?;
    let (config, ttl_s) = (&snapshot.config.watchdog, snapshot.dynamic.ttl_ms / 1000);
    let fits = |ttl_s: &u64| Countdown::new(config, ttl_s * 1000).is_ok();
    let text = match (ttl_s..ttl_s + 60).find(fits).filter(|_| !fits(&ttl_s)) {
        Some(needed_s) => format!("watchdog not used: needs ttl >= {needed_s}"),
        None => format!("watchdog not used: {problem}"),
    };
    let remedy = "nothing, unless you want a watchdog; watchdog.mode: off hides this finding";
    Some(Finding::new(Severity::Info, "watchdog_unused", text, remedy))
}

/// Reports a Raft log write that took over a tenth of the ttl, because the lease loses that time.
pub(super) fn slow_log(snapshot: &Snapshot) -> Option<Finding> {
    let slowest_ms = snapshot.view.raft.fsync_max_us / 1000;
    let slow = slowest_ms > snapshot.dynamic.ttl_ms / 10;
    let text = format!("a Raft log write took {slowest_ms} ms, more than a tenth of ttl");
    let remedy = "move raft.data_dir to a disk that PostgreSQL does not saturate, or raise ttl";
    slow.then(|| warning("slow_log", text, remedy))
}

/// Reports weak protection of this node's interfaces.
pub fn secrets(config: &Config) -> Vec<Finding> {
    let found = [short_password(config), open_raft(config), plain_rest(config)];
    found.into_iter().flatten().map(|finding| finding.of(&config.name)).collect()
}

fn short_password(config: &Config) -> Option<Finding> {
    let password = config.raft.password.as_ref()?;
    let text = format!("raft.password has fewer than {PASSWORD_LENGTH_MIN} characters");
    let remedy =
        "set a longer password, one node at a time, and keep the old one as raft.password_previous";
    let short = password.0.chars().count() < PASSWORD_LENGTH_MIN;
    short.then(|| warning("short_password", text, remedy))
}

fn open_raft(config: &Config) -> Option<Finding> {
    let text = "anyone who can reach the Raft port is accepted as a member (raft.insecure)";
    let open = config.raft.insecure && config.raft.password.is_none();
    open.then(|| critical("open_raft", text, "set raft.password on all nodes"))
}

fn plain_rest(config: &Config) -> Option<Finding> {
    let rest = &config.restapi;
    let plain = rest.requires_authentication() && rest.tls.is_none() && rest.plain_changes;
    let text = "clients may send the REST API password in cleartext";
    let remedy =
        "set restapi.plain: reads (`surus ctl` uses TLS automatically), or set restapi.certfile";
    (plain && !is_loopback(&rest.connect_address.host)).then(|| warning("plain_rest", text, remedy))
}
