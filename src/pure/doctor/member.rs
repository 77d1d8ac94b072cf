//! Findings about individual members, derived from the facts that they report.
mod archive;

use super::{Finding, critical, diagnosed, disk, wal, warning};
use crate::api::format::units;
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::slots::retention::{Space, is_declared, retained_alone};
use crate::postgres::guc::settings::CONTROL_BOUNDS;
use crate::postgres::slot::{ARCHIVE_SLOT, slot_name};
use crate::quoting::{ctl, drop_slot};
use crate::why::diagnosis::with_waits;
use crate::why::wait;

/// The amount of WAL that an inactive slot may retain before it is reported (1 GB).
const RETAINED_WAL_MAX: u64 = 1 << 30;
/// Any slot is reported once it retains more than this percentage of the free space.
const RETAINED_PERCENT_MAX: u64 = 25;

pub fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let (mut found, record) = (Vec::new(), snapshot.view.cluster.cutover());
    let members = snapshot.view.cluster.members.iter().filter(|(_, member)| !member.witness);
    for (&id, member) in members {
        let last = snapshot.view.facts.get(&id);
        let owing = last.filter(|last| !archive::has_reported_segments(snapshot, &last.facts));
        found.extend(owing.and_then(|last| wal::unarchived(member, &last.facts)));
        let is_reachable = snapshot.is_connected(id) || snapshot.is_relayed(id);
        let member_findings = match snapshot.heard(id).filter(|_| is_reachable) {
            // The finding about the cutover explains why this server is out of service.
            Some(heard) if record.is_some_and(|it| it.parks(&member.name)) => {
                let waits = wait::all(snapshot, &heard.facts).into_iter();
                found.extend(waits.map(|wait| diagnosed(wait.diagnosis()).of(&member.name)));
                continue;
            }
            Some(heard) => of_facts(snapshot, &heard.facts),
            None => Vec::from_iter(last.and_then(|last| disk::last_reported(&last.facts))),
        };
        let diagnoses = with_waits(snapshot, id).into_iter();
        let all = member_findings.into_iter().chain(diagnoses.map(diagnosed));
        found.extend(all.map(|finding| finding.of(&member.name)));
    }
    found
}

fn of_facts(snapshot: &Snapshot, facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::from_iter(watchdog(facts).into_iter().chain(restart(snapshot, facts)));
    if let Some(sql) = valid_sql_facts(facts) {
        found.extend(replay(sql));
        found.extend(archive::gap(facts, sql));
        let space = facts.wal_space;
        let at_risk = |slot| lost_slot(slot).or_else(|| retaining_slot(snapshot, slot, sql, space));
        found.extend(sql.slots.iter().filter_map(at_risk));
    }
    found
}

fn watchdog(facts: &Facts) -> Option<Finding> {
    let text = "the member cannot become leader because its watchdog is required but unusable";
    let remedy = "load the kernel module (`modprobe softdog`) and allow PostgreSQL's OS user to open the \
         device";
    facts.watchdog_failed.then(|| critical("watchdog", text, remedy))
}

fn restart(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let names: Vec<&str> = facts.pending_restart.keys().map(String::as_str).collect();
    let text = format!("these settings require a restart: {}", names.join(", "));
    let command = ctl("restart").operand(&snapshot.config.scope).operand(&facts.name);
    let mut remedy = format!("run `{command}`");
    if facts.is_writable() && snapshot.members().len() > 1 && !snapshot.view.cluster.is_paused() {
        remedy = "run `surus ctl restart --rolling --pending`".into();
    }
    if let Some(first) = prerequisite_of_restart(snapshot, facts) {
        remedy = format!("{first}; then {remedy}");
    }
    (!names.is_empty()).then(|| warning("pending_restart", text, remedy))
}

/// Returns what must happen before a restart can lower a limit. A standby starts with at least the
/// limits of its primary.
fn prerequisite_of_restart(snapshot: &Snapshot, facts: &Facts) -> Option<String> {
    let lowers = |facts: &Facts, name: &str| {
        let value = |key: &str| facts.pending_restart.get(name)?[key].as_str()?.parse::<u64>().ok();
        value("new_value").zip(value("old_value")).is_some_and(|(new, old)| new < old)
    };
    let leader = snapshot.leader_facts()?;
    let name =
        CONTROL_BOUNDS.into_iter().find(|name| lowers(facts, name) && lowers(leader, name))?;
    let reason = format!("because a standby cannot have a lower {name} than its primary");
    match snapshot.in_standby_cluster() {
        true => Some(format!("raise the value here, or lower it on the remote primary, {reason}")),
        false if leader.name == facts.name => None,
        false => Some(format!("restart {} first, {reason}", leader.name)),
    }
}

fn replay(sql: &SqlFacts) -> Option<Finding> {
    let text = "WAL replay is paused: queries see stale data, and WAL accumulates";
    let remedy = "run SELECT pg_wal_replay_resume() on this member";
    (sql.in_recovery && sql.replay_paused).then(|| warning("replay_paused", text, remedy))
}

fn lost_slot(slot: &Slot) -> Option<Finding> {
    let name = &slot.name;
    let text =
        format!("the replication slot {name} is lost: its client needs a new copy of the data");
    let remedy = format!("run {} on this member, then set up the client again", drop_slot(name));
    (slot.lost && name != ARCHIVE_SLOT).then(|| warning("slot_lost", text, remedy))
}

/// Reports a slot that retains much WAL. The finding is critical if the slot is about to fill the
/// disk, and Surus will not drop it.
fn retaining_slot(
    snapshot: &Snapshot,
    slot: &Slot,
    sql: &SqlFacts,
    space: Option<Space>,
) -> Option<Finding> {
    let (name, alone) = (&slot.name, retained_alone(slot, sql));
    let held = slot.retained_bytes(sql.position());
    let space = space.filter(|space| alone > space.free / 100 * RETAINED_PERCENT_MAX);
    let text = match space {
        Some(space) => format!(
            "the replication slot {name} retains {} of WAL, and {} are free for pg_wal",
            units::size(held),
            units::size(space.free)
        ),
        None if slot.active || held <= RETAINED_WAL_MAX => return None,
        None => {
            format!("the replication slot {name} is inactive and retains {} GB of WAL", held >> 30)
        }
    };
    if name == ARCHIVE_SLOT {
        let remedy = "let the primary's archiver catch up; otherwise Surus drops the slot before \
                      the disk is full, and a failover can leave a gap in the archive";
        return Some(warning("slot_holds_wal", text, remedy));
    }
    let cluster = &snapshot.view.cluster;
    let member = cluster.members.values().find(|member| slot_name(&member.name) == *name);
    let is_declared = is_declared(slot, snapshot.dynamic);
    if let Some(member) = member.filter(|_| !is_declared) {
        let remedy = format!(
            "let {} catch up; otherwise Surus drops the slot before the disk is full, and that \
             member needs the archive or a new copy",
            member.name
        );
        return Some(warning("slot_holds_wal", text, remedy));
    }
    let remedy = format!(
        "let the slot's client catch up, enlarge the disk, or give up the slot: remove it from \
         `slots` if it is listed there, and run {} on this member",
        drop_slot(name)
    );
    Some(match space.is_some_and(|space| space.is_endangered_by(alone)) {
        true => critical("slot_holds_wal", text, remedy),
        false => warning("slot_holds_wal", text, remedy),
    })
}
