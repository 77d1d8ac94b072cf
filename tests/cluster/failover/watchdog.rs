//! Tests the kernel watchdog, which backs up the guard. A FIFO simulates the device.
use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::admin::single_node::single_node_spec;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::{http, process};

/// A node's simulated watchdog device and the data written to it.
pub(super) struct Device {
    pipe: File,
    written: String,
    temp_dir: tempfile::TempDir,
}

impl Device {
    pub(super) fn new() -> Device {
        let temp_dir = tempfile::tempdir().expect("a directory");
        crate::harness::cluster::open_to_all(temp_dir.path());
        let device = temp_dir.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
        let mut pipe = OpenOptions::new();
        let pipe = pipe.read(true).write(true).custom_flags(libc::O_NONBLOCK);
        let pipe = pipe.open(&device).expect("open the FIFO");
        Device { pipe, written: String::new(), temp_dir }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.temp_dir.path().join("pipe")
    }

    /// Returns the `watchdog` section of a node that requires this device.
    pub(super) fn section(&self) -> Value {
        json!({"mode": "required", "driver": "testing", "device": self.path()})
    }

    /// Starts one node that requires its watchdog, and waits until it leads and feeds the device.
    fn of_one_node() -> Option<(Cluster, Device)> {
        let mut device = Device::new();
        let watchdog = device.section();
        // PostgreSQL is stopped long before the lease expires, so a restarting daemon needs a long
        // `ttl` to return in time.
        let spec = Spec { ttl_s: 30, ..single_node_spec(json!({ "watchdog": watchdog })) };
        let mut cluster = Cluster::plan(spec)?;
        cluster.chown_to_daemon_user(&device.path());
        cluster.start(0);
        wait_until("the node to become leader", 30, || {
            cluster.nodes[0].log_count("the leader with the lock") > 0
        });
        device.wait_fed("the device to be fed");
        Some((cluster, device))
    }

    /// Reads the data written to the device since the last poll.
    fn poll(&mut self) {
        let mut text = [0; 4096];
        let length = self.pipe.read(&mut text).unwrap_or(0);
        self.written += &String::from_utf8_lossy(&text[..length]);
    }

    pub(super) fn discard_output(&mut self) {
        self.poll();
        self.written.clear();
    }

    /// Waits until the device has been reopened and then fed.
    #[track_caller]
    pub(super) fn wait_fed(&mut self, what: &str) {
        wait_until(what, 10, || {
            self.poll();
            self.written.starts_with("Ctimeout=") && self.written.ends_with("11")
        });
    }
}

/// The device keeps counting down when its daemon dies, and resets the machine unless the next
/// daemon feeds it.
/// Spec: WD-2, WD-11.
#[test]
fn restarted_daemon_feeds_running_watchdog() {
    let Some((mut cluster, mut device)) = Device::of_one_node() else { return };
    let server = cluster.nodes[0].postmaster();
    cluster.nodes[0].kill_daemon();
    device.discard_output();
    cluster.start(0);
    device.wait_fed("the restarted daemon to feed the device");
    assert_eq!(cluster.nodes[0].postmaster(), server, "PostgreSQL kept running");
    assert_eq!(cluster.nodes[0].stop(20), Some(0));
    device.poll();
    assert!(
        device.written.ends_with('V'),
        "the device is disarmed when PostgreSQL stops: {}",
        device.written
    );
}

/// During a pause the watchdog must not reset a machine on which an operator is working. It is
/// rearmed after the pause.
/// Spec: PA-15, WD-12.
#[test]
fn watchdog_is_disarmed_during_pause() {
    let Some((cluster, mut device)) = Device::of_one_node() else { return };
    let set = |change: &str| {
        let answer = http::patch(&cluster.nodes[0].rest(), "/config", change);
        assert_eq!(answer.map(|(status, _)| status), Some(200));
    };
    device.discard_output();
    set(r#"{"pause": true}"#);
    wait_until("the device to be disarmed", 10, || {
        device.poll();
        device.written.ends_with('V')
    });
    device.discard_output();
    std::thread::sleep(std::time::Duration::from_secs(3));
    device.poll();
    assert_eq!(device.written, "", "the device is not fed during the pause");
    set(r#"{"pause": null}"#);
    device.wait_fed("the device to be rearmed");
}

/// A clean shutdown closes the device only when no PostgreSQL process is left, because the watchdog
/// exists for servers that fail to stop. Leaving it open after that would reset a healthy machine.
/// Spec: WD-6.
#[test]
fn watchdog_is_closed_only_after_postgres_has_exited() {
    let Some((mut cluster, mut device)) = Device::of_one_node() else { return };
    let data = cluster.nodes[0].data();
    let checkpointer = crate::replication::sync::process_of(&cluster, 0, "checkpointer");
    process::signal(checkpointer, rustix::process::Signal::STOP);
    cluster.nodes[0].signal(rustix::process::Signal::TERM);
    std::thread::sleep(std::time::Duration::from_secs(2));
    device.poll();
    assert!(!device.written.contains('V'), "PostgreSQL has not exited yet: {}", device.written);
    process::signal(checkpointer, rustix::process::Signal::CONT);
    wait_until("the device to be closed", 20, || {
        device.poll();
        device.written.ends_with('V')
    });
    assert_eq!(process::postmaster(&data), None);
    assert_eq!(cluster.nodes[0].wait_exit(20), Some(0));
}
