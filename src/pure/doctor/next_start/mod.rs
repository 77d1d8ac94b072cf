//! Findings about a member that works now, but would fail after a restart, reboot or failover.
pub mod certificates;
pub mod commands;
pub mod files;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::path::Path;

use super::{Finding, Severity, warning};
use crate::config::reload_diff::{Change, Effect};
use crate::quoting::{CommandLine, ctl, reset_parameter};

/// The findings whose text after the first colon may quote the configuration file.
const QUOTING: [&str; 2] = ["invalid_config", "reload_failed"];

/// Removes the part of a finding that only an administrator may read.
pub(super) fn remove_quotes(finding: &mut Finding) {
    if let Some(end) = finding.sentence.find(": ").filter(|_| QUOTING.contains(&&*finding.id)) {
        finding.sentence.truncate(end);
    }
}

/// Returns the finding for a check of `subject` that could not be run.
pub fn unchecked(subject: &str, problem: impl Display) -> Finding {
    let remedy = "fix this error; if the check timed out on a busy host, run `surus doctor` again";
    warning("unchecked", format!("could not check {subject}: {problem}"), remedy)
}

/// Returns the finding for a configuration file that the daemon cannot parse.
pub fn invalid_config(faults: &str) -> Finding {
    let text = format!("the daemon would not start with its configuration file: {faults}");
    let remedy = "correct the file, check it with `surus validate -i`, and reload the member";
    warning("invalid_config", text, remedy)
}

/// Returns the finding for a valid configuration that names something that this host lacks.
pub fn cannot_restart(problem: impl Display) -> Finding {
    let text = format!("the next start of the daemon or of PostgreSQL would fail: {problem}");
    warning("cannot_restart", text, "fix this error before you restart the member or its host")
}

/// Returns the finding for the `problems` of the last reload, if it had any.
pub fn reload_failed(problems: &[String]) -> Option<Finding> {
    let text = format!("the last reload of the configuration failed: {}", problems.join("; "));
    let remedy = "fix the error in the member's log, and reload the member";
    (!problems.is_empty()).then(|| warning("reload_failed", text, remedy))
}

/// Reports the differences between the configuration file and the configuration in effect.
pub fn changed_config(change: &Change) -> Vec<Finding> {
    let keys = |effects: &[Effect]| {
        let keys = change.0.iter().filter(|(_, effect)| effects.contains(effect));
        Some(keys.map(|(key, _)| *key).collect::<Vec<_>>().join(", ")).filter(|it| !it.is_empty())
    };
    let at_start = keys(&[Effect::RestartSurus]).map(|keys| {
        let text = format!(
            "these changes of the configuration file take effect at the next start of the daemon: \
             {keys}"
        );
        let remedy = "restart the member's daemon at a convenient time, or undo the changes";
        warning("daemon_restart_pending", text, remedy)
    });
    let at_reload = keys(&[Effect::Now, Effect::RestartPostgresql]).map(|keys| {
        let text = format!("these changes of the configuration file have not been loaded: {keys}");
        Finding::new(Severity::Info, "reload_pending", text, "reload the member")
    });
    at_start.into_iter().chain(at_reload).collect()
}

/// Returns the finding for `programs` in the running daemon's `dir` that are missing or broken.
pub fn unusable_programs(dir: &Path, programs: &[&str]) -> Option<Finding> {
    let text = format!(
        "PostgreSQL cannot be restarted, because programs in {} are missing or do not run: {}",
        dir.display(),
        programs.join(", ")
    );
    let remedy = "reinstall this version of PostgreSQL and the libraries that it needs";
    (!programs.is_empty()).then(|| warning("unusable_programs", text, remedy))
}

/// Returns the finding for the `program` of the hook `key`, which cannot be run.
pub fn missing_hook(key: &str, program: &str) -> Finding {
    let text = format!("the program of postgresql.{key} is missing or not executable: {program}");
    warning("missing_hook", text, "install the program, or remove the setting")
}

/// Returns the finding for the `program` of the hook `key`, which has CRLF line ends.
pub fn hook_with_crlf(key: &str, program: &str) -> Finding {
    let text = format!("the script of postgresql.{key} has CRLF line ends: {program}");
    warning(
        "missing_hook",
        text,
        "convert the line ends, for example with `sed -i 's/\\r$//' FILE`",
    )
}

/// Returns the finding for a `cluster` of the distribution that starts on this member's `port`.
pub fn port_taken_at_boot(cluster: impl Display, port: u16, remedy: String) -> Finding {
    let text = format!("{cluster} starts at boot and would take this member's port {port}");
    warning("port_taken_at_boot", text, remedy)
}

/// Reports a systemd unit that does not start at boot. `state` is its `UnitFileState`.
pub fn not_enabled(unit: &str, state: &str) -> Option<Finding> {
    let text = format!("the daemon would not start after a reboot, because {unit} is {state}");
    let enable = CommandLine::new("systemctl enable").operand(unit);
    let remedy = match state {
        "masked" => {
            format!("run `{}` and `{enable}`", CommandLine::new("systemctl unmask").operand(unit))
        }
        "disabled" | "linked" | "enabled-runtime" => format!("run `{enable}`"),
        _ => return None,
    };
    Some(warning("not_enabled", text, remedy))
}

/// Returns the finding for the directory of the configuration key `key`, which is on a tmpfs.
pub fn in_memory(key: &str, dir: &Path) -> Finding {
    let text = format!("a reboot would erase {key}, because {} is on a tmpfs", dir.display());
    warning("directory_in_memory", text, "stop the daemon and move the directory to a disk")
}

/// Returns the finding for the `lines` of pg_hba.conf that PostgreSQL cannot parse.
pub fn invalid_hba(lines: &str) -> Finding {
    let text =
        format!("PostgreSQL would not start, because pg_hba.conf has invalid lines: {lines}");
    let remedy = "correct the file; the view pg_hba_file_rules has the error of each line";
    warning("invalid_hba", text, remedy)
}

/// Returns the finding for a replica that streams only because its connection is still open.
pub fn cannot_reconnect(upstream: &str, problem: impl Display) -> Finding {
    let text = format!(
        "the member is streaming, but a new replication connection to {upstream} fails: {problem}"
    );
    let remedy = "check postgresql.authentication.replication on this member, and the role's \
                  password and attributes, pg_hba and max_wal_senders on its source";
    warning("cannot_reconnect", text, remedy)
}

/// Returns the finding for a value of ALTER SYSTEM that the postmaster's command line overrides.
pub fn ignored_setting(name: &str, reason: &str) -> Finding {
    let text = format!("ALTER SYSTEM SET {name} has no effect: {reason}");
    let reset = format!("run {} on this member", reset_parameter(name));
    let set = ctl("edit-config").option("-p", format_args!("{name}=VALUE"));
    let remedy = match crate::postgres::guc::managed::is_from_local(name) {
        true => reset,
        false => format!("set the value with `{set}`, and {reset}"),
    };
    warning("ignored_setting", text, remedy)
}
