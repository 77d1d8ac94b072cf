//! Reads the ends of the daemon's log and of PostgreSQL's log for a dump, whether or not they run.
//!
//! The time and the memory that this needs do not depend on the size of the logs.
mod collector;
mod server_messages;

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use jiff::tz::TimeZone;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::os::account::Account;
use crate::os::fs::Files;
use crate::os::procfs::with_suffix;
use crate::postgres::postmaster::server_log::{CURRENT_LOGFILES, records};
use crate::state_files::{FIRST_FAILURES, RECENT_LOG, SERVER, SERVER_LOG};
use crate::storage::first_failures;
use surus_pure::api::events;
use surus_pure::config::Config;
use surus_pure::dump::first_failures::FirstFailures;
use surus_pure::dump::recent::{LogLine, Logs, add_logs};
use surus_pure::problem::{Problem, ResultExt, problem};

/// The number of bytes at the end of each file that are searched.
const BYTES_MAX: u64 = 8 << 20;
/// Limits the number of the collector's files that are read.
const FILES_MAX: usize = 100;
/// The time after which a disk is considered hung.
const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// The places of PostgreSQL's parameters in a dump.
const PARAMETERS: [&str; 2] =
    ["/config/postgresql/settings/parameters", "/cluster/config/postgresql/parameters"];

/// Limits the threads that wait for a hung disk.
static READERS: Semaphore = Semaphore::const_new(32);

/// Adds both logs to this node's dump. `gaps` names what else the dump lacks. This call blocks.
pub fn add(dump: &mut Value, config: &Config, gaps: Vec<String>) {
    let mut logs = Logs { gaps, ..Logs::default() };
    let path = config.raft.data_dir.join(RECENT_LOG);
    match in_time(move || daemon_lines(&path)) {
        Ok(lines) => logs.surus = lines,
        Err(problem) => logs.gaps.push(format!("could not read the daemon's log: {problem}")),
    }
    if let Some(data_dir) = config.postgresql.as_ref().map(|it| it.data_dir.clone()) {
        let zone = |path: &str| TimeZone::get(dump.pointer(path)?["log_timezone"].as_str()?).ok();
        let zones = PARAMETERS.into_iter().filter_map(zone).chain([TimeZone::system()]);
        let zones: Vec<TimeZone> = zones.collect();
        let own = config.raft.data_dir.join(SERVER).join(SERVER_LOG);
        match in_time(move || server_lines(&own, &data_dir, &zones)) {
            Ok((lines, gaps)) => {
                logs.postgresql = lines;
                logs.gaps.extend(gaps);
            }
            Err(problem) => logs.gaps.push(format!("could not read PostgreSQL's log: {problem}")),
        }
    }
    add_logs(dump, logs);
}

/// Adds the first failures of lasting faults to a dump that has its logs. `running` has those of a
/// running daemon, which may have been unable to store them. This call blocks.
pub fn add_first_failures(dump: &mut Value, config: &Config, running: Option<&FirstFailures>) {
    // An unchanged list is in the file, which the daemon may not have read yet.
    if let Some(changed) = running.filter(|it| it.revision() > 0) {
        return changed.add_to(dump);
    }
    let state_dir = config.raft.data_dir.clone();
    match in_time(move || first_failures::read(&state_dir).context(FIRST_FAILURES)) {
        Ok(stored) => stored.add_to(dump),
        Err(problem) => {
            if let Some(gaps) = dump["logs"]["gaps"].as_array_mut() {
                gaps.push(format!("could not read the first failures: {problem}").into());
            }
        }
    }
}

/// Runs `read` on another thread, and gives up if the disk does not respond.
pub(crate) fn in_time<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let permit = READERS.try_acquire().map_err(|_| "earlier reads have not finished")?;
    let (sender, receiver) = mpsc::channel();
    let work = move || {
        let _permit = permit;
        sender.send(read()).ok();
    };
    thread::Builder::new().name("dump".into()).spawn(work).context("could not start a thread")?;
    receiver.recv_timeout(READ_TIMEOUT).map_err(|_| problem!("no result in {READ_TIMEOUT:?}"))?
}

fn daemon_lines(path: &Path) -> Result<Vec<LogLine>, Problem> {
    let mut lines: Vec<LogLine> = Vec::new();
    for path in [with_suffix(path, ".1"), path.to_owned()] {
        let (text, _) = tail(open(&path, libc::O_NOFOLLOW)).context(path.display())?;
        lines.extend(text.lines().filter_map(|line| serde_json::from_str::<LogLine>(line).ok()));
    }
    Ok(lines)
}

