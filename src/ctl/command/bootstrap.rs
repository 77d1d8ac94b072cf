//! `bootstrap plan`: shows the commands, files and disk space that bootstrapping a cluster would
//! use, without running anything.
mod standby_cluster;

use std::path::{Path, PathBuf};

use clap::Subcommand;

use crate::ctl::render::table::line;
use surus_host::config::bin_dir::program_version;
use surus_host::config::local_member::local_host;
use surus_host::config::{check_bootstrap, find_bin_dir, load_file};
use surus_host::os::account::Account;
use surus_host::os::disk_space::DiskSpace;
use surus_host::os::fs::Files;
use surus_host::os::procfs::with_suffix;
use surus_host::postgres::Connection;
use surus_host::postgres::datadir::bootstrap_marker::trusting_hba;
use surus_host::postgres::provision::initdb::{
    POST_BOOTSTRAP_OPTIONS, bootstrap_arguments, initdb_arguments, script_dsn,
};
use surus_pure::config::command_words;
use surus_pure::config::initdb::arguments;
use surus_pure::config::redact::redacted_text;
use surus_pure::config::{Bootstrap, Config, CreateMethod, CustomMethod, Dynamic, Postgresql};
use surus_pure::postgres::guc::recovery::restored;
use surus_pure::postgres::guc::settings::conf_settings;
use surus_pure::problem::Problem;
use surus_pure::quoting::shell_word;

const MIB: u64 = 1 << 20;
/// Disk space for an empty cluster, its initial WAL and a few more segments.
const INITDB_MIB: u64 = 100;

#[derive(Subcommand)]
pub enum BootstrapCommand {
    /// Show the commands that bootstrap would run, in order and with their arguments; nothing is
    /// run or changed.
    Plan { config: PathBuf },
}

/// Prints the plan and returns the exit code.
pub fn run(command: &BootstrapCommand) -> i32 {
    let BootstrapCommand::Plan { config } = command;
    match load_file(config) {
        Ok(config) => match plan(&config) {
            Ok(lines) => {
                lines.iter().for_each(|text| line(text));
                0
            }
            Err(problem) => {
                eprintln!("Error: {problem}");
                1
            }
        },
        Err(errors) => {
            errors.iter().for_each(|fault| eprintln!("{fault}"));
            1
        }
    }
}

fn plan(config: &Config) -> Result<Vec<String>, Problem> {
    let postgresql = config.postgresql.as_ref().ok_or("a witness cannot bootstrap a cluster")?;
    let Some(bootstrap) = &config.bootstrap else {
        return Ok(vec![
            "The configuration has no bootstrap section, so this node does not bootstrap a \
             cluster."
                .into(),
        ]);
    };
    let (scope, name) = (&config.scope, &config.name);
    let mut lines =
        vec![format!("Plan for {name} to bootstrap cluster {scope}. Nothing was run or changed.")];
    if let Some(remote) = Dynamic::from_value(Some(&bootstrap.dcs)).standby_cluster {
        lines.extend(standby_cluster::steps((scope, postgresql), (bootstrap, &remote), argv));
        return Ok(lines);
    }
    for (at, method) in bootstrap.methods.iter().enumerate() {
        let order = if at == 0 { "" } else { ", only if the previous method fails" };
        lines.push(format!("\nmethod {}: {}{order}", at + 1, method.name()));
        match method {
            CreateMethod::Initdb => lines.extend(initdb(postgresql, bootstrap)),
            CreateMethod::Custom(method) => lines.extend(custom(scope, postgresql, method)?),
        }
        lines.push(limit("bootstrap.method_timeout", bootstrap.method_timeout_s));
    }
    lines.extend(post_bootstrap_steps(postgresql, bootstrap)?);
    lines.extend(touched_paths(postgresql));
    lines.extend(space(postgresql, bootstrap));
    lines.extend(preflight(postgresql, bootstrap));
    Ok(lines)
}

fn preflight(postgresql: &Postgresql, bootstrap: &Bootstrap) -> Vec<String> {
    let mut found = check_bootstrap(postgresql, bootstrap).lines();
    if found.is_empty() {
        found.push(String::from("no findings"));
    }
    let rows = found.into_iter().map(|text| format!("  {text}"));
    std::iter::once(String::from("\npreflight check")).chain(rows).collect()
}

