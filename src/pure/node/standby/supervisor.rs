//! Runs the `standby` flow for the daemon and for the simulator.
//!
//! A driver reports each symptom and carries out the returned orders. Every order follows the record
//! that causes it (P6). The flow starts when the server serves as a standby or has its first
//! finding, and ends after a promotion. It waits for nothing, so it needs no actor.
use std::io;

use serde::Deserialize;
use serde_json::Value;

use super::archive_bypass::{self, Start};
use super::observed::Observed;
use super::reconnection::Reconnection;
use super::repair::{Repair, RepairOrder, Symptom};
use super::symptoms::{Response, Timers};
use super::wal_sources::Restrictions;
use crate::cluster::Millis;
use crate::cluster::consistency::wal_to_protect;
use crate::cluster::facts::Phase;
use crate::cluster::facts::contradiction::{Ahead, ObservedCopy};
use crate::cluster::state::CopyId;
use crate::flow::standby::{Event, EventKind, Protection, Standby, State};
use crate::machine::any::{self, AnyJournal, AnyMachine};
use crate::machine::{Input, Machine, Record};
use crate::postgres::version::Version;

/// The `standby` flow of one daemon.
#[derive(Debug, Default)]
pub struct Supervisor {
    /// The current or last run of the flow.
    machine: Option<Machine<Standby>>,
    timers: Timers,
    reconnection: Reconnection,
    /// True once this daemon has requested the restart for which the flow waits.
    has_requested_restart: bool,
    /// The copy whose stored finding is unreadable, until its WAL needs no protection.
    unverified_copy: Option<CopyId>,
    /// The timeline of a crash that was found during a promotion, which must not wait for a record.
    deferred_crash: Option<u32>,
}

impl Supervisor {
    /// Continues the flow from its `last` record, unless it has ended or that record is unknown.
    pub fn resume(last: Option<&Value>) -> Supervisor {
        let record = last.and_then(|record| Record::<Standby>::deserialize(record).ok());
        let machine = record.map(|record| Machine::resume(record).0);
        Supervisor { machine: machine.filter(|it| !it.is_ended()), ..Supervisor::default() }
    }

    /// Returns the current or last run of the flow.
    pub fn machine(&self) -> Option<&dyn AnyMachine> {
        self.machine.as_ref().map(|machine| machine as &dyn AnyMachine)
    }

    fn running(&self) -> Option<&Machine<Standby>> {
        self.machine.as_ref().filter(|machine| !machine.is_ended())
    }

    /// Returns the description of the flow's state as a clause, unless the standby is replicating.
    pub fn activity(&self) -> Option<String> {
        let machine = self.running().filter(|machine| machine.state() != State::Replicating)?;
        let (first, rest) = machine.description().trim_end_matches('.').split_at(1);
        Some(first.to_lowercase() + rest)
    }

    /// Returns the findings that apply to the node's current data and server.
    pub fn findings(&self, node: Observed) -> Standby {
        match self.running() {
            Some(machine) => machine.knowledge().applying_to(node.subject()),
            None => Standby::default(),
        }
    }

    /// Returns the evidence of unshared WAL in the flow's last record.
    pub fn recorded_evidence(&self) -> Option<&Ahead> {
        match &self.running()?.knowledge().protection {
            Some(Protection::Unshared(ahead)) => Some(ahead),
            _ => None,
        }
    }

    /// Returns true while the file with the finding of unshared WAL must not be replaced.
    pub fn is_unverified(&self) -> bool {
        self.unverified_copy.is_some()
    }

    /// Returns the restrictions of the standby's sources. A start must not wait for the next round,
    /// so the protection follows from the current evidence.
    pub fn restrictions(&self, node: Observed) -> Restrictions {
        Restrictions {
            protects_wal: self.needed_protection(node).is_some(),
            bypasses_archive: self.findings(node).bypasses_archive,
            retries_slowly: self.reconnection.is_slow(node),
            ..Restrictions::default()
        }
    }

