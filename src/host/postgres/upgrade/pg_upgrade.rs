//! Runs pg_upgrade, and explains its failures.
use std::path::Path;

use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::shell_word;

use super::isolated::{idle_options, patient_tool};
use super::{NewCluster, PORT};
use crate::log::redact::redact;
use crate::postgres::process::command::Program;

/// The most lines of each of pg_upgrade's reports that an error quotes.
const REPORT_LINES_MAX: usize = 6;
/// The marks of the lines that explain a failure in a log file.
const ERROR_MARKS: [&str; 5] = ["ERROR:", "FATAL:", "PANIC:", "error:", "could not"];
/// The beginnings of the lines of pg_upgrade's output that only refer to a log file.
const REFERENCES: [&str; 3] =
    ["Consult the last few lines", "the probable cause of the failure", "Failure, exiting"];

impl NewCluster {
    /// Runs `pg_upgrade --check` against the running old server. Returns false if that is not
    /// possible, because the server has no Unix socket.
    pub(super) async fn check_with_pg_upgrade(&self) -> Result<bool, Problem> {
        let lock_file = self.old.postmaster().pid_file()?.ok_or("PostgreSQL is not running")?;
        if lock_file.socket_dir.is_none() {
            return Ok(false);
        }
        let port = self.old.connection.port;
        let new_port = if port == PORT { PORT + 1 } else { PORT };
        let ports = [format!("--old-port={port}"), format!("--new-port={new_port}")];
        let program = self.with_password(self.pg_upgrade().await?);
        self.run(program.arg("--check").args(ports)).await.map(|()| true)
    }

    pub(super) async fn run_pg_upgrade(&self, jobs: Option<u32>) -> Result<(), Problem> {
        let cpus = std::thread::available_parallelism().map_or(1, |count| count.get() as u32);
        self.run(self.pg_upgrade().await?.arg(format!("--jobs={}", jobs.unwrap_or(cpus)))).await
    }

    async fn pg_upgrade(&self) -> Result<Program, Problem> {
        let (old, new) = (&self.old, &self.new);
        let program = patient_tool(new, "pg_upgrade").current_dir(&new.data_dir).arg("--link");
        let paths = [
            ("--old-bindir", &old.bin_dir),
            ("--new-bindir", &new.bin_dir),
            ("--old-datadir", &old.data_dir),
            ("--new-datadir", &new.data_dir),
        ];
        let program = paths.iter().fold(program, |it, (option, path)| it.arg(option).arg(path));
        let program = program.arg("--socketdir").arg(&new.connection.host);
        // pg_upgrade passes these options to a shell.
        let mut options = vec![idle_options(old).await?];
        options.extend(self.old_options().await?.iter().map(|option| shell_word(option)));
        let program = program.arg("--old-options").arg(options.join(" "));
        let program = program.arg("--new-options").arg(idle_options(new).await?);
        Ok(program.arg(format!("--username={}", old.connection.user)))
    }

    pub(super) fn with_password(&self, program: Program) -> Program {
        let password = self.old.connection.password.iter();
        password.fold(program, |program, password| program.env("PGPASSWORD", &password.0))
    }

    /// Runs pg_upgrade. Its error names files in the new directory, which is then deleted, so the
    /// error quotes them instead.
    async fn run(&self, pg_upgrade: Program) -> Result<(), Problem> {
        let output = pg_upgrade.run_any(&mut |_, _| true).await?;
        if output.code == 0 {
            return Ok(());
        }
        let is_progress = |line: &&str| line.ends_with(" ok") || line.starts_with("---");
        let mut lines: Vec<&str> = output.stdout.lines().map(str::trim).collect();
        lines.drain(..lines.iter().rposition(is_progress).map_or(0, |last| last + 1));
        let words = lines.iter().flat_map(|line| line.split_whitespace());
        let details: Vec<String> =
            words.filter_map(report_name).flat_map(|name| self.report(name)).collect();
        lines.retain(|line| !line.is_empty() && !REFERENCES.iter().any(|it| line.starts_with(it)));
        let text = if lines.is_empty() { output.tail.join(" ") } else { lines.join(" ") };
        let words: Vec<&str> = text.split_whitespace().filter(|it| !it.ends_with(".txt")).collect();
        Err(problem!("pg_upgrade failed: {} {}", words.join(" "), details.join("; ")))
    }

    /// Returns the first lines of a list, or the errors in a log file.
    fn report(&self, name: &Path) -> Vec<String> {
        let text = self.new.files().read(&self.new.data_dir.join(name)).ok().flatten();
        let is_list = name.extension().is_some_and(|it| it == "txt");
        let is_error = |line: &&str| is_list || ERROR_MARKS.iter().any(|it| line.contains(it));
        let lines = text.iter().flat_map(|text| text.lines()).filter(is_error);
        lines.take(REPORT_LINES_MAX).filter_map(|line| redact(line.trim())).collect()
    }
}

/// Returns the file that a word of pg_upgrade's output names, if it is a list or a log file.
fn report_name(word: &str) -> Option<&Path> {
    let name = word.trim_matches(['"', ',']);
    (name.ends_with(".txt") || name.ends_with(".log")).then(|| Path::new(name))
}
