//! Selects the PostgreSQL log lines that are safe to publish, under any `lc_messages`.
//!
//! The log also contains clients' statements and rows. A message is therefore accepted only if it
//! does not quote a statement, which can be recognized because SQL is the same in every language.
use crate::log::redact::redact;
use surus_pure::config::public::without_arguments;
use surus_pure::postgres::format::log_line::{Message, OTHER, UNKNOWN, parse};

/// The beginnings of fatal messages that do not terminate the server, separated by `|`: the end of
/// the WAL receiver in every promotion, and the refusal of a login while the server is not ready.
const ROUTINE_FATAL_MESSAGES: &str = "terminating walreceiver process |the database system is |\
    das Datenbanksystem |el sistema de base|le système de base|il database |\
    il sistema di database |databassystemet |система баз|データベースシステムは|数据库系统|\
    데이터베이스 시스템이|მიმდინარეობს მონაცემთა ბაზის";
/// Parts of the words with which a translated message introduces a shell command.
const COMMAND_WORDS: &str = "_command befehl commande comando kommando orden perintah команд \
    コマンド 命令 명령 ბრძანებ";
const QUOTES: [char; 5] = ['"', '»', '«', '“', '”'];
/// Keywords that can start a statement.
const STATEMENTS: &str = "ABORT ALTER ANALYSE ANALYZE BEGIN CALL CHECKPOINT CLOSE CLUSTER COMMENT \
    COMMIT COPY CREATE DEALLOCATE DECLARE DELETE DISCARD DO DROP END EXECUTE EXPLAIN FETCH GRANT \
    IMPORT INSERT LISTEN LOAD LOCK MERGE MOVE NOTIFY PREPARE REASSIGN REFRESH REINDEX RELEASE \
    RESET REVOKE ROLLBACK SAVEPOINT SECURITY SELECT SET SHOW START TABLE TRUNCATE UNLISTEN UPDATE \
    VACUUM VALUES WAIT WITH";

/// Returns the lines that are safe to publish, with English labels and without SQLSTATEs and
/// secrets. A line with the level [`UNKNOWN`] may be shown only as the context of a failed start.
pub fn public_lines(log: &str) -> Vec<String> {
    log.lines().filter_map(public_line).collect()
}

/// Returns true for a message that terminates the server or a session.
pub fn is_fatal(line: &str) -> bool {
    fatal_message(line).is_some()
}

/// Returns a fatal message from its label on. The line's prefix is omitted, because it differs in
/// every attempt and can name a client.
pub fn fatal_message(line: &str) -> Option<&str> {
    let message = parse(line).filter(|it| matches!(it.level, "FATAL" | "PANIC"))?;
    line.get(message.prefix.len()..)
}

/// Returns the text of a message that has this level.
pub fn text_of<'a>(line: &'a str, level: &str) -> Option<&'a str> {
    parse(line).filter(|it| it.level == level).map(|it| it.text)
}

fn public_line(line: &str) -> Option<String> {
    let message = parse(line);
    if has_unreadable_label(message.filter(|it| it.level != UNKNOWN).map_or(line, |it| it.prefix)) {
        return None;
    }
    let Some(Message { prefix, level, text }) = message else {
        // The line continues a statement, or is the output of a command such as `restore_command`.
        return redact(Some(line).filter(|it| !it.starts_with('\t') && !has_statement(it))?);
    };
    let is_hidden = match level {
        OTHER => true,
        // A verbose log has a source location after each message.
        UNKNOWN => has_statement(line) || text.contains(".c:"),
        "FATAL" if ROUTINE_FATAL_MESSAGES.split('|').any(|it| text.starts_with(it)) => true,
        _ => has_statement(text),
    };
    if is_hidden {
        return None;
    }
    let lower = text.to_lowercase();
    let has_command = level == UNKNOWN || COMMAND_WORDS.split(' ').any(|it| lower.contains(it));
    let text = has_command.then(|| hide_command(text)).flatten().unwrap_or_else(|| text.into());
    // A quotation mark in the prefix would be redacted as the start of a literal.
    redact(&format!("{}{level}:  {text}", prefix.replace(['"', '\''], "")))
}

/// Returns true if a word before a colon was not valid UTF-8. A process writes in the encoding of
/// its locale or database, so the word may be the label of a statement.
fn has_unreadable_label(text: &str) -> bool {
    let mut words = text.rsplit(':').skip(1).filter_map(|part| part.split_whitespace().next_back());
    words.any(|word| word.contains(char::REPLACEMENT_CHARACTER))
}

/// Hides the arguments of a command in a message of any language. The command follows a colon, or
/// is the first quotation that is not a plain name. Returns `None` if there is no command.
fn hide_command(text: &str) -> Option<String> {
    let quotes: Vec<(usize, &str)> = text.match_indices(QUOTES).collect();
    let colon = text.find(": ").filter(|at| quotes.first().is_none_or(|first| *at < first.0));
    let (start, end) = match colon {
        Some(at) => (at + 2, text.len()),
        None => quotes.chunks(2).find_map(|pair| {
            let start = pair[0].0 + pair[0].1.len();
            let Some((end, _)) = pair.get(1) else { return Some((start, text.len())) };
            // Only French guillemets are padded. Any other space precedes a quoted argument.
            let quoted = &text[start..*end];
            let quoted = if pair[1].1 == "»" { quoted.trim() } else { quoted };
            let is_name = !quoted.is_empty()
                && quoted.chars().all(|c| c.is_alphanumeric() || "/._-$".contains(c));
            (!is_name).then_some((start, quotes.last()?.0))
        })?,
    };
    Some(format!("{}{}{}", &text[..start], without_arguments(&text[start..end]), &text[end..]))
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
            "FATAL:  нет файла",
            "DETAIL:  max_connections = 50 is a lower setting than on the primary server",
            "cp: cannot stat x: No such file or directory",
        ];
        assert_eq!(public_lines(&shown.join("\n")), shown);
        assert!(is_fatal(shown[1]) && !is_fatal(shown[0]));
    }

    #[test]
    fn arguments_of_commands_are_hidden_in_every_language() {
        for line in [
            "FATAL:  Befehl »get \"x1\"« fehlgeschlagen",
            "FATAL:  recovery_end_command « get x1 »: 127",
            "致命错误:  命令\"get \"x1\" x1\"失败",
            "LOG:  Parameter »archive_command« auf »get x1« gesetzt",
            "DETAIL:  Der fehlgeschlagene Archivbefehl war: get x1",
            "????:  ??\"get x1\"??",
        ] {
            let shown = public_lines(line).concat();
            assert!(shown.contains("get <secret>") && !shown.contains("x1"), "{shown}");
        }
    }

    /// The labels are in KOI8-R, EUC-KR and Windows-1252.
    #[test]
    fn line_with_unreadable_label_hides_its_statement() {
        let public = |line: &[u8]| public_lines(&String::from_utf8_lossy(line));
        let labels: [&[u8]; 3] =
            [b"\xef\xf0\xe5\xf2\xe1\xf4\xef\xf2:  ", b"\xc4\xf5\xb8\xae:", b"REQU\xcaTE :  "];
        for label in labels {
            for statement in ["SELECT 'x1'", "SELCT x1", "SELCT 1 -- LOG:  x1"] {
                let shown = public(&[b"10:00:00 UTC [7] ", label, statement.as_bytes()].concat());
                assert!(shown.is_empty(), "{shown:?}");
            }
        }
        assert_eq!(
            public(b"FATAL:  Datei \xbbx\xab: fehlt"),
            ["FATAL:  Datei \u{fffd}x\u{fffd}: fehlt"]
        );
    }
}
