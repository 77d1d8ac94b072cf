//! The lines of PostgreSQL's log that may be shown to everybody, whatever its language (`lc_messages`).
//!
//! Clients' statements and rows stand there, too. So only messages with a known label count, and of those none that
//! repeats a statement: SQL is the same in every language.
use crate::log::redact;

/// Ends the label of a message.
const LABEL_END: &str = ":  ";
/// Labels of messages after which the server or a session ends, in the languages of PostgreSQL.
const FATAL: &str = "FATAL PANIC PANIK FATALE PANICO FATALT ВАЖНО ПАНИКА ФАТАЛЬНО ПАНІКА 致命错误 \
    比致命错误还过分的错误 치명적오류 손상 ფატალური პანიკა";
/// Labels of the server's other messages, and what explains one. In a language that is missing here they are not shown.
const OTHERS: &str = "LOG WARNING ERROR DETAIL HINT LOGG СООБЩЕНИЕ ЗАПИСУВАННЯ 日志 로그 ჟურნალი";
/// Fatal answers that end no server: to each of our own questions while it is not ready yet, and to its walreceiver
/// with each promotion.
const USUAL: [&str; 2] =
    ["FATAL:  the database system is ", "FATAL:  terminating walreceiver process "];
/// Words with which statements begin.
const STATEMENTS: &str = "ABORT ALTER ANALYSE ANALYZE BEGIN CALL CHECKPOINT CLOSE CLUSTER COMMENT \
    COMMIT COPY CREATE DEALLOCATE DECLARE DELETE DISCARD DO DROP END EXECUTE EXPLAIN FETCH GRANT \
    IMPORT INSERT LISTEN LOAD LOCK MERGE MOVE NOTIFY PREPARE REASSIGN REFRESH REINDEX RELEASE \
    RESET REVOKE ROLLBACK SAVEPOINT SECURITY SELECT SET SHOW START TABLE TRUNCATE UNLISTEN UPDATE \
    VACUUM VALUES WAIT WITH";

/// The lines that may be shown, without secrets.
pub fn told(log: &str) -> Vec<String> {
    log.lines().filter(|line| is_told(line)).filter_map(redact::shown).collect()
}

/// True for a message after which the server or a session ends.
pub fn is_fatal(line: &str) -> bool {
    line.split_once(LABEL_END).is_some_and(|(before, _)| is_label(before, FATAL))
}

fn is_told(line: &str) -> bool {
    let is_answer = USUAL.iter().any(|answer| line.contains(answer));
    // A statement goes on in lines that begin with a tab.
    if is_answer || line.starts_with('\t') {
        return false;
    }
    match line.split_once(LABEL_END) {
        Some((before, text)) => {
            (is_label(before, FATAL) || is_label(before, OTHERS)) && !has_statement(text)
        }
        // A program that PostgreSQL runs has written it, as `restore_command`.
        None => !has_statement(line),
    }
}

/// True when `before`, all that stands before the end of a label, ends with one of `labels`.
fn is_label(before: &str, labels: &str) -> bool {
    labels.split_whitespace().any(|label| before.ends_with(label))
}

/// True when a statement or its parameters stand behind a colon.
fn has_statement(text: &str) -> bool {
    let begins = |after: &str| {
        let after = after.trim_start();
        let word: String = after.chars().take_while(char::is_ascii_alphabetic).collect();
        ["(", ";", "--", "/*", "$"].iter().any(|mark| after.starts_with(mark))
            || STATEMENTS.split_whitespace().any(|known| known.eq_ignore_ascii_case(&word))
    };
    // pgaudit puts it behind commas.
    text.starts_with("AUDIT: ") || text.split([':', '：']).skip(1).any(begins)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end of the log is shown by REST, without a login.
    #[test]
    fn no_statement_is_told_in_any_language() {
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
            assert!(told(line).is_empty(), "{line}");
        }
        let shown = [
            "2026-12-01 10:00:00 UTC [7] LOG:  Port »5432« nicht frei: Adresse wird verwendet",
            "ВАЖНО:  нет файла",
            "DETAIL:  max_connections = 50 is a lower setting than on the primary server",
            "cp: cannot stat x: No such file or directory",
        ];
        assert_eq!(told(&shown.join("\n")), shown);
        assert!(is_fatal(shown[1]) && !is_fatal(shown[0]));
    }
}
