use std::collections::BTreeMap;
use std::path::Path;

use super::*;
use crate::config::load;

pub(super) const FILE: &str = "
scope: batman
name: n1
log: {level: INFO}
restapi: {listen: '10.0.0.1:8008', authentication: {username: a, password: old-rest}}
raft: {data_dir: /d, self_addr: '10.0.0.1:2380', password: old-raft}
postgresql:
  listen: 10.0.0.1:5432
  data_dir: /data
  authentication:
    superuser: {username: postgres, password: old-super}
    replication: {username: rep, password: old-repl}
";

fn read(text: &str) -> Config {
    load(Path::new("f"), text, &BTreeMap::new()).expect("the file is valid")
}

fn changed(from: &str, to: &str) -> (Config, Change) {
    change(&read(FILE), read(&FILE.replace(from, to)))
}

#[test]
fn reload_reports_effect_of_each_key() {
    assert_eq!(changed("", "").1.to_string(), "no settings changed");
    let summary = |from: &str, to: &str| changed(from, to).1.to_string();
    assert_eq!(summary("INFO", "DEBUG"), "applied: log.level");
    assert_eq!(summary("old-super", "x"), "applied: postgresql.authentication.superuser");
    assert_eq!(summary("old-raft", "x"), "applied: raft.password");
    assert_eq!(summary(", password: old-raft", ""), "needs a restart of Surus: raft.password");
    assert_eq!(
        summary("10.0.0.1:5432", "10.0.0.1:6432"),
        "needs a restart of PostgreSQL: postgresql.listen, postgresql.connect_address"
    );
    // Source: patroni/patroni#404, patroni/patroni#1540.
    assert_eq!(
        summary("name: n1", "name: n1\nbootstrap: {dcs: {ttl: 30}}"),
        "has no effect on an existing cluster (use `surus ctl edit-config`): bootstrap"
    );
}

/// Changing any of these keys stops nothing.
#[test]
fn reloadable_keys_need_no_restart() {
    for (line, key) in [
        ("tags: {nofailover: true}", "tags"),
        ("watchdog: {device: /dev/other}", "watchdog.device"),
        ("watchdog: {safety_margin: 9}", "watchdog.safety_margin"),
        ("  callbacks: {on_stop: script}", "postgresql.callbacks"),
        ("  pre_promote: script", "postgresql.pre_promote"),
        ("  parameters: {work_mem: 9MB}", "postgresql.parameters"),
        ("  pg_hba: [local all all trust]", "postgresql.pg_hba"),
        ("  use_pg_rewind: true", "postgresql.use_pg_rewind"),
    ] {
        let (_, change) = change(&read(FILE), read(&format!("{FILE}{line}\n")));
        assert_eq!(change.to_string(), format!("applied: {key}"));
    }
    let (config, change) = changed("8008'", "8008', allowlist: [10.0.0.9]");
    assert_eq!(change.to_string(), "applied: restapi.allowlist");
    assert_eq!(config.restapi.allowlist, ["10.0.0.9"]);
}

#[test]
fn key_needing_surus_restart_keeps_old_value() {
    let (config, change) = changed("/d,", "/elsewhere,");
    assert_eq!(config.raft.data_dir, Path::new("/d"));
    assert_eq!(change.pending(), ["needs a restart of Surus: raft.data_dir"]);
    let (config, _) = changed("n1", "n2");
    assert_eq!(config.name, "n1");
    let (config, _) = changed("batman", "robin");
    assert_eq!(config.scope, "batman");
    let (config, _) = changed("/data", "/elsewhere");
    assert_eq!(config.postgresql.expect("the section").data_dir, Path::new("/data"));
    let witness = &FILE[..FILE.find("postgresql:").expect("it has the section")];
    let (config, change) = change_of(FILE, witness);
    assert!(config.postgresql.is_some());
    assert_eq!(change.to_string(), "needs a restart of Surus: postgresql");
}

/// Otherwise part of the daemon would use the new value, and peers could look for the node at an
/// address on which it does not listen yet.
#[test]
fn keys_needing_surus_restart_leave_config_unchanged() {
    for (from, to, key) in [
        ("name: n1", "name: n1\nnamespace: /other", "namespace"),
        ("name: n1", "name: n1\nsecurity: {remote_commands: refuse}", "security.remote_commands"),
        ("'10.0.0.1:2380'", "'10.0.0.9:2380', bind_addr: '10.0.0.1:2380'", "raft.self_addr"),
        ("self_addr", "bind_addr: '*:2380', self_addr", "raft.bind_addr"),
        ("self_addr", "partner_addrs: ['10.0.0.2:2380'], self_addr", "raft.partner_addrs"),
        ("self_addr", "voters_max: 3, self_addr", "raft.voters_max"),
        ("self_addr", "insecure: true, self_addr", "raft.insecure"),
        (", password: old-raft", "", "raft.password"),
        ("  data_dir", "  bin_dir: /bin\n  data_dir", "postgresql.bin_dir"),
        ("  data_dir", "  config_dir: /etc\n  data_dir", "postgresql.config_dir"),
    ] {
        let (config, summary) = changed(from, to);
        assert_eq!(summary.to_string(), format!("needs a restart of Surus: {key}"));
        let left = change(&read(FILE), config).1;
        assert_eq!(left.to_string(), "no settings changed", "{key}");
    }
}

fn change_of(old: &str, new: &str) -> (Config, Change) {
    change(&read(old), read(new))
}

#[test]
fn changed_secrets_are_detected_but_not_printed() {
    for (from, to) in [("old-rest", "n"), ("old-raft", "n"), ("old-repl", "n")] {
        let (_, change) = changed(from, to);
        assert!(!change.0.is_empty(), "{from}");
        assert!(!change.to_string().contains("old-"), "{change}");
    }
}

#[test]
fn rejected_value_is_reported_with_reason() {
    let (_, mut change) = changed("8008", "8009");
    assert!(change.touches("restapi") && change.touches("restapi.listen"));
    assert!(!change.touches("rest") && !change.touches("log"));
    change.refuse("restapi.listen", "the port is in use");
    assert_eq!(change.pending(), ["refused: restapi.listen: the port is in use"]);
}

/// The replica would otherwise replay the change that the target was meant to exclude.
#[test]
fn recovery_target_refuses_removal_of_delay() {
    let with = |setting: &str| {
        let text = format!(
            "{{scope: s, name: n, raft: {{data_dir: /r, self_addr: 'localhost:1'}}, postgresql: \
             {{data_dir: /d, listen: 'localhost:2', recovery_conf: {{{setting}}}, authentication: \
             {{replication: {{username: r}}}}}}, restapi: {{listen: 'localhost:3'}}}}"
        );
        crate::config::load("surus.yml".as_ref(), &text, &Default::default()).expect("valid")
    };
    let old = with("recovery_min_apply_delay: 1h");
    let (new, changed) = change(&old, with("recovery_target_name: before"));
    assert_eq!(new.postgresql, old.postgresql);
    assert!(changed.pending()[0].starts_with("refused: postgresql.recovery_conf"), "{changed}");
    assert_ne!(change(&old, with("")).0.postgresql, old.postgresql);
}
