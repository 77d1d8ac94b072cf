//! Explains what a member is waiting for, for how long, and how an operator can end the wait (P5).
mod states;
#[cfg(test)]
mod tests;

use self::states::Exit;
use super::advice;
use crate::api::bodies::diagnosis::{Cause, Diagnosis, Severity};
use crate::api::snapshot::Snapshot;
use crate::cluster::Millis;
use crate::cluster::cutover::Step as CutoverStep;
use crate::cluster::facts::wait::{CommandKind, CommandReport, WaitingFlow};
use crate::cluster::facts::{Facts, Phase};
use crate::cluster::progress::{STANDSTILL_SHOWN_S, Step, StepReport, duration};
use crate::quoting::ctl;
use crate::view::MachineView;

/// The time in one state from which a flow is reported as waiting.
const LONG_WAIT_MS: Millis = 10_000;
/// A longer timer stands for the absence of a limit.
pub(crate) const TIMER_SHOWN_S_MAX: u64 = 48 * 3600;

/// A waiting flow or a running command, as an operator reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// Identifies the wait. Unlike `text`, it contains no duration.
    pub subject: String,
    pub text: String,
    /// The action that ends the wait, such as ``run `surus ctl restore --cancel` ``.
    pub exit: Option<String>,
    /// The time in seconds after which Surus ends the wait, unless the step makes progress.
    pub left_s: Option<u64>,
    pub last_lines: Vec<String>,
    /// Whether the wait is for one of the operator's commands.
    pub is_command: bool,
    /// Whether that command has shown no activity for a long time.
    pub is_stalled: bool,
}

impl Wait {
    pub fn remedy(&self) -> String {
        let first = match self.left_s {
            _ if self.is_stalled => "find out what the command is waiting for".into(),
            Some(left_s) if self.is_command => format!("wait (at most {})", duration(left_s)),
            Some(left_s) => {
                format!("wait (at most {}, unless the step makes progress)", duration(left_s))
            }
            None => String::from("wait"),
        };
        match &self.exit {
            Some(exit) => format!("{first}, or {exit}"),
            None => first,
        }
    }

    /// Returns the explanation of a wait that is not the reason for an outage.
    pub fn diagnosis(&self) -> Diagnosis {
        let mut found = match self.is_stalled {
            true => Diagnosis::fault(Cause::Waiting, &self.text, self.remedy()),
            false => {
                Diagnosis::wait(Cause::Waiting, &self.text, self.remedy()).rated(Severity::Info)
            }
        };
        found.last_lines = self.last_lines.clone();
        found
    }
}

/// Returns the flow that has been waiting for long, if there is one. A state that runs a child
/// flow is not a waiting state, so the result is the innermost flow.
pub fn waiting_flow<'a>(
    machines: impl IntoIterator<Item = &'a MachineView>,
    now: Millis,
) -> Option<WaitingFlow> {
    machines.into_iter().find_map(|machine| {
        // A transition that only updates the flow's data does not end the wait.
        let entry = machine.transitions.iter().rev().find(|it| it.from != it.to);
        let entry = entry.or(machine.transitions.first());
        let elapsed_ms = now.saturating_sub(entry.map_or(machine.since, |it| it.at));
        if elapsed_ms < LONG_WAIT_MS {
            return None;
        }
        states::find(&machine.flow, &machine.state)?;
        Some(WaitingFlow {
            flow: machine.flow.clone(),
            state: machine.state.clone(),
            elapsed_s: elapsed_ms / 1000,
            left_s: machine.until.map(|until| until.saturating_sub(now).div_ceil(1000)),
        })
    })
}

/// Returns all waits of a member.
pub fn all(snapshot: &Snapshot, facts: &Facts) -> Vec<Wait> {
    of_flow(snapshot, facts).into_iter().chain(in_background(snapshot, facts)).collect()
}

/// Returns the wait of the member's flow, which may be the wait for a command.
pub(super) fn of_flow(snapshot: &Snapshot, facts: &Facts) -> Option<Wait> {
    if let Some(command) = facts.commands.iter().find(|it| blocks_flow(it.kind)) {
        return Some(of_command(snapshot, facts, command));
    }
    let Some(WaitingFlow { flow, state, elapsed_s, left_s }) = &facts.waiting_flow else {
        return before_planned_stop(snapshot, facts);
    };
    // A later version may have more states.
    let (object, exit) = states::find(flow, state).unwrap_or(("its current step", Exit::Timer));
    let text = match facts.step.filter(StepReport::is_long) {
        Some(step) => step.text_with_method(facts.build.as_ref().map(|it| it.method.as_str())),
        None => format!("the {flow} flow has waited {} for {object}", duration(*elapsed_s)),
    };
    Some(Wait {
        subject: format!("{flow}.{state}"),
        text,
        exit: end_flow(snapshot, facts, exit),
        left_s: left_s.filter(|left_s| *left_s <= TIMER_SHOWN_S_MAX && exit != Exit::Source),
        last_lines: tool_output(facts),
        is_command: false,
        is_stalled: false,
    })
}

/// Returns the wait for a step that precedes a planned stop. The flow stays in its serving state
/// meanwhile, and the member reports the phase that will follow.
fn before_planned_stop(snapshot: &Snapshot, facts: &Facts) -> Option<Wait> {
    let step = facts.step.filter(|it| it.elapsed_s >= LONG_WAIT_MS / 1000)?;
    let is_switchover = facts.phase == Phase::Demoting && !facts.leaving;
    let exit = match step.step {
        Step::Checkpoint | Step::Catchup if is_switchover => Exit::Switchover,
        Step::Checkpoint => Exit::Shutdown,
        Step::Catchup => Exit::Timer,
        _ => return None,
    };
    Some(Wait {
        subject: step.step.name().into(),
        text: step.text(),
        exit: end_flow(snapshot, facts, exit),
        left_s: None,
        last_lines: Vec::new(),
        is_command: false,
        is_stalled: false,
    })
}

