//! Opens, reopens and replaces the kernel watchdog while the guard is armed.
use crate::consensus::WatchdogOpened;
use crate::guard::deadline::lock;
use crate::guard::watchdog_device::{Watchdog, disarm_stale};
use crate::node::NodeContext;
use surus_pure::problem::Problem;
use surus_pure::watchdog::{Mode, Step, step};

/// Opens the kernel watchdog if it is configured and the lease can expire. During a pause, only the
/// lease of a leader that is being replaced can expire.
///
/// # Errors
/// Returns an error if a watchdog is required and the device is unusable.
pub fn open_watchdog(context: &NodeContext) -> Result<(), Problem> {
    let config = context.config();
    let mode = Mode::of(&config.watchdog);
    let is_suspended = context.view().cluster.lease_expiry_is_suspended();
    if is_suspended || mode == Mode::Off || lock(&context.guarding.deadline).watchdog.is_some() {
        return Ok(());
    }
    let ttl_ms = context.view().cluster.lease.as_ref().map_or(0, |lease| lease.ttl_ms);
    let opened = Watchdog::activate(&config.watchdog, ttl_ms);
    let mut shared = lock(&context.guarding.deadline);
    let now = opened.as_ref().err().map(Problem::to_string);
    let has_changed = std::mem::replace(&mut shared.watchdog_problem, now.clone()) != now;
    match opened {
        Ok(watchdog) => {
            shared.watchdog = Some(watchdog);
            context.consensus.do_send(WatchdogOpened);
        }
        Err(problem) if mode == Mode::Required => return Err(problem),
        Err(problem) if has_changed => tracing::info!("watchdog not used: {problem}"),
        Err(_) => {}
    }
    Ok(())
}

/// Opens the watchdog of a leader that has none. This happens after a daemon restart, when the
/// previous run's device keeps counting down until it is fed again. After a failure, only
/// housekeeping retries, by passing `again`.
pub fn maintain_watchdog(context: &NodeContext, again: bool) {
    let (lacks, is_suspended, failed) = {
        let shared = lock(&context.guarding.deadline);
        let lacks = shared.watchdog.is_none() && shared.guard.is_some();
        // Consensus closes the watchdog when a pause starts, before the view shows the pause.
        (lacks, step(shared.deadline) == Step::Close, shared.watchdog_problem.is_some())
    };
    if lacks && is_suspended {
        // If the pause began while no daemon ran, the previous run's watchdog is still open.
        return disarm_stale(&context.config().watchdog);
    }
    if lacks
        && (again || !failed)
        && (context.view().lease.held || context.guarding.has_suspended())
        && let Err(problem) = open_watchdog(context)
    {
        context.warn_once(&format!("running as leader without a watchdog: {problem}"));
    }
}