    /// Returns the WAL whose protection ends if the upstream has it too.
    pub fn protected_wal(&self, node: Observed) -> Option<ObservedCopy> {
        match self.needed_protection(node)? {
            Protection::Unshared(ahead) => Some(ahead.standby),
            Protection::Unverified => node.sql.map(|sql| ObservedCopy {
                member: node.name.to_owned(),
                copy: node.copy,
                timeline: sql.timeline,
                end: sql.position(),
            }),
        }
    }

    /// Returns the timeout for one run of restore_command during a start, or `None` if the command
    /// must be kept.
    pub fn start_timeout_ms(
        &self,
        node: Observed,
        start: Start,
        version: Version,
    ) -> Option<Millis> {
        let has_hung = self.findings(node).restarted_for_archive;
        archive_bypass::start_timeout_ms(node.for_bypass(version), start, has_hung)
    }

    fn needed_protection(&self, node: Observed) -> Option<Protection> {
        if node.phase == Phase::Building || node.is_primary() {
            return None;
        }
        if let Some(wal) = wal_to_protect(node.contradictions, node.cluster, (node.name, node.copy))
            && self.findings(node).shared_wal.as_ref() != Some(wal)
        {
            return node.contradictions.unshared_wal(node.name).cloned().map(Protection::Unshared);
        }
        // A standby cluster repairs its members from the other site.
        let is_unverified = self.unverified_copy.is_some_and(|copy| copy == 0 || copy == node.copy)
            && node.cluster.standby.is_none();
        is_unverified.then_some(Protection::Unverified)
    }