/// Returns the waits for the commands that no flow is known to wait for.
pub(super) fn in_background(snapshot: &Snapshot, facts: &Facts) -> Vec<Wait> {
    let commands = facts.commands.iter();
    let commands = commands.filter(|it| !blocks_flow(it.kind) && it.kind != CommandKind::Tool);
    commands.map(|command| of_command(snapshot, facts, command)).collect()
}

/// Returns the last output of the PostgreSQL program that is running. The output of pg_basebackup
/// is reported as a part of the build.
pub(super) fn tool_output(facts: &Facts) -> Vec<String> {
    if let Some(tool) = facts.commands.iter().find(|it| it.kind == CommandKind::Tool) {
        return tool.last_lines.clone();
    }
    match (&facts.build, facts.step) {
        (Some(build), Some(step)) if step.step == Step::BaseBackup && step.is_long() => {
            // pg_basebackup prints only its progress after this line.
            let is_over = |line: &String| line.contains("for checkpoint") && build.bytes_done > 0;
            build.last_lines.iter().filter(|line| !is_over(line)).cloned().collect()
        }
        _ => Vec::new(),
    }
}

fn blocks_flow(kind: CommandKind) -> bool {
    !matches!(kind, CommandKind::Callback | CommandKind::Tool | CommandKind::Other)
}

fn of_command(snapshot: &Snapshot, facts: &Facts, command: &CommandReport) -> Wait {
    let CommandReport { kind, name, process_group, elapsed_s, idle_s, limit_s, .. } = command;
    let is_restore = snapshot.view.cluster.cutover().is_some_and(|it| it.restores_on(&facts.name));
    let (subject, effect) = match kind {
        CommandKind::ReplicaMethod => {
            (format!("replica method {name}"), ", so that Surus tries the next method or retries")
        }
        CommandKind::BootstrapMethod if is_restore => (format!("restore method {name}"), ""),
        CommandKind::BootstrapMethod => {
            (format!("bootstrap method {name}"), ", so that Surus tries the next method or retries")
        }
        CommandKind::PostBootstrap if is_restore => ("restore.check".into(), ""),
        CommandKind::PostBootstrap => (name.clone(), ", so that the bootstrap is retried"),
        CommandKind::PrePromote => (name.clone(), ", which cancels this promotion"),
        CommandKind::BeforeStop => (name.clone(), ", so that the stop continues"),
        CommandKind::Callback => (format!("callback {name}"), ""),
        CommandKind::Tool | CommandKind::Other => (name.clone(), ""),
    };
    let is_stalled = *idle_s >= STANDSTILL_SHOWN_S;
    let mut text = format!("{subject} running for {}", duration(*elapsed_s));
    if is_stalled {
        text += &format!(", no progress for {}", duration(*idle_s));
    }
    // Surus treats the killed command like any other that fails.
    let mut exit =
        format!("end it with `kill -s KILL -- -{process_group}` on {}{effect}", facts.name);
    if is_restore && blocks_flow(*kind) {
        exit = cancel_cutover(snapshot).unwrap_or(exit);
    }
    if *kind == CommandKind::ReplicaMethod && is_stalled {
        let reinit = rebuild(snapshot, facts, "--force --method basebackup");
        exit.extend(reinit.map(|it| format!("; to use pg_basebackup instead, run {it}")));
    }
    Wait {
        subject,
        text,
        exit: Some(exit),
        left_s: limit_s.map(|limit_s| limit_s.saturating_sub(*elapsed_s)),
        last_lines: command.last_lines.clone(),
        is_command: true,
        is_stalled,
    }
}

/// Returns the action that ends the wait of the member's flow.
fn end_flow(snapshot: &Snapshot, facts: &Facts, exit: Exit) -> Option<String> {
    let (cluster, name) = (&snapshot.view.cluster, &facts.name);
    let has_cutover_part = cluster.occupation(name).is_some()
        || cluster.cutover().is_some_and(|it| it.member == *name);
    if has_cutover_part && let Some(cancel) = cancel_cutover(snapshot) {
        return Some(cancel);
    }
    match exit {
        Exit::Shutdown => Some(format!("run `pg_ctl stop -m immediate` on {name}")),
        _ if facts.phase == Phase::Initialising => {
            Some(format!("stop the daemon of {name}, which lets another member create the cluster"))
        }
        Exit::Rebuild => rebuild(snapshot, facts, "--force")
            .map(|reinit| format!("make a new copy with {reinit}")),
        Exit::Switchover => Some(format!(
            "cancel the switchover with `{}`",
            ctl("flush").operand(&snapshot.config.scope).operand("switchover")
        )),
        Exit::Source => Some("return the leader to service".into()),
        Exit::Timer => None,
    }
}

fn cancel_cutover(snapshot: &Snapshot) -> Option<String> {
    let cluster = &snapshot.view.cluster;
    let record = cluster.cutover()?;
    cluster.check_cutover_request(record, &CutoverStep::Cancel).ok()?;
    Some(format!("run `{} --cancel`", record.job.command()))
}

/// Returns the command that replaces a replica's data. The command for a leader has no `--force`,
/// and would be refused during a running step.
fn rebuild(snapshot: &Snapshot, facts: &Facts, options: &'static str) -> Option<String> {
    if snapshot.leader() == Some(facts.name.as_str()) {
        return None;
    }
    advice::reinit(snapshot, facts, options)
}
