//! Selects the messages in PostgreSQL's log that are about the server itself.
//!
//! Other messages can contain statements and row values. A message is therefore selected only if
//! its English beginning is listed here, or if it reports a PANIC or the failure of a process.
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::log::redact::redact;
use crate::postgres::postmaster::server_log::cause::is_child_exit;
use surus_pure::dump::recent::LogLine;
use surus_pure::postgres::format::log_line::{Message, OTHER, UNKNOWN, parse};

const TEXT_CHARS_MAX: usize = 500;

/// The beginnings of the messages, separated by `|`.
const MESSAGES: &str = "starting PostgreSQL|database system |received smart|received fast|\
    received immediate|shutting down|aborting |abnormal database system|issuing SIG|\
    terminating any other active|all server processes terminated|entering standby mode|\
    starting archive recovery|starting point-in-time|starting backup recovery|redo starts|\
    redo done|redo is not required|consistent recovery state|last completed transaction|\
    recovery stopping|recovery ended|recovery has paused|recovery aborted|pausing at the end|\
    received promote request|selected new timeline|new target timeline|new timeline |\
    archive recovery complete|requested timeline|requested starting point|requested WAL segment|\
    requested recovery stop point|highest timeline|primary server contains no more|\
    started streaming WAL|restarted WAL streaming|replication terminated by primary|\
    could not connect to the primary|streaming replication receiver|\
    could not receive data from WAL|could not start WAL streaming|could not send end-of-streaming|\
    terminating walreceiver|terminating walsender|standby \"|number of requested standby|\
    invalidating |invalid record length|invalid magic number|invalid primary checkpoint|\
    invalid checkpoint|invalid resource manager|incorrect resource manager|record with incorrect|\
    unexpected pageaddr|could not locate |WAL ends before|hot standby is not possible|\
    could not restore file|archive command |archiving write-ahead log file|could not extend file|\
    could not create file |\
    could not fsync|could not write to file|could not write to log|could not read block|\
    could not write block|could not create lock file|could not bind|could not create any|\
    could not map anonymous|could not create shared memory|could not create semaphores|\
    could not fork|could not load |could not access file|invalid page in block|\
    page verification failed|lock file |data directory |database files are incompatible|\
    configuration file |out of memory|out of shared memory|sorry, too many clients|\
    remaining connection slots|database is not accepting commands";
/// The beginnings of the details that are kept after a selected message.
const DETAILS: &str = "End of WAL reached|Latest checkpoint is at|This server's history forked|\
    The failed archive command was|The database cluster was|The data directory was|\
    The slot's restart_lsn|Permissions should be|Failed system call|max_";

/// Returns the messages about the server in a log of plain text. `zones` are the candidates for
/// `log_timezone`.
pub(super) fn select(log: &str, zones: &[TimeZone]) -> Vec<LogLine> {
    let [messages, details] = [MESSAGES, DETAILS].map(|it| Vec::from_iter(it.split('|')));
    let (mut lines, mut follows_selected) = (Vec::new(), false);
    let mut last_output = None;
    // The continuation lines of a statement start with a tab.
    for line in log.lines().filter(|line| !line.starts_with('\t')) {
        let Some(Message { prefix, level, text }) = parse(line) else {
            last_output = Some(line);
            continue;
        };
        let output = last_output.take();
        let is_in = |list: &[&str]| list.iter().any(|beginning| text.starts_with(beginning));
        let is_selected = match level {
            OTHER | UNKNOWN => false,
            "PANIC" => true,
            "DETAIL" | "HINT" => follows_selected && is_in(&details),
            "LOG" if is_child_exit(text) => true,
            _ => is_in(&messages),
        };
        follows_selected = is_selected;
        let Some(text) = is_selected.then(|| redact(text)).flatten() else { continue };
        let at =
            time(prefix, zones).map(|at| at.strftime("%Y-%m-%dT%H:%M:%S.%6f+00:00").to_string());
        let mut text: String = text.chars().take(TEXT_CHARS_MAX).collect();
        let error = output.filter(|_| text.starts_with("archive command ")).and_then(system_error);
        text.extend(error.map(|error| format!(" ({error})")));
        lines.push(LogLine {
            at: at.unwrap_or_default(),
            level: level.into(),
            text,
            repeated: None,
        });
    }
    lines
}

