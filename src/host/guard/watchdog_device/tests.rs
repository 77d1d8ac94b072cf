use std::path::PathBuf;

use super::*;
use surus_pure::consensus::lease::MARGIN_MS;

fn required(device: PathBuf) -> config::Watchdog {
    let (mode, driver) = (String::from("required"), String::from("default"));
    config::Watchdog { mode, driver, device, safety_margin_s: Some(5) }
}

/// Spec: WD-2, WD-3, WD-4, WD-13.
#[test]
fn testing_driver_writes_commands_to_pipe() {
    let dir = tempfile::tempdir().expect("a directory");
    let device = dir.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
    let config = config::Watchdog { driver: String::from("testing"), ..required(device) };
    let refused = Watchdog::activate(&config, 20_000).err().expect("the pipe has no reader");
    assert!(refused.says("watchdog.device"), "{refused}");
    let mut reader = OpenOptions::new();
    let reader = reader.read(true).custom_flags(libc::O_NONBLOCK).open(&config.device);
    let mut watchdog = Watchdog::activate(&config, 21_000).expect("the pipe has a reader");
    watchdog.fed_at = 0;
    watchdog.feed(clock::now() + 21_000);
    let published = view(&config, Some(&watchdog), None);
    assert!(published.timeout_s == Some(16) && published.fed_at > Some(0), "{published:?}");
    // Every renewal calls this, but only the first call changes the timeout.
    assert!(watchdog.follow_ttl(20_000) && watchdog.follow_ttl(20_000));
    assert_eq!(view(&config, Some(&watchdog), None).timeout_s, Some(15));
    watchdog.disarm();
    let written = io::read_to_string(reader.expect("open succeeds")).expect("read succeeds");
    assert_eq!(written, "Ctimeout=16\n1Ctimeout=15\nV");
}

/// A machine that was frozen processes its acknowledgments late. With the full timeout, the device
/// would fire only after the lease has expired.
#[test]
fn late_renewal_shortens_timeout_to_lease() {
    let dir = tempfile::tempdir().expect("a directory");
    let device = dir.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
    let config = config::Watchdog { driver: String::from("testing"), ..required(device) };
    let mut reader = OpenOptions::new();
    let reader = reader.read(true).custom_flags(libc::O_NONBLOCK).open(&config.device);
    let mut watchdog = Watchdog::activate(&config, 30_000).expect("the pipe has a reader");
    for left_ms in [30_000, 9_900, 500, 30_000] {
        let lease_end = clock::now() + left_ms;
        watchdog.feed(lease_end - MARGIN_MS - watchdog.reserve_ms());
    }
    for took in [22, 24] {
        let refused = watchdog.accept(20, took).expect_err("the timeout would outlast the lease");
        assert!(refused.says("increase ttl"), "{refused}");
        assert_eq!(watchdog.countdown.timeout_s, 22, "the shorter timeout is kept");
    }
    drop(watchdog);
    let written = io::read_to_string(reader.expect("open succeeds")).expect("read succeeds");
    assert_eq!(written, "Ctimeout=25\n1Ctimeout=9\n1Ctimeout=25\n1Ctimeout=22\n");
}

/// Otherwise the device would reset a healthy machine or outlast the lease.
/// Spec: WD-10.
#[test]
fn too_short_ttl_closes_device_unless_required() {
    let dir = tempfile::tempdir().expect("a directory");
    let device = dir.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
    let _reader = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(&device);
    for (mode, stays) in [("automatic", false), ("required", true)] {
        let driver = String::from("testing");
        let config = config::Watchdog { driver, mode: mode.into(), ..required(device.clone()) };
        let mut watchdog = Watchdog::activate(&config, 30_000).expect("the pipe has a reader");
        assert!(watchdog.follow_ttl(20_000));
        assert_eq!(watchdog.follow_ttl(6_000), stays, "{mode}");
        assert_eq!(watchdog.countdown.timeout_s, 15);
    }
}

/// Spec: WD-13.
#[test]
fn previous_reset_is_read_from_sysfs() {
    let sysfs = tempfile::tempdir().expect("a directory");
    for (name, status) in [("watchdog0", "32\n"), ("watchdog1", "0\n"), ("watchdog2", "33\n")] {
        let device_dir = sysfs.path().join(name);
        std::fs::create_dir(&device_dir).expect("a directory");
        std::fs::write(device_dir.join("bootstatus"), status).expect("written");
    }
    let outcome = ["watchdog", "watchdog0", "watchdog1", "watchdog2", "watchdog3"]
        .map(|name| has_reset(&Path::new("/nowhere").join(name), sysfs.path()));
    assert_eq!(outcome, [true, true, false, true, false]);
}

