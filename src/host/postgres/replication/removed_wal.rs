//! Asks another server whether it has removed a WAL segment.
//!
//! The segment is requested as the WAL receiver requests it, so the replication role needs no
//! further privileges. psql cannot read a WAL stream, so pg_receivewal is used.
use std::time::Duration;

use crate::postgres::Server;
use crate::postgres::process::command::Program;
use crate::postgres::provision::basebackup::Remote;
use surus_pure::problem::Problem;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs pg_receivewal in a directory with a partial file of segment `$1`, from which it resumes.
/// The file has an invalid size, so pg_receivewal exits at the first WAL data and writes nothing.
/// If TMPDIR is unusable, the directory is in the data directory `$4`, under a name that base
/// backups and pg_rewind ignore.
const REQUEST_SCRIPT: &str = r#"segment=$1 dir=
trap 'rm -rf -- "$dir"' EXIT
prepare() { dir=$(mktemp -d "$1/pgsql_tmp.XXXXXX") && printf x > "$dir/$segment.partial"; }
prepare "${TMPDIR:-/tmp}" 2>/dev/null || { rm -rf -- "$dir"; prepare "$4"; } || exit 126
"$2" --no-loop --no-password --directory="$dir" --dbname="$3""#;

impl Server {
    /// Returns true if the server at `from` reports that it cannot send `segment`. Returns false if
    /// it sends the segment.
    ///
    /// # Errors
    /// Returns an error if the request fails for another reason.
    pub(crate) async fn has_removed(&self, from: &Remote, segment: &str) -> Result<bool, Problem> {
        self.write_passfile(&from.passfile).await?;
        let mut program = Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref())
            .args(["-c", REQUEST_SCRIPT, "request", segment])
            .arg(self.program("pg_receivewal"))
            .arg(&from.conninfo)
            .arg(&self.data_dir)
            .timeout(REQUEST_TIMEOUT);
        if let Some((name, path)) = self.passfile_env(&from.passfile) {
            program = program.env(name, path);
        }
        let output = program.run_any(&mut |_, _| true).await?;
        let is_removed = output.tail.iter().any(|line| names_segment(line, segment));
        let is_sent = output.tail.iter().any(|line| line.contains(".partial"));
        match output.code {
            0 | 1 if is_removed || is_sent => Ok(is_removed),
            _ => Err(output.failure("pg_receivewal")),
        }
    }
}

/// Returns true if the line is the server's error about `segment`. The error may be in any language
/// and may name a later timeline. The errors of pg_receivewal itself name the partial file.
fn names_segment(line: &str, segment: &str) -> bool {
    segment.get(8..).is_some_and(|number| line.contains(number)) && !line.contains(".partial")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::with_programs;

    #[test]
    fn request_runs_without_temporary_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut shell = std::process::Command::new("/bin/sh");
        shell.args(["-c", REQUEST_SCRIPT, "request", "1", "true", ""]).arg(dir.path());
        assert!(shell.env("TMPDIR", dir.path().join("missing")).status().expect("sh").success());
        assert_eq!(dir.path().read_dir().expect("the directory is readable").count(), 0);
    }

    #[tokio::test]
    async fn segment_is_removed_only_if_server_reports_it() {
        let segment = "000000010000000000000003";
        for (message, is_removed) in [
            (
                "ERROR:  requested WAL segment 000000020000000000000003 has already been removed",
                Some(true),
            ),
            ("write-ahead log file \"000000010000000000000003.partial\" has 1 byte", Some(false)),
            ("FATAL:  password authentication failed", None),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let script = format!("echo '{message}' >&2; exit 1");
            let server = with_programs(dir.path(), &[("pg_receivewal", script.as_str())]);
            assert_eq!(server.has_removed(&Remote::default(), segment).await.ok(), is_removed);
        }
    }
}
