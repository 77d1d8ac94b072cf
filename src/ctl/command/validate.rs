//! `validate`: reports all errors in a configuration.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::ctl::config_file::variable;
use crate::ctl::render::table::{line, sorted, yaml};
use surus_host::config::{
    AdoptionCheck, check_compatibility, check_host, check_overrides, check_ports,
    check_prerequisites, check_settings, examine, exposures, whole,
};
use surus_host::os::account::Account;
use surus_host::os::fs::Files;
use surus_pure::config::redact::redacted;
use surus_pure::config::{Config, Fault, Reading};
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::CommandLine;

/// Prints every error and warning with its key and line. Returns exit code 1 on errors, else 0.
///
/// `ignore_listen_port` skips the port check, for a node that is already running. `print` also
/// prints a valid configuration, merged from all its files and the environment, with secrets
/// redacted. Warnings then go to standard error, so that standard output is valid YAML.
pub fn run(path: &Path, ignore_listen_port: bool, print: bool) -> i32 {
    i32::from(report(path, ignore_listen_port, print, false).is_none())
}

/// Like [`run`], but also confirms that a configuration is valid. `patroni --validate-config` uses
/// [`run`], because Patroni prints nothing for a valid configuration.
pub(crate) fn run_with_summary(path: &Path, ignore_listen_port: bool, print: bool) -> i32 {
    let Some(warnings) = report(path, ignore_listen_port, print, true) else { return 1 };
    let source = match path.exists() {
        true => path.display().to_string(),
        false if variable("PATRONI_CONFIGURATION").is_some() => "PATRONI_CONFIGURATION".into(),
        false => String::from("the configuration in the environment"),
    };
    let summary = match warnings {
        0 => format!("{source} is valid"),
        1 => format!("{source} is valid, with 1 warning"),
        _ => format!("{source} is valid, with {warnings} warnings"),
    };
    match print {
        true => eprintln!("{summary}"),
        false => line(&summary),
    }
    0
}

/// The results of all checks except that of the ports.
#[derive(Default)]
pub(crate) struct Checked {
    pub errors: Vec<Fault>,
    pub warnings: Vec<Fault>,
    /// The reason why a check could not be run.
    pub unchecked: Option<String>,
    /// Further warnings, which have no configuration key.
    pub advice: Vec<String>,
}

/// Checks `reading`, the configuration at `path`, against this host and its PostgreSQL.
pub(crate) fn check(path: &Path, reading: Reading) -> Checked {
    let mut checked =
        Checked { errors: reading.faults, warnings: reading.warnings, ..Checked::default() };
    if let Some(adoption) = reading.config.as_ref().map(AdoptionCheck::new) {
        let config = &adoption.config;
        checked.errors.extend(adoption.error.clone());
        checked.errors.extend(check_host(config));
        checked.unchecked = check_with_postgresql(&adoption, &mut checked).err();
        checked.advice = adoption.warnings;
        let unmet = check_prerequisites(config).into_iter();
        checked.advice.extend(unmet.map(|unmet| format!("{}; {}", unmet.sentence, unmet.remedy)));
        checked.advice.extend(check_compatibility(config));
    }
    // The parser only warns about a value of bootstrap.dcs that is an error on a new node.
    let mut errors = BTreeMap::<&str, Vec<&str>>::new();
    checked.errors.iter().for_each(|it| errors.entry(&it.key).or_default().push(&it.message));
    checked.warnings.retain(|warning| {
        let mut of_key = errors.get(warning.key.as_str()).into_iter().flatten();
        !of_key.any(|error| warning.message.starts_with(error))
    });
    checked.advice.extend(exposures(path, reading.config.as_ref()));
    checked
}

fn check_with_postgresql(adoption: &AdoptionCheck, checked: &mut Checked) -> Result<(), String> {
    let (config, locate) = (&adoption.config, |fault| adoption.locate(fault));
    let mut refused = check_settings(config)
        .map_err(|problem| format!("could not check the settings with PostgreSQL: {problem}"))?;
    let known = BTreeSet::from_iter(checked.errors.iter().map(|fault| &fault.key));
    refused.retain(|fault| !known.contains(&fault.key));
    checked.errors.extend(refused.into_iter().map(locate));
    let overridden = check_overrides(config)
        .map_err(|problem| format!("could not check for overridden settings: {problem}"))?;
    checked.warnings.extend(overridden.into_iter().map(locate));
    Ok(())
}

/// Checks that the service, which runs as the owner of the data directory, can read its file.
pub(crate) fn check_readable(config: &Config, path: &Path) -> Result<(), Problem> {
    let Some(own) = &config.postgresql else { return Ok(()) };
    let account = Account::for_data_dir(&own.data_dir)?;
    let opened = Files::of(account.as_ref()).as_postgres_user(|| std::fs::File::open(path));
    let (path, group) =
        (path.display(), account.as_ref().map_or("postgres", |it| it.name.as_str()));
    opened.map(drop).map_err(|error| {
        problem!(
            "PostgreSQL's OS user, as which the service runs, could not read {path}: {error}; run \
             `{}` and `{}`",
            CommandLine::new("chgrp").operand(group).operand(&path),
            CommandLine::new("chmod").operand(640).operand(&path)
        )
    })
}

/// Prints the errors and warnings. Returns the number of warnings, or `None` if there are errors.
fn report(
    path: &Path,
    ignore_listen_port: bool,
    print: bool,
    checks_access: bool,
) -> Option<usize> {
    let reading = examine(path);
    let ports = reading.config.as_ref().filter(|_| !ignore_listen_port).map(check_ports);
    // This is only a warning, because a daemon may run as root. Opening a pipe again would block.
    let config = reading.config.as_ref().filter(|_| checks_access && path.is_file());
    let unreadable = config.and_then(|config| check_readable(config, path).err());
    let Checked { mut errors, warnings, unchecked, mut advice } = check(path, reading);
    advice.extend(unreadable.map(|problem| problem.to_string()));
    errors.extend(ports.into_iter().flatten());
    for fault in &errors {
        line(&fault.to_string());
    }
    let shown = whole(path).filter(|_| print && errors.is_empty());
    let warnings = warnings.iter().map(ToString::to_string);
    let warnings: Vec<String> = warnings.chain(unchecked).chain(advice).collect();
    for warning in &warnings {
        match &shown {
            Some(_) => eprintln!("warning: {warning}"),
            None => line(&format!("warning: {warning}")),
        }
    }
    if let Some(merged) = shown {
        line(&yaml(&sorted(&redacted(&merged))));
    }
    errors.is_empty().then_some(warnings.len())
}
