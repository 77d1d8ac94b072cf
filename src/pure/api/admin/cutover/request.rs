//! Parses the body of `POST /cutover`.
use jiff::Timestamp;
use serde_json::{Map, Value};

use super::drops::{self, Found, Search};
use super::values::{duration, invalid, is_set, number, text};
use crate::api::Answer;
use crate::api::admin::fields;
use crate::cluster::backups::Listing;
use crate::cluster::cutover::purpose::{BeforeDrop, Purpose};
use crate::cluster::cutover::{Cutover, Job, Restore, Stage, Step, Target, TargetKind, Upgrade};
use crate::cluster::diverged_wal::lost_rows::{Lost, NO_SWITCH};
use crate::config::section::restore::BUILT_IN;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::Problem;

const COMMON_KEYS: [&str; 5] =
    ["action", "dry_run", "version", "allow_waiting_commits", "allow_single_copy"];
const TARGETS: [(&str, TargetKind); 4] = [
    ("to_time", TargetKind::Time),
    ("to_lsn", TargetKind::Lsn),
    ("to_xid", TargetKind::Xid),
    ("to_name", TargetKind::Name),
];
const RESTORE_KEYS: [&str; 7] =
    ["exclusive", "timeline", "member", "method", "backup", "overwrite", "drain"];
/// The other keys of a restore that is not a drill.
const PURPOSE_KEYS: [&str; 3] = ["switch", "before_drop", "lost"];
/// PostgreSQL's limit for the name of a restore point, in bytes.
const NAME_BYTES_MAX: usize = 63;

/// A valid request.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub(super) action: Action,
    /// The kind of operation to which a request without a target is limited.
    operation: Option<String>,
    pub(super) dry_run: bool,
    /// The record's version in the plan that the operator has confirmed.
    pub(super) version: Option<u64>,
    pub(super) allow_waiting_commits: bool,
    pub(super) allow_single_copy: bool,
    /// The backups, if the host has tried to list them; see [`super::source_to_list`].
    pub listing: Option<Result<Listing, Problem>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    Restore(RestoreRequest),
    Upgrade(Upgrade),
    Control(Step),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct RestoreRequest {
    pub(super) restore: Restore,
    pub(super) member: Option<String>,
    pub(super) timeline: Option<u32>,
}

impl Request {
    /// Returns true for the dry run of a restore, a switch or an undo, whose plan names the objects
    /// in the databases that it affects.
    pub fn needs_inventory(&self) -> bool {
        let abandons_commits = match &self.action {
            Action::Restore(wanted) => !wanted.restore.is_drill && !wanted.restore.is_lost(),
            Action::Upgrade(_) => false,
            Action::Control(step) => matches!(step, Step::Accept | Step::Undo),
        };
        self.dry_run && abandons_commits
    }

    /// Returns the search that must precede the start of this restore. A dry run needs none.
    pub fn search(&self) -> Option<Search> {
        let Action::Restore(wanted) = &self.action else { return None };
        let BeforeDrop { period, database, .. } = wanted.restore.before_drop()?.clone();
        (!self.dry_run).then_some(Search { period, database, may_begin_later: false })
    }

    /// Adds the result of [`Request::search`].
    ///
    /// # Errors
    /// Returns the response if no commit can be the wanted one, or too many.
    pub fn with_found(mut self, found: Found) -> Result<Request, Answer> {
        if let Action::Restore(RestoreRequest { restore, .. }) = &mut self.action
            && let Some(wanted) = restore.before_drop()
        {
            let candidates =
                drops::candidates(wanted, found).map_err(|why| Answer::new(412, why))?;
            restore.set_candidates(candidates);
        }
        Ok(self)
    }

    pub fn is_undo(&self) -> bool {
        self.action == Action::Control(Step::Undo)
    }

