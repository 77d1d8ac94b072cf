//! Decides what a migration would change and what must be prepared. Performs no I/O.
use std::fmt;

use serde_json::Value;

use self::Finding::{Error, Note, Warning};
use super::api::{Member, Patroni};
use surus_pure::adoption::{CACHE, differing};
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::config::dynamic::default_ttl::{DEFAULT_TTL_S, first_settings};
use surus_pure::config::value::scalar::{parse_int, python_truth};
use surus_pure::config::{Config, RestApi, SynchronousMode, effective, yaml_value};
use surus_pure::postgres::default_tls::{OperatorTls, in_every_role};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::version::{MANAGED, Version};
use surus_pure::problem::Problem;
use surus_pure::quoting::CommandLine;

/// The keys in which [`CACHE`] may differ from the DCS. Patroni adjusts timings that are out of
/// range only in its copy, and an adoption ignores `pause`.
const MAY_DIFFER: [&str; 4] = ["ttl", "loop_wait", "retry_timeout", "pause"];
/// The first version of Patroni that reports a replica as `streaming` instead of `running`.
const REPORTS_STREAMING: [u32; 3] = [3, 0, 4];

/// The changes that apply to every migration.
const GENERAL_NOTES: [&str; 3] = [
    "`surus ctl` exits with status 1 whenever it reports a failure; under the name patronictl, it \
     keeps Patroni's statuses",
    "the existing data keeps its trust rules, which `surus doctor` names; a new cluster gets none \
     and has data checksums, unless bootstrap.initdb says otherwise",
    "tools that read the DCS, such as vip-manager and confd, must use the REST API instead",
];

/// Everything that the rules examine. An `Err` means that the item could not be checked.
pub(super) struct Facts<'a> {
    pub config: &'a Config,
    /// False if the configuration file has errors, so that `config` is incomplete.
    pub is_valid: bool,
    pub patroni: &'a Patroni,
    /// The text of [`CACHE`], or `None` if the file is missing.
    pub cache: Result<Option<String>, Problem>,
    /// The text of the postgresql.conf that Patroni wrote, or `None` if the file is missing.
    pub server_conf: Result<Option<String>, Problem>,
    /// Whether `raft.data_dir` contains the state of an earlier Surus cluster.
    pub has_state: Result<bool, Problem>,
}

/// One line of the report.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// Something that must be prepared, or that could not be checked.
    Error(String),
    /// Something that works differently after the migration.
    Warning(String),
    Note(String),
}

impl Finding {
    /// Returns the position of the finding's group in the report.
    pub fn rank(&self) -> u8 {
        match self {
            Error(_) => 0,
            Warning(_) => 1,
            Note(_) => 2,
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error(text) => write!(f, "error: {text}"),
            Warning(text) => write!(f, "warning: {text}"),
            Note(text) => write!(f, "note: {text}"),
        }
    }
}

/// Returns the findings that `surus validate` cannot make. None contains a configuration value that
/// may be secret.
pub(super) fn assess(facts: &Facts) -> Vec<Finding> {
    let Facts { config, patroni, .. } = facts;
    let mut findings = Vec::new();
    // A witness has no server, and no counterpart among Patroni's members.
    if config.postgresql.is_some() {
        findings.extend(own_name(config, patroni));
        // `validate` checks the version, but only with a valid file.
        findings.extend(server_version(patroni).filter(|_| !facts.is_valid));
        findings.extend(citus(&facts.server_conf));
        findings.extend(cache(&facts.cache, &patroni.config));
    }
    findings.extend(node_count(config, patroni.cluster.members.len()).filter(|_| facts.is_valid));
    findings.extend(earlier_state(config, &facts.has_state));
    findings.extend(member_states(patroni));
    findings.extend(scheduled_actions(patroni));
    findings.extend(timings(&patroni.config));
    findings.extend(timeline_check(&patroni.config));
    findings.push(sort_order());
    findings.extend(undeclared_slots(&patroni.config));
    findings.extend(replication_mode(&patroni.config));
    findings.extend(default_tls(config, &patroni.config));
    findings.extend(rest_access(&config.restapi));
    findings.extend(GENERAL_NOTES.map(|text| Note(text.into())));
    findings.extend(steps(patroni));
    findings
}

fn own_name(config: &Config, patroni: &Patroni) -> Option<Finding> {
    let (name, url) = (&config.name, &patroni.url);
    match &patroni.status.patroni.name {
        Some(theirs) if theirs != name => Some(Error(format!(
            "Patroni at {url} is the member {theirs}, but `name` is {name}; keep Patroni's name, \
             because slots and synchronous replication refer to it"
        ))),
        _ if patroni.cluster.members.iter().all(|member| member.name != *name) => {
            Some(Error(format!("Patroni has no member {name}; set `name` to this member's name")))
        }
        _ => None,
    }
}

fn server_version(patroni: &Patroni) -> Option<Finding> {
    let version = patroni.status.server_version.map(Version).filter(|it| it.is_too_old())?;
    Some(Error(format!(
        "PostgreSQL {version} is not supported; upgrade to one of the versions {} to {} first",
        MANAGED.start(),
        MANAGED.end()
    )))
}