fn limit(key: &str, seconds: Option<u64>) -> String {
    match seconds {
        Some(seconds) => format!("  limit: {seconds} s ({key})"),
        None => format!("  limit: none ({key} is not set)"),
    }
}

/// Formats the arguments with shell quoting and with secrets redacted.
fn argv(args: &[String]) -> String {
    let quoted = args.iter().map(|arg| shell_word(&redacted_text(arg)));
    // Redact the joined line too, because a secret may be the argument that follows its option.
    format!("  argv: {}", redacted_text(&quoted.collect::<Vec<_>>().join(" ")))
}

fn environment(postgresql: &Postgresql, more: &str) -> String {
    let account = match Account::for_data_dir(&postgresql.data_dir) {
        Ok(Some(account)) => format!(", HOME USER LOGNAME of {}", account.name),
        _ => String::new(),
    };
    format!(
        "  environment: inherited from the daemon without PATRONI_* and SURUS_*{account}, \
         LANGUAGE SURUS_OPERATION SURUS_LIFE{more}"
    )
}

fn initdb(postgresql: &Postgresql, bootstrap: &Bootstrap) -> Vec<String> {
    let name = postgresql.bin_names.of("initdb");
    let dir = find_bin_dir(postgresql).ok();
    let program = dir.as_ref().map(|dir| dir.join(name).display().to_string());
    let mut args = vec![program.unwrap_or_else(|| String::from("initdb"))];
    let options = arguments(&bootstrap.initdb, dir.and_then(|dir| program_version(&dir)));
    args.extend(initdb_arguments(&options, &postgresql.superuser.username));
    if postgresql.superuser.password.is_some() {
        args.push("--pwfile=/proc/self/fd/N".into());
    }
    args.extend(["-D".into(), postgresql.data_dir.display().to_string()]);
    vec![argv(&args), environment(postgresql, "")]
}

fn custom(
    scope: &str,
    postgresql: &Postgresql,
    method: &CustomMethod,
) -> Result<Vec<String>, Problem> {
    let mut args = command_words(&method.command).ok_or_else(|| {
        format!(
            "bootstrap.{}.command has an unterminated quote; add the closing quote",
            method.name
        )
    })?;
    args.extend(bootstrap_arguments(method, scope, &postgresql.data_dir));
    let mut lines = vec![argv(&args), environment(postgresql, " SURUS_WORK")];
    let recovery = restored(method, "");
    lines.push(match (recovery.keeps_signals, recovery.recovers, recovery.follows) {
        (true, ..) => "  recovery: uses the signal file and settings written by the method".into(),
        (_, true, true) => {
            "  recovery: standby.signal; continues until the server is promoted".into()
        }
        (_, true, false) => String::from("  recovery: recovery.signal, from the archive"),
        _ => "  recovery: recovery.* and standby.signal are removed; only the WAL in pg_wal is \
             replayed"
            .into(),
    });
    let settings = conf_settings(&recovery.parameters);
    lines.extend(settings.lines().map(|line| format!("    {}", redacted_text(line))));
    if !recovery.arguments.is_empty() {
        lines.push(format!("    {}", recovery.arguments.join(" ")));
    }
    Ok(lines)
}

fn post_bootstrap_steps(
    postgresql: &Postgresql,
    bootstrap: &Bootstrap,
) -> Result<Vec<String>, Problem> {
    let is_custom = |method: &CreateMethod| matches!(method, CreateMethod::Custom(_));
    let mut lines = vec![String::from("\nthen")];
    if bootstrap.methods.iter().any(is_custom) {
        lines.push(String::from(
            "  after a custom method: run recovery (only root and PostgreSQL's OS user can \
             connect), compare the end of recovery with the target, set the superuser password, \
             restart",
        ));
        lines.push(limit("bootstrap.recovery_timeout", bootstrap.recovery_timeout_s));
    }
    if let Some(script) = &bootstrap.post_bootstrap {
        let mut args = command_words(script)
            .ok_or("bootstrap.post_bootstrap has an unterminated quote; add the closing quote")?;
        args.push(script_dsn(&connection(postgresql)));
        lines.push(String::from("post_bootstrap"));
        lines.push(argv(&args));
        lines.push(environment(
            postgresql,
            &format!(" PGPASSFILE PGOPTIONS={POST_BOOTSTRAP_OPTIONS:?}"),
        ));
        lines.push(limit("bootstrap.post_bootstrap_timeout", bootstrap.post_bootstrap_timeout_s));
    }
    let mut roles = vec![format!("{} (replication)", postgresql.replication.username)];
    roles.extend(postgresql.rewind.as_ref().map(|user| format!("{} (rewind)", user.username)));
    lines.push(format!("roles: {}", roles.join(", ")));
    Ok(lines)
}

