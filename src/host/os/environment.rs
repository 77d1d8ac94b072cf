//! Filters the environment variables that are passed to child processes.
use std::process::Command;

use super::account::Account;
use super::systemd::NOTIFY_SOCKET;

/// Returns true for a variable that may contain Surus's secrets and must not reach child processes.
pub fn is_private_variable(name: &str) -> bool {
    name.starts_with("PATRONI_")
}

/// Returns true for a variable that only the daemon may see: its secrets and the systemd
/// notification socket, through which a child could report the service as ready or stopping.
pub fn is_withheld(name: &str) -> bool {
    is_private_variable(name) || name == NOTIFY_SOCKET
}

/// Variables that make libpq override the password file or the server in a connection string.
/// Backup tools often need them in the environment of the whole service.
const LIBPQ_OVERRIDES: [&str; 4] =
    ["PGPASSWORD", "PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"];

/// Removes other tools' libpq connection variables from a command that gets Surus's credentials.
pub fn remove_libpq_overrides(command: &mut Command) {
    for name in LIBPQ_OVERRIDES {
        command.env_remove(name);
    }
}

/// Removes the daemon's configuration variables, which contain passwords, and sets HOME, USER and
/// LOGNAME for the OS user `run_as`.
pub fn clean_environment(command: &mut Command, run_as: Option<&Account>) {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if is_withheld(&text) || text.starts_with("SURUS_") {
            command.env_remove(&name);
        }
    }
    if let Some(account) = run_as {
        command.env("HOME", &account.home);
        command.env("USER", &account.name).env("LOGNAME", &account.name);
    }
}