/// Detects Citus even if the `citus` section was left out of the copied configuration file.
fn citus(server_conf: &Result<Option<String>, Problem>) -> Option<Finding> {
    let text = match server_conf {
        Ok(text) => text.as_deref()?,
        Err(problem) => return Some(Error(format!("could not check for Citus: {problem}"))),
    };
    let libraries = setting_in(text, "shared_preload_libraries")?;
    libraries.split(',').any(|library| library.trim_matches([' ', '"']) == "citus").then(|| {
        Error(String::from(
            "the server loads Citus, which is not supported; keep this cluster on Patroni",
        ))
    })
}

fn cache(text: &Result<Option<String>, Problem>, live: &Value) -> Option<Finding> {
    let parse = |text: &str| serde_json::from_str(text).ok().or_else(|| yaml_value(text).ok());
    let defect = match text.as_ref().map(|text| text.as_deref().map(parse)) {
        Err(problem) => return Some(Error(format!("could not check {CACHE}: {problem}"))),
        Ok(None) => String::from("is missing"),
        Ok(Some(Some(cached @ Value::Object(_)))) => {
            let mut keys = differing(&cached, live);
            keys.retain(|key| !MAY_DIFFER.contains(&key.as_str()));
            if keys.is_empty() {
                return None;
            }
            format!("differs from GET /config in {}", keys.join(", "))
        }
        Ok(Some(_)) => String::from("contains no configuration"),
    };
    Some(Error(format!(
        "{CACHE} in the data directory {defect}, but Surus takes its configuration from that \
         file; Patroni rewrites it after any change, such as `patronictl pause --wait`"
    )))
}

fn node_count(config: &Config, members: usize) -> Option<Finding> {
    let nodes = config.raft.partner_addrs.len() + 1;
    if nodes < members {
        return Some(Error(format!(
            "Patroni has {members} members, but the raft section names only {nodes}; list all \
             other nodes in raft.partner_addrs"
        )));
    }
    if nodes == 2 {
        return Some(Warning(String::from(
            "with two nodes, the loss of either stops writes; add a witness on a third host to \
             raft.partner_addrs",
        )));
    }
    (nodes > members).then(|| {
        Note(format!(
            "the raft section names {nodes} nodes, and Patroni has {members}; the others must be \
             witnesses or new nodes, and a majority of all must run"
        ))
    })
}

fn earlier_state(config: &Config, has_state: &Result<bool, Problem>) -> Option<Finding> {
    let dir = config.raft.data_dir.display();
    let found = format!("{dir} contains the state of an earlier Surus cluster");
    match has_state {
        Ok(false) => None,
        Ok(true) if config.postgresql.is_none() => Some(Error(format!(
            "{found}, which a witness cannot recognize as outdated; run `surus ctl remove`"
        ))),
        Ok(true) => Some(Warning(format!(
            "{found}; Surus moves it aside when it runs on all members of that cluster, or \
             `surus ctl remove` does so now"
        ))),
        Err(problem) => Some(Error(format!("could not check raft.data_dir: {problem}"))),
    }
}

fn is_leader(member: &Member) -> bool {
    member.role == "leader" || member.role == "standby_leader"
}

fn member_states(patroni: &Patroni) -> Vec<Finding> {
    let numbers = patroni.status.patroni.version.split('.').map_while(|it| it.parse::<u32>().ok());
    let reports_streaming = numbers.ge(REPORTS_STREAMING);
    let mut findings = Vec::new();
    for member in &patroni.cluster.members {
        let Member { name, state, .. } = member;
        let is_healthy = match state.as_str() {
            "streaming" => true,
            "running" => is_leader(member) || !reports_streaming,
            "in archive recovery" => is_leader(member) || python_truth(&member.tags["nostream"]),
            _ => false,
        };
        if !is_healthy {
            let expected = if is_leader(member) { "running" } else { "streaming" };
            findings.push(Error(format!(
                "{name} is not {expected} (state: {state}); repair it under Patroni first"
            )));
        }
        if member.pending_restart {
            findings.push(Warning(format!(
                "{name} has a pending restart; its changed settings apply only at the next restart"
            )));
        }
    }
    if !reports_streaming {
        findings.push(Warning(String::from(
            "this version of Patroni does not report whether a replica streams; check \
             pg_stat_replication on the primary",
        )));
    }
    findings
}

fn scheduled_actions(patroni: &Patroni) -> Vec<Finding> {
    let lost = |action: &str, target: &str| {
        let scope = &patroni.status.patroni.scope;
        Error(format!(
            "the scheduled {action} would be lost; wait for it, or cancel it with `{}`",
            CommandLine::new("patronictl flush").operand(scope).operand(target)
        ))
    };
    let members = patroni.cluster.members.iter().filter(|it| it.scheduled_restart.is_some());
    let restarts = members
        .map(|Member { name, .. }| lost(&format!("restart of {name}"), &format!("{name} restart")));
    let switchover = patroni.cluster.scheduled_switchover.map(|_| lost("switchover", "switchover"));
    restarts.chain(switchover).collect()
}

