//! Notifications to systemd (sd_notify(3)): ready, reloading, stopping and watchdog pings.
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Environment variable with the service manager's socket. It is not passed to child processes: see
/// [`super::environment::is_withheld`].
pub const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

/// Sends notifications to systemd. Does nothing if there is no service manager.
pub struct Notifier(Option<(UnixDatagram, SocketAddr)>);

impl Notifier {
    /// Opens the socket named in the environment. An unusable socket is logged and ignored.
    pub fn from_environment() -> Notifier {
        let named = std::env::var_os(NOTIFY_SOCKET).filter(|name| !name.is_empty());
        Notifier(named.and_then(|name| match open(&name) {
            Ok(open) => Some(open),
            Err(error) => {
                tracing::warn!(%error, ?name, "could not open {NOTIFY_SOCKET}; systemd will not be notified");
                None
            }
        }))
    }

    /// Reports that signals are now handled, or that a reload has completed.
    pub fn ready(&self) {
        self.send("READY=1");
    }

    /// Reports the start of a reload. [`Notifier::ready`] reports its completion.
    pub fn reloading(&self) {
        let now = clock_gettime(ClockId::Monotonic);
        let micros = now.tv_sec * 1_000_000 + now.tv_nsec / 1000;
        self.send(&format!("RELOADING=1\nMONOTONIC_USEC={micros}"));
    }

    pub fn stopping(&self) {
        self.send("STOPPING=1");
    }

    /// Extends the stop timeout every `step`, for up to `at_most`. Patroni's unit allows 30 s,
    /// after which the daemon would be killed while PostgreSQL writes its shutdown checkpoint.
    pub async fn extend_stop_timeout(&self, step: Duration, at_most: Duration) {
        let (mut waited, next) = (Duration::ZERO, 3 * step);
        while waited < at_most {
            tokio::time::sleep(step).await;
            waited += step;
            self.send(&format!("EXTEND_TIMEOUT_USEC={}", next.as_micros()));
        }
    }

    /// Pings the watchdog once.
    pub(crate) fn alive(&self) {
        self.send("WATCHDOG=1");
    }

    /// Pings the watchdog four times per `limit` whenever `is_healthy` returns true. Never returns.
    pub async fn keep_alive(&self, limit: Duration, is_healthy: impl Fn() -> bool) {
        loop {
            if is_healthy() {
                self.alive();
            }
            tokio::time::sleep(limit / 4).await;
        }
    }

    fn send(&self, what: &str) {
        let Some((socket, to)) = &self.0 else { return };
        if let Err(error) = socket.send_to_addr(what.as_bytes(), to) {
            tracing::warn!(%error, what, "could not notify systemd");
        }
    }
}

#[cfg(test)]
impl Notifier {
    /// Returns a notifier for the socket at this path.
    pub fn to(path: &std::path::Path) -> Notifier {
        Notifier(Some(open(path.as_os_str()).expect("opens")))
    }
}

/// Returns the time without a ping after which systemd kills this process (`WatchdogSec=` in its
/// unit), or `None` if the watchdog is disabled.
pub fn watchdog_limit() -> Option<Duration> {
    let number = |name: &str| -> Option<u64> { std::env::var(name).ok()?.parse().ok() };
    limit_of(std::process::id().into(), number("WATCHDOG_PID"), number("WATCHDOG_USEC"))
}

/// Returns the watchdog timeout if it applies to this process. Child processes inherit the
/// variables, so `WATCHDOG_PID` names the intended process.
fn limit_of(own_pid: u64, pid: Option<u64>, micros: Option<u64>) -> Option<Duration> {
    let is_for_this_process = pid.is_none_or(|pid| pid == own_pid);
    micros.filter(|micros| is_for_this_process && *micros > 0).map(Duration::from_micros)
}

/// Opens a socket for a path, or for an abstract name that starts with `@`. Sends never block.
fn open(name: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let to = match name.as_bytes() {
        [b'@', abstract_name @ ..] => SocketAddr::from_abstract_name(abstract_name)?,
        [b'/', ..] => SocketAddr::from_pathname(name)?,
        _ => {
            return Err(io::Error::other(
                "the value is neither an absolute path nor an abstract socket name",
            ));
        }
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok((socket, to))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receive(at: &UnixDatagram) -> String {
        let mut buffer = [0; 200];
        let length = at.recv(&mut buffer).expect("a message was sent");
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    }

    /// Spec: PR-18.
    #[test]
    fn notifier_supports_paths_and_abstract_names() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let at_path = UnixDatagram::bind(&path).expect("a socket");
        Notifier(Some(open(path.as_os_str()).expect("opens"))).ready();
        assert_eq!(receive(&at_path), "READY=1");

        let name = format!("surus-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).expect("a name");
        let at_name = UnixDatagram::bind_addr(&address).expect("a socket");
        Notifier(Some(open(OsStr::new(&format!("@{name}"))).expect("opens"))).stopping();
        assert_eq!(receive(&at_name), "STOPPING=1");
        assert!(open(OsStr::new("vsock:2:1")).is_err());
    }

    /// Spec: PR-18.
    #[test]
    fn reload_notification_includes_timestamp() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let at = UnixDatagram::bind(&path).expect("a socket");
        Notifier(Some(open(path.as_os_str()).expect("opens"))).reloading();
        let message = receive(&at);
        let micros = message.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").expect(&message);
        assert!(micros.parse::<u64>().expect("a number") > 0);
    }

    #[tokio::test]
    async fn slow_stop_extends_timeout() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let at = UnixDatagram::bind(&path).expect("a socket");
        let notifier = Notifier(Some(open(path.as_os_str()).expect("opens")));
        let step = Duration::from_millis(2);
        notifier.extend_stop_timeout(step, 2 * step).await;
        assert_eq!([receive(&at), receive(&at)], ["EXTEND_TIMEOUT_USEC=6000"; 2]);
    }

    /// Otherwise systemd would kill a healthy daemon.
    #[tokio::test]
    async fn watchdog_is_pinged_only_while_healthy() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("notify");
        let at = UnixDatagram::bind(&path).expect("a socket");
        at.set_nonblocking(true).expect("an option");
        let notifier = Notifier(Some(open(path.as_os_str()).expect("opens")));
        let limit = Duration::from_millis(80);
        for is_healthy in [true, false] {
            let reports = notifier.keep_alive(limit, || is_healthy);
            assert!(
                tokio::time::timeout(limit / 2, reports).await.is_err(),
                "the loop keeps running"
            );
            let (mut count, mut buffer) = (0, [0; 20]);
            while let Ok(length) = at.recv(&mut buffer) {
                assert_eq!(&buffer[..length], b"WATCHDOG=1");
                count += 1;
            }
            assert_eq!(count > 1, is_healthy, "{count} pings");
        }
    }

    #[test]
    fn watchdog_applies_only_to_named_process() {
        let minute = Some(Duration::from_secs(60));
        let limit = |pid| limit_of(7, pid, Some(60_000_000));
        assert_eq!([limit(Some(7)), limit(None), limit(Some(8))], [minute, minute, None]);
        assert_eq!([limit_of(7, None, None), limit_of(7, None, Some(0))], [None, None]);
    }

    #[test]
    fn missing_socket_is_harmless() {
        let gone = open(OsStr::new("/nowhere/notify")).expect("opens");
        Notifier(Some(gone)).ready();
        Notifier(None).ready();
    }
}
