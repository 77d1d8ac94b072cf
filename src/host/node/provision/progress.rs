//! Tracks the progress of the local replica build for the REST API.
use crate::node::NodeContext;
use crate::node::state::local::CopyOutput;
use crate::os::clock;
use crate::postgres::provision::progress::CopyEvent;
use surus_pure::cluster::facts::BuildProgress;
use surus_pure::config::DELTA;
use surus_pure::flow::replica_build::{ReplicaBuild, State};
use surus_pure::machine::Flow;

/// Number of output lines of a replica method that are shown.
const LINES_SHOWN: usize = 5;
const LINE_CHARS_MAX: usize = 300;

/// Records a progress report or an output line of the running replica method.
pub fn record_progress(context: &NodeContext, news: CopyEvent) {
    match news {
        CopyEvent::Bytes(transfer) => {
            context.copying.borrow_mut().seen = transfer;
            context.wake.poll.notify_one();
        }
        CopyEvent::Said(line) => {
            tracing::debug!(line, "replica method output");
            let live = &mut *context.copying.borrow_mut();
            live.lines.push(line.chars().take(LINE_CHARS_MAX).collect());
            let excess = live.lines.len().saturating_sub(LINES_SHOWN);
            live.lines.drain(..excess);
        }
    }
}

/// Returns the progress of the running build, or `None` if no build is running.
pub fn progress(context: &NodeContext) -> Option<BuildProgress> {
    let flows = context.flows.borrow();
    let (state, known) = flows.running_build()?;
    let mut progress = known.progress(*state)?;
    let until = context.machines.borrow().get(ReplicaBuild::ID)?.1.until;
    add_output(&mut progress, *state, &context.copying.borrow());
    let until = until.filter(|_| matches!(state, State::BackingOff | State::WaitingToStart));
    progress.next_attempt_s = until.map(|at| at.saturating_sub(clock::now()).div_ceil(1000));
    Some(progress)
}

/// Records that the build's method works, because the replica that it created is now in service.
pub fn record_method_success(context: &NodeContext) {
    if context.copying.borrow().bytes_fetched.is_some() {
        // A delta copy has run in place of the method.
        return;
    }
    let flows = context.flows.borrow();
    let build = flows.running_build().map(|(_, build)| build);
    if let Some(method) = build.and_then(|build| build.methods.get(build.method)) {
        context.tried_methods.borrow_mut().record(&method.name, clock::epoch_s());
    }
}

/// Adds the replica method's output and byte counts to the progress of a build in `state`.
fn add_output(progress: &mut BuildProgress, state: State, live: &CopyOutput) {
    progress.last_lines = live.lines.clone();
    if matches!(state, State::Waiting | State::Leaderless | State::BackingOff) {
        return;
    }
    progress.bytes_fetched = live.bytes_fetched;
    if live.bytes_fetched.is_some() {
        // A delta copy may be finishing the work of another method.
        progress.method = DELTA.into();
    }
    let transfer = live.seen;
    (progress.bytes_done, progress.bytes_total) = (transfer.bytes_done, transfer.bytes_total);
    progress.bytes_per_second = transfer.bytes_per_second;
    if state != State::Copying {
        return;
    }
    let remaining = transfer.bytes_total.saturating_sub(transfer.bytes_done);
    let eta = remaining.checked_div(transfer.bytes_per_second);
    progress.eta_s = eta.filter(|_| transfer.bytes_total > 0);
    let waits = live.lines.last().is_some_and(|line| line.contains("waiting for checkpoint"));
    if waits && transfer.bytes_done == 0 {
        progress.phase = String::from("waiting for a checkpoint of the source");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::provision::progress::CopyProgress;
    use surus_pure::flow::node::Node;
    use surus_pure::machine::{Machine, Record};
    use surus_pure::operation::{ReinitOptions, WipePermission};
    use surus_pure::view::MachineView;

    #[test]
    fn eta_is_reported_while_data_arrives() {
        let shown = |state, bytes_done, bytes_total, line: &str| {
            let transfer =
                CopyProgress { bytes_done, bytes_total, bytes_per_second: 10, is_received: false };
            let mut progress = BuildProgress::default();
            add_output(
                &mut progress,
                state,
                &CopyOutput { seen: transfer, lines: vec![line.into()], bytes_fetched: None },
            );
            (progress.bytes_done, progress.eta_s, !progress.phase.is_empty())
        };
        let waits = "pg_basebackup: initiating base backup, waiting for checkpoint to complete";
        assert_eq!(shown(State::Copying, 0, 0, waits), (0, None, true));
        assert_eq!(shown(State::Copying, 100, 1100, waits), (100, Some(100), false));
        assert_eq!(
            shown(State::Copying, 100, 0, ""),
            (100, None, false),
            "the total size is unknown"
        );
        assert_eq!(shown(State::Verifying, 1100, 1100, ""), (1100, None, false));
        assert_eq!(shown(State::BackingOff, 100, 1100, ""), (0, None, false));
    }

    /// A build waits for its next attempt only while backing off or waiting to start. In any other
    /// state the timer is a timeout.
    #[actix::test]
    async fn next_build_attempt_is_reported_in_seconds() {
        let next_attempt_s = |state: &str| {
            let node = FakeNode::new("");
            let permission = WipePermission::OwnLeftovers;
            let build = ReplicaBuild::new("n1", permission, vec![], ReinitOptions::default());
            let mut flows = node.context.flows.borrow_mut();
            flows.update(&at("building", Node::default()));
            flows.update(&at(state, build));
            drop(flows);
            let until = Some(clock::now() + 9_000);
            let view = MachineView { until, ..MachineView::default() };
            node.context.machines.borrow_mut().insert(ReplicaBuild::ID.into(), (1, view));
            progress(&node.context).expect("a build is running").next_attempt_s
        };
        assert_eq!((next_attempt_s("backing_off"), next_attempt_s("copying")), (Some(9), None));
        assert_eq!(next_attempt_s("waiting_to_start"), Some(9));
    }

    /// Returns a machine of flow `F` in the given state.
    fn at<F: Flow>(state: &str, knowledge: F) -> Machine<F> {
        let record = Machine::start(knowledge).1.record;
        Machine::resume(Record { to: state.into(), ..record }).0
    }

    #[actix::test]
    async fn last_output_lines_of_method_are_kept() {
        let node = FakeNode::new("");
        for number in 1..=7 {
            record_progress(
                &node.context,
                CopyEvent::Said(format!("{number}{}", "x".repeat(LINE_CHARS_MAX))),
            );
        }
        let transfer = CopyProgress { bytes_done: 5, ..CopyProgress::default() };
        record_progress(&node.context, CopyEvent::Bytes(transfer));
        let live = node.context.copying.borrow();
        let first_chars: String = live.lines.iter().flat_map(|line| line.chars().next()).collect();
        assert_eq!((first_chars.as_str(), live.lines[0].len()), ("34567", LINE_CHARS_MAX));
        assert_eq!(live.seen, transfer);
    }
}
