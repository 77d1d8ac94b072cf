//! Selects the PostgreSQL log lines that are safe to publish, under any `lc_messages`.
//!
//! The log also contains clients' statements and rows. Only messages with a known label are
//! therefore accepted, and only if they do not quote a statement. Statements can be recognized
//! because SQL is the same in every language.
use crate::log::redact;

/// Separator after the label of a message.
const LABEL_END: &str = ":  ";
/// Labels of messages that terminate the server or a session, in all of PostgreSQL's languages.
const FATAL: &str = "FATAL PANIC PANIK FATALE PANICO FATALT ВАЖНО ПАНИКА ФАТАЛЬНО ПАНІКА 致命错误 \
    比致命错误还过分的错误 치명적오류 손상 ფატალური პანიკა";
/// The labels in [`FATAL`] of messages that terminate all sessions.
const PANIC: &str = "PANIC PANIK PANICO ПАНИКА ПАНІКА 比致命错误还过分的错误 손상 პანიკა";
/// Labels of the server's other messages, details and hints. Such messages are not shown for
/// languages that are missing here.
const OTHER_LABELS: &str =
    "LOG WARNING ERROR DETAIL HINT LOGG СООБЩЕНИЕ ЗАПИСУВАННЯ 日志 로그 ჟურნალი";
/// Fatal messages that do not terminate the server: the response to each of Surus's connections
/// while the server is not ready, and the termination of the WAL receiver in every promotion.
const ROUTINE_FATAL_MESSAGES: [&str; 2] =
    ["FATAL:  the database system is ", "FATAL:  terminating walreceiver process "];
/// Keywords that can start a statement.
const STATEMENTS: &str = "ABORT ALTER ANALYSE ANALYZE BEGIN CALL CHECKPOINT CLOSE CLUSTER COMMENT \
    COMMIT COPY CREATE DEALLOCATE DECLARE DELETE DISCARD DO DROP END EXECUTE EXPLAIN FETCH GRANT \
    IMPORT INSERT LISTEN LOAD LOCK MERGE MOVE NOTIFY PREPARE REASSIGN REFRESH REINDEX RELEASE \
    RESET REVOKE ROLLBACK SAVEPOINT SECURITY SELECT SET SHOW START TABLE TRUNCATE UNLISTEN UPDATE \
    VACUUM VALUES WAIT WITH";

/// Returns the lines that are safe to publish, with secrets redacted.
pub fn public_lines(log: &str) -> Vec<String> {
    log.lines().filter(|line| is_public(line)).filter_map(redact::redact).collect()
}

/// Returns true for a message that terminates the server or a session.
pub fn is_fatal(line: &str) -> bool {
    line.split_once(LABEL_END).is_some_and(|(before, _)| is_label(before, FATAL))
}

/// Returns true for a message that terminates all sessions.
pub fn is_panic(line: &str) -> bool {
    line.split_once(LABEL_END).is_some_and(|(before, _)| is_label(before, PANIC))
}

/// Returns a fatal message from its label on. The line's prefix is omitted, because it differs in
/// every attempt and can name a client.
pub fn fatal_message(line: &str) -> Option<&str> {
    let (before, _) = line.split_once(LABEL_END)?;
    let label = FATAL.split_whitespace().find(|label| before.ends_with(label))?;
    line.get(before.len() - label.len()..)
}

/// Returns the text of a message that has this label.
pub fn text_of<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    let (before, text) = line.split_once(LABEL_END)?;
    before.ends_with(label).then_some(text)
}

fn is_public(line: &str) -> bool {
    let is_routine = ROUTINE_FATAL_MESSAGES.iter().any(|routine| line.contains(routine));
    // Continuation lines of a statement start with a tab.
    if is_routine || line.starts_with('\t') {
        return false;
    }
    match line.split_once(LABEL_END) {
        Some((before, text)) => {
            (is_label(before, FATAL) || is_label(before, OTHER_LABELS)) && !has_statement(text)
        }
        // Output of a command that PostgreSQL runs, such as `restore_command`.
        None => !has_statement(line),
    }
}

/// Returns true if `before`, the text before the label separator, ends with one of `labels`.
fn is_label(before: &str, labels: &str) -> bool {
    labels.split_whitespace().any(|label| before.ends_with(label))
}

/// Returns true if a statement or its parameters follow a colon.
fn has_statement(text: &str) -> bool {
    let starts_statement = |after: &str| {
        let after = after.trim_start();
        let word: String = after.chars().take_while(char::is_ascii_alphabetic).collect();
        ["(", ";", "--", "/*", "$"].iter().any(|mark| after.starts_with(mark))
            || STATEMENTS.split_whitespace().any(|known| known.eq_ignore_ascii_case(&word))
    };
    // pgaudit puts the statement after commas.
    text.starts_with("AUDIT: ") || text.split([':', '：']).skip(1).any(starts_statement)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end of the log is exposed through the REST API without authentication.
    #[test]
    fn statements_are_hidden_in_every_language() {
        let hidden = [
            "2026-12-01 UTC [7] ANWEISUNG:  SELCT 'x1'",
            "INSTRUCTION :  SELCT 'x1'",
            "ОПЕРАТОР:  SELCT 'x1'",
            "ZUSAMMENHANG:  COPY k, Zeile 1: »x1«",
            "LOG:  Anweisung: insert into k values ('x1')",
            "LOG:  durée : 3 ms, instruction : /* app */ select 'x1'",
            "LOG:  Ausführen <unnamed>: SELECT $1",
            "DETAIL:  Parameter: $1 = 'x1'",
            "DETAIL:  Failed process was running: INSERT INTO k VALUES ('x1')",
            "日志:  失败进程:UPDATE k SET a = 'x1'正在运行",
            "LOG:  AUDIT: SESSION,1,1,READ,SELECT,,,select 'x1',<none>",
        ];
        for line in hidden {
            assert!(public_lines(line).is_empty(), "{line}");
        }
        let shown = [
            "2026-12-01 10:00:00 UTC [7] LOG:  Port »5432« nicht frei: Adresse wird verwendet",
            "ВАЖНО:  нет файла",
            "DETAIL:  max_connections = 50 is a lower setting than on the primary server",
            "cp: cannot stat x: No such file or directory",
        ];
        assert_eq!(public_lines(&shown.join("\n")), shown);
        assert!(is_fatal(shown[1]) && !is_fatal(shown[0]));
    }
}
