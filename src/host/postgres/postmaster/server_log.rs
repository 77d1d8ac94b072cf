//! Manages the server log, which receives PostgreSQL's output unless the logging collector runs.
//!
//! The file is on the same disk as the Raft log and must not fill it. PostgreSQL writes to it for
//! as long as it runs, which may be years.
pub(crate) mod cause;
mod lines;
pub(crate) mod records;
mod relay;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use crate::os::procfs;
use crate::postgres::process::command::{TAIL_LINES, quoted};
use crate::postgres::{Server, ServerLog};
use crate::state_files;
use lines::{is_fatal, public_lines, text_of};
use surus_pure::api::format::strip_output::{EXITED, KILLED};
use surus_pure::postgres::format::log_line::UNKNOWN;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Size above which the log is rotated. One older log is kept.
const LOG_BYTES_MAX: u64 = 16 << 20;
/// Number of bytes at the end of the log that are searched for the cause of a failure.
const LOG_BYTES_READ: u64 = 1 << 20;
/// A file system with fewer free inodes has run out of them. An exiting server releases a few.
const INODES_MIN: u64 = 10;
/// File in the data directory that lists the logging collector's current files.
pub(crate) const CURRENT_LOGFILES: &str = "current_logfiles";
/// Text that appears in the first log line of every start, in any language.
const FIRST_LINE: &str = ", compiled by ";
/// The start of the hint with which the postmaster stops writing to standard error.
const REDIRECTION: &str = "Future log output will ";

impl Server {
    /// Returns an exited server's last log lines as a message suffix. This call blocks.
    pub fn log_tail(&self) -> String {
        self.log().log_since(0)
    }

    /// Truncates the log if it is too large. A running server continues at the new end, because it
    /// opened the file in append mode. The end of the old contents is copied to the rotated log, or
    /// lost if there is no space. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the log cannot be truncated.
    pub fn truncate_log(&self) -> Result<(), Problem> {
        if self.log().log_bytes() <= LOG_BYTES_MAX {
            return Ok(());
        }
        if let Err(error) = self.log().copy_log() {
            tracing::warn!(%error, "could not copy the PostgreSQL log before truncating it; part of the log is lost");
        }
        let emptied =
            self.log().open_log(OpenOptions::new().write(true)).and_then(|log| log.set_len(0));
        emptied.context(format_args!("could not truncate {}", self.log().log_path().display()))
    }
}