    /// Returns true if the request asks for what `record` is already doing.
    pub(super) fn repeats(&self, record: &Cutover) -> bool {
        let is_running = record.is_active() && record.switches == 0 && record.problem.is_none();
        let is_running = is_running && record.stage != Stage::Returning;
        match (&self.action, &record.job) {
            (Action::Restore(wanted), Job::Restore(known)) => {
                let (new, drills) = (&wanted.restore, wanted.restore.creates_target);
                let target = if drills { &known.target } else { &new.target }.clone();
                let timeline = wanted.timeline.unwrap_or(known.timeline);
                let backup = new.backup.clone().or_else(|| known.backup.clone());
                is_running
                    && Restore { target, timeline, backup, ..new.clone() }.as_requested()
                        == known.as_requested()
                    && wanted.member.as_ref().is_none_or(|name| *name == record.member)
            }
            (Action::Upgrade(wanted), Job::Upgrade(known)) => is_running && wanted.to == known.to,
            (Action::Control(step), _) if self.check_kind(record).is_ok() => match step {
                Step::Accept => record.stage == Stage::Switching && !record.is_undoing(),
                Step::Undo => record.is_undoing(),
                _ => false,
            },
            _ => false,
        }
    }

    pub(super) fn check_kind(&self, record: &Cutover) -> Result<(), String> {
        let kind = if record.upgrade().is_some() { "upgrade" } else { "restore" };
        match &self.operation {
            Some(wanted) if wanted != kind && record.is_active() => {
                let (noun, command) = (record.job.noun(), record.job.command());
                Err(format!("the operation in progress is a {noun}; use `{command}`"))
            }
            _ => Ok(()),
        }
    }
}

/// The timeout of an upgrade for which the operator has set none. Only a standstill ends it then.
const NO_TIMEOUT_MS: u64 = 365 * 24 * 3_600_000;

/// Parses the body of `POST /cutover`.
///
/// # Errors
/// Returns the response for the first invalid key.
pub fn parse(body: &Map<String, Value>, now: Timestamp) -> Result<Request, Answer> {
    let check_keys = |own: &[&str]| fields::check_keys(body, &[&COMMON_KEYS[..], own].concat());
    let restore_keys = [&TARGETS.map(|(key, _)| key)[..], &RESTORE_KEYS].concat();
    let control = |step| check_keys(&["operation"]).map(|()| Action::Control(step));
    let action = match text(body, "action")?.as_deref() {
        Some("restore") => {
            check_keys(&[&restore_keys[..], &PURPOSE_KEYS, &drops::KEYS].concat())?;
            Action::Restore(restore(body, false, now)?)
        }
        Some("verify") => {
            check_keys(&restore_keys)?;
            Action::Restore(restore(body, true, now)?)
        }
        Some("upgrade") => {
            check_keys(&["to", "jobs", "timeout"])?;
            Action::Upgrade(Upgrade {
                to: number(body, "to")?.ok_or_else(|| invalid("to must name the new version"))?,
                jobs: number(body, "jobs")?,
                timeout_ms: duration(body, "timeout")?.unwrap_or(NO_TIMEOUT_MS),
                ..Upgrade::default()
            })
        }
        Some("switch") => control(Step::Accept)?,
        Some("cancel") => control(Step::Cancel)?,
        Some("undo") => control(Step::Undo)?,
        Some("finish") => control(Step::Finish)?,
        _ => {
            let actions = "restore, verify, upgrade, switch, cancel, undo or finish";
            return Err(invalid(format!("action must be {actions}")));
        }
    };
    let version = body.get("version").filter(|value| !value.is_null());
    let version = version.map(|it| it.as_u64().ok_or_else(|| invalid("version must be a number")));
    Ok(Request {
        action,
        operation: text(body, "operation")?,
        dry_run: is_set(body, "dry_run")?,
        version: version.transpose()?,
        allow_waiting_commits: is_set(body, "allow_waiting_commits")?,
        allow_single_copy: is_set(body, "allow_single_copy")?,
        listing: None,
    })
}