/// Returns the messages in the server log and in the logging collector's newest files, and a note
/// for each file that was not read completely.
fn server_lines(
    own: &Path,
    data_dir: &Path,
    zones: &[TimeZone],
) -> Result<(Vec<LogLine>, Vec<String>), Problem> {
    let account = Account::for_data_dir(data_dir)?;
    let files = Files::of(account.as_ref());
    let (mut lines, mut gaps) = (Vec::new(), Vec::new());
    let mut read = |path: &Path, form: &str, file: io::Result<File>| match tail(file) {
        Ok((text, is_whole)) => {
            let bytes = if is_whole { text.len() as u64 } else { BYTES_MAX };
            let text = match form {
                "csvlog" => records::dated_from_csv(&text),
                "jsonlog" => records::dated_from_json(&text),
                _ => text,
            };
            lines.extend(server_messages::select(&text, zones));
            if !is_whole {
                let (size, path) = (BYTES_MAX >> 20, path.display());
                gaps.push(format!("only the last {size} MiB of {path} were searched"));
            }
            bytes
        }
        Err(error) => {
            gaps.push(format!("could not read {}: {error}", path.display()));
            0
        }
    };
    for path in [with_suffix(own, ".1"), own.to_owned()] {
        read(&path, "stderr", files.at(&path, || open(&path, libc::O_NOFOLLOW)));
    }
    match files.read(&data_dir.join(CURRENT_LOGFILES)) {
        Ok(names) => {
            let current = names.as_deref().and_then(|names| names.lines().next()?.split_once(' '));
            if let Some((form, name)) = current {
                let path = data_dir.join(name);
                let earlier = files.as_postgres_user(|| collector::earlier_files(data_dir, &path));
                let mut paths = [&path].into_iter().chain(earlier.iter().flatten());
                let mut bytes = 0;
                for path in paths.by_ref().take(FILES_MAX) {
                    bytes += read(path, form, files.as_postgres_user(|| open(path, 0)));
                    if bytes >= BYTES_MAX {
                        break;
                    }
                }
                let rest = paths.next().map(|it| it.display().to_string());
                gaps.extend(rest.map(|it| format!("{it} and older files were not searched")));
                if let Err(error) = &earlier {
                    gaps.push(format!("could not list the logs next to {name}: {error}"));
                }
            }
        }
        Err(problem) => gaps.push(problem.into()),
    }
    lines.sort_by_cached_key(|line: &LogLine| events::time(&line.at));
    Ok((lines, gaps))
}

fn open(path: &Path, flags: i32) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(flags | libc::O_NONBLOCK).open(path)
}

/// Returns the last lines of a file, and whether they are all. A missing file has no lines.
fn tail(file: io::Result<File>) -> io::Result<(String, bool)> {
    let mut file = match file {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok((String::new(), true)),
        file => file?,
    };
    let start = file.metadata()?.len().saturating_sub(BYTES_MAX);
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes)?;
    // The rest of a line can be part of a statement.
    let cut = bytes.iter().take_while(|byte| start > 0 && **byte != b'\n').count();
    Ok((String::from_utf8_lossy(&bytes[cut..]).into_owned(), start == 0))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use super::*;

    #[test]
    fn only_the_end_of_a_huge_log_is_read() {
        let mut log = tempfile::NamedTempFile::new().expect("a file");
        log.seek(SeekFrom::Start(50 << 30)).expect("a sparse file");
        log.write_all(b"half a line\nthe last line\n").expect("written");
        let (text, is_whole) = tail(log.reopen()).expect("readable");
        assert_eq!((text.trim(), is_whole), ("the last line", false));
    }

    #[test]
    fn lines_of_0_7_0_are_read() {
        let lines = daemon_lines(&crate::testing::golden("0.7.0/markers/recent.log"));
        assert_eq!(lines.expect("the file is readable").len(), 3);
    }

    #[test]
    fn damaged_line_of_the_daemon_is_skipped() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(RECENT_LOG);
        fs::write(with_suffix(&path, ".1"), "\n{\"text\": \"old\"}\n{\"te").expect("written");
        fs::write(&path, "\n{\"text\": \"new\"}").expect("written");
        let lines = daemon_lines(&path).expect("readable");
        assert_eq!(Vec::from_iter(lines.into_iter().map(|line| line.text)), ["old", "new"]);
    }
}
