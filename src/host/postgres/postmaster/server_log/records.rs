//! Converts PostgreSQL's `csvlog` and `jsonlog` logs to plain text lines.
//!
//! Source: PostgreSQL manual, "Using CSV-Format Log Output" and "Using JSON-Format Log Output".
use std::mem::take;

use jiff::civil::Date;
use serde_json::Value;

/// CSV columns of severity, message, detail and hint.
const COLUMNS: [usize; 4] = [11, 13, 14, 15];
/// JSON keys of severity, message, detail and hint.
const KEYS: [&str; 4] = ["error_severity", "message", "detail", "hint"];

/// Converts a CSV log that starts at a record boundary. Statements are omitted.
pub fn from_csv(log: &str) -> String {
    let field = |record: &[String], at: usize| record.get(at).cloned().unwrap_or_default();
    records(log).iter().map(|record| lines(COLUMNS.map(|at| field(record, at)))).collect()
}

/// Converts a log with one JSON record per line. Statements are omitted.
pub fn from_json(log: &str) -> String {
    let field = |record: &Value, key: &str| record[key].as_str().unwrap_or_default().to_owned();
    let records = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    records.map(|record| lines(KEYS.map(|key| field(&record, key)))).collect()
}

/// Like [`from_csv`], with the time before each line. The log may start inside a record.
pub(crate) fn dated_from_csv(log: &str) -> String {
    let is_start = |line: &&str| line.get(..10).is_some_and(|it| it.parse::<Date>().is_ok());
    let start: usize = log.split_inclusive('\n').take_while(|it| !is_start(it)).map(str::len).sum();
    let field = |record: &[String], at: usize| record.get(at).cloned().unwrap_or_default();
    let convert = |it: &Vec<String>| dated(&field(it, 0), &lines(COLUMNS.map(|at| field(it, at))));
    records(&log[start..]).iter().map(convert).collect()
}

/// Like [`from_json`], with the time before each line.
pub(crate) fn dated_from_json(log: &str) -> String {
    let field = |record: &Value, key: &str| record[key].as_str().unwrap_or_default().to_owned();
    let convert =
        |it: Value| dated(&field(&it, "timestamp"), &lines(KEYS.map(|key| field(&it, key))));
    log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()).map(convert).collect()
}

/// Puts the time before each line, and drops the continuation lines.
fn dated(time: &str, lines: &str) -> String {
    let first_lines = lines.lines().filter(|line| !line.starts_with('\t'));
    first_lines.flat_map(|line| [time, " ", line, "\n"]).collect()
}

fn lines([severity, message, detail, hint]: [String; 4]) -> String {
    let labelled = [(severity.as_str(), message), ("DETAIL", detail), ("HINT", hint)];
    let present = labelled.into_iter().filter(|(_, text)| !text.is_empty());
    // In the plain text format, continuation lines start with a tab.
    present.map(|(label, text)| format!("{label}:  {}\n", text.replace('\n', "\n\t"))).collect()
}

/// Parses CSV records. An incomplete last record is dropped.
fn records(csv: &str) -> Vec<Vec<String>> {
    let (mut records, mut record, mut field) = (Vec::new(), Vec::new(), String::new());
    let (mut in_quote, mut was_quote) = (false, false);
    for c in csv.chars() {
        match c {
            '"' => {
                // Inside quotes, a doubled quote is a literal quote.
                field.extend((was_quote && !in_quote).then_some(c));
                in_quote = !in_quote;
            }
            ',' if !in_quote => record.push(take(&mut field)),
            '\n' if !in_quote => {
                record.push(take(&mut field));
                records.push(take(&mut record));
            }
            c => field.push(c),
        }
        was_quote = c == '"';
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_and_json_convert_to_same_plain_text() {
        let csv = "then,\"joe\",\"db\",7,\"[local]\",69.7,1,\"SELECT\",then,1/2,0,ERROR,42601,\
            \"error at or near \"\"x\"\"\",,,,,,\"select 'one,\n\"\"two\"\"' x\",8,,\"psql\",,,0\n\
            then,,,5,,69.5,2,,then,,0,FATAL,XX000,\"no room\",\"first\nsecond\",\"make some\",\
            ,,,,,,\"\",\"postmaster\",,0\nthen,,,5,,69.5,3,,then,,0,LOG,00000,\"half";
        let expected = "ERROR:  error at or near \"x\"\n\
            FATAL:  no room\nDETAIL:  first\n\tsecond\nHINT:  make some\n";
        assert_eq!(from_csv(csv), expected);
        let json = "{\"error_severity\":\"ERROR\",\"message\":\"error at or near \\\"x\\\"\",\
            \"statement\":\"select 'one' x\"}\n\
            {\"error_severity\":\"FATAL\",\"message\":\"no room\",\
            \"detail\":\"first\\nsecond\",\"hint\":\"make some\"}\n{\"error_sev";
        assert_eq!(from_json(json), expected);
    }
}
