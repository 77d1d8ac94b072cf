//! Finds the log message that explains why the postmaster exited.
//!
//! The result is published without authentication. A server that has been running also logs fatal
//! messages for its clients' sessions, so only messages of the server itself are selected.
use super::lines::{fatal_message, is_fatal, text_of};
use surus_pure::postgres::format::log_line::parse;

/// The maximum length of a published message, in characters.
const MESSAGE_CHARS_MAX: usize = 240;
/// The number of messages that are quoted from a log whose fatal message cannot be identified.
const UNIDENTIFIED_MAX: usize = 6;
/// The beginnings of the usual fatal messages of recovery.
const OF_RECOVERY: [&str; 4] = ["could not ", "recovery ", "hot standby ", "invalid page "];
/// The beginnings of the WAL receiver's fatal messages that contain no connection parameters.
const OF_STREAMING: [&str; 2] =
    ["could not start WAL streaming", "could not receive data from WAL stream"];
/// Part of the message with which a primary or standby begins to accept connections.
const READY: &str = "database system is ready to accept";
/// The postmaster's reaction to the crash of a child.
const TERMINATING: &str = "terminating any other active server processes";
/// Follows the PID in the postmaster's report of a killed child.
const KILLED: &str = ") was terminated by signal ";
/// Fatal messages that only summarize an error in an earlier message.
const SUMMARIES: [&str; 4] = [
    "could not create any TCP/IP sockets",
    "no socket created for listening",
    "contains errors",
    "could not load",
];

/// Returns the message that stopped a running server, or `None` if the log does not show one.
pub(super) fn of_crash(lines: &[String]) -> Option<String> {
    // The server recovered from everything that it logged before it was last ready.
    let ready = lines.iter().rposition(|line| line.contains(READY));
    let lines = &lines[ready.unwrap_or(0)..];
    let fatal = fatal_to_server(lines).and_then(|at| fatal_message(&lines[at]));
    fatal.or_else(|| lines.iter().find_map(|line| termination(line))).map(shortened)
}

/// Returns the message about the last crash from which a running server has recovered.
pub(super) fn of_restart(lines: &[String]) -> Option<String> {
    let is_end = |line: &String| line.ends_with(TERMINATING) || line.contains(super::FIRST_LINE);
    let end = lines.iter().rposition(is_end).filter(|end| lines[*end].ends_with(TERMINATING))?;
    let exit = || text_of(lines[..end].last()?, "LOG").filter(|text| is_child_exit(text));
    of_crash(&lines[..end]).or_else(|| exit().map(shortened))
}

/// Returns the WAL receiver's last error, unless it has streamed since.
pub(super) fn of_streaming(lines: &[String]) -> Option<String> {
    let is_error = |text: &&str| OF_STREAMING.iter().any(|it| text.starts_with(it));
    let mut recent = lines.iter().rev().take_while(|line| !line.contains("started streaming WAL"));
    recent.find_map(|line| text_of(line, "FATAL").filter(is_error)).map(shortened)
}

/// Returns true for the postmaster's report that a child of any kind has failed or was killed.
pub(crate) fn is_child_exit(text: &str) -> bool {
    let Some((process, rest)) = text.split_once(" (PID ") else { return false };
    let name = process.strip_prefix("background worker \"").and_then(|it| it.strip_suffix('"'));
    let ending = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    // A background worker exits with code 1 in every shutdown.
    let is_routine = name.is_some() && ending == ") exited with exit code 1";
    !name.unwrap_or(process).contains([':', '"', '\''])
        && (ending.starts_with(KILLED) || ending.starts_with(") exited with ") && !is_routine)
}

/// Returns the fatal message of a failed start with its detail, or `None` if there is none.
pub(super) fn of_start(lines: &[String]) -> Option<String> {
    let at = fatal_to_server(lines)
        .or_else(|| fatal_of_child(lines, ""))
        .or_else(|| super::last_fatal(lines))?;
    let message = fatal_message(&lines[at])?;
    let detail = lines.get(at + 1).and_then(|line| text_of(line, "DETAIL"));
    Some(shortened(&match detail {
        Some(detail) => format!("{message} ({})", detail.trim_end_matches('.')),
        None => message.to_owned(),
    }))
}

/// Returns the text that explains a failed start if no fatal message does. It must not be published
/// without authentication.
pub(super) fn context_of_start(lines: &[String]) -> Option<String> {
    let is_english = lines
        .iter()
        .filter_map(|line| text_of(line, "LOG"))
        .any(|it| it.starts_with("database system "));
    let Some(at) = super::last_fatal(lines) else {
        let ending = lines.iter().find_map(|line| termination(line)).map(shortened);
        return ending.or_else(|| last_texts(lines, if is_english { 1 } else { UNIDENTIFIED_MAX }));
    };
    // In another language, any fatal message of the postmaster may be a summary.
    let is_summary = SUMMARIES.iter().any(|summary| lines[at].contains(summary))
        || !is_english && fatal_of_child(lines, "").is_none();
    let earlier = lines[..at].iter().rev().find_map(|line| text_of(line, "LOG"));
    earlier.filter(|_| is_summary).map(shortened)
}

/// Joins the last `count` distinct messages.
fn last_texts(lines: &[String], count: usize) -> Option<String> {
    let mut texts = Vec::new();
    for line in lines.iter().rev() {
        let text = shortened(parse(line).map_or(line.as_str(), |it| it.text));
        if texts.len() < count && !texts.contains(&text) {
            texts.insert(0, text);
        }
    }
    (!texts.is_empty()).then(|| texts.join(" | "))
}