fn timings(live: &Value) -> Option<Finding> {
    let default_s = DEFAULT_TTL_S;
    let ttl = live.get("ttl").and_then(|ttl| parse_int(ttl, Some("s")));
    Some(match ttl {
        Some(ttl) if ttl.unsigned_abs() <= default_s => return None,
        Some(ttl) => Note(format!(
            "ttl stays {ttl} s; remove ttl, loop_wait and retry_timeout after the migration to \
             fail over in about {default_s} s"
        )),
        None => Warning(format!(
            "ttl is not set, so it changes from Patroni's default of 30 s to {default_s} s; set \
             it with `patronictl edit-config` to keep it"
        )),
    })
}

fn timeline_check(live: &Value) -> Option<Finding> {
    let text = "check_timeline is not set, so it changes from Patroni's default of false to true; a \
                member that has missed a timeline is then not promoted automatically";
    live["check_timeline"].is_null().then(|| Note(text.into()))
}

fn sort_order() -> Finding {
    let text = "a member whose operating system sorts text differently from the primary's is not \
                promoted automatically, and fails its read checks";
    Note(text.into())
}

fn default_tls(config: &Config, live: &Value) -> Option<Finding> {
    let text = "ssl is not set, so Surus generates a certificate and enables TLS without a \
                restart, unless PostgreSQL's files set it, or a member has a hostssl or hostnossl \
                rule; to prevent that, run `patronictl edit-config -p ssl=off`";
    let settings = effective(config.postgresql.as_ref()?, &first_settings(Some(live)));
    OperatorTls::of(&in_every_role(&settings), &[]).conflict().is_none().then(|| Note(text.into()))
}

fn undeclared_slots(live: &Value) -> Option<Finding> {
    let text = "logical slots that neither `slots` nor `ignore_slots` lists are kept and copied \
                to the replicas, which enables hot_standby_feedback there; a replica restarts once \
                for a new slot, and gets a slot from before the migration at its next restart";
    let dynamic = first_settings(Some(live));
    let is_off = dynamic.postgresql.use_slots == Some(false)
        || Slot::default().is_ignored(&dynamic.ignored_slots);
    (!is_off).then(|| Note(text.into()))
}

/// Announces the defaults of the replication mode that differ from Patroni's.
fn replication_mode(live: &Value) -> Vec<Finding> {
    let dynamic = first_settings(Some(live));
    let (is_quorum, is_on) = (
        dynamic.synchronous_mode == SynchronousMode::Quorum,
        dynamic.synchronous_mode != SynchronousMode::Off,
    );
    let changes = [
        (
            "synchronous_mode",
            is_quorum,
            "off to quorum, unless the primary has its own synchronous_standby_names; commits then \
             wait for a replica, and replicas pass the check /quorum instead of /async",
        ),
        ("synchronous_node_count", is_quorum, "1 to 2 if there are five voters and four servers"),
        ("synchronous_cross_site", is_on, "any to prefer_remote if the servers have several sites"),
    ];
    let applying = changes.into_iter().filter(|(key, applies, _)| *applies && live[key].is_null());
    let note = |(key, _, change)| {
        Note(format!("{key} is not set, so it changes from Patroni's default of {change}"))
    };
    applying.map(note).collect()
}

/// Announces which of Patroni's REST clients can no longer make changes.
fn rest_access(restapi: &RestApi) -> Vec<Finding> {
    let changes = [
        (
            restapi.admits_by_default(),
            "restapi.authentication is not set, so only root and the daemon's OS user on a \
             member's host may make changes or read secrets; other scripts need a login or \
             restapi.allowlist",
        ),
        (
            restapi.tls.is_none() && !restapi.plain_changes,
            "restapi.plain is `reads`, so other hosts must use https for changes and passwords; \
             set it to `all` to accept them over plain HTTP, as Patroni does",
        ),
    ];
    changes.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| Note(text.into())).collect()
}

fn steps(patroni: &Patroni) -> Vec<Finding> {
    let Some(leader) = patroni.cluster.members.iter().find(|member| is_leader(member)) else {
        return vec![Error(String::from(
            "the cluster has no leader; repair it under Patroni first",
        ))];
    };
    let name = &leader.name;
    let standby = (leader.role == "standby_leader").then(|| {
        Note(format!(
            "the standby leader streams from the other site as {name}; the adoption keeps that \
             name by setting standby_cluster.application_name"
        ))
    });
    let pause = match patroni.cluster.pause {
        true => "the cluster is paused, so stopping Patroni leaves PostgreSQL running",
        false => "the cluster is not paused; run `patronictl pause --wait` before you stop Patroni",
    };
    let first = format!("stop Patroni everywhere, {name} first; then start Surus on {name} first");
    standby.into_iter().chain([Note(pause.to_owned()), Note(first)]).collect()
}

#[cfg(test)]
mod tests;
