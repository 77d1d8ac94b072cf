use super::*;

/// Returns the settings of postgresql.conf and of a postgresql.auto.conf that was modified later.
fn found(conf: &str, auto_conf: &str) -> Vec<Setting> {
    let mut settings = Vec::new();
    for (file, text, is_auto) in [("conf", conf, false), ("auto", auto_conf, true)] {
        for (text, line) in text.lines().zip(1..) {
            let Some((name, value)) = parse_line(text) else { continue };
            let (file, modified) = (file.to_owned(), (i64::from(is_auto), 0));
            let inherited = Setting { is_inherited: true, ..Setting::default() };
            settings.push(Setting { name, value, file, line, is_auto, modified, ..inherited });
        }
    }
    settings
}

fn parameters(text: &str) -> Parameters {
    text.lines().filter_map(parse_line).collect()
}

fn policy(configured: &str) -> Policy {
    let (local, recovery) = Default::default();
    Policy { configured: parameters(configured), local, recovery, own: Own::Only(Vec::new()) }
}

fn edited(policy: &Policy, settings: &[Setting]) -> String {
    let all =
        policy.overrides(settings).into_iter().filter(|(it, why)| policy.needs_edit(it, *why));
    all.map(|(it, _)| it.name.as_str()).collect::<Vec<_>>().join(" ")
}

/// Source: pgbackrest/pgbackrest#1565.
#[test]
fn target_of_earlier_restore_is_not_requested() {
    let old = "restore_command = old\nrecovery_target_time = t\nrecovery_target_timeline = 1\n";
    let new = "restore_command = new\n";
    assert_eq!(requested_recovery(&found(old, new), false), parameters(new));
    assert_eq!(requested_recovery(&found("", &format!("{old}{new}")), false), parameters(new));
    let mut listed = found("", old);
    listed.iter_mut().for_each(|it| it.written = Written::BeforeBackup);
    assert_eq!(requested_recovery(&listed, false), parameters("restore_command = old"));
}

#[test]
fn target_of_this_restore_is_requested_from_any_file() {
    let new = "restore_command = new\nrecovery_target_name = here\n";
    for settings in [found("recovery_target_time = t", new), found(new, "work_mem = 1MB")] {
        assert_eq!(requested_recovery(&settings, false), parameters(new));
    }
    let mut edited_later = found("recovery_target_name = here", "restore_command = new");
    edited_later[0].modified = (2, 0);
    assert_eq!(requested_recovery(&edited_later, false), parameters(new));
}

/// archive_cleanup_command would delete WAL from the origin's archive.
#[test]
fn standby_settings_are_not_requested_for_a_new_primary() {
    let text = "primary_conninfo = a\narchive_cleanup_command = b\nrecovery_min_apply_delay = 1h";
    assert_eq!(requested_recovery(&found("", text), false), Parameters::new());
    assert_eq!(requested_recovery(&found("", text), true), parameters("primary_conninfo = a"));
}

/// Source: pgbackrest/pgbackrest#1043.
#[test]
fn server_archives_only_to_a_configured_destination() {
    let settings = found("archive_mode = on\narchive_library = l", "Archive_Command = a");
    assert_eq!(edited(&policy(""), &settings), "archive_mode archive_library archive_command");
    for configured in ["archive_command = a", "archive_command = b"] {
        assert_eq!(edited(&policy(configured), &settings), "archive_library archive_command");
    }
    let mut of_host = found("archive_command = a", "archive_mode = on");
    of_host[0].is_inherited = false;
    assert_eq!(edited(&policy(""), &of_host), "");
}

#[test]
fn archiving_that_the_restore_disabled_stays_off_for_the_same_archive() {
    let settings = found("archive_command = a", "archive_mode = off");
    assert_eq!(edited(&policy("archive_mode = on\narchive_command = a"), &settings), "");
    let other = policy("archive_mode = on\narchive_command = b");
    assert_eq!(edited(&other, &settings), "archive_command archive_mode");
}

/// Source: hapostgres/pg_auto_failover#721.
#[test]
fn references_to_the_origin_are_disabled_and_tuning_is_kept() {
    let conf = "synchronous_standby_names = s\nwork_mem = 1MB\nrecovery_min_apply_delay = 1h";
    let settings = found(conf, "hba_file = h\nwork_mem = 2MB\njit = off");
    let wanted = "synchronous_standby_names recovery_min_apply_delay hba_file work_mem";
    assert_eq!(edited(&policy("work_mem = 3MB"), &settings), wanted);
}

/// Otherwise archiving would stop at the first failover.
#[test]
fn settings_that_the_cluster_uses_yield_only_to_the_node_file() {
    let settings = found("archive_mode = on", "archive_command = a\nwork_mem = 1MB\njit = off");
    let mut policy = Policy { local: parameters("jit = on"), ..policy("work_mem = 2MB\njit = on") };
    for own in [Own::All, Own::Only(settings.iter().map(pair).collect())] {
        policy.own = own;
        assert_eq!(edited(&policy, &settings), "jit");
    }
}

/// The member that the data was copied from may have its data directory elsewhere.
#[test]
fn data_directory_of_a_member_is_disabled() {
    let policy = Policy { own: Own::All, ..policy("data_directory = '/own'") };
    assert_eq!(edited(&policy, &found("data_directory = '/other'", "")), "data_directory");
    assert_eq!(edited(&policy, &found("data_directory = '/own'", "")), "");
}

fn pair(setting: &Setting) -> (String, String) {
    (setting.name.clone(), setting.value.clone())
}

#[test]
fn other_lines_keep_their_bytes() {
    let content = b"# \xe9\na = 1\nb = 2";
    assert_eq!(without_lines(content, &[2], true), b"# \xe9\nb = 2");
    let wanted = [&b"# \xe9\na = 1\n"[..], DISABLED.as_bytes(), b"b = 2"].concat();
    assert_eq!(without_lines(content, &[3], false), wanted);
}