/// Applies a change of the `watchdog` section. An open device is closed and, if the guard is armed,
/// the newly configured device is opened.
///
/// # Errors
/// Returns an error if a watchdog is required and the device is unusable.
pub fn change_watchdog(context: &NodeContext) -> Result<(), Problem> {
    let (open, armed) = {
        let mut shared = lock(&context.guarding.deadline);
        (shared.watchdog.take(), shared.guard.is_some())
    };
    open.into_iter().for_each(Watchdog::disarm);
    if armed { open_watchdog(context) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard::GuardHandle;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::NEVER;
    use surus_pure::cluster::state::Pause;

    /// No host may be reset while the cluster is paused.
    #[actix::test]
    async fn missing_required_watchdog_fails_unless_paused() {
        let opened = |mode: &str, is_paused: bool| {
            let node = FakeNode::new(&format!("watchdog: {{mode: {mode}, device: DIR/absent}}\n"));
            node.lease(1);
            node.update_view(|view| view.cluster.pause = is_paused.then(Pause::default));
            let opened = open_watchdog(&node.context).is_ok();
            let failed = lock(&node.context.guarding.deadline).watchdog_problem.is_some();
            (opened, failed)
        };
        assert_eq!(opened("required", false), (false, true));
        assert_eq!(opened("automatic", false), (true, true));
        assert_eq!(opened("required", true), (true, false));
    }

    /// The leader accepts writes until its lease expires, and then another member takes over.
    /// Spec: PA-40, WD-12.
    #[actix::test]
    async fn leader_replaced_during_pause_opens_watchdog() {
        let node = FakeNode::with_watchdog();
        let _held = node.read_watchdog();
        node.lease(1);
        lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
        let opens = |leader_is_down| {
            let pause = Some(Pause { leader_is_down, ..Pause::default() });
            node.update_view(|view| view.cluster.pause = pause);
            maintain_watchdog(&node.context, true);
            lock(&node.context.guarding.deadline).watchdog.take().is_some()
        };
        assert!(!opens(None) && opens(Some(3)));
    }

    /// Otherwise the just closed watchdog would be reopened and count down during the pause.
    #[actix::test]
    async fn watchdog_closed_by_pause_stays_closed() {
        let node = FakeNode::with_watchdog();
        let _held = node.read_watchdog();
        node.lease(1);
        lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
        let opens = |deadline| {
            lock(&node.context.guarding.deadline).deadline = Some(deadline);
            maintain_watchdog(&node.context, true);
            lock(&node.context.guarding.deadline).watchdog.take().is_some()
        };
        assert!(!opens(NEVER) && opens(7));
    }

    /// The pause started before the new daemon run. That run opens no device, so the previous run's
    /// watchdog would reset the host.
    #[actix::test]
    async fn previous_daemon_watchdog_is_stopped_during_pause() {
        let node = FakeNode::with_watchdog();
        let reader = node.read_watchdog();
        node.leave_watchdog_active();
        node.lease(1);
        {
            let mut shared = lock(&node.context.guarding.deadline);
            (shared.guard, shared.deadline) = (Some(GuardHandle::without_process()), Some(NEVER));
        }
        maintain_watchdog(&node.context, false);
        assert_eq!(std::io::read_to_string(reader).expect("the FIFO is readable"), "V");
    }

    /// A device that is closed without the magic close character resets a healthy host.
    #[actix::test]
    async fn old_watchdog_is_disarmed_before_new_one_opens() {
        let node = FakeNode::with_watchdog();
        let reader = node.read_watchdog();
        node.lease(1);
        // The new ttl applies only once the lease has it.
        node.configure(&serde_json::json!({"ttl": 60}));
        lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
        change_watchdog(&node.context).expect("the device has a reader");
        change_watchdog(&node.context).expect("the device has a reader");
        drop(lock(&node.context.guarding.deadline).watchdog.take());
        let written = std::io::read_to_string(reader).expect("the FIFO is readable");
        assert_eq!(written, "Ctimeout=25\nVCtimeout=25\n");
    }

    /// The previous daemon run's device keeps counting down, and resets the host unless it is fed.
    #[actix::test]
    async fn leader_without_watchdog_opens_it() {
        let node = FakeNode::with_watchdog();
        let opens = |again: bool| {
            maintain_watchdog(&node.context, again);
            lock(&node.context.guarding.deadline).watchdog.take().is_some()
        };
        let held = node.read_watchdog();
        node.lease(1);
        assert!(!opens(true), "no guard is armed");
        lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
        assert!(opens(false));
        node.lease(2);
        assert!(!opens(true), "another member is the leader");
        node.lease(1);
        drop(held);
        assert!(!opens(false), "the device is unusable");
        let _held = node.read_watchdog();
        assert!(!opens(false) && opens(true), "only housekeeping retries");
        assert!(opens(false), "the failure has been cleared");
        let changed = |armed: bool| {
            lock(&node.context.guarding.deadline).guard = armed.then(GuardHandle::without_process);
            change_watchdog(&node.context).expect("the device is usable");
            lock(&node.context.guarding.deadline).watchdog.is_some()
        };
        assert!(changed(true) && !changed(false), "the configuration has changed");
    }
}
