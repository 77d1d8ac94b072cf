//! Splits a line of PostgreSQL's log, under any `log_line_prefix`, verbosity and language.
use std::sync::LazyLock;

/// The level of a line whose label is not listed, or was written as question marks.
pub const UNKNOWN: &str = "UNKNOWN";
/// The level of statements, contexts, source locations and notices. Translated errors, warnings and
/// hints have it too, because their secrets are recognized only in English.
pub const OTHER: &str = "OTHER";

/// Each level and its labels. A label precedes the shorter labels that it ends with.
const LEVELS: [(&str, &str); 8] = [
    ("LOG", "LOG LOGG СООБЩЕНИЕ ЗАПИСУВАННЯ 日志 로그 ჟურნალი"),
    ("PANIC", "PANIC PANIK PANICO ПАНИКА ПАНІКА 比致命错误还过分的错误 손상 პანიკა"),
    ("FATAL", "FATAL FATALE FATALT ВАЖНО ФАТАЛЬНО 致命错误 치명적오류 ფატალური"),
    (
        "DETAIL",
        "DETAIL DÉTAIL DETALLE DETTAGLI DETALJ ПОДРОБНОСТИ ВІДОМОСТІ 詳細 详细信息 상세정보 \
         დეტალები",
    ),
    ("ERROR", "ERROR"),
    ("WARNING", "WARNING"),
    ("HINT", "HINT"),
    (
        OTHER,
        "STATEMENT QUERY CONTEXT LOCATION BACKTRACE NOTICE INFO DEBUG \
         ANWEISUNG ANFRAGE ZUSAMMENHANG ORT FEHLER WARNUNG TIPP \
         SENTENCIA CONSULTA CONTEXTO UBICACIÓN \
         INSTRUCTION REQUÊTE CONTEXTE EMPLACEMENT ERREUR ATTENTION ASTUCE \
         ISTRUZIONE CONTESTO POSIZIONE ERRORE ATTENZIONE SUGGERIMENTO \
         SATS FRÅGA KONTEXT PLATS FEL VARNING TIPS \
         ОПЕРАТОР ЗАПРОС КОНТЕКСТ ПОЛОЖЕНИЕ ОШИБКА ПРЕДУПРЕЖДЕНИЕ ПОДСКАЗКА \
         ІНСТРУКЦІЯ ЗАПИТ РОЗТАШУВАННЯ ПОМИЛКА ПОПЕРЕДЖЕННЯ УКАЗІВКА \
         文 問い合わせ 文脈 場所 ヒント 语句 查询 位置 错误 警告 提示 \
         구문 쿼리 내용 위치 오류 경고 힌트 \
         ოპერატორი მოთხოვნა კონტექსტი მდებარეობა შეცდომა გაფრთხილება მინიშნება",
    ),
];

static LABELS: LazyLock<Vec<(&str, &str)>> = LazyLock::new(|| {
    LEVELS.iter().flat_map(|&(level, all)| all.split(' ').map(move |it| (level, it))).collect()
});

/// The parts of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The expansion of `log_line_prefix`. It includes an unknown label.
    pub prefix: &'a str,
    /// The English label, [`OTHER`] or [`UNKNOWN`].
    pub level: &'static str,
    /// The message without the SQLSTATE that `log_error_verbosity = verbose` adds.
    pub text: &'a str,
}

/// Returns `None` for a continuation line, and for the output of a command that PostgreSQL runs.
pub fn parse(line: &str) -> Option<Message<'_>> {
    if line.starts_with('\t') {
        return None;
    }
    // The prefix can contain the separator, because some escapes are empty in background processes.
    let known = line.match_indices(':').find_map(|(at, _)| labelled(&line[..at], &line[at + 1..]));
    let message = known.or_else(|| {
        let (prefix, text) = line.rsplit_once(":  ")?;
        Some(Message { prefix, level: UNKNOWN, text })
    })?;
    Some(Message { text: without_sqlstate(message.text), ..message })
}

/// Returns the message if the colon between `before` and `after` ends a label.
fn labelled<'a>(before: &'a str, after: &'a str) -> Option<Message<'a>> {
    // French has a space before the colon. Some Russian and Korean labels lack the spaces after it.
    let before = before.trim_end();
    let text = after.strip_prefix("  ").or((!before.is_ascii()).then_some(after))?;
    let &(level, label) = LABELS.iter().find(|(_, label)| before.ends_with(label))?;
    let prefix = &before[..before.len() - label.len()];
    // A statement with an unknown label can quote a log line.
    let is_quoted = ['\'', '"'].iter().any(|quote| prefix.matches(*quote).count() % 2 == 1);
    // The German label ORT also ends `PORT` in a prefix.
    (!is_quoted && !before.ends_with("PORT")).then_some(Message { prefix, level, text })
}

fn without_sqlstate(text: &str) -> &str {
    let is_code = |code: &str| {
        code.bytes().all(|it| it.is_ascii_digit() || it.is_ascii_uppercase())
            && code.bytes().any(|it| it.is_ascii_digit())
    };
    let rest = text.split_at_checked(5).filter(|(code, _)| is_code(code));
    rest.and_then(|(_, rest)| rest.strip_prefix(": ")).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_and_text_do_not_depend_on_prefix_or_verbosity() {
        for prefix in ["", "10:00:00 UTC [7]:   ", "10:00:00 UTC", "USER:  PORT:  ", "app=\"\" "] {
            for (line, level, text) in [
                ("FATAL:  58P01: no file:  LOG:  x", "FATAL", "no file:  LOG:  x"),
                ("LOG:  AUDIT: x", "LOG", "AUDIT: x"),
                ("致命错误:  x", "FATAL", "x"),
                ("INSTRUCTION :  -- PANIC:  x", OTHER, "-- PANIC:  x"),
                ("쿼리:x", OTHER, "x"),
            ] {
                let line = format!("{prefix}{line}");
                assert_eq!(parse(&line), Some(Message { prefix, level, text }), "{line}");
            }
        }
        assert_eq!(parse("??:  SELECT 'PANIC:  x'").map(|it| it.level), Some(UNKNOWN));
        assert_eq!([parse("cp: no file"), parse("\tLOG:  x")], [None, None]);
    }
}
