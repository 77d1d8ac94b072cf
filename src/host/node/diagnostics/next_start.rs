//! Checks for `doctor` what a running node would otherwise notice only at its next start, or at its
//! next connection to a primary.
use std::time::Duration;

use tokio::time::timeout;

use crate::config::bin_dir::unusable_programs;
use crate::config::{check_restart, examine};
use crate::node::provision::preflight::is_serving;
use crate::node::{NodeContext, source};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::provision::custom_method;
use crate::rest::server::tls::check_files;
use surus_pure::config::reload_diff::change;
use surus_pure::config::{Config, Fault};
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::{self, cannot_restart, invalid_config, unchecked};

/// Shorter than psql's time limit, whose expiry would be reported as a failed login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(9);

/// Returns the findings. Waits for the disks without a timeout.
pub(super) async fn findings(context: &NodeContext) -> Vec<Finding> {
    let (mut config, hooks) = (Config::clone(&context.config()), hooks(context));
    // Credentials that are kept have their own finding.
    config.postgresql =
        config.postgresql.map(|it| context.asked.credentials.borrow().as_in_file(&it));
    // A cutover replaces the data and the binaries.
    let is_stable = context.flows.borrow().cutover().is_none();
    let (server, is_serving) = (context.server().ok(), is_stable && is_serving(context));
    let check = blocking(move || {
        let mut found = of_file(&config, is_serving);
        if let Some((own, server)) = config.postgresql.as_ref().zip(server) {
            let programs = unusable_programs(own, &server.bin_dir);
            found.extend(next_start::unusable_programs(&server.bin_dir, &programs));
            let check =
                config.restore.check.as_deref().and_then(|it| server.script(it).ok()?.missing());
            found.extend(
                check.map(|it| next_start::commands::missing_program("restore.check", &it)),
            );
            found.extend(
                hooks.iter().filter_map(|(key, command)| check_hook(&server, key, command)),
            );
        }
        found
    });
    let (checked, login) = tokio::join!(check, reconnect(context));
    let mut found = checked.unwrap_or_else(|problem| vec![unchecked("the next start", problem)]);
    found.extend(login);
    found.extend(next_start::reload_failed(&context.rest.handle.files().reload_problems));
    found
}

/// Reads the configuration file as the next start would, whether or not it was reloaded.
fn of_file(current: &Config, is_serving: bool) -> Vec<Finding> {
    let reading = examine(&current.path);
    let Some(new) = reading.config else {
        let faults: Vec<String> = reading.faults.iter().map(Fault::to_string).collect();
        return vec![invalid_config(&faults.join("; "))];
    };
    let mut found: Vec<Finding> =
        check_restart(current, &new, is_serving).iter().map(cannot_restart).collect();
    found.extend(new.restapi.tls.as_ref().and_then(|it| check_files(it).err()).map(cannot_restart));
    found.extend(next_start::changed_config(&change(current, new).1));
    found
}

/// Returns the key and the command line of each command that the daemon may run.
fn hooks(context: &NodeContext) -> Vec<(String, String)> {
    let (config, settings) = (context.config(), context.settings());
    let callbacks = &settings.callbacks;
    let hooks = [
        ("pre_promote", &settings.pre_promote),
        ("before_stop", &settings.before_stop),
        ("callbacks.on_start", &callbacks.on_start),
        ("callbacks.on_stop", &callbacks.on_stop),
        ("callbacks.on_restart", &callbacks.on_restart),
        ("callbacks.on_reload", &callbacks.on_reload),
        ("callbacks.on_role_change", &callbacks.on_role_change),
        ("callbacks.on_cutover", &callbacks.on_cutover),
    ];
    let hooks = hooks.into_iter().filter_map(|(key, it)| Some((key.to_owned(), it.clone()?)));
    let mut all: Vec<_> = hooks.filter(|(_, command)| !command.is_empty()).collect();
    if let Some(own) = &config.postgresql {
        let mut methods = own.methods(context.dynamic().standby_cluster.as_ref());
        let restores = |name: &String| config.restore.method.as_ref() == Some(name);
        methods.extend(own.spare_methods.iter().filter(|it| restores(&it.name)).cloned());
        for method in methods.iter().filter(|method| !method.command.is_empty()) {
            all.push((format!("{}.command", method.name), custom_method::command(method).into()));
        }
    }
    all.sort();
    all.dedup();
    all
}

fn check_hook(server: &Server, key: &str, command: &str) -> Option<Finding> {
    let program = match server.script(command) {
        Ok(script) => match script.with_crlf() {
            Some(program) => return Some(next_start::hook_with_crlf(key, &program)),
            None => script.missing()?,
        },
        // The error may quote the command, which may contain a secret.
        Err(_) => String::from("its command line cannot be parsed"),
    };
    Some(next_start::missing_hook(key, &program))
}

/// Logs in to the member from which this replica streams. The open connection outlives a changed
/// password or rule. Other checks cover a replica that does not stream, and a remote server.
async fn reconnect(context: &NodeContext) -> Option<Finding> {
    let state = context.seen.borrow().server.sql.as_ref()?.replication_state.clone();
    let upstream = context.flows.borrow().upstream_in_use().flatten();
    let upstream =
        upstream.filter(|it| !it.is_remote() && state.as_deref() == Some("streaming"))?;
    let login = async {
        let (own, server) = (context.postgresql()?, context.server()?);
        server.probe(&source::replication_login(&own, &server, &upstream).await?).await
    };
    match timeout(LOGIN_TIMEOUT, login).await {
        Ok(result) => Some(next_start::cannot_reconnect(&upstream.member, result.err()?)),
        Err(_) => Some(unchecked("the replication login", "it timed out")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn file_is_checked_without_a_reload() {
        let node = FakeNode::new("  bin_dir: DIR/gone\n  pre_promote: DIR/fence\n");
        let ids = async || findings(&node.context).await.into_iter().map(|it| it.id);
        let found: Vec<String> = ids().await.collect();
        assert_eq!(found, ["cannot_restart", "unusable_programs", "missing_hook"]);
        let file = node.dir.path().join("surus.yml");
        let text = fs::read_to_string(&file).expect("the file exists");
        let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = taken.local_addr().expect("the listener is bound").port().to_string();
        fs::write(&file, text.replace(":8008", &format!(":{port}"))).expect("written");
        let found = findings(&node.context).await;
        assert!(found.iter().any(|it| it.sentence.contains("restapi.listen: port")), "{found:?}");
        fs::write(&file, text + "  oops: [").expect("written");
        assert_eq!(ids().await.next().as_deref(), Some("invalid_config"));
    }
}
