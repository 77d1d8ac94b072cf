//! `validate`: reports all errors in a configuration.
use std::path::Path;

use crate::ctl::render::table::{line, sorted, yaml};
use surus_host::config::{
    check_host, check_ports, check_prerequisites, check_settings, examine, exposures, whole,
};
use surus_pure::config::redact::redacted;

/// Prints every error and warning with its key and line. Returns exit code 1 on errors, else 0.
///
/// `ignore_listen_port` skips the port check, for a node that is already running. `print` also
/// prints a valid configuration, merged from all its files and the environment, with secrets
/// redacted. Warnings then go to standard error, so that standard output is valid YAML.
pub fn run(path: &Path, ignore_listen_port: bool, print: bool) -> i32 {
    let reading = examine(path);
    let mut errors = reading.faults;
    let mut unchecked = None;
    if let Some(config) = &reading.config {
        errors.extend(check_host(config));
        match check_settings(config) {
            Ok(refused) => errors.extend(refused),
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
    let warnings = reading.warnings.iter().map(ToString::to_string).chain(unchecked);
    let unmet = reading.config.iter().flat_map(check_prerequisites);
    let warnings =
        warnings.chain(unmet.map(|unmet| format!("{}; {}", unmet.sentence, unmet.remedy)));
    for warning in warnings.chain(exposures(path, reading.config.as_ref())) {
        match &shown {
            Some(_) => eprintln!("warning: {warning}"),
            None => line(&format!("warning: {warning}")),
        }
    }
    if let Some(merged) = shown {
        line(&yaml(&sorted(&redacted(&merged))));
    }
    i32::from(!errors.is_empty())
}