fn restore(
    body: &Map<String, Value>,
    is_drill: bool,
    now: Timestamp,
) -> Result<RestoreRequest, Answer> {
    let mut targets = Vec::new();
    for (key, kind) in TARGETS {
        targets.extend(text(body, key)?.map(|value| target(kind, &value, now)).transpose()?);
    }
    let (purpose, derived) = purpose(body, now)?.unzip();
    targets.extend(derived);
    let creates_target = is_drill && targets.is_empty();
    if creates_target {
        let value = format!("surus_drill_{}", now.as_millisecond());
        targets.push(Target { kind: TargetKind::Name, value });
    }
    let Ok([target]) = <[Target; 1]>::try_from(targets) else {
        return Err(invalid(
            "exactly one of to_time, to_lsn, to_xid, to_name, before_drop and lost is required",
        ));
    };
    let (method, exclusive) = (text(body, "method")?, is_set(body, "exclusive")?);
    if let Some(name) = method.as_deref().filter(|name| BUILT_IN.contains(name)) {
        return Err(invalid(format!("the method {name} restores no backup; name a custom method")));
    }
    if exclusive && target.kind == TargetKind::Name {
        return Err(invalid("exclusive does not apply to a restore point"));
    }
    let restore = Restore {
        target,
        exclusive: exclusive || matches!(purpose, Some(Purpose::BeforeDrop(_))),
        timeline: 0,
        method,
        backup: text(body, "backup")?,
        overwrite: is_set(body, "overwrite")?,
        switch: is_set(body, "switch")?,
        is_drill,
        creates_target,
        drain_ms: duration(body, "drain")?.unwrap_or(5_000),
        purpose: purpose.map(Box::new),
    };
    Ok(RestoreRequest {
        restore,
        member: text(body, "member")?,
        timeline: number(body, "timeline")?,
    })
}

/// Returns the purpose of a restore, if it has one, and its provisional target.
fn purpose(body: &Map<String, Value>, now: Timestamp) -> Result<Option<(Purpose, Target)>, Answer> {
    let has = |key: &str| body.get(key).is_some_and(|value| !value.is_null());
    let Some(table) = text(body, "before_drop")? else {
        let stray = drops::KEYS.into_iter().find(|key| has(key));
        return stray
            .map_or_else(|| lost(body), |key| Err(invalid(format!("{key} needs before_drop"))));
    };
    if is_set(body, "lost")? {
        return Err(invalid("lost and before_drop exclude each other"));
    }
    if has("timeline") {
        return Err(invalid("before_drop searches the present history, so it takes no timeline"));
    }
    // Any default could take an earlier, intended drop, or precede the oldest backup.
    if !has("since") {
        return Err(invalid("before_drop needs since, a time shortly before the drop"));
    }
    let Search { period, database, .. } = drops::search(body, now)?;
    let wanted = BeforeDrop { table, database, period, candidates: Vec::new() };
    Ok(Some((Purpose::BeforeDrop(wanted), Target::of_time(period.since))))
}

/// Returns the purpose of the key `lost`. The member that accepts the request finds the commits.
fn lost(body: &Map<String, Value>) -> Result<Option<(Purpose, Target)>, Answer> {
    match () {
        () if !is_set(body, "lost")? => Ok(None),
        () if is_set(body, "switch")? => Err(invalid(NO_SWITCH)),
        () if is_set(body, "exclusive")? => Err(invalid("exclusive does not apply to lost")),
        () => Ok(Some((Purpose::Lost(Lost::default()), Target::default()))),
    }
}

/// Returns the target in the spelling that PostgreSQL and the backup tools read alike.
fn target(kind: TargetKind, given: &str, now: Timestamp) -> Result<Target, Answer> {
    let value = match kind {
        TargetKind::Time => match given.parse::<Timestamp>() {
            Ok(time) if time > now => Err("is in the future"),
            Ok(time) => Ok(time.strftime("%Y-%m-%d %H:%M:%S%.f+00").to_string()),
            Err(_) => Err("is not a time with a zone, such as 2026-12-28 14:05+00"),
        },
        TargetKind::Lsn => given
            .parse::<Lsn>()
            .map(|it| it.to_string())
            .or(Err("is not an LSN, such as 0/3000060")),
        TargetKind::Xid => {
            let xid = given.parse::<u64>().ok().filter(|xid| *xid > 2);
            xid.map(|xid| xid.to_string()).ok_or("is not a transaction ID")
        }
        TargetKind::Name if given.len() > NAME_BYTES_MAX => Err("is longer than 63 bytes"),
        TargetKind::Name => Ok(given.to_owned()),
    };
    let value = value.map_err(|why| invalid(format!("the target {given:?} {why}")))?;
    Ok(Target { kind, value })
}
