//! Handles the daemon's signals from startup to exit.
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::node::NodeContext;
use crate::node::api::{reload, requests};
use crate::node::task::detach;
use crate::os::systemd::{Notifier, watchdog_limit};
use crate::progress;
use surus_pure::api::health::probe;

/// The installed signal handlers. Signals that arrive before they are awaited are retained, because
/// an early reload must neither kill the daemon nor be lost.
pub struct Signals {
    hangup: Signal,
    stop: Stop,
}

/// Interval between requests to systemd to extend the stop timeout.
const EXTEND_INTERVAL: Duration = Duration::from_secs(5);
/// The time without progress after which the stop timeout is no longer extended. It covers the
/// escalation of a shutdown and the steps after it.
const STOP_STANDSTILL: Duration = Duration::from_secs(180);

const HANDLED_SIGNALS: [libc::c_int; 3] = [libc::SIGHUP, libc::SIGTERM, libc::SIGINT];

/// Blocks the signals until [`Signals::open`] has installed the handlers. Call this at startup.
pub fn block_until_ready() {
    // If this fails, an early signal terminates the program, as it would have before this call.
    mask(libc::SIG_BLOCK).ok();
}

/// Restores the default disposition of SIGCHLD. A parent that ignores SIGCHLD passes that setting
/// on, and the kernel then discards exit statuses, so every external command would appear to fail.
/// Call this before starting any child process.
///
/// The other signals need no reset. SIGHUP, SIGTERM and SIGINT get handlers even under nohup, and
/// the Rust runtime sets SIGPIPE for itself and its children.
pub fn reset_sigchld() {
    // SAFETY: no handler is installed, and no other thread is running yet.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
}

/// Changes the signal mask of this thread and of the threads that it starts afterwards.
fn mask(how: libc::c_int) -> io::Result<()> {
    // SAFETY: the set is a local value that sigemptyset initializes before it is read.
    let problem = unsafe {
        let mut set = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        HANDLED_SIGNALS.iter().for_each(|signal| {
            libc::sigaddset(&raw mut set, *signal);
        });
        libc::pthread_sigmask(how, &raw const set, std::ptr::null_mut())
    };
    if problem == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(problem)) }
}

struct Stop {
    terminate: Signal,
    interrupt: Signal,
}

