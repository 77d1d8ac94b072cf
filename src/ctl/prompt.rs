//! Interactive prompts. The command is aborted if there is no terminal or the input has ended.
use std::io::{self, ErrorKind, IsTerminal, Write};

use super::input::read_answer;
use super::render::terminal::printable;
use super::{Outcome, Stop};

/// Prompts for a value. An empty answer selects the default.
pub fn ask(question: &str, default: Option<&str>) -> Outcome<String> {
    let shown = default.map(|default| format!(" [{default}]")).unwrap_or_default();
    let answer = read(&format!("{question}{shown}: "))?;
    match (answer.is_empty(), default) {
        (false, _) => Ok(answer),
        (true, Some(default)) => Ok(default.to_owned()),
        (true, None) => ask(question, default),
    }
}

/// Prompts for a secret without echoing it. A script can pass the secret on standard input.
pub fn ask_secret(question: &str) -> Outcome<String> {
    let question = format!("{question}: ");
    if !io::stdin().is_terminal() {
        return read(&question);
    }
    rpassword::prompt_password(question).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::Interrupted => Stop::Aborted,
        _ => Stop::Error(format!(
            "could not read from /dev/tty: {error}; pass the answer through a pipe instead"
        )),
    })
}

/// Prompts for confirmation and aborts the command unless the answer is yes.
pub fn confirm(question: &str) -> Outcome {
    if yes(question)? { Ok(()) } else { Err(Stop::Aborted) }
}

/// Prompts for confirmation. Any answer but yes fails with `declined`, Patroni's message.
pub fn confirm_or_fail(question: &str, declined: &str) -> Outcome {
    if yes(question)? { Ok(()) } else { Err(Stop::Error(declined.to_owned())) }
}

/// Prompts until the answer is yes or no. An empty answer means no.
pub fn yes(question: &str) -> Outcome<bool> {
    loop {
        match read(&format!("{question} [y/N]: "))?.to_lowercase().as_str() {
            "y" | "yes" => return Ok(true),
            "" | "n" | "no" => return Ok(false),
            _ => super::render::table::line("Error: invalid input"),
        }
    }
}

fn read(question: &str) -> Outcome<String> {
    let mut out = io::stdout();
    let _ = write!(out, "{}", printable(question));
    let _ = out.flush();
    read_answer().ok_or_else(|| {
        let _ = writeln!(out);
        Stop::Aborted
    })
}