/// A daemon killed while PostgreSQL stops must not cause a reset if the next daemon does not lead.
#[test]
fn device_left_running_by_earlier_daemon_is_disarmed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (device, sysfs) = (dir.path().join("watchdog"), dir.path().join("notes"));
    std::fs::create_dir_all(sysfs.join("watchdog0")).expect("a directory");
    let outcome = |state: &str| {
        std::fs::write(&device, "").expect("a file");
        std::fs::write(sysfs.join("watchdog0/state"), state).expect("written");
        (
            disarm_if_running(&device, &sysfs),
            std::fs::read_to_string(&device).expect("read succeeds"),
        )
    };
    assert_eq!(outcome("active\n"), (true, String::from("V")));
    assert_eq!(outcome("inactive\n"), (false, String::new()), "opening the device would start it");
}

#[test]
fn non_watchdog_device_is_rejected_with_its_path() {
    let dir = tempfile::tempdir().expect("a directory");
    let device = dir.path().join("dog");
    std::fs::write(&device, "").expect("a file");
    let config = required(device);
    let refused =
        Watchdog::activate(&config, 6_000).err().expect("a timeout of one second is too short");
    assert!(refused.says("watchdog.safety_margin"), "{refused}");
    assert_eq!(std::fs::read(&config.device).expect("the file exists"), b"", "never opened");
    let refused = Watchdog::activate(&config, 20_000).err().expect("no ioctl on a file");
    assert!(refused.says("watchdog.device") && refused.says("dog"), "{refused}");
    assert_eq!(std::fs::read(&config.device).expect("the file exists"), b"V", "disarmed");
}

/// Spec: WD-5.
#[test]
fn only_required_watchdog_prevents_leadership() {
    let missing =
        |mode: &str| config::Watchdog { mode: mode.into(), ..required("/nowhere/watchdog".into()) };
    assert_eq!(unusable_reason(&missing("automatic"), 30_000), None);
    let refused = unusable_reason(&missing("required"), 30_000);
    assert!(refused.is_some_and(|text| text.contains("/nowhere")));
    // Not even root may write to this file.
    let refused = unusable_reason(&required("/proc/sys/kernel/osrelease".into()), 30_000);
    assert!(refused.is_some_and(|text| text.contains("osrelease")));
}

/// Otherwise the node would be chosen repeatedly, and its promotion would fail every time.
#[test]
fn required_watchdog_with_short_ttl_prevents_leadership() {
    let dir = tempfile::tempdir().expect("a directory");
    let device = dir.path().join("dog");
    std::fs::write(&device, "").expect("a file");
    let config = required(device);
    assert!(unusable_reason(&config, 6_000).is_some_and(|text| text.contains("4250")));
    assert_eq!(unusable_reason(&config, 30_000), None);
    let automatic = config::Watchdog { mode: "automatic".into(), ..config };
    assert_eq!(unusable_reason(&automatic, 6_000), None);
}

#[test]
fn nowayout_device_is_started_only_when_required_or_already_running() {
    let dir = tempfile::tempdir().expect("a directory");
    let (device, attributes) = (dir.path().join("pipe"), dir.path().join("pipe.notes/pipe"));
    rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
    std::fs::create_dir_all(&attributes).expect("a directory");
    let _reader = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(&device);
    let opens = |mode: &str, nowayout: &str, state: &str| {
        std::fs::write(attributes.join("nowayout"), nowayout).expect("written");
        std::fs::write(attributes.join("state"), state).expect("written");
        let (mode, driver) = (mode.to_owned(), String::from("testing"));
        let config = config::Watchdog { mode, driver, ..required(device.clone()) };
        Watchdog::activate(&config, 20_000).is_ok()
    };
    assert!(!opens("automatic", "1\n", "inactive\n"));
    assert!(opens("automatic", "0\n", "inactive\n"));
    assert!(opens("automatic", "1\n", "active\n"));
    assert!(opens("required", "1\n", "inactive\n"));
}
