//! Tests the daemon as a systemd service: the notifications that it sends based on systemd's
//! environment variables, and how it exits.
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::fs::{CWD, mkfifoat};
use rustix::process::{Pid, Signal, kill_process};

use crate::ports::free_ports;

/// Returns the next notification, or `None` on timeout.
fn next_notification(receiver: &UnixDatagram) -> Option<String> {
    let mut message = [0; 200];
    let length = receiver.recv(&mut message).ok()?;
    Some(String::from_utf8_lossy(&message[..length]).into_owned())
}

/// Writes the configuration file of a witness, with additional keys in its `raft` section.
fn write_file(dir: &Path, ports: &[u16], more: &str) {
    let text = format!(
        "scope: s\nname: w\nrestapi: {{listen: '127.0.0.1:{}'}}\n\
         raft: {{data_dir: {}, self_addr: '127.0.0.1:{}'{more}}}\n",
        ports[0],
        dir.join("raft").display(),
        ports[1]
    );
    fs::write(dir.join("surus.yml"), text).expect("written");
}

/// Returns the command that runs the daemon with that configuration, and its notification socket.
fn service(dir: &Path) -> (Command, UnixDatagram) {
    let socket = dir.join("notify");
    let receiver = UnixDatagram::bind(&socket).expect("a socket");
    receiver.set_read_timeout(Some(Duration::from_secs(60))).expect("set the read timeout");
    let mut service = Command::new(env!("CARGO_BIN_EXE_surus"));
    service.arg("run").arg(dir.join("surus.yml")).stdout(Stdio::null()).stderr(Stdio::null());
    service.env_remove("WATCHDOG_PID").env("NOTIFY_SOCKET", &socket);
    (service, receiver)
}

/// Polls for up to 30 seconds and returns the first result.
fn poll_until<T>(mut check: impl FnMut() -> Option<T>) -> Option<T> {
    (0..3000).find_map(|_| {
        std::thread::sleep(Duration::from_millis(10));
        check()
    })
}

/// Otherwise systemd would abort every start after 90 seconds, or repeatedly kill a healthy daemon.
/// Spec: PR-18.
#[test]
fn service_sends_ready_and_watchdog_notifications() {
    let dir = tempfile::tempdir().expect("a directory");
    write_file(dir.path(), &free_ports(2), "");
    let (mut service, receiver) = service(dir.path());
    let mut daemon = service.env("WATCHDOG_USEC", "400000").spawn().expect("the daemon starts");
    let first = [(); 2].map(|()| next_notification(&receiver));
    kill_process(Pid::from_child(&daemon), Signal::TERM).expect("send SIGTERM");
    let exit_status = daemon.wait().expect("the daemon exits");
    assert_eq!(first, ["READY=1", "WATCHDOG=1"].map(|notification| Some(notification.to_owned())));
    assert_eq!(exit_status.code(), Some(0));
}

/// A thread blocked on a disk cannot be terminated, and that disk may be the reason for the reboot.
#[test]
fn daemon_exits_despite_hung_thread() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ports, fifo) = (free_ports(3), dir.path().join("token"));
    mkfifoat(CWD, &fifo, 0o600.into()).expect("a pipe");
    let partners = format!(", partner_addrs: ['127.0.0.1:{}']", ports[2]);
    write_file(dir.path(), &ports, &partners);
    let (mut service, receiver) = service(dir.path());
    let mut daemon = service.spawn().expect("the daemon starts");
    let ready = next_notification(&receiver);
    write_file(dir.path(), &ports, &format!("{partners}, token_file: {}", fifo.display()));
    kill_process(Pid::from_child(&daemon), Signal::HUP).expect("send SIGHUP");
    // Opening the FIFO succeeds once a thread is reading it. That thread then waits for data.
    let mut writer = File::options();
    writer.write(true).custom_flags(libc::O_NONBLOCK);
    let read = poll_until(|| writer.open(&fifo).ok());
    kill_process(Pid::from_child(&daemon), Signal::TERM).expect("send SIGTERM");
    let exit_status =
        poll_until(|| daemon.try_wait().expect("the daemon is a child of this process"));
    daemon.kill().and_then(|()| daemon.wait()).expect("the daemon exits");
    assert!(ready.is_some() && read.is_some());
    assert_eq!(exit_status.and_then(|exit_status| exit_status.code()), Some(0));
}