/// Returns the index of the first PANIC, or else of the fatal message of the startup process.
fn fatal_to_server(lines: &[String]) -> Option<usize> {
    let panic = lines.iter().position(|line| text_of(line, "PANIC").is_some());
    panic.or_else(|| fatal_of_child(lines, "startup process"))
}

/// Returns the index of the fatal message of the last child that has ended and whose name begins
/// with `name`. Every translation has `(PID n)` in the postmaster's report.
fn fatal_of_child(lines: &[String], name: &str) -> Option<usize> {
    let (end, pid) = lines.iter().enumerate().rev().find_map(|(at, line)| {
        let text =
            text_of(line, "LOG").filter(|it| it.starts_with(name) && !it.contains(KILLED))?;
        Some((at, text.split_once(" (PID ")?.1.split_once(')')?.0))
    })?;
    let has_pid = |prefix: &str| {
        prefix.split(|c: char| !c.is_ascii_digit() && c != '.').any(|number| number == pid)
    };
    let is_own = |line: &String| is_fatal(line) && parse(line).is_some_and(|it| has_pid(it.prefix));
    // Without `%p` in the prefix, only the text distinguishes the message from that of a client.
    lines[..end].iter().rposition(is_own).or_else(|| {
        let at = super::last_fatal(&lines[..end])?;
        let text = text_of(&lines[at], "FATAL")?;
        OF_RECOVERY.iter().any(|it| text.starts_with(it)).then_some(at)
    })
}

/// Returns the postmaster's report of a killed child or of a shutdown request.
fn termination(line: &str) -> Option<&str> {
    let text = text_of(line, "LOG")?;
    let is_killed = text.contains(KILLED) && is_child_exit(text);
    let is_request = ["smart", "fast", "immediate"]
        .iter()
        .any(|mode| text == format!("received {mode} shutdown request"));
    (is_killed || is_request).then_some(text)
}

fn shortened(message: &str) -> String {
    message.chars().take(MESSAGE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streaming_error_is_reported_until_streaming_starts() {
        let error = "could not start WAL streaming: ERROR:  replication slot \"a\" is active";
        let mut lines = vec![format!("FATAL:  {error}"), "FATAL:  role \"x\" is unknown".into()];
        assert_eq!(of_streaming(&lines).as_deref(), Some(error));
        lines.push("LOG:  started streaming WAL from primary at 0/3000000 on timeline 1".into());
        assert_eq!(of_streaming(&lines), None);
    }

    fn lines(log: &str) -> Vec<String> {
        log.lines().map(|line| format!("2026-12-01 10:00:00 UTC {}", line.trim())).collect()
    }

    #[test]
    fn crash_is_explained_by_message_of_server() {
        let client = "[9] FATAL:  database \"private\" does not exist";
        for (log, cause) in [
            ("[7] PANIC:  no space\n[8] FATAL:  in recovery", Some("PANIC:  no space")),
            (
                "[8] FATAL:  no space\nCLIENT\n[1] LOG:  startup process (PID 8) exited with 1",
                Some("FATAL:  no space"),
            ),
            (
                "[1] LOG:  startup process (PID 8) was terminated by signal 9: Killed\nCLIENT",
                Some("startup process (PID 8) was terminated by signal 9: Killed"),
            ),
            (
                "FATAL:  could not write\nLOG:  startup process (PID 8) exited with 1",
                Some("FATAL:  could not write"),
            ),
            ("[7] PANIC:  old\n[1] LOG:  database system is ready to accept connections", None),
            ("CLIENT\n[1] LOG:  startup process (PID 8) exited with exit code 1", None),
            ("[9] LOG:  duration: 1 ms (PID 8) was terminated by signal private", None),
        ] {
            let log = format!("{client}\n{}\n{client}", log.replace("CLIENT", client));
            assert_eq!(of_crash(&lines(&log)).as_deref(), cause, "{log}");
        }
    }

    #[test]
    fn failed_start_is_explained_by_fatal_message_and_detail() {
        let log = lines(
            "[8] LOG:  database system was up\n[8] FATAL:  aborted\n[8] DETAIL:  It is too low.",
        );
        assert_eq!(of_start(&log).as_deref(), Some("FATAL:  aborted (It is too low)"));
        assert_eq!(context_of_start(&log), None);
    }

    #[test]
    fn summary_of_failed_start_has_context() {
        let log = lines(
            "[1] LOG:  could not bind\n[1] HINT:  Is another postmaster running?
             [1] FATAL:  could not create any TCP/IP sockets",
        );
        assert_eq!(context_of_start(&log).as_deref(), Some("could not bind"));
        let unlabelled = [String::from("postgres: could not access directory")];
        assert_eq!(of_start(&unlabelled), None);
        assert_eq!(context_of_start(&unlabelled).as_deref(), Some(unlabelled[0].as_str()));
    }

    #[test]
    fn recovered_crash_is_explained_by_the_last_failed_child() {
        let crash = |cause: &str| format!("LOG:  {cause}\nLOG:  {TERMINATING}\nLOG:  {READY}\n");
        let earlier = crash("server process (PID 7) was terminated by signal 11");
        for cause in [
            "background worker \"parallel worker\" (PID 8) was terminated by signal 9: Killed",
            "io worker (PID 8) exited with exit code 2",
        ] {
            let log = format!("{earlier}{}", crash(cause));
            assert_eq!(of_restart(&lines(&log)).as_deref(), Some(cause));
        }
        let restarted = format!("{earlier}LOG:  starting PostgreSQL, compiled by gcc");
        assert_eq!(of_restart(&lines(&restarted)), None);
    }
}
