//! The environment variables that the programs which Surus starts may have.
use std::process::Command;

use super::account::Account;
use super::systemd::NOTIFY_SOCKET;

/// True for a variable that may hold Surus's own secrets and is kept from the programs it starts.
pub fn is_private_variable(name: &str) -> bool {
    name.starts_with("PATRONI_")
}

/// True for a variable for the daemon alone: its secrets, and systemd's socket. A child that has
/// that could report the service as ready or stopping.
pub fn is_withheld(name: &str) -> bool {
    is_private_variable(name) || name == NOTIFY_SOCKET
}

/// Variables by which libpq prefers another password or server to those of a password file and a
/// connection string. Backup tools want them in the environment of the whole service.
const OTHER_LOGINS: [&str; 4] = ["PGPASSWORD", "PGHOSTADDR", "PGSERVICE", "PGTARGETSESSIONATTRS"];

/// Removes the logins of other tools, for a program that gets one of Surus's.
pub fn without_other_logins(command: &mut Command) {
    for name in OTHER_LOGINS {
        command.env_remove(name);
    }
}

/// Removes the daemon's configuration (it holds passwords), and sets the account's HOME and names.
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
