//! `surus from-patroni`: reports what a migration would change on this node and what must be
//! prepared, while Patroni is still running.
//!
//! The command sends only GET requests, and writes nothing unless `--save-history` is given.
mod api;
mod rules;
mod validation;

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;

use self::api::Patroni;
use self::rules::{Facts, Finding};
use crate::ctl::command::validate::check_readable;
use crate::ctl::config_file::DaemonConfig;
use crate::ctl::render::table::line;
use crate::ctl::{self, Outcome, Stop, client};
use surus_host::config::examine;
use surus_host::os::account::Account;
use surus_host::os::fs::Files;
use surus_host::storage::decommission;
use surus_pure::adoption::{CACHE, history};
use surus_pure::config::redact::redacted_text;
use surus_pure::config::{Config, Postgresql};
use surus_pure::postgres::version::Version;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Arguments of `surus from-patroni`.
#[derive(Args, Debug)]
pub(crate) struct FromPatroniArgs {
    #[command(flatten)]
    config: DaemonConfig,
    /// The address of Patroni's REST API; default: the one in the configuration
    #[arg(long)]
    url: Option<String>,
    /// Do not verify Patroni's TLS certificate
    #[arg(short = 'k', long)]
    insecure: bool,
    /// Save Patroni's failover history in raft.data_dir, where the adoption reads it
    #[arg(long)]
    save_history: bool,
}

/// Runs `surus from-patroni`. Returns exit code 0 if the node is ready, and otherwise 1.
pub(crate) fn run(args: &FromPatroniArgs) -> i32 {
    ctl::exit_code(perform(args))
}

fn perform(args: &FromPatroniArgs) -> Outcome {
    let path = args.config.find()?;
    let reading = examine(&path);
    let is_valid = reading.config.is_some();
    // Patroni's own file has no `raft` section, but is sufficient for most of the report.
    let mut config = reading.config.clone().map_or_else(|| client::load_named(&path), Ok)?;
    config.ctl.tls.insecure |= args.insecure;
    let patroni = api::query(&config, args.url.as_deref())?;

    let mut findings = validation::findings(&path, reading, &patroni.config);
    findings.extend(rules::assess(&read_facts(&config, is_valid, &patroni)));
    findings.extend(check_readable(&config, &path).err().map(|it| Finding::Error(it.into())));
    if args.save_history && is_valid {
        findings.push(match save_history(&config, &patroni.history) {
            Ok(file) => Finding::Note(format!("saved the history in {}", file.display())),
            Err(problem) => Finding::Error(format!("could not save the history: {problem}")),
        });
    }
    findings.sort_by_key(Finding::rank);
    line(&heading(&patroni));
    for finding in &findings {
        line(&redacted_text(&finding.to_string()));
    }
    let errors = findings.iter().filter(|it| matches!(it, Finding::Error(_))).count();
    let name = &config.name;
    line(&match errors {
        0 => format!("{name} is ready for the migration"),
        1 => format!("{name} is not ready for the migration: 1 error"),
        _ => format!("{name} is not ready for the migration: {errors} errors"),
    });
    if errors == 0 { Ok(()) } else { Err(Stop::Code(1)) }
}

fn heading(Patroni { url, status, cluster, .. }: &Patroni) -> String {
    let names: Vec<&str> = cluster.members.iter().map(|member| member.name.as_str()).collect();
    let server = status.server_version.map(|it| format!(", PostgreSQL {}", Version(it)));
    let (version, scope) = (&status.patroni.version, &status.patroni.scope);
    let (names, server) = (names.join(", "), server.unwrap_or_default());
    format!("Patroni {version} at {url}: cluster {scope} ({names}){server}")
}

fn read_facts<'a>(config: &'a Config, is_valid: bool, patroni: &'a Patroni) -> Facts<'a> {
    let read = |path: fn(&Postgresql) -> PathBuf| {
        let Some(own) = &config.postgresql else { return Ok(None) };
        Files::of(Account::for_data_dir(&own.data_dir)?.as_ref()).read(&path(own))
    };
    let state_dir = Some(&config.raft.data_dir).filter(|dir| *dir != Path::new(""));
    Facts {
        config,
        is_valid,
        patroni,
        cache: read(|own| own.data_dir.join(CACHE)),
        server_conf: read(|own| {
            let dir = own.config_dir.as_ref().unwrap_or(&own.data_dir);
            dir.join(format!("{}.conf", own.config_base_name))
        }),
        has_state: state_dir.map_or(Ok(false), |dir| decommission::state_exists(dir)),
    }
}

/// Writes the history to the state directory and returns the file's path. A new state directory
/// belongs to PostgreSQL's OS user, as which the service runs.
fn save_history(config: &Config, rows: &[Value]) -> Result<PathBuf, Problem> {
    let Some(own) = &config.postgresql else {
        return Err(problem!("a witness does not use it; omit --save-history"));
    };
    let account = Account::for_data_dir(&own.data_dir)?;
    let (files, dir) = (Files::of(account.as_ref()), &config.raft.data_dir);
    let created = files.make_dir_like(dir, &own.data_dir);
    created.context(format_args!("could not create {}", dir.display()))?;
    let path = dir.join(history::SAVED);
    files.write_state_file(&path, &Value::from(rows).to_string())?;
    Ok(path)
}
