//! Parses the period of a search for dropped tables, and turns its result into a list or into the
//! candidates of a restore.
use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Map, Value};

use super::values::{invalid, text};
use crate::api::Answer;
use crate::api::admin::fields;
use crate::api::bodies::drops::{Drops, ListedCommit, Object};
use crate::api::snapshot::Snapshot;
use crate::cluster::cutover::Restore;
use crate::cluster::cutover::purpose::BeforeDrop;
use crate::cluster::state::ClusterState;
use crate::config::effective;
use crate::config::section::restore;
use crate::postgres::drops::classify::DropCommit;
use crate::postgres::drops::relation::Catalog;
use crate::postgres::drops::{Period, time_text};
use crate::postgres::wal::lsn::Lsn;

pub(super) const KEYS: [&str; 3] = ["since", "until", "database"];
const DEFAULT_PERIOD: SignedDuration = SignedDuration::from_hours(24);
/// Each candidate costs a restart of the recovery.
const CANDIDATES_MAX: usize = 100;
/// The most OIDs and file nodes in the replicated record.
const NUMBERS_MAX: usize = 30_000;

/// A search of the WAL.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Search {
    pub period: Period,
    pub database: Option<String>,
    /// Whether the operator has named no start, so that the period may begin with the oldest WAL.
    pub may_begin_later: bool,
}

/// What a member needs to know for a search, besides its own server.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    pub restore_command: Option<String>,
    /// The position that a replica must replay first, so that it misses no commit of the leader.
    pub leader_position: Lsn,
}

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub commits: Vec<DropCommit>,
    /// The names of the present databases, by their OID.
    pub databases: BTreeMap<u32, String>,
    /// The present relations, by the OID of their database.
    pub catalogs: BTreeMap<u32, Catalog>,
    /// The start of the WAL and the reason why it is the start, if that is within the period.
    pub shortened: Option<(Timestamp, String)>,
}

/// Parses the body of `POST /list-drops`.
///
/// # Errors
/// Returns the response for the first invalid key.
pub fn parse(body: &Map<String, Value>, now: Timestamp) -> Result<Search, Answer> {
    fields::check_keys(body, &KEYS)?;
    search(body, now)
}

pub(super) fn search(body: &Map<String, Value>, now: Timestamp) -> Result<Search, Answer> {
    let time = |key: &str| {
        let parsed = |given: String| {
            given.parse::<Timestamp>().map_err(|_| {
                invalid(format!(
                    "{key} {given:?} is not a time with a zone, such as 2026-12-28 14:05+00"
                ))
            })
        };
        text(body, key)?.map(parsed).transpose()
    };
    let (named, until) = (time("since")?, time("until")?);
    let end = until.map_or(now, |until| until.min(now));
    let since = named.unwrap_or_else(|| end.checked_sub(DEFAULT_PERIOD).unwrap_or(end));
    if since > end {
        return Err(invalid(if since > now {
            "since is in the future"
        } else {
            "since is after until"
        }));
    }
    let (period, database) = (Period { since, until }, text(body, "database")?);
    Ok(Search { period, database, may_begin_later: named.is_none() })
}

pub fn sources(snapshot: &Snapshot) -> Sources {
    let own = snapshot.config.postgresql.as_ref();
    let settings = own.map(|own| effective(own, snapshot.dynamic)).unwrap_or_default();
    let method = restore::method(snapshot.config, &settings, &Restore::default()).ok();
    let conf = method.and_then(|method| method.recovery_conf).unwrap_or_default();
    let name = "restore_command";
    let command = conf.get(name).or(settings.recovery_conf.get(name)).or(settings.parameter(name));
    let command = command.and_then(Value::as_str).filter(|it| !it.is_empty()).map(String::from);
    let leader = snapshot.leader_facts().and_then(|facts| facts.sql.as_ref());
    let leader_position = leader.map(|sql| sql.position()).unwrap_or_default();
    Sources { restore_command: command, leader_position }
}

/// Warns if a switch has abandoned a part of the period.
pub(super) fn abandoned_part(cluster: &ClusterState, period: &Period) -> Option<String> {
    let last = cluster.cutover_history().last()?;
    let at = Timestamp::from_second(last.at.try_into().ok()?).ok()?;
    (period.since <= at).then(|| {
        format!(
            "the cluster switched to other data at {}; only the history of the present data is \
             searched",
            time_text(at)
        )
    })
}

/// Returns the response to `POST /list-drops`.
pub fn list(cluster: &ClusterState, search: &Search, found: &Found) -> Drops {
    let listed = |commit: &DropCommit| {
        let catalog = found.catalogs.get(&commit.database);
        let name = |oid: &u32| Some(catalog?.get(oid)?.qualified.clone());
        let objects =
            |oids: &[u32]| oids.iter().map(|oid| Object { oid: *oid, name: name(oid) }).collect();
        let database = found.databases.get(&commit.database).cloned();
        ListedCommit {
            time: time_text(commit.time),
            xid: commit.xid,
            lsn: commit.lsn.to_string(),
            database: Object { oid: commit.database, name: database },
            dropped: objects(&commit.dropped),
            truncated: objects(&commit.truncated),
        }
    };
    let shortened = found.shortened.as_ref();
    let warning = shortened.map(|(_, why)| format!("earlier commits could not be searched: {why}"));
    Drops {
        since: time_text(shortened.map_or(search.period.since, |(time, _)| *time)),
        until: search.period.until.map(time_text),
        commits: found.commits.iter().filter(|it| !it.looks_like_rewrite).map(listed).collect(),
        warnings: warning.into_iter().chain(abandoned_part(cluster, &search.period)).collect(),
    }
}

/// Returns the commits before which a restore must look for the table.
pub(super) fn candidates(wanted: &BeforeDrop, found: Found) -> Result<Vec<DropCommit>, String> {
    let Found { mut commits, catalogs, .. } = found;
    commits.retain(|it| {
        catalogs.get(&it.database).is_none_or(|catalog| it.may_affect(catalog, &wanted.table))
    });
    if commits.is_empty() {
        return Err(wanted.no_match());
    }
    let numbers: usize = commits.iter().map(|it| it.relations().count() + it.files.len()).sum();
    if commits.len() > CANDIDATES_MAX || numbers > NUMBERS_MAX {
        return Err(format!(
            "the {} commits {} that may have dropped the table affect too many relations to examine; \
             shorten the period, or choose a commit from --list-drops and restore with --to-lsn and \
             --exclusive",
            commits.len(),
            wanted.describe_period()
        ));
    }
    Ok(commits)
}

#[cfg(test)]
mod tests;
