//! Quotes names and paths in shell commands and SQL statements.
//!
//! A message that names a command builds it with [`CommandLine`], so that the command works as
//! printed. `tests/tidy/advice.rs` finds the messages that insert a value themselves.
use std::fmt::{self, Display, Formatter};

/// Returns `word` in a form that a shell reads as one word.
pub fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:,@%".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// A shell command, or a part of one, for a message. Each value is displayed as one word, which the
/// program does not take for an option.
#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    /// The program and its subcommands.
    program: String,
    arguments: Vec<Argument>,
}

#[derive(Clone, Debug)]
enum Argument {
    Operand(String),
    /// Options that are ready to be printed.
    Options(String),
}

/// Begins a command of `surus ctl`.
pub fn ctl(subcommand: &'static str) -> CommandLine {
    CommandLine { program: format!("surus ctl {subcommand}"), arguments: Vec::new() }
}

/// Returns an option with its value, for a message that does not repeat the command.
pub fn option(name: &'static str, value: impl Display) -> CommandLine {
    CommandLine::default().option(name, value)
}

impl CommandLine {
    /// Begins a command with the program and its subcommands.
    pub fn new(program: &'static str) -> CommandLine {
        CommandLine { program: program.to_owned(), arguments: Vec::new() }
    }

    /// Adds a positional argument.
    #[must_use]
    pub fn operand(mut self, value: impl Display) -> CommandLine {
        self.arguments.push(Argument::Operand(value.to_string()));
        self
    }

    /// Adds the option `name`, such as `--candidate` or `-p`, with its value.
    #[must_use]
    pub fn option(mut self, name: &'static str, value: impl Display) -> CommandLine {
        let value = value.to_string();
        let separator = match (value.starts_with('-'), name.starts_with("--")) {
            (false, _) => " ",
            (true, true) => "=",
            (true, false) => "",
        };
        self.arguments.push(Argument::Options(format!("{name}{separator}{}", shell_word(&value))));
        self
    }

    /// Adds options that contain no value of a user. The text may be empty.
    #[must_use]
    pub fn flags(mut self, text: &'static str) -> CommandLine {
        self.arguments.push(Argument::Options(text.to_owned()));
        self
    }
}

impl Display for CommandLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let is_dashed = |it: &Argument| matches!(it, Argument::Operand(v) if v.starts_with('-'));
        let needs_separator = self.arguments.iter().any(is_dashed);
        let (mut words, mut separated) = (vec![self.program.clone()], Vec::new());
        for argument in &self.arguments {
            match argument {
                Argument::Operand(value) if needs_separator => separated.push(shell_word(value)),
                Argument::Operand(value) => words.push(shell_word(value)),
                Argument::Options(text) => words.push(text.clone()),
            }
        }
        words.extend(needs_separator.then(|| "--".to_owned()).into_iter().chain(separated));
        words.retain(|word| !word.is_empty());
        f.write_str(&words.join(" "))
    }
}

/// Quotes `text` as an SQL identifier.
pub fn identifier(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

/// Quotes `text` as an SQL literal that is valid for any value of standard_conforming_strings.
pub fn literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if quoted.contains('\\') {
        format!(" E'{}'", quoted.replace('\\', "\\\\"))
    } else {
        format!("'{quoted}'")
    }
}

/// Returns the statement that drops the replication slot `name`.
pub fn drop_slot(name: &str) -> String {
    format!("SELECT pg_drop_replication_slot({})", literal(name))
}

/// Returns the statement that removes the parameter `name` from postgresql.auto.conf.
pub fn reset_parameter(name: &str) -> String {
    // No built-in parameter is named like a reserved word, but a part of a dotted name can be.
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let name = if is_plain { name.to_owned() } else { identifier(name) };
    format!("ALTER SYSTEM RESET {name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_is_one_word() {
        for name in ["db 2 (east)", "a;b", "$(id)", "`id`", "it's", "\"", "*", "~", "#a", "é", ""]
        {
            let command = ctl("reinit").operand(name).option("--source", name).to_string();
            let words = shlex::split(&command).expect("the quotes are balanced");
            assert_eq!(words, ["surus", "ctl", "reinit", name, "--source", name]);
            assert!(command.ends_with('\''), "{command}");
        }
    }

    #[test]
    fn value_that_begins_with_a_dash_is_no_option() {
        let reinit = |name| ctl("reinit").operand("demo").operand(name).flags("--force").flags("");
        assert_eq!(reinit("pg2").to_string(), "surus ctl reinit demo pg2 --force");
        assert_eq!(reinit("-x").to_string(), "surus ctl reinit --force -- demo -x");
        assert_eq!(option("--on", "-a b").option("-U", "-c").to_string(), "--on='-a b' -U-c");
    }

    #[test]
    fn names_stay_text_in_statements() {
        assert_eq!(identifier("a\"b"), "\"a\"\"b\"");
        assert_eq!(literal("a\\'"), " E'a\\\\'''");
        assert_eq!(drop_slot("a'b"), "SELECT pg_drop_replication_slot('a''b')");
        assert_eq!(reset_parameter("work_mem"), "ALTER SYSTEM RESET work_mem");
        assert_eq!(reset_parameter("app.user"), "ALTER SYSTEM RESET \"app.user\"");
    }
}
