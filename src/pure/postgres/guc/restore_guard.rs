//! Makes a standby's restore_command reject the segments of other clusters.
//!
//! PostgreSQL prefers the archive to pg_wal. It puts a fetched segment in place of the local one
//! before it reads the header (xlog.c: KeepFileRestoredFromArchive), and it fetches the current
//! segment as soon as its stream ends. No check by the daemon can come between those steps, so the
//! shell that runs the command compares the system identifier when it exits.
use crate::quoting::shell_word;

/// Reads `xlp_sysid`. A history file and a missing or short file are left to PostgreSQL. The text
/// is one line, because pg_rewind reads no more.
const BEFORE_IDENTIFIER: &str = concat!(
    r#"surus_wal="%p"; trap 'case %f:$(od -An -j24 -N8 -tu8 "$surus_wal" 2>/dev/null) "#,
    r#"in *.*|*:|*" "#
);
const AFTER_IDENTIFIER: &str = concat!(
    r#"") ;; *) rm -f "$surus_wal"; echo "archived %f is not WAL of this cluster" >&2; exit 1;; "#,
    "esac' EXIT; "
);
const SUBSHELL: (&str, &str) = ("(eval ", ")");

/// Returns a command that runs `command`, and reports a segment as missing unless it has this
/// `system_identifier`. An empty command stays empty.
pub fn guarded(command: &str, system_identifier: &str) -> String {
    let (command, identifier) = (unguarded(command), system_identifier.parse::<u64>());
    let (false, Ok(identifier)) = (command.is_empty(), identifier) else { return command };
    let command = match needs_subshell(&command) {
        true => format!("{}{}{}", SUBSHELL.0, shell_word(&command), SUBSHELL.1),
        false => command,
    };
    format!("{BEFORE_IDENTIFIER}{identifier}{AFTER_IDENTIFIER}{command}")
}

/// Returns the operator's command, whether or not `command` is a result of [`guarded`].
pub fn unguarded(command: &str) -> String {
    let rest = command.strip_prefix(BEFORE_IDENTIFIER);
    let Some((_, own)) = rest.and_then(|rest| rest.split_once(AFTER_IDENTIFIER)) else {
        return command.to_owned();
    };
    let word = own.strip_prefix(SUBSHELL.0).and_then(|rest| rest.strip_suffix(SUBSHELL.1));
    match word.filter(|word| needs_subshell(word)) {
        Some(word) => {
            let quoted = word.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
            quoted.unwrap_or(word).replace(r"'\''", "'")
        }
        None => own.to_owned(),
    }
}

/// These builtins would remove the trap.
fn needs_subshell(command: &str) -> bool {
    command.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| ["exec", "trap"].contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_command_is_recovered_and_guarded_only_once() {
        for command in ["cp a/%f %p # x", "exec get '%f' \"%p\"", "(eval x)", "(eval 'exec x')"] {
            assert_ne!(guarded(command, "7"), command);
            assert_eq!(unguarded(&guarded(command, "7")), command);
            assert_eq!(guarded(&guarded(command, "7"), "8"), guarded(command, "8"));
        }
    }

    #[test]
    fn empty_command_and_unknown_identifier_get_no_guard() {
        assert_eq!([guarded("", "7"), guarded("get", "")], ["", "get"]);
    }
}
