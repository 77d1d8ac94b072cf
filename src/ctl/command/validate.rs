//! `validate`: reports all errors in a configuration.
use std::path::Path;

use crate::ctl::config_file::variable;
use crate::ctl::render::table::{line, sorted, yaml};
use surus_host::config::{
    AdoptionCheck, check_compatibility, check_host, check_overrides, check_ports,
    check_prerequisites, check_settings, examine, exposures, whole,
};
use surus_pure::config::Fault;
use surus_pure::config::redact::redacted;

/// Prints every error and warning with its key and line. Returns exit code 1 on errors, else 0.
///
/// `ignore_listen_port` skips the port check, for a node that is already running. `print` also
/// prints a valid configuration, merged from all its files and the environment, with secrets
/// redacted. Warnings then go to standard error, so that standard output is valid YAML.
pub fn run(path: &Path, ignore_listen_port: bool, print: bool) -> i32 {
    i32::from(report(path, ignore_listen_port, print).is_none())
}

/// Like [`run`], but also confirms that a configuration is valid. `patroni --validate-config` uses
/// [`run`], because Patroni prints nothing for a valid configuration.
pub(crate) fn run_with_summary(path: &Path, ignore_listen_port: bool, print: bool) -> i32 {
    let Some(warnings) = report(path, ignore_listen_port, print) else { return 1 };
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

/// Prints the errors and warnings. Returns the number of warnings, or `None` if there are errors.
fn report(path: &Path, ignore_listen_port: bool, print: bool) -> Option<usize> {
    let reading = examine(path);
    let adoption = reading.config.as_ref().map(AdoptionCheck::new);
    let mut errors = reading.faults;
    let (mut warnings, mut unchecked) = (reading.warnings, None);
    if let Some(adoption) = &adoption {
        let (config, locate) = (&adoption.config, |fault| adoption.locate(fault));
        errors.extend(adoption.error.clone());
        errors.extend(check_host(config));
        match check_settings(config) {
            Ok(mut refused) => {
                refused.retain(|fault| errors.iter().all(|known| known.key != fault.key));
                errors.extend(refused.into_iter().map(locate));
                match check_overrides(config) {
                    Ok(overridden) => warnings.extend(overridden.into_iter().map(locate)),
                    Err(problem) => {
                        unchecked =
                            Some(format!("could not check for overridden settings: {problem}"));
                    }
                }
            }
            Err(problem) => {
                unchecked =
                    Some(format!("could not check the settings with PostgreSQL: {problem}"));
            }
        }
        if !ignore_listen_port {
            errors.extend(check_ports(config));
        }
    }
    for fault in &errors {
        line(&fault.to_string());
    }
    let shown = whole(path).filter(|_| print && errors.is_empty());
    // The parser only warns about a value of bootstrap.dcs that is an error on a new node.
    let repeats = |warning: &Fault, error: &Fault| {
        warning.key == error.key && warning.message.starts_with(&error.message)
    };
    warnings.retain(|warning| !errors.iter().any(|error| repeats(warning, error)));
    let warnings = warnings.iter().map(ToString::to_string).chain(unchecked);
    let warnings = warnings.chain(adoption.into_iter().flat_map(|it| it.warnings));
    let unmet = reading.config.iter().flat_map(check_prerequisites);
    let warnings =
        warnings.chain(unmet.map(|unmet| format!("{}; {}", unmet.sentence, unmet.remedy)));
    let warnings = warnings.chain(reading.config.iter().flat_map(check_compatibility));
    let warnings: Vec<String> = warnings.chain(exposures(path, reading.config.as_ref())).collect();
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
