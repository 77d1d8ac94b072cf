//! The part of `bootstrap plan` for a standby cluster, which is created by a replica method.
use surus_host::postgres::provision::custom_method::{self, MethodCall};
use surus_pure::config::{
    Bootstrap, CommandOption, CreateMethod, Postgresql, StandbyCluster, command_words,
};
use surus_pure::flow::replica_build::BASEBACKUP;

/// Returns the steps that create a standby cluster, and the keys of `bootstrap` that are not used.
/// `argv` formats a command line.
pub(super) fn steps(
    (scope, postgresql): (&str, &Postgresql),
    (bootstrap, remote): (&Bootstrap, &StandbyCluster),
    argv: impl Fn(&[String]) -> String,
) -> Vec<String> {
    let hosts: Vec<_> =
        remote.hosts().iter().map(|at| format!("{}:{}", at.host, at.port)).collect();
    let source = if hosts.is_empty() { String::from("a WAL archive") } else { hosts.join(", ") };
    let mut lines = vec![format!("The cluster is a standby cluster that follows {source}.")];
    let connstring = if hosts.is_empty() { "" } else { "CONNINFO" };
    let call = MethodCall { scope, data_dir: &postgresql.data_dir, connstring };
    for (at, method) in postgresql.methods(Some(remote)).iter().enumerate() {
        let order = if at == 0 { "" } else { ", only if the previous method fails" };
        lines.push(format!("\nreplica method {}: {}{order}", at + 1, method.name));
        if hosts.is_empty() && !method.no_leader {
            lines.push(
                "  skipped: it needs standby_cluster.host, or no_leader in its section".into(),
            );
        } else if method.name == BASEBACKUP {
            let options = CommandOption::arguments(&postgresql.basebackup);
            lines.push(argv(&[vec![String::from("pg_basebackup")], options].concat()));
            lines.push("  Surus adds the data directory and the connection to the remote".into());
        } else if method.command.is_empty() {
            lines.push("  built in; runs no external command".into());
        } else if let Some(words) = command_words(&method.command) {
            lines.push(argv(&[words, custom_method::arguments(method, &call)].concat()));
        }
    }
    lines.push("\nthen\n  start as a standby; the roles and passwords are the remote's".into());
    lines.push(format!("\ndata directory\n  {}", postgresql.data_dir.display()));
    let is_custom = |method: &CreateMethod| matches!(method, CreateMethod::Custom(_));
    let keys = [
        ("bootstrap.initdb", !bootstrap.initdb.is_empty()),
        ("bootstrap.method", bootstrap.methods.iter().any(is_custom)),
        ("bootstrap.method_timeout", bootstrap.method_timeout_s.is_some()),
        ("bootstrap.recovery_timeout", bootstrap.recovery_timeout_s.is_some()),
        ("bootstrap.pg_hba (use postgresql.pg_hba)", !bootstrap.pg_hba.is_empty()),
        ("bootstrap.post_bootstrap (or post_init)", bootstrap.post_bootstrap.is_some()),
        ("bootstrap.post_bootstrap_timeout", bootstrap.post_bootstrap_timeout_s.is_some()),
    ];
    let ignored: Vec<_> = keys.iter().filter(|(_, is_set)| *is_set).map(|(key, _)| *key).collect();
    if !ignored.is_empty() {
        lines.push(format!("\nno effect in a standby cluster\n  {}", ignored.join("\n  ")));
    }
    lines
}
