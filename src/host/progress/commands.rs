//! Tracks the external commands that are running, so that the node reports those that take long.
use std::sync::{Arc, Mutex, Weak};

use super::lock;
use crate::os::clock;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::wait::CommandReport;
use surus_pure::cluster::progress::LONG_S;

/// The commands of this process, the oldest first.
static COMMANDS: Mutex<Vec<Weak<Mutex<Tracked>>>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct Tracked {
    report: CommandReport,
    began: Millis,
    active_at: Millis,
}

/// A command that the node reports until this value is dropped.
#[derive(Debug)]
pub(crate) struct RunningCommand(Arc<Mutex<Tracked>>);

impl RunningCommand {
    pub(crate) fn begin(report: CommandReport) -> RunningCommand {
        let now = clock::now();
        let tracked = Arc::new(Mutex::new(Tracked { report, began: now, active_at: now }));
        let mut commands = lock(&COMMANDS);
        commands.retain(|command| command.strong_count() > 0);
        commands.push(Arc::downgrade(&tracked));
        RunningCommand(tracked)
    }

    pub(crate) fn record_activity(&self) {
        lock(&self.0).active_at = clock::now();
    }

    pub(crate) fn set_last_lines(&self, lines: Vec<String>) {
        lock(&self.0).report.last_lines = lines;
    }
}

/// Returns the reports of the commands that have been running for some seconds.
pub(crate) fn long_running() -> Vec<CommandReport> {
    let now = clock::now();
    let report = |tracked: Arc<Mutex<Tracked>>| {
        let tracked = lock(&tracked);
        CommandReport {
            elapsed_s: now.saturating_sub(tracked.began) / 1000,
            idle_s: now.saturating_sub(tracked.active_at) / 1000,
            ..tracked.report.clone()
        }
    };
    let commands = lock(&COMMANDS);
    let reports = commands.iter().filter_map(Weak::upgrade).map(report);
    reports.filter(|report| report.elapsed_s >= LONG_S).collect()
}
