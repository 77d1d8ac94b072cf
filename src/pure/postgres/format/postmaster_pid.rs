//! Parses `postmaster.pid`, which identifies the postmaster of a data directory and its status.
use std::path::Path;

use crate::problem::{Problem, problem};

/// The content of the lock file. Fields whose lines are not written yet are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PostmasterPid {
    /// The postmaster's PID, which is always positive.
    pub pid: i32,
    /// The data directory as it was passed to the postmaster.
    pub data_dir: String,
    /// The start time in seconds since the Unix epoch, or 0 if it is not written yet.
    pub start_time: u64,
    /// The listen port, or `None` if it is not written yet.
    pub port: Option<u16>,
    /// The absolute path of the first Unix socket directory, or `None` if none is written (yet).
    pub socket_dir: Option<String>,
    /// The first listen address, or `None` if there is none or it is not written yet.
    pub listen_addr: Option<String>,
    /// The status, or `None` if it is not written yet.
    pub status: Option<Status>,
}

/// The postmaster's status, from the last line of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Starting,
    Stopping,
    /// Accepts connections, in or out of recovery.
    Ready,
    /// In recovery and not accepting connections.
    Standby,
}

/// Parses the file. Returns an error if the file identifies no postmaster: the first line is
/// missing, or it contains the negative PID of a single-user backend.
pub fn parse(text: &str) -> Result<PostmasterPid, Problem> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let line = |number: usize| lines.get(number).copied().filter(|text| !text.is_empty());
    let first = line(0).ok_or("postmaster.pid is empty; a server is starting or has crashed")?;
    let pid: i32 = first
        .parse()
        .map_err(|_| format!("postmaster.pid, line 1: `{first}` is not a process ID"))?;
    if pid <= 0 {
        return Err(problem!(
            "postmaster.pid belongs to the single-user backend with PID {}",
            -i64::from(pid)
        ));
    }
    let data_dir = line(1).unwrap_or_default().to_owned();
    // The directory appears as configured. A relative path is relative to the data directory, and
    // an abstract socket has no directory.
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
    fn parses_running_server() {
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
    fn parses_partially_written_file_without_socket_dir() {
        let file = parse("4711\n/data/pg\n1795318965\n5433\n\n").expect("half");
        assert_eq!((file.status, file.socket_dir), (None, None));
        assert!(parse("").is_err());
        assert!(
            parse("0\n/data\n").is_err(),
            "a signal to PID 0 would reach the daemon's own process group"
        );
        assert!(parse("-12\n/data\n").expect_err("single user").says("12"));
    }

    /// Otherwise the daemon would look for the socket under its own working directory and wait
    /// forever. Patroni's sample configurations use `..`.
    #[test]
    fn relative_socket_dir_is_resolved_against_data_dir() {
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
