//! Tests the findings about a member's host.
use super::{Fixture, NOW, fixture, found};
use crate::doctor::*;

/// Returns the severity, ID and message of the only finding for `host`, if there is one.
fn reported(host: HostFacts) -> Option<(Severity, String, String)> {
    let found = found(&Fixture { host, ..fixture() });
    assert!(found.len() < 2 && found.iter().all(|one| one.member.as_deref() == Some("n1")));
    found.into_iter().next().map(|one| (one.severity, one.id, one.sentence))
}

#[test]
fn low_disk_space_is_reported() {
    let disk = |free: u64| {
        let holds = vec!["its data", "pg_wal"];
        Disk { holds, free: free << 30, size: 100 << 30, fills: 0 }
    };
    let with =
        |free| reported(HostFacts { disks: vec![disk(50), disk(free)], ..HostFacts::default() });
    assert_eq!(with(10), None);
    let text = "free disk space is low: the file system of /r has 9216 MB (9 %) free for its data and pg_wal";
    assert_eq!(with(9), Some((Severity::Warning, "disk_space".into(), text.into())));
    assert_eq!(with(1).map(|told| told.0), Some(Severity::Critical));
    assert_eq!(reported(HostFacts { disks: vec![Disk::default()], ..HostFacts::default() }), None);
    let host = HostFacts { disks: vec![disk(1)], ..HostFacts::default() };
    let remedy = found(&Fixture { host, ..fixture() }).remove(0).remedy;
    assert!(remedy.contains("never by deleting files in pg_wal"), "{remedy}");
}

/// Spec: CON-18.
#[test]
fn disk_filling_within_an_hour_is_reported() {
    let with = |free_mb: u64, fills_mb: u64| {
        let (free, fills) = (free_mb << 20, fills_mb << 20);
        let disk = Disk { holds: vec!["its data", "pg_wal"], free, size: 2 * free, fills };
        reported(HostFacts { disks: vec![disk], ..HostFacts::default() })
    };
    assert_eq!([with(6_000, 0), with(6_000, 100)], [None, None]);
    let (severity, id, sentence) = with(5_999, 100).expect("a finding");
    assert_eq!((severity, id.as_str()), (Severity::Warning, "disk_fills"));
    assert!(
        sentence.ends_with("disk space will run out for its data and pg_wal in 59 minutes"),
        "{sentence}"
    );
}

/// Spec: CON-18.
#[test]
fn memory_conditions_that_delay_the_lease_are_reported() {
    let with = |memory: Memory| {
        reported(HostFacts { memory, ..HostFacts::default() }).map(|told| (told.0, told.1))
    };
    let found = |severity, id: &str| Some((severity, id.to_owned()));
    let unlocked = Memory { guard_is_unlocked: true, ..Memory::default() };
    assert_eq!(with(unlocked), found(Severity::Info, "guard_unlocked"));
    let waits = |waits_percent| with(Memory { waits_percent, ..Memory::default() });
    assert_eq!([waits(9), waits(10)], [None, found(Severity::Warning, "memory_short")]);
    let refuses_nothing = Memory { refuses_nothing: true, ..Memory::default() };
    assert_eq!(with(refuses_nothing), found(Severity::Info, "overcommit"));
}

#[test]
fn certificate_is_reported_two_weeks_before_expiry() {
    let with = |days: i64| {
        let certificate_left_s = Some(days * 24 * 3600 + 1);
        reported(HostFacts { certificate_left_s, ..HostFacts::default() }).map(|told| told.2)
    };
    assert_eq!(with(14), None);
    assert!(with(13).is_some_and(|text| text.ends_with("expires in 13 days")));
    assert!(with(-1).is_some_and(|text| text.contains("has expired")));
}

/// The certificate file was replaced, but the configuration was not reloaded.
#[test]
fn certificate_awaiting_reload_is_reported() {
    let waiting_certificates = vec!["raft.tls.certfile"];
    let (_, id, sentence) =
        reported(HostFacts { waiting_certificates, ..HostFacts::default() }).expect("a finding");
    assert_eq!(id, "certificate_waits");
    assert!(sentence.ends_with("the file named by raft.tls.certfile"), "{sentence}");
}