impl Stop {
    async fn receive(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

impl Signals {
    /// Installs the handlers. Requires a running runtime.
    ///
    /// # Errors
    /// Returns an error if the kernel rejects a handler.
    pub fn open() -> io::Result<Signals> {
        let (terminate, interrupt) =
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        let stop = Stop { terminate, interrupt };
        let hangup = signal(SignalKind::hangup())?;
        mask(libc::SIG_UNBLOCK)?;
        Ok(Signals { hangup, stop })
    }

    /// Waits for SIGTERM or SIGINT.
    pub async fn stop_requested(&mut self) {
        self.stop.receive().await;
    }

    /// Handles signals for the running daemon and reports its state to systemd.
    pub fn spawn_handlers(self, context: &Rc<NodeContext>, notifier: Rc<Notifier>) {
        notifier.ready();
        if let Some(limit) = watchdog_limit() {
            detach(keep_alive(context.clone(), notifier.clone(), limit));
        }
        detach(handle_reload_signals(context.clone(), self.hangup, notifier.clone()));
        detach(handle_stop_signals(context.clone(), self.stop, notifier));
    }
}

/// Pings systemd's watchdog while the daemon's main loop is making progress. This continues during
/// a pause, because systemd kills only the daemon.
async fn keep_alive(context: Rc<NodeContext>, notifier: Rc<Notifier>, limit: Duration) {
    notifier.keep_alive(limit, || context.with_snapshot(probe::is_making_progress)).await;
}

async fn handle_stop_signals(context: Rc<NodeContext>, mut stop: Stop, notifier: Rc<Notifier>) {
    loop {
        stop.receive().await;
        match requests::record_stop_signal(&context) {
            true => {
                tracing::info!("received a second stop signal; not waiting for a clean shutdown")
            }
            false => tracing::info!("received a stop signal; shutting down"),
        }
        notifier.stopping();
        let is_first = !std::mem::replace(&mut context.asked.requests.borrow_mut().stop, true);
        context.wake.cycle.notify_one();
        if is_first {
            let notifier = notifier.clone();
            detach(async move {
                tokio::select! {
                    () = notifier.extend_stop_timeout(EXTEND_INTERVAL, Duration::MAX) => {}
                    () = until_standstill() => {}
                }
            });
        }
    }
}

/// Waits until no step has made progress for [`STOP_STANDSTILL`], counted from the call.
async fn until_standstill() {
    let mut left = STOP_STANDSTILL;
    while !left.is_zero() {
        tokio::time::sleep(left).await;
        let idle = progress::idle_ms().map_or(Duration::MAX, Duration::from_millis);
        left = STOP_STANDSTILL.saturating_sub(idle);
    }
}

async fn handle_reload_signals(
    context: Rc<NodeContext>,
    mut hangup: Signal,
    notifier: Rc<Notifier>,
) {
    while hangup.recv().await.is_some() {
        if is_stopping(&context) {
            continue;
        }
        notifier.reloading();
        // The reload logs its own errors.
        reload::reload(&context).await.ok();
        // A rejected configuration also completes the reload. A stopping daemon is not reported as
        // ready again.
        if !is_stopping(&context) {
            notifier.ready();
        }
    }
}

fn is_stopping(context: &NodeContext) -> bool {
    context.asked.requests.borrow().stop
}

#[cfg(test)]
mod tests {
    use rustix::process::{Signal as Unix, getpid, kill_process};
    use serde_json::json;
    use tokio::net::UnixDatagram;
    use tokio::sync::Mutex;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::os::clock;

    /// Serializes the tests, because a signal reaches every listening test in this process.
    static SIGNAL_LOCK: Mutex<()> = Mutex::const_new(());

    /// Returns the first line of the next message to systemd, or `None` if none arrives in `ms`.
    async fn receive(at: &UnixDatagram, ms: u64) -> Option<String> {
        let mut message = [0; 200];
        let received = tokio::time::timeout(Duration::from_millis(ms), at.recv(&mut message));
        let length = received.await.ok()?.expect("a message");
        let text = String::from_utf8_lossy(&message[..length]);
        text.lines().next().map(str::to_owned)
    }

    /// Otherwise systemd would consider the service to be still reloading and eventually kill it.
    #[actix::test]
    async fn systemd_is_notified_when_reload_completes() {
        let _lock = SIGNAL_LOCK.lock().await;
        let node = FakeNode::new("");
        let socket_path = node.dir.path().join("notify");
        let at = UnixDatagram::bind(&socket_path).expect("a socket");
        let signals = Signals::open().expect("the handlers are installed");
        signals.spawn_handlers(&node.context, Rc::new(Notifier::to(&socket_path)));
        assert_eq!(receive(&at, 30_000).await.as_deref(), Some("READY=1"));
        kill_process(getpid(), Unix::HUP).expect("the signal is sent");
        assert_eq!(receive(&at, 30_000).await.as_deref(), Some("RELOADING=1"));
        assert_eq!(receive(&at, 30_000).await.as_deref(), Some("READY=1"));
        node.context.asked.requests.borrow_mut().stop = true;
        kill_process(getpid(), Unix::HUP).expect("the signal is sent");
        assert_eq!(receive(&at, 100).await, None, "a stopping daemon is not reported as ready");
    }

    /// systemd kills and restarts a hung daemon.
    #[actix::test]
    async fn only_live_daemon_pings_systemd_watchdog() {
        let node = FakeNode::new("");
        node.configure(&json!({"ttl": 5, "loop_wait": 1}));
        let socket_path = node.dir.path().join("notify");
        let at = UnixDatagram::bind(&socket_path).expect("a socket");
        for (last_iteration, expect_ping) in [(clock::now(), true), (0, false)] {
            node.update_view(|view| view.now = last_iteration);
            let notifier = Rc::new(Notifier::to(&socket_path));
            let reports = keep_alive(node.context.clone(), notifier, Duration::from_secs(60));
            assert!(tokio::time::timeout(Duration::from_millis(50), reports).await.is_err());
            assert_eq!(receive(&at, 50).await.is_some(), expect_ping);
        }
    }

    /// This test takes about five seconds.
    mod slow {
        use super::*;

        /// Otherwise systemd would kill PostgreSQL during its shutdown checkpoint. SIGINT is treated
        /// the same way.
        #[actix::test]
        async fn first_stop_signal_extends_systemd_timeout() {
            let _lock = SIGNAL_LOCK.lock().await;
            let node = FakeNode::new("");
            let socket_path = node.dir.path().join("notify");
            let at = UnixDatagram::bind(&socket_path).expect("a socket");
            let notifier = Rc::new(Notifier::to(&socket_path));
            let signals = Signals::open().expect("the handlers are installed");
            signals.spawn_handlers(&node.context, notifier.clone());
            // Each task holds a reference to the notifier.
            let tasks = Rc::strong_count(&notifier);
            for signal in [Unix::TERM, Unix::INT] {
                kill_process(getpid(), signal).expect("the signal is sent");
                let handled = async {
                    while !node.is_woken().await {
                        tokio::time::sleep(Duration::from_millis(5)).await;
                    }
                };
                let handled = tokio::time::timeout(Duration::from_secs(30), handled).await;
                assert!(handled.is_ok(), "{signal:?}");
                assert_eq!(
                    Rc::strong_count(&notifier),
                    tasks + 1,
                    "only one task extends the timeout"
                );
            }
            assert!(node.context.asked.requests.borrow().stop);
            // The last message arrives after five seconds. Patroni's unit allows thirty.
            for expected in ["READY=1", "STOPPING=1", "STOPPING=1", "EXTEND_TIMEOUT_USEC=15000000"]
            {
                assert_eq!(receive(&at, 20_000).await.as_deref(), Some(expected));
            }
        }
    }
}