impl ServerLog<'_> {
    /// Returns the server log's path. PostgreSQL writes it until the logging collector takes over.
    pub fn log_path(&self) -> PathBuf {
        self.state_dir.join(state_files::SERVER_LOG)
    }

    /// Returns the last lines of the server log that are safe to publish. This call blocks.
    pub(crate) fn log_lines(&self) -> Vec<String> {
        self.own_lines(0)
    }

    /// Returns the lines after byte `start` that explain a failure, formatted as the suffix of a
    /// message. Statements and passwords are omitted, because the message is public.
    ///
    /// A log that is shorter than `start` has been rotated, and is read from the beginning. If the
    /// logging collector has taken over, the lines come from its file. This call blocks.
    pub(crate) fn log_since(&self, start: u64) -> String {
        let mut lines = self.lines_since(start).1;
        lines.retain(|line| text_of(line, UNKNOWN).is_none());
        quoted(relevant_lines(&lines))
    }

    /// Returns the error of a start whose postmaster has exited. The log had `start` bytes before.
    /// Log lines other than the fatal message follow the exit status, where they are removed for
    /// unauthenticated readers. This call blocks.
    pub(crate) fn start_error(&self, start: u64, status: Option<ExitStatus>) -> Problem {
        let (log, lines) = self.lines_since(start);
        let cause = cause::of_start(&lines);
        let ending = status.and_then(|status| match status.code() {
            Some(code) => Some(format!("; postgres {EXITED}{code}")),
            None => Some(format!("; postgres {KILLED}{}", status.signal()?)),
        });
        let ending = match (ending, cause::context_of_start(&lines)) {
            (Some(ending), Some(line)) => format!("{ending}: {line}"),
            (Some(ending), None) if cause.is_none() => ending,
            _ => String::new(),
        };
        problem!("could not start PostgreSQL{}{ending}", self.explanation(cause, &log))
    }

    /// Returns why a server that had been running has exited, formatted as the suffix of a message.
    /// The server log is read from byte `start`. This call blocks.
    pub(crate) fn reason_since(&self, start: u64) -> String {
        let (log, lines) = self.running_lines(start, true);
        self.explanation(cause::of_crash(&lines), &log)
    }

    /// Like [`Self::reason_since`], for a postmaster that has restarted its children.
    pub(crate) fn reason_of_restart(&self) -> String {
        let (log, lines) = self.running_lines(0, false);
        self.explanation(cause::of_restart(&lines), &log)
    }

    /// Like [`Self::reason_since`], for a standby that does not stream.
    pub(crate) fn reason_of_stall(&self) -> String {
        let (log, lines) = self.running_lines(0, false);
        self.explanation(cause::of_streaming(&lines), &log)
    }

    /// Returns the log of a running server, all of whose output the logging collector receives.
    fn running_lines(&self, start: u64, needs_start: bool) -> (PathBuf, Vec<String>) {
        match self.collector_output(needs_start) {
            Some((log, output)) => (log, public_lines(&output)),
            None => (self.log_path(), self.own_lines(start)),
        }
    }

    /// Formats PostgreSQL's message, any full disk and the log's path as the suffix of a message.
    /// The disks are checked because PostgreSQL may have had no space to log the cause.
    fn explanation(&self, cause: Option<String>, log: &Path) -> String {
        let is_in_syslog = cause.is_none() && log == self.log_path() && self.continues_in_syslog();
        let place = match is_in_syslog {
            true => "syslog, which log_destination selects".into(),
            false => log.display().to_string(),
        };
        let causes: Vec<String> = cause.into_iter().chain(self.full_disk()).collect();
        let separator = if causes.is_empty() { "" } else { ": " };
        format!("{separator}{}; see {place}", causes.join("; "))
    }

    /// Returns true if the last server that began to log has sent its messages to syslog instead.
    fn continues_in_syslog(&self) -> bool {
        let log = self.open_log(OpenOptions::new().read(true)).and_then(|log| read_tail(log, 0));
        let text = log.unwrap_or_default();
        let last = text.lines().rfind(|it| it.contains(FIRST_LINE) || it.contains(REDIRECTION));
        last.is_some_and(|line| line.contains("log destination") && line.contains("syslog"))
    }

    /// Describes the first directory that PostgreSQL writes to and that lacks inodes, or has less
    /// free space than a default WAL segment (pg_wal) or 1 MB (the others).
    fn full_disk(&self) -> Option<String> {
        let needs = [
            (self.data_dir.to_owned(), 1 << 20),
            (self.data_dir.join("pg_wal"), 16 << 20),
            (self.state_dir.to_owned(), 1 << 20),
        ];
        needs.iter().find_map(|(dir, needed): &(PathBuf, u64)| {
            let space = self.files().disk_space(dir).ok()?;
            let state = if space.lacks(*needed) {
                "is full"
            } else if space.inodes > 0 && space.free_inodes < INODES_MIN {
                "has run out of inodes"
            } else {
                return None;
            };
            Some(format!("the file system of {} {state}", dir.display()))
        })
    }

    /// Returns the log that explains a failed start, and its lines that are safe to publish.
    fn lines_since(&self, start: u64) -> (PathBuf, Vec<String>) {
        let lines = self.own_lines(start);
        if last_fatal(&lines).is_none()
            && let Some((log, output)) = self.collector_output(true)
        {
            return (log, public_lines(&output));
        }
        (self.log_path(), lines)
    }

    /// Returns the lines of the server log after byte `start` that are safe to publish.
    fn own_lines(&self, start: u64) -> Vec<String> {
        self.await_relay();
        let start = if self.log_bytes() < start { 0 } else { start };
        let own =
            self.open_log(OpenOptions::new().read(true)).and_then(|log| read_tail(log, start));
        public_lines(&own.unwrap_or_default())
    }

    /// Returns the logging collector's file and its output since the last start as plain text, or
    /// `None` if there is none. With `needs_start`, a CSV or JSON file must include that start.
    fn collector_output(&self, needs_start: bool) -> Option<(PathBuf, String)> {
        let names = self.files().read(&self.data_dir.join(CURRENT_LOGFILES)).ok()??;
        let named = |form: &'static str| {
            let name = names.lines().find_map(|line| line.strip_prefix(form)?.strip_prefix(' '));
            name.map(|name| (form, name))
        };
        let (form, name) = ["stderr", "csvlog", "jsonlog"].into_iter().find_map(named)?;
        let mut options = OpenOptions::new();
        options.read(true).custom_flags(libc::O_NONBLOCK);
        let path = self.data_dir.join(name);
        let log = self.files().as_postgres_user(|| options.open(&path)).ok()?;
        let text = read_tail(log, 0).ok()?;
        let line = |at: usize| text[..at].rfind('\n').map_or(0, |end| end + 1);
        let start = text.rfind(FIRST_LINE).map(line);
        let output = match form {
            "csvlog" if !needs_start => records::dated_from_csv(&text),
            "jsonlog" if !needs_start => records::dated_from_json(&text),
            // Parsing must begin at a record boundary, or later records could not be separated.
            "csvlog" => records::from_csv(&text[start?..]),
            "jsonlog" => records::from_json(&text[start?..]),
            _ => text[start.unwrap_or(0)..].to_owned(),
        };
        Some((path, output))
    }

    /// Opens the log without following a symlink, because the daemon itself created the file.
    pub(crate) fn open_log(&self, options: &mut OpenOptions) -> io::Result<File> {
        self.open_no_follow(&self.log_path(), options)
    }

    fn open_no_follow(&self, path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
        self.files().at(path, || options.custom_flags(flags).open(path))
    }

    /// Returns the size of the log, or 0 if it does not exist.
    pub(crate) fn log_bytes(&self) -> u64 {
        let path = self.log_path();
        self.files().at(&path, || fs::symlink_metadata(&path)).map_or(0, |meta| meta.len())
    }

    fn rotated_log_path(&self) -> PathBuf {
        procfs::with_suffix(&self.log_path(), ".1")
    }

    /// Copies only the end of the log, which may have grown without bound while no daemon ran.
    fn copy_log(&self) -> io::Result<()> {
        let mut log = self.open_log(OpenOptions::new().read(true))?;
        log.seek(SeekFrom::Start(log.metadata()?.len().saturating_sub(LOG_BYTES_MAX)))?;
        let mut options = OpenOptions::new();
        options.create(true).write(true).truncate(true).mode(0o600);
        let mut older = self.open_no_follow(&self.rotated_log_path(), &mut options)?;
        let copied = io::copy(&mut log.take(LOG_BYTES_MAX), &mut older);
        if copied.is_err() {
            older.set_len(0)?;
        }
        copied.map(|_| ())
    }
}