/// Returns the OS error that ends a line of a command's output. The rest of the line can be secret.
fn system_error(line: &str) -> Option<&str> {
    let (_, end) = line.rsplit_once(": ")?;
    let beginning = format!("{end} (os error ");
    let mut errors = (1..=libc::EHWPOISON).map(std::io::Error::from_raw_os_error);
    errors.any(|error| error.to_string().starts_with(&beginning)).then_some(end)
}

/// Returns the time that `%m` or `%t` has written into a line's prefix.
fn time(prefix: &str, zones: &[TimeZone]) -> Option<Timestamp> {
    // The time zone may be followed directly by a separator, as in `%t:%r:`.
    let words: Vec<&str> = prefix.split([' ', '[', ']', '<', '>', '|', ',']).collect();
    words.windows(3).find_map(|words| {
        let date = words[0].get(words[0].len().checked_sub(10)?..)?;
        let local: DateTime = format!("{date}T{}", words[1]).parse().ok()?;
        let name = words[2].split(':').next()?;
        if name.starts_with(['+', '-']) {
            return format!("{local}{name}").parse().ok();
        }
        let is_named = |time: &ZonedDateTime| time.strftime("%Z").to_string() == name;
        let zoned = match name {
            "UTC" | "GMT" => local.to_zoned_datetime(TimeZone::UTC).ok(),
            _ => zones
                .iter()
                .filter_map(|it| local.to_zoned_datetime(it.clone()).ok())
                .find(is_named),
        };
        zoned.map(|time| time.timestamp())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::postmaster::server_log::records;

    fn texts(log: &str) -> Vec<String> {
        select(log, &[]).into_iter().map(|line| line.text).collect()
    }

    #[test]
    fn statements_rows_and_output_are_omitted() {
        let log = "ERROR:  invalid input syntax for type integer: \"alice\"\n\
            STATEMENT:  redo done\nLOG:  statement: SELECT '\n\tLOG:  redo done alice'\n\
            DETAIL:  max_alice\nfetch: the key is alice\n\
            LOG:  server process (PID 7) was terminated by signal 9: Killed\n\
            DETAIL:  Failed process was running: SELECT 'alice'\n\
            LOG:  00000: archive command failed with exit code 1\n\
            DETAIL:  The failed archive command was: put alice\n";
        let expected = [
            "server process (PID 7) was terminated by signal 9: Killed",
            "archive command failed with exit code 1",
            "The failed archive command was: put <secret>",
        ];
        assert_eq!(texts(log), expected);
    }

    #[test]
    fn time_is_converted_to_utc_or_unknown() {
        let zones = [TimeZone::posix("CET-1").expect("a time zone")];
        let noon = "2026-01-31T12:00:00.000000+00:00";
        for (prefix, expected) in [
            ("2026-01-31 12:00:00.000 UTC [7] ", noon),
            ("[7]: 2026-01-31 13:00:00 CET:", noon),
            ("2026-01-31 17:30:00 +0530 joe@db ", noon),
            ("2026-01-31 13:00:00 XYZ [7] ", ""),
            ("2026-01-31 12:00:00 UTC [7]:   ", noon),
            ("", ""),
        ] {
            assert_eq!(select(&format!("{prefix}LOG:  redo done"), &zones)[0].at, expected);
        }
    }

    #[test]
    fn csv_and_json_logs_keep_their_times() {
        let at = "2026-01-31 12:00:00.000 UTC";
        let csv = format!(
            "rest of a statement\",,\n{at},,,5,,69.5,1,,then,,0,LOG,00000,\"redo done\",,\n"
        );
        let json =
            serde_json::json!({"timestamp": at, "error_severity": "LOG", "message": "redo done"});
        let expected = select(&format!("{at} LOG:  redo done"), &[]);
        assert_eq!(select(&records::dated_from_csv(&csv), &[]), expected);
        assert_eq!(select(&records::dated_from_json(&json.to_string()), &[]), expected);
    }

    #[test]
    fn failures_of_workers_and_of_the_archive_have_their_cause() {
        let killed = "background worker \"parallel worker\" (PID 8) was terminated by signal 9";
        let failed = "archive command failed with exit code 1";
        let log = format!(
            "LOG:  {killed}\nLOG:  statement: SELECT alice (PID 8) was terminated by signal 9\n\
             LOG:  background worker \"launcher\" (PID 9) exited with exit code 1\n\
             cp: alice: Permission denied\nLOG:  {failed}\nkey: alice\nLOG:  {failed}\n"
        );
        assert_eq!(texts(&log), [killed, format!("{failed} (Permission denied)").as_str(), failed]);
    }
}
