//! The text of `postmaster.pid`: the postmaster of a data directory, and its status.
use std::path::Path;

use crate::problem::{Problem, problem};

/// The content of the lock file; lines that are not written yet are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PostmasterPid {
    /// Process id of the postmaster; above 0.
    pub pid: i32,
    /// The data directory, as the postmaster was given it.
    pub data_dir: String,
    /// Time of the start, in seconds since 1970; 0: not written yet.
    pub start_time: u64,
    /// The port that it listens on; `None`: not written yet.
    pub port: Option<u16>,
    /// The first directory of Unix sockets, absolute; `None`: there is none, or it is not written yet.
    pub socket_dir: Option<String>,
    /// The first address that it listens on; `None`: there is none, or it is not written yet.
    pub listen_addr: Option<String>,
    /// `None`: not written yet.
    pub status: Option<Status>,
}

/// The last line: the status of the postmaster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Starting,
    Stopping,
    /// Accepts connections, in or out of recovery.
    Ready,
    /// In recovery and not accepting connections.
    Standby,
}

/// Reads the file. A file without a first line, or with a stand-alone backend's negative pid, is an
/// error: it names no postmaster.
pub fn parse(text: &str) -> Result<PostmasterPid, Problem> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let line = |number: usize| lines.get(number).copied().filter(|text| !text.is_empty());
    let first = line(0).ok_or("postmaster.pid is empty: a server is just starting, or crashed")?;
    let pid: i32 = first
        .parse()
        .map_err(|_| format!("postmaster.pid, line 1: `{first}` is not a process id"))?;
    if pid <= 0 {
        return Err(problem!("postmaster.pid names the stand-alone backend {}", -i64::from(pid)));
    }
    let data_dir = line(1).unwrap_or_default().to_owned();
    // As it is configured: a relative one begins at the data directory, an abstract one is in none.
    let sockets = line(4).filter(|dir| !dir.starts_with('@'));
    let sockets = sockets.map(|dir| Path::new(&data_dir).join(dir).display().to_string());
    Ok(PostmasterPid {
        pid,
        data_dir,
        start_time: line(2).and_then(|text| text.parse().ok()).unwrap_or(0),
        port: line(3).and_then(|text| text.parse().ok()),
        socket_dir: sockets,
        listen_addr: line(5).map(str::to_owned),
        status: line(7).and_then(status),
    })
}

fn status(word: &str) -> Option<Status> {
    match word {
        "starting" => Some(Status::Starting),
        "stopping" => Some(Status::Stopping),
        "ready" => Some(Status::Ready),
        "standby" => Some(Status::Standby),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SAMPLE: &str =
        "4711\n/data/pg\n1795318965\n5433\n/run/pg\nlocalhost\n  5432  3\nready   \n";

    #[test]
    fn reads_a_running_server() {
        let file = parse(SAMPLE).expect("whole");
        assert_eq!((file.pid, file.port, file.start_time), (4711, Some(5433), 1_795_318_965));
        assert_eq!(file.status, Some(Status::Ready));
        assert_eq!(file.socket_dir.as_deref(), Some("/run/pg"));
        let others = [
            ("starting", Status::Starting),
            ("stopping", Status::Stopping),
            ("standby", Status::Standby),
        ];
        for (word, status) in others {
            let file = parse(&SAMPLE.replace("ready", word)).expect("whole");
            assert_eq!(file.status, Some(status));
        }
    }

    #[test]
    fn reads_a_half_written_file_and_no_socket_dir() {
        let file = parse("4711\n/data/pg\n1795318965\n5433\n\n").expect("half");
        assert_eq!((file.status, file.socket_dir), (None, None));
        assert!(parse("").is_err());
        assert!(parse("0\n/data\n").is_err(), "a signal to it would go to our own group");
        assert!(parse("-12\n/data\n").expect_err("single user").says("12"));
    }

    /// The daemon looked for it below its own directory, and waited for ever. Patroni's samples have `..`.
    #[test]
    fn a_relative_directory_of_sockets_begins_at_the_data() {
        let dir = |written: &str| {
            let file = parse(&SAMPLE.replace("/run/pg", written)).expect("whole");
            file.socket_dir
        };
        assert_eq!(dir("..").as_deref(), Some("/data/pg/.."));
        assert_eq!(dir("@surus"), None);
    }

    proptest! {
        #[test]
        fn never_panics(text in "[-0-9a-z/\n ]{0,60}") {
            if let Ok(file) = parse(&text) {
                prop_assert!(file.pid > 0);
            }
        }
    }
}
