//! Findings about individual members, derived from the facts that they report.
use super::{Finding, critical, disk, service, warning};
use crate::cluster::facts::outage::{Component, Symptom};
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::facts::{DataDirectory, FactAdditions, Facts, Phase};
use crate::cluster::failover::health::{self, report};
use crate::cluster::slots::retention::{Space, is_declared, retained_alone};
use crate::cluster::state::Member;
use crate::patroni::format::units;
use crate::patroni::snapshot::{Snapshot, valid_sql_facts};
use crate::postgres::guc::settings::CONTROL_BOUNDS;
use crate::postgres::slot::slot_name;
use crate::postgres::state::PgState;

/// The amount of WAL that an inactive slot may retain before it is reported (1 GB).
const RETAINED_WAL_MAX: u64 = 1 << 30;
/// Any slot is reported once it retains more than this percentage of the free space.
const RETAINED_PERCENT_MAX: u64 = 25;

pub fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let (mut found, record) = (Vec::new(), snapshot.view.cluster.cutover());
    let members = snapshot.view.cluster.members.iter().filter(|(_, member)| !member.witness);
    for (&id, member) in members {
        let is_reachable = snapshot.is_connected(id) || snapshot.is_relayed(id);
        let member_findings = match snapshot.heard(id).filter(|_| is_reachable) {
            // The finding about the cutover explains why this server is out of service.
            Some(_) if record.is_some_and(|it| it.parks(&member.name)) => Vec::new(),
            Some(heard) => of_facts(snapshot, &heard.facts),
            None => {
                let last = snapshot.view.facts.get(&id);
                let full_disk = last.and_then(|last| disk::last_reported(&last.facts));
                full_disk.into_iter().chain([unresponsive(snapshot, member)]).collect()
            }
        };
        found.extend(member_findings.into_iter().map(|finding| finding.of(&member.name)));
    }
    found
}

/// Reports an unresponsive member. Removal is suggested only if the required majority exists.
fn unresponsive(snapshot: &Snapshot, member: &Member) -> Finding {
    let name = &member.name;
    let remedy = match snapshot.fresh() {
        true => {
            format!(
                "check the host and start the member's daemon; if it is permanently lost, add a \
                 member and run `surus ctl members replace {name} --with NEW`"
            )
        }
        false => String::from("check the host and start the member's daemon"),
    };
    let text = match member.left {
        true => "the member's daemon has been stopped",
        false => "the member is not responding",
    };
    warning("silent", text, remedy)
}

fn of_facts(snapshot: &Snapshot, facts: &Facts) -> Vec<Finding> {
    let mut found: Vec<Finding> = [
        data(snapshot, facts),
        watchdog(facts),
        hung_disk(facts),
        postmaster(facts),
        sql_failure(facts),
    ]
    .into_iter()
    .chain([service::finding(snapshot, facts), restart(snapshot, facts)])
    .flatten()
    .collect();
    if let Some(sql) = valid_sql_facts(facts) {
        found.extend(replay(sql));
        let space = FactAdditions::of(facts).wal_space;
        let at_risk = |slot| lost_slot(slot).or_else(|| retaining_slot(snapshot, slot, sql, space));
        found.extend(sql.slots.iter().filter_map(at_risk));
    }
    found
}

fn data(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let DataDirectory::Broken { problem } = &facts.data else { return None };
    let (scope, name) = (&snapshot.config.scope, &facts.name);
    let remedy = format!(
        "fix the problem, or run `surus ctl reinit {scope} {name}` to take a new base backup"
    );
    Some(critical("broken_data", format!("the data directory is unusable: {problem}"), remedy))
}

fn watchdog(facts: &Facts) -> Option<Finding> {
    let text = "the member cannot become leader because its watchdog is required but unusable";
    let remedy = "load the kernel module (`modprobe softdog`) and allow PostgreSQL's OS user to open the \
         device";
    facts.watchdog_failed.then(|| critical("watchdog", text, remedy))
}

fn hung_disk(facts: &Facts) -> Option<Finding> {
    let text = report::outage(facts, Component::Storage).map(|it| it.to_string());
    let text = text.unwrap_or_else(|| Symptom::DiskFails.text().into());
    let remedy = "free some space if the disk is full (`df`), but not in pg_wal; otherwise check the \
         storage (`dmesg`)";
    facts.has_outage(Component::Storage).then(|| critical("disk_hangs", text, remedy))
}

fn postmaster(facts: &Facts) -> Option<Finding> {
    // Version 0.5.0 reports a failing login in `sql_failure`.
    let text = match (report::outage(facts, Component::Server), &facts.sql_failure) {
        (Some(outage), _) => outage.to_string(),
        (None, Some(failure)) => format!("new clients get no session: {}", failure.text),
        (None, None) => Symptom::PostmasterHangs.text().into(),
    };
    let remedy = "fix the error, or find out what PostgreSQL is waiting for; a primary is replaced if \
         another member can take over, unless its predecessor has just had the same fault";
    facts.has_outage(Component::Server).then(|| critical("postmaster_hangs", text, remedy))
}

fn sql_failure(facts: &Facts) -> Option<Finding> {
    // A new cluster has no roles yet, and a server that shuts down ends Surus's session.
    let is_expected = facts.phase == Phase::Initialising || facts.state != PgState::Running;
    let is_explained = is_expected || facts.has_outage(Component::Server);
    let failure = facts.sql_failure.as_ref().filter(|_| !is_explained)?;
    let text = format!("Surus could not query PostgreSQL: {}", failure.text);
    Some(critical("no_answer", text, health::advice(failure.denied, report::sqlstate(facts))))
}

fn restart(snapshot: &Snapshot, facts: &Facts) -> Option<Finding> {
    let names: Vec<&str> = facts.pending_restart.keys().map(String::as_str).collect();
    let text = format!("these settings require a restart: {}", names.join(", "));
    let mut remedy = format!("run `surus ctl restart {} {}`", snapshot.config.scope, facts.name);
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
    let leader = &snapshot.heard(snapshot.id_of(snapshot.leader()?)?)?.facts;
    let name =
        CONTROL_BOUNDS.into_iter().find(|name| lowers(facts, name) && lowers(leader, name))?;
    let reason = format!("because a standby cannot have a lower {name} than its primary");
    match snapshot.in_standby_cluster() {
        true => Some(format!("lower the value on the remote primary first, {reason}")),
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
    let remedy = format!(
        "run SELECT pg_drop_replication_slot('{name}') on this member, then set up the client again"
    );
    slot.lost.then(|| warning("slot_lost", text, remedy))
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
    let cluster = &snapshot.view.cluster;
    let member = cluster.members.values().find(|member| slot_name(&member.name) == *name);
    let is_declared = is_declared(slot, &cluster.dynamic());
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
         `slots` if it is listed there, and run SELECT pg_drop_replication_slot('{name}') on this \
         member"
    );
    Some(match space.is_some_and(|space| space.is_endangered_by(alone)) {
        true => critical("slot_holds_wal", text, remedy),
        false => warning("slot_holds_wal", text, remedy),
    })
}