    /// Handles one symptom, and returns the orders for the driver.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written. The driver must then fence the node.
    pub fn observe(
        &mut self,
        node: Observed,
        symptom: Symptom,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<Vec<RepairOrder>> {
        self.track_stored_finding(node, symptom);
        if node.phase == Phase::Promoting && !self.is_needed_in_promotion(symptom) {
            return Ok(Vec::new());
        }
        let before = self.recorded_restrictions();
        self.deliver(node, EventKind::ServerObserved, journal)?;
        let mut orders = Vec::new();
        if matches!(symptom, Symptom::Round | Symptom::StoredFinding { .. }) {
            self.review(node, journal)?;
        }
        if matches!(symptom, Symptom::Round) {
            orders.extend(self.follow_restart(node, journal)?);
            orders.extend(self.reconnection.observe(node));
        }
        let findings = self.findings(node);
        match self.timers.respond(node, &findings, symptom) {
            None => {}
            Some(Response::Record(event)) => {
                self.deliver(node, event, journal)?;
            }
            Some(Response::Restart(event, reason)) => {
                let is_accepted = self.deliver(node, event, journal)?;
                if is_accepted {
                    self.has_requested_restart = true;
                    orders.push(RepairOrder { repair: Repair::Restart, reason });
                }
            }
            Some(Response::Repair(order)) => {
                if order.repair != Repair::Postpone {
                    let reason = order.reason.clone();
                    self.deliver(node, EventKind::RepairOrdered { reason }, journal)?;
                }
                orders.push(order);
            }
        }
        orders.extend(reconfiguration(before, self.recorded_restrictions(), symptom));
        Ok(orders)
    }

    /// A promotion waits for no record, except when its own start has to bypass the archive (P10).
    fn is_needed_in_promotion(&mut self, symptom: Symptom) -> bool {
        match symptom {
            Symptom::CrashedPrimary { timeline } => {
                self.deferred_crash = Some(timeline);
                false
            }
            Symptom::ArchiveSkipped => true,
            Symptom::ServerExited | Symptom::RecoveryActivity(_) => {
                self.recorded_restrictions().bypasses_archive
            }
            _ => false,
        }
    }

    fn track_stored_finding(&mut self, node: Observed, symptom: Symptom) {
        match symptom {
            Symptom::StoredFinding { is_readable: false } => self.unverified_copy = Some(node.copy),
            Symptom::StoredFinding { is_readable: true } | Symptom::WalMatched(_) => {
                self.unverified_copy = None;
            }
            _ => {}
        }
        let Some(copy) = self.unverified_copy else { return };
        let is_replaced = node.phase == Phase::Building || copy != 0 && copy != node.copy;
        let has_evidence = node.contradictions.unshared_wal(node.name).is_some();
        let is_settled = is_replaced || has_evidence || node.is_primary();
        self.unverified_copy = if is_settled { None } else { Some(node.copy) };
    }

    /// Starts or ends the flow according to the server's role, and updates the protection.
    fn review(&mut self, node: Observed, journal: &mut dyn AnyJournal) -> io::Result<()> {
        let crash = self.deferred_crash.take();
        if node.is_primary() {
            if self.running().is_some() {
                self.deliver(node, EventKind::ServerPromoted, journal)?;
            }
            return Ok(());
        }
        if node.follows() {
            if self.running().is_none() {
                self.start(journal)?;
            }
            // A build that was resumed after a crash may have succeeded without an examination.
            self.deliver(node, EventKind::CopyExamined, journal)?;
        }
        if let Some(timeline) = crash {
            self.deliver(node, EventKind::CrashFound { timeline }, journal)?;
        }
        let needed = self.needed_protection(node);
        self.deliver(node, EventKind::ProtectionReviewed(needed), journal).map(drop)
    }

    /// Repeats a request for a restart that an earlier daemon has recorded but not carried out.
    fn follow_restart(
        &mut self,
        node: Observed,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<Option<RepairOrder>> {
        let Some(recovery) = self.findings(node).restart else { return Ok(None) };
        let is_same_recovery = node.is_running && recovery.pid == node.subject().recovery_pid;
        let is_managed = node.follows() || node.phase == Phase::Idle && recovery.pid.is_none();
        if node.is_restart_pending || !is_same_recovery || !is_managed || node.is_paused() {
            return Ok(None);
        }
        if self.has_requested_restart {
            self.deliver(node, EventKind::RestartWithdrawn, journal)?;
            return Ok(None);
        }
        self.has_requested_restart = true;
        let reason = "restarting PostgreSQL for a repair that the previous daemon has begun";
        Ok(Some(RepairOrder { repair: Repair::Restart, reason: reason.into() }))
    }

    fn recorded_restrictions(&self) -> Restrictions {
        let known = self.running().map(Machine::knowledge);
        Restrictions {
            protects_wal: known.is_some_and(|known| known.protection.is_some()),
            bypasses_archive: known.is_some_and(|known| known.bypasses_archive),
            ..Restrictions::default()
        }
    }

    fn start(&mut self, journal: &mut dyn AnyJournal) -> io::Result<()> {
        self.machine = Some(any::start_typed(Standby::default(), journal)?);
        Ok(())
    }

    /// Passes an event to the flow, which starts if the event is a finding. Returns true if the
    /// event caused a record.
    fn deliver(
        &mut self,
        node: Observed,
        kind: EventKind,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<bool> {
        let event = Event { subject: node.subject(), kind };
        if self.running().is_none() {
            let (mut trial, _) = Machine::start(Standby::default());
            if trial.handle(Input::Event(event.clone())).is_none() {
                return Ok(false);
            }
            self.start(journal)?;
        }
        let Some(machine) = &mut self.machine else { return Ok(false) };
        Ok(any::deliver::<Standby>(machine, event, journal)?.is_some())
    }
}

/// Returns the order to rewrite the files of a running server whose restrictions have changed.
fn reconfiguration(
    before: Restrictions,
    now: Restrictions,
    symptom: Symptom,
) -> Option<RepairOrder> {
    let reason = match symptom {
        // The next start writes the files.
        Symptom::ServerExited | Symptom::ArchiveSkipped => return None,
        _ if now == before => return None,
        _ if now.protects_wal => "stopping replication, which would overwrite this member's WAL",
        Symptom::WalMatched(_) => "resuming replication, because the upstream has the same WAL",
        _ if before.protects_wal => "this member's WAL no longer needs protection",
        _ => "enabling restore_command again",
    };
    Some(RepairOrder { repair: Repair::Reconfigure, reason: reason.into() })
}

#[cfg(test)]
mod tests;
