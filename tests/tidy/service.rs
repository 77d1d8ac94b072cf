//! Checks the systemd unit `docs/surus.service`, in which the operator's scripts also run.
use std::fs;
use std::process::Command;

use super::prerequisite::{has, require};
use super::read;

/// Settings that break sudo, because with `User=` they imply `NoNewPrivileges=` (systemd.exec(5)),
/// followed by settings that hide resources from PostgreSQL, the guard or the watchdog.
const HARMFUL: &[&str] = &[
    "NoNewPrivileges",
    "DynamicUser",
    "LockPersonality",
    "MemoryDenyWriteExecute",
    "PrivateDevices",
    "ProtectClock",
    "ProtectHostname",
    "ProtectKernelLogs",
    "ProtectKernelModules",
    "ProtectKernelTunables",
    "RestrictAddressFamilies",
    "RestrictNamespaces",
    "RestrictRealtime",
    "RestrictSUIDSGID",
    "SystemCallArchitectures",
    "SystemCallFilter",
    "SystemCallLog",
    "CapabilityBoundingSet",
    "PrivateTmp",
    "ProtectHome",
    "ProtectProc",
];

/// Runs `systemd-analyze` on the unit with its optional sandbox. Returns the output and whether the
/// command succeeded, or `None` if the test is skipped.
fn analyze(arguments: &[&str]) -> Option<(String, bool)> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("surus.service");
    // systemd requires that the unit's program exists.
    let unit = read("docs/surus.service").replace("/usr/bin/surus", "/bin/true");
    fs::write(&file, unit + "\n" + &read("docs/surus-sandbox.conf")).expect("the file is writable");
    let output = Command::new("systemd-analyze").args(arguments).arg(file).output();
    let output = require("systemd", output.map_err(|error| format!("systemd-analyze: {error}")))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    has("systemd", !text.contains("unrecognized option"), "systemd-analyze is too old")
        .then_some((text, output.status.success()))
}

#[test]
fn unit_allows_sudo_and_lets_postgres_outlive_daemon() {
    let unit = read("docs/surus.service");
    for (name, _) in unit.lines().filter_map(|line| line.split_once('=')) {
        assert!(!HARMFUL.contains(&name), "the unit must not set {name}");
    }
    for setting in ["Type=notify", "KillMode=process", "LimitMEMLOCK=64M"] {
        assert!(unit.lines().any(|line| line == setting), "`surus ctl doctor` expects {setting}");
    }
}

/// systemd ignores an unknown setting and reports it only in its log.
#[test]
fn systemd_recognizes_all_unit_and_sandbox_settings() {
    let Some((output, _)) = analyze(&["verify", "--man=no"]) else {
        return;
    };
    assert!(!output.contains("surus.service:"), "{output}");
}

/// systemd rates exposure from 0 to 10. A sandbox above 4.5 gives little protection.
/// Spec: PKG-4.
#[test]
fn sandbox_exposure_is_below_threshold() {
    let Some((output, is_low)) = analyze(&["security", "--offline=true", "--threshold=45"]) else {
        return;
    };
    assert!(is_low, "{output}");
}