/// Returns the text after byte `start`, or only its end if it is long.
fn read_tail(mut log: File, start: u64) -> io::Result<String> {
    let start = start.max(log.metadata()?.len().saturating_sub(LOG_BYTES_READ));
    log.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    log.take(LOG_BYTES_READ).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Number of lines kept before the fatal line, because they can name an invalid setting.
const CONTEXT_LINES: usize = 3;

/// Returns the index of the last fatal line. Earlier fatal lines terminated a session or, as in
/// every promotion, the WAL receiver, but not the server.
fn last_fatal(lines: &[String]) -> Option<usize> {
    lines.iter().rposition(|line| is_fatal(line))
}

/// Returns the lines that explain a failure: the last fatal line with its preceding lines and its
/// details, or else the last lines of the log. Later lines are omitted, because they would push the
/// cause out of a truncated message.
fn relevant_lines(lines: &[String]) -> &[String] {
    match last_fatal(lines) {
        Some(fatal) => {
            let explains =
                lines[fatal + 1..].iter().take_while(|line| text_of(line, "LOG").is_none());
            let end = fatal + explains.take(TAIL_LINES - 1).count();
            &lines[fatal.saturating_sub(CONTEXT_LINES)..=end]
        }
        None => &lines[lines.len().saturating_sub(TAIL_LINES)..],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log can grow for days on the Raft log's disk while the daemon is stopped.
    #[test]
    fn oversized_log_keeps_only_its_end() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let log = File::create(server.log().log_path()).expect("created");
        log.set_len(3 * LOG_BYTES_MAX).expect("a sparse file");
        let last = OpenOptions::new().append(true).open(server.log().log_path());
        io::Write::write_all(&mut last.expect("there"), b"the last line\n").expect("written");
        server.truncate_log().expect("shortened");
        let kept = fs::read(server.log().rotated_log_path()).expect("kept");
        assert!(kept.len() as u64 == LOG_BYTES_MAX && kept.ends_with(b"the last line\n"));
        assert_eq!(server.log().log_bytes(), 0);
    }

    #[test]
    fn failure_is_explained_by_fatal_line_and_context() {
        let lines = |text: &str| -> Vec<String> { text.lines().map(str::to_owned).collect() };
        let logged = lines("a\nz\nb\nLOG:  unrecognized \"x\"\nFATAL:  aborted\nDETAIL:  it\n");
        assert_eq!(relevant_lines(&logged), &logged[1..]);
        let uneventful = lines(&"LOG:  redo\n".repeat(TAIL_LINES + 5));
        assert_eq!(relevant_lines(&uneventful).len(), TAIL_LINES);
        let immediate =
            lines("FATAL:  no directory\nHINT:  make it\nLOG:  startup process exited\n");
        assert_eq!(relevant_lines(&immediate), &immediate[..2], "later lines are irrelevant");
        let promoted = "FATAL:  terminating walreceiver process due to administrator command\n\
            LOG:  redo done\nPANIC:  no room\nLOG:  startup process exited\n";
        let promoted = lines(promoted);
        assert_eq!(relevant_lines(&promoted), &promoted[..3], "the excerpt ends with the cause");
        let long = lines(&format!("FATAL:  it\n{}", "DETAIL:  a\n".repeat(TAIL_LINES + 5)));
        assert_eq!(relevant_lines(&long).len(), TAIL_LINES);
        assert!(relevant_lines(&[]).is_empty());
    }

    /// Another user could have created the symlink, and the REST API exposes the last lines.
    #[test]
    fn symlinked_log_is_not_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, other) = (Server::example(dir.path()), dir.path().join("other"));
        fs::write(&other, "FATAL:  a secret\n").expect("written");
        std::os::unix::fs::symlink(&other, server.log().log_path()).expect("a link");
        assert_eq!(server.log_tail(), " and produced no output");
        fs::rename(&other, server.log().log_path()).expect("put in place");
        assert!(server.log_tail().contains("a secret"));
    }

    #[test]
    fn syslog_is_named_if_it_has_the_cause() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let reason = |text: &str| {
            fs::write(server.log().log_path(), text).expect("written");
            server.log().reason_since(0)
        };
        let to_syslog = "LOG:  ending log output to stderr\n\
                         HINT:  Future log output will go to log destination \"syslog\".\n";
        assert!(reason(to_syslog).ends_with("; see syslog, which log_destination selects"));
        let later_start = format!("{to_syslog}LOG:  starting PostgreSQL 15.1, compiled by gcc\n");
        assert!(reason(&later_start).ends_with(state_files::SERVER_LOG));
    }

    /// The server log ends with the message that logging continues elsewhere.
    #[test]
    fn collector_output_of_current_start_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let write = |name: &str, text: &str| {
            fs::write(server.data_dir.join(name), text).expect("written");
        };
        fs::write(server.log().log_path(), "LOG:  redirecting log output\n").expect("written");
        assert_eq!(
            server.log_tail(),
            ": LOG:  redirecting log output",
            "the collector has no file yet"
        );
        write(CURRENT_LOGFILES, "csvlog Tue.csv\nstderr Tue.log\n");
        let begins = "LOG:  starting PostgreSQL 15.18 on x86_64, compiled by gcc, 64-bit";
        write("Tue.log", &format!("{begins}\nFATAL:  of before\n{begins}\nFATAL:  of now\n"));
        let message = server.log_tail();
        assert!(message.ends_with("FATAL:  of now") && !message.contains("of before"), "{message}");
        fs::write(server.log().log_path(), "FATAL:  too early for it\n").expect("written");
        assert_eq!(server.log_tail(), ": FATAL:  too early for it");
    }

    /// The cause of a failed start must also be found if PostgreSQL writes only machine-readable
    /// logs.
    #[test]
    fn csv_and_json_logs_are_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let write = |name: &str, text: &str| {
            fs::write(server.data_dir.join(name), text).expect("written");
        };
        let record = |severity: &str, message: &str| {
            format!("then,,,5,,69.5,1,,then,,0,{severity},00000,\"{message}\",,,,,,,,,\"\",,,0\n")
        };
        let begins = record("LOG", "starting PostgreSQL 15.18 on x86_64, compiled by gcc, 64-bit");
        let of_now = format!("{begins}{}", record("FATAL", "of now"));
        write("Tue.csv", &format!("{begins}{}{of_now}", record("FATAL", "of before")));
        let json = "{\"error_severity\":\"LOG\",\"message\":\"it is, compiled by gcc\"}\n\
            {\"error_severity\":\"FATAL\",\"message\":\"of now\"}\n";
        write("Tue.json", json);
        for named in ["csvlog Tue.csv\njsonlog Tue.json\n", "jsonlog Tue.json\n"] {
            write(CURRENT_LOGFILES, named);
            let told = server.log_tail();
            assert!(told.ends_with("FATAL:  of now") && !told.contains("of before"), "{told}");
        }
        write("Tue.csv", &record("FATAL", "of a start that it does not show"));
        write(CURRENT_LOGFILES, "csvlog Tue.csv\n");
        assert_eq!(server.log_tail(), " and produced no output");
    }

    /// The log of an earlier failed start is irrelevant to the current start.
    #[test]
    fn only_lines_since_start_are_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let before = "FATAL:  of before\n";
        fs::write(server.log().log_path(), format!("{before}FATAL:  of now\n")).expect("written");
        let start = before.len() as u64;
        assert_eq!(server.log().log_since(start), ": FATAL:  of now");
        assert!(
            server.log().log_since(start * 100).contains("of before"),
            "the log was rotated in the meantime"
        );
    }

    #[test]
    fn start_error_has_fatal_message_then_path_and_hides_other_lines() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let log = "then [1] LOG:  private\nthen [1] FATAL:  could not load pg_hba.conf\n";
        fs::write(server.log().log_path(), log).expect("written");
        let error = server.log().start_error(0, Some(ExitStatus::from_raw(1 << 8))).to_string();
        let public = format!(
            "could not start PostgreSQL: FATAL:  could not load pg_hba.conf; see {}; postgres \
             ended with exit code 1",
            server.log().log_path().display()
        );
        assert_eq!(error, format!("{public}: private"));
        let mut published = serde_json::Value::from(error);
        surus_pure::api::format::strip_output::remove(&mut published);
        assert_eq!(published, public);
    }

    #[test]
    fn start_error_has_its_cause_in_any_format() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        for log in [
            "FATAL:  58P01: no \"cause\"\nLOCATION:  f, a.c:1\n\
             FATAL:  57P03: the database system is x",
            "[8]:   FATAL:  no \"cause\"\n[1]:   LOG:  database system is shut down",
            "FATAL:  kein »cause«\nFATAL:  das Datenbanksystem startet",
            "p=8 ВАЖНО:  \"cause\"\np=88 ВАЖНО:  клиент\np=1 СООБЩЕНИЕ:  процесс (PID 8) 1",
            "LOG:  unbekannter Parameter »cause«\nFATAL:  Datei enthält Fehler",
            "????:  ?? \"cause\"\n????:  ???\n??:  ?? (PID 8) ?? 1\n??:  ???",
        ] {
            fs::write(server.log().log_path(), log).expect("written");
            let error = server.log().start_error(0, Some(ExitStatus::from_raw(1 << 8)));
            assert!(error.says("cause"), "{log}: {error}");
        }
        assert!(!server.log_tail().contains("cause"), "an unknown label may mark a statement");
    }

    /// This test takes about five seconds.
    mod slow {
        use super::*;

        /// The message for a failed start is exposed through the REST API without authentication.
        #[test]
        fn log_tail_omits_statements_and_passwords() {
            let dir = tempfile::tempdir().expect("a directory");
            let server = Server::example(dir.path());
            let mut log = "LOG:  long ago\n".repeat(100_000);
            log.push_str(
                "LOG:  statement: ALTER ROLE app PASSWORD 'one'\n\
                 ERROR:  syntax error\nSTATEMENT:  ALTER ROLE app\n\tPASSWORD\n\t'two' three\n\
                 LOG:  execute <unnamed>: SELECT $1\nDETAIL:  Parameters: $1 = 'four'\n\
                 FATAL:  could not open \"x\" with password=five\n",
            );
            fs::write(server.log().log_path(), log).expect("written");
            let message = server.log_tail();
            assert!(
                message.ends_with("FATAL:  could not open \"x\" with password=<secret>"),
                "{message}"
            );
            let secrets = ["one", "two", "three", "four", "five"];
            assert!(!secrets.iter().any(|secret| message.contains(secret)), "{message}");
        }
    }
}
