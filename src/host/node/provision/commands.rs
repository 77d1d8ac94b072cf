//! Checks that this host can run PostgreSQL's shell commands, in its current and in its next role.
use crate::node::NodeContext;
use crate::os::procfs::{self, blocking};
use crate::postgres::process::command::Program;
use crate::postgres::provision::needs::Needs;
use crate::postgres::{Server, TOOL_TIMEOUT};
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::commands::{
    is_fatal, missing_program, no_archive_command, programs,
};
use surus_pure::doctor::next_start::unchecked;
use surus_pure::doctor::preflight::{Action, Entry, Obstacle, Report};
use surus_pure::postgres::guc::restore_guard::unguarded;
use surus_pure::postgres::guc::settings::{Parameters, parameter_text};
use surus_pure::problem::{Problem, problem};

const SETTINGS: [&str; 5] = [
    "archive_command",
    "restore_command",
    "archive_cleanup_command",
    "recovery_end_command",
    "ssl_passphrase_command",
];
/// Prints the first argument that is neither a shell builtin nor an executable file.
const FIND_MISSING: &str = r#"for name; do
    path=$(command -v "$name") && case $path in */*) test -f "$path" && test -x "$path";; esac ||
        { echo "$name"; break; }
done"#;

/// Returns the findings for `doctor`.
pub(super) async fn findings(context: &NodeContext, server: &Server) -> Vec<Finding> {
    // `obstacles_of_running` reports the failure of the same query.
    let Ok(current) = current_settings(server).await else { return Vec::new() };
    let mut settings = in_any_role(context, current);
    let is_on = |name: &str| {
        let value = settings.get(name).map(|value| value.to_lowercase());
        value.is_some_and(|value| !["off", "false", "no", "0"].contains(&value.as_str()))
    };
    let needs_command = is_on("archive_mode") && !settings.contains_key("archive_library");
    if !is_on("ssl") {
        settings.remove("ssl_passphrase_command");
    }
    if !needs_command {
        settings.remove("archive_command");
    }
    // Surus itself clears the command until a restore is accepted, and while it runs the command.
    let lacks_command = needs_command
        && !server.held.is_archiving()
        && !settings.contains_key("archive_command")
        && context.flows.borrow().cutover().is_none();
    let mut found = Vec::from_iter(lacks_command.then(no_archive_command));
    for (name, command) in settings.iter().filter(|(name, _)| SETTINGS.contains(&name.as_str())) {
        let checked = check(server, name, command).await;
        found.extend(checked.unwrap_or_else(|problem| Some(unchecked(name, problem))));
    }
    found
}

/// Returns the commands on which this standby would exit in a switchover. A check that cannot be
/// completed is a warning, because a server that admits no login can still be promoted.
pub(super) async fn obstacles_to_promotion(context: &NodeContext, server: &Server) -> Vec<Entry> {
    if !context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.in_recovery) {
        return Vec::new();
    }
    let settings = match current_settings(server).await {
        Ok(settings) => settings,
        Err(cause) => return incomplete(problem!("could not read the recovery commands: {cause}")),
    };
    let mut found = Vec::new();
    for (name, command) in settings.iter().filter(|(name, command)| is_fatal(name, command)) {
        match check(server, name, command).await {
            Ok(None) => {}
            Ok(Some(Finding { id, sentence, remedy, .. })) => {
                found.push(Entry { id, blocks: true, message: format!("{sentence}; {remedy}") });
            }
            Err(cause) => found.extend(incomplete(problem!("could not check {name}: {cause}"))),
        }
    }
    found
}

fn incomplete(problem: Problem) -> Vec<Entry> {
    Report::new(Action::Promotion, &[Obstacle::Unchecked(problem)]).findings
}

/// Returns the settings in the server's files, with the restore_command that is in effect.
/// PostgreSQL 13 keeps that command until a restart.
async fn current_settings(server: &Server) -> Result<Parameters, Problem> {
    let session = server.session("Surus preflight").await?;
    let mut settings = Needs::query(&session, |_| true).await?.settings;
    let query = "SELECT pg_catalog.current_setting('restore_command') \
                 WHERE pg_catalog.pg_is_in_recovery()";
    let running = session.value(query).await?.filter(|command| !command.is_empty());
    settings.extend(running.map(|command| ("restore_command".into(), command)));
    settings.entry("restore_command".into()).and_modify(|command| *command = unguarded(command));
    Ok(settings)
}

/// Adds the settings that only another role writes to the `current` ones, and omits empty values.
fn in_any_role(context: &NodeContext, mut current: Parameters) -> Parameters {
    let settings = context.settings();
    current.retain(|_, value| !value.is_empty());
    let mut add = |name: &str, value: Option<String>| {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            current.entry(name.to_lowercase()).or_insert(value);
        }
    };
    let roles = [&settings.for_primary, &settings.for_replica].map(|role| &role.parameters);
    for (name, value) in roles.into_iter().flatten().chain(&settings.recovery_conf) {
        add(name, parameter_text(name, value));
    }
    let remote = context.dynamic().standby_cluster.clone();
    add("restore_command", remote.and_then(|section| section.restore_command));
    // Surus clears a restore_command with which PostgreSQL did not start.
    add("restore_command", context.configured_restore_command());
    current
}

/// Looks for a command's programs as PostgreSQL's shell would, without running them.
async fn check(server: &Server, setting: &str, command: &str) -> Result<Option<Finding>, Problem> {
    let shell = Program::new("/bin/sh", &server.state_dir, server.run_as.as_ref());
    let mut shell = shell.args(["-c", FIND_MISSING, "sh"]).args(programs(command));
    if let Some(path) = postmaster_path(server).await {
        shell = shell.env("PATH", path);
    }
    let output = shell.current_dir(&server.data_dir).timeout(TOOL_TIMEOUT).run().await?;
    Ok(output.stdout.lines().next().map(|program| missing_program(setting, program)))
}

/// Returns the postmaster's PATH, if it is readable. An adopted server does not have the daemon's.
async fn postmaster_path(server: &Server) -> Option<String> {
    let pid = server.postmaster_handle().await.ok()??.pid;
    let environment = blocking(move || procfs::read(pid, "environ")).await.ok()?.ok()??;
    let path = environment.split(|byte| *byte == 0).find_map(|it| it.strip_prefix(b"PATH="))?;
    String::from_utf8(path.to_vec()).ok()
}