#[test]
fn failing_wal_archive_is_reported() {
    let refused_wal = Some(String::from("000000010000000000000007"));
    let (severity, id, sentence) =
        reported(HostFacts { refused_wal, ..HostFacts::default() }).expect("a finding");
    assert_eq!((severity, id.as_str()), (Severity::Warning, "archive_fails"));
    assert!(sentence.starts_with("could not archive 000000010000000000000007"), "{sentence}");
}

/// The unit that Patroni ships uses `Type=simple`, so that finding is only informational.
#[test]
fn doctor_warns_when_kill_mode_stops_postgres() {
    let with = |kind: &str, kill_mode: &str| {
        let (kind, kill_mode) = (kind.into(), kill_mode.into());
        let name = "surus.service".into();
        let service = Some(Service { name, kind, kill_mode, ..Service::default() });
        reported(HostFacts { service, ..HostFacts::default() }).map(|told| (told.0, told.1))
    };
    assert_eq!(with("notify", "process"), None);
    assert_eq!(with("notify-reload", "none"), None);
    for mode in ["control-group", "mixed"] {
        assert_eq!(with("notify", mode), Some((Severity::Warning, "kill_mode".into())));
    }
    assert_eq!(with("simple", "process"), Some((Severity::Info, "service_type".into())));
}

/// With systemd's default, one query that uses too much memory stops the leader.
#[test]
fn doctor_warns_when_oom_policy_stops_service() {
    let with = |oom_policy: &str| {
        let (kind, oom_policy) = ("notify".into(), oom_policy.into());
        let service = Some(Service { kind, oom_policy, ..Service::default() });
        reported(HostFacts { service, ..HostFacts::default() }).map(|told| (told.0, told.1))
    };
    assert_eq!(with("stop"), Some((Severity::Warning, "oom_policy".into())));
    assert_eq!([with("continue"), with("")], [None, None]);
}

/// Returns a correctly configured unit.
fn unit() -> Option<Service> {
    Some(Service { kind: "notify".into(), ..Service::default() })
}

#[test]
fn oom_score_and_huge_pages_are_informational() {
    let with = |oom_score_adj, service| {
        let postmaster = Some(Postmaster { pid: 7, oom_score_adj });
        reported(HostFacts { postmaster, service, ..HostFacts::default() })
            .map(|told| (told.0, told.1))
    };
    assert_eq!(with(-900, unit()), None);
    assert_eq!(with(0, unit()), Some((Severity::Info, "oom_score".into())));
    assert_eq!(with(0, None), None, "`surus demo` runs with the default score");
    let pages = reported(HostFacts { huge_pages_always: true, ..HostFacts::default() });
    assert_eq!(pages.map(|told| (told.0, told.1)), Some((Severity::Info, "huge_pages".into())));
}

/// Spec: CON-18.
#[test]
fn other_managers_boot_start_and_root_are_reported() {
    let id = |host: HostFacts| reported(host).map(|told| (told.0, told.1));
    let found = |severity, id: &str| Some((severity, id.to_owned()));
    let boots = Some(String::from("/etc/postgresql/16/main/start.conf"));
    let host = HostFacts { start_conf: boots, ..HostFacts::default() };
    assert_eq!(id(host), found(Severity::Warning, "starts_at_boot"));
    let host = HostFacts { other_managers: vec!["patroni"], ..HostFacts::default() };
    assert_eq!(id(host), found(Severity::Info, "other_manager"));
    let as_root = |service| HostFacts { is_root: true, service, ..HostFacts::default() };
    assert_eq!(id(as_root(unit())), found(Severity::Info, "root"));
    assert_eq!(id(as_root(None)), None, "`surus demo` may run as root");
}

#[test]
fn missing_kernel_support_for_guard_is_reported() {
    let id =
        |guard| reported(HostFacts { guard, ..HostFacts::default() }).map(|told| (told.0, told.1));
    let timer = id(GuardFacts { lacks_resume_timer: true, lacks_exit_signal: false });
    assert_eq!(timer, Some((Severity::Warning, "guard_without_timer".into())));
    let signal = id(GuardFacts { lacks_resume_timer: false, lacks_exit_signal: true });
    assert_eq!(signal, Some((Severity::Info, "guard_without_exit_signal".into())));
}

