//! Finds the programs in PostgreSQL's shell commands, and describes commands that do not work.
use crate::config::command_words;
use crate::doctor::{Finding, warning};

/// The words after which a shell may skip a program, or look for it elsewhere.
const OPAQUE: [&str; 14] = [
    ".", "source", "cd", "export", "eval", "set", "if", "for", "while", "until", "case", "command",
    "type", "which",
];
/// The programs whose first argument is another program.
const WRAPPERS: [&str; 4] = ["exec", "env", "nice", "nohup"];

/// Returns the programs without which a shell command cannot succeed. The search ends at the first
/// construct that only a shell can evaluate.
pub fn programs(command: &str) -> Vec<String> {
    let command = command.trim();
    // A quoted operator would be taken for a real one.
    let unclear = ["||", "`", "(", "\n", "\\|", "\\&", "'|", "\"|", "'&", "\"&", " #"];
    let words = command_words(command).filter(|_| !unclear.iter().any(|it| command.contains(it)));
    let is_plain = |word: &str| {
        !word.starts_with('-') && word.chars().all(|c| c.is_alphanumeric() || "/._-+".contains(c))
    };
    let mut found = Vec::new();
    for part in words.unwrap_or_default().split(|word| word == "&&" || word == "|") {
        let is_prefix = |word: &str| match word.split_once('=') {
            Some((name, value)) => {
                name != "PATH" && is_plain(name) && !value.contains([';', '&', '|'])
            }
            None => WRAPPERS.contains(&word),
        };
        let program = part.iter().find(|word| !is_prefix(word));
        let Some(program) = program.filter(|it| is_plain(it) && !OPAQUE.contains(&it.as_str()))
        else {
            break;
        };
        found.push(program.clone());
        if part.iter().any(|word| word.contains([';', '&', '|'])) {
            break;
        }
    }
    found
}

/// Returns true if a standby would exit at the next change of primary if the program of `setting`
/// were missing. PostgreSQL treats the shell's exit status 127 as fatal, but a compound command may
/// have another status.
pub fn is_fatal(setting: &str, command: &str) -> bool {
    ["restore_command", "recovery_end_command"].contains(&setting)
        && !command.contains([';', '&', '|'])
}

/// Returns the finding for a `program` that PostgreSQL's `setting` needs.
pub fn missing_program(setting: &str, program: &str) -> Finding {
    let text = format!("the program of {setting} is missing or not executable: {program}");
    let mut remedy = format!("install the program on this member, or configure another {setting}");
    if setting == "restore_command" {
        remedy.push_str("; PostgreSQL 13 applies a change or removal only at a restart");
    }
    warning("missing_command", text, remedy)
}

pub fn no_archive_command() -> Finding {
    let text = "archive_mode is on without an archive_command, so WAL accumulates until the \
                primary's disk is full";
    let remedy = "set archive_command, or turn archive_mode off and restart PostgreSQL";
    warning("no_archive_command", text, remedy)
}

pub fn archive_stalled() -> Finding {
    let text = "WAL archiving makes no progress, so WAL will fill the disk";
    let remedy =
        "see PostgreSQL's log; if archive_command hangs, fix the cause and end its process";
    warning("archive_stalled", text, remedy)
}

/// Returns the finding for the last run of a callback. `code` is `None` if it could not be started.
pub fn callback_failed(action: &str, at: &str, code: Option<i32>) -> Finding {
    let status = code.map(|code| format!(" with exit status {code}")).unwrap_or_default();
    let text = format!("the last run of callback {action} failed{status} at {at}");
    let remedy = "fix the error in the member's log, and do the script's work manually, because \
                  Surus does not repeat it; then run `surus ctl reload` to clear this finding";
    warning("callback_failed", text, remedy)
}

#[cfg(test)]
mod tests {
    #[test]
    fn programs_are_found_without_guessing() {
        for (command, expected) in [
            ("\"/opt/tool\" get %f \"%p\"", "/opt/tool"),
            ("KEY='a b' env A=1 tool $HOME/%f", "tool"),
            ("test ! -f /a/%f && gzip < %p | tool put", "test gzip tool"),
            ("tool 'a && b'; cd /opt && ./other", "tool"),
            ("tool --separator '|' secret", ""),
            ("cd /opt && ./tool", ""),
            (". /etc/profile && tool", ""),
            ("PATH=/opt tool", ""),
            ("env -i tool", ""),
            ("$TOOL %f", ""),
            ("~/tool %f", ""),
            ("old %f || new %f", ""),
            ("if true && tool; then other; fi", ""),
            ("tool 'open", ""),
            ("", ""),
        ] {
            assert_eq!(super::programs(command).join(" "), expected, "{command}");
        }
    }
}