/// Returns the first configured Unix socket directory, if `use_unix_socket` is set.
fn socket_dir(postgresql: &Postgresql) -> Option<String> {
    let named = postgresql
        .settings
        .parameter("unix_socket_directories")
        .filter(|_| postgresql.use_unix_socket)?;
    let text = named.as_str()?;
    text.split(',').map(str::trim).find(|dir| dir.starts_with('/')).map(str::to_owned)
}

fn connection(postgresql: &Postgresql) -> Connection {
    Connection {
        host: socket_dir(postgresql).unwrap_or_else(|| local_host(postgresql)),
        port: postgresql.port,
        user: postgresql.superuser.username.clone(),
        database: postgresql.database.clone(),
        options: postgresql.superuser.options.clone(),
        ..Connection::default()
    }
}

fn touched_paths(postgresql: &Postgresql) -> Vec<String> {
    let dir = &postgresql.data_dir;
    let mut paths = vec![
        format!("{} ({})", dir.display(), describe_data_dir(dir)),
        format!("{} (until bootstrap completes)", with_suffix(dir, ".surus-incomplete").display()),
        format!("{} (during recovery)", trusting_hba(dir).display()),
        format!("{} (data left by a failed attempt)", with_suffix(dir, ".failed").display()),
        format!("{} (for post_bootstrap)", postgresql.pgpass.display()),
    ];
    paths.extend(postgresql.config_dir.as_ref().map(|dir| format!("{}/*.conf", dir.display())));
    let rows = paths.into_iter().map(|path| format!("  {path}"));
    std::iter::once(String::from("\npaths touched")).chain(rows).collect()
}

/// Describes the current state of the data directory path.
fn describe_data_dir(dir: &Path) -> &'static str {
    match (dir.try_exists(), Files::of(None).is_empty(dir)) {
        (Ok(false), _) => "does not exist and would be created",
        (Ok(true), Ok(true)) => "is empty",
        (Ok(true), Ok(false)) => "is not empty, so no cluster would be created here",
        _ => "cannot be read",
    }
}

fn space(postgresql: &Postgresql, bootstrap: &Bootstrap) -> Vec<String> {
    let needed = match bootstrap.methods.first() {
        Some(CreateMethod::Custom(method)) => {
            format!("the size of the data that {} restores, plus the WAL to replay", method.name)
        }
        _ => format!("about {INITDB_MIB} MiB"),
    };
    let free = free_mib(&postgresql.data_dir).map_or("unknown".into(), |mib| format!("{mib} MiB"));
    vec![String::from("\nspace"), format!("  needed: {needed}"), format!("  free: {free}")]
}

/// Returns the free space in MiB on the file system of `dir`, which does not have to exist yet.
fn free_mib(dir: &Path) -> Option<u64> {
    let existing = dir.ancestors().find(|dir| dir.exists())?;
    Some(DiskSpace::of(existing).ok()?.free / MIB)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plans are shared with other people.
    #[test]
    fn secret_after_option_is_redacted() {
        let args = ["get", "--token", "geheim", "--repo=a b", "-u", "joe:geheim"];
        let shown = argv(&args.map(String::from));
        assert_eq!(shown, "  argv: get --token <secret> '--repo=a b' -u joe:<secret>");
    }

    /// Otherwise the operator would proceed and run into the data on an incorrectly mounted disk.
    #[test]
    fn unreadable_directory_is_not_reported_as_missing() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path().join("data");
        assert_eq!(describe_data_dir(&data), "does not exist and would be created");
        std::os::unix::fs::symlink(&data, &data).expect("a symlink loop");
        assert_eq!(describe_data_dir(&data), "cannot be read");
    }
}