/// Without the speed condition, every cluster created by `surus demo` would have this finding.
/// Spec: CON-18.
#[test]
fn shared_raft_disk_is_reported_only_when_slow() {
    let disks = vec![Disk { holds: vec!["its data", "raft.data_dir"], free: 1, size: 2, fills: 0 }];
    let mut made = Fixture { host: HostFacts { disks, ..HostFacts::default() }, ..fixture() };
    let ids = |made: &Fixture| found(made).into_iter().map(|one| one.id).collect::<Vec<String>>();
    assert_eq!(ids(&made), Vec::<String>::new());
    made.view.raft.fsync_max_us = made.dynamic.ttl_ms * 1000;
    assert_eq!(ids(&made), ["slow_log", "raft_disk"]);
}

/// A standby sorts text with its host's collation, but its indexes were built by the leader.
/// Spec: CON-18.
#[test]
fn overridden_settings_and_collation_mismatch_are_reported() {
    let other_collations = Some(String::from("app, postgres"));
    let (severity, id, sentence) =
        reported(HostFacts { other_collations, ..HostFacts::default() }).expect("a finding");
    assert_eq!((severity, id.as_str()), (Severity::Warning, "collations"));
    assert!(sentence.contains("app, postgres"), "{sentence}");
    let overridden = vec![String::from("work_mem (ALTER SYSTEM)")];
    let (severity, _, sentence) =
        reported(HostFacts { overridden, ..HostFacts::default() }).expect("a finding");
    assert_eq!(severity, Severity::Info);
    assert!(sentence.ends_with("overridden on this member: work_mem (ALTER SYSTEM)"), "{sentence}");
}

#[test]
fn refused_and_unchecked_settings_are_warnings() {
    let refused_settings = vec![String::from("postgresql.pg_hba")];
    let (severity, id, sentence) =
        reported(HostFacts { refused_settings, ..HostFacts::default() }).expect("a finding");
    assert_eq!((severity, id.as_str()), (Severity::Warning, "refused_settings"));
    assert!(sentence.ends_with(": postgresql.pg_hba"), "{sentence}");
    let unchecked = reported(HostFacts { has_unchecked_settings: true, ..HostFacts::default() });
    assert_eq!(unchecked.expect("a finding").1, "unchecked_settings");
}

/// Source: patroni/patroni#2696.
#[test]
fn address_without_postgres_listener_is_reported() {
    let not_listening_at = vec![String::from("10.0.0.9:5432")];
    let (severity, id, sentence) =
        reported(HostFacts { not_listening_at, ..HostFacts::default() }).expect("a finding");
    assert_eq!((severity, id.as_str()), (Severity::Warning, "not_listening"));
    assert!(sentence.ends_with("does not listen on 10.0.0.9:5432"), "{sentence}");
}

/// Spec: SEC-31, CON-18.
#[test]
fn exposed_file_is_reported_only_to_administrators() {
    let text = "every OS user on this host can read the passwords in /etc/surus.yml: chmod o-r";
    let host = HostFacts { exposed: vec![text.into()], ..HostFacts::default() };
    let Fixture { view, local, dynamic, config, .. } = &fixture();
    let snapshot = Snapshot { view, local, dynamic, config, now: NOW };
    assert_eq!(findings(&snapshot, Some(&host), false), []);
    let found = findings(&snapshot, Some(&host), true);
    let reported: Vec<_> = found.iter().map(|one| (one.id.as_str(), one.remedy.as_str())).collect();
    assert_eq!(reported, [("exposed_file", "run this chmod command")]);
    assert_eq!(found[0].sentence, text);
}

/// A hung disk must not look like a disk with free space.
#[test]
fn host_inspection_timeout_is_reported() {
    let Fixture { view, local, dynamic, config, .. } = &fixture();
    let found = findings(&Snapshot { view, local, dynamic, config, now: NOW }, None, true);
    assert_eq!(found.iter().map(|one| one.id.as_str()).collect::<Vec<_>>(), ["host_unseen"]);
}

/// Spec: SEC-18.
#[test]
fn peer_certificate_expiry_is_reported() {
    let with = |days: i64| {
        let raft_certificate_left_s = Some(days * 24 * 3600 + 1);
        reported(HostFacts { raft_certificate_left_s, ..HostFacts::default() }).map(|told| told.0)
    };
    let severities = [14, 13, -1].map(with);
    assert_eq!(severities, [None, Some(Severity::Warning), Some(Severity::Critical)]);
}
