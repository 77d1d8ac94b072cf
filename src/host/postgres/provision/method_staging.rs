//! Gives a custom method empty directories, and moves its result into place.
//!
//! A mount point contains `lost+found` or the member's previous data. Restore tools refuse such a
//! directory, or delete what they do not know. The method is then sent to a subdirectory.
use std::path::{Path, PathBuf};

use surus_pure::config::command_words;
use surus_pure::problem::Problem;
use surus_pure::quoting::shell_word;

use crate::postgres::Server;
use crate::postgres::datadir::remove::{STAGING, make_data_dir};
use crate::postgres::datadir::staging::move_up;
use crate::postgres::process::command::Program;

/// The directories in whose place a method gets a subdirectory.
#[derive(Default)]
pub(crate) struct Staging {
    dirs: Vec<PathBuf>,
    /// pgBackRest takes no --datadir, and its environment overrides its configuration file.
    environment: Vec<(&'static str, String)>,
}

impl Staging {
    pub(crate) fn add_waldir(&mut self, wal: PathBuf) {
        let map = format!("pg_wal={}", wal.join(STAGING).display());
        self.environment.push(("PGBACKREST_LINK_MAP", map));
        self.dirs.push(wal);
    }

    /// Returns the method's program, which writes to the subdirectories.
    pub(crate) fn program(
        &self,
        server: &Server,
        command: &str,
        arguments: &[String],
    ) -> Result<Program, Problem> {
        let mut program = server.script(&redirected(command, &self.dirs))?;
        for (name, value) in &self.environment {
            program = program.env(name, value);
        }
        Ok(program.args(arguments.iter().map(|word| redirected_word(word, &self.dirs))))
    }
}

impl Server {
    /// Returns true if `dir` has entries that only Surus ignores. This call blocks.
    pub(crate) fn has_hidden_entries(&self, dir: &Path) -> Result<bool, Problem> {
        Ok(self.data().entry_count(dir)? > self.files().entries(dir)?.len())
    }

    /// Like [`Server::stage_data_dir`], for a bootstrap or replica method. Such a method is promised
    /// the data directory itself, so only pgBackRest, which refuses that directory, is redirected.
    pub(super) async fn stage_for(&self, command: &str) -> Result<Staging, Problem> {
        if !command.contains("pgbackrest") {
            return Ok(Staging::default());
        }
        let server = self.clone();
        self.held.changing(move || server.stage_data_dir()).await?
    }

    /// Creates the subdirectory if the data directory has only hidden entries. This call blocks.
    pub(crate) fn stage_data_dir(&self) -> Result<Staging, Problem> {
        if !self.files().is_empty(&self.data_dir)? || !self.has_hidden_entries(&self.data_dir)? {
            return Ok(Staging::default());
        }
        let target = self.data_dir.join(STAGING);
        make_data_dir(&target, self.run_as.as_ref())?;
        let path = target.display().to_string();
        Ok(Staging {
            dirs: vec![self.data_dir.clone(), self.data().real_dir()?],
            environment: vec![("PGDATA", path.clone()), ("PGBACKREST_PG1_PATH", path)],
        })
    }

    /// Moves the files of the subdirectory, if it exists, into the data directory. This call blocks.
    pub(crate) fn unstage_data_dir(&self) -> Result<(), Problem> {
        let (files, staging) = (self.files(), self.data_dir.join(STAGING));
        if !files.exists(&staging)? {
            return Ok(());
        }
        // pgBackRest repeats the path in the restore_command that it writes.
        let (auto_conf, suffix) = (staging.join("postgresql.auto.conf"), format!("/{STAGING}"));
        if let Some(text) = files.read(&auto_conf)?.filter(|text| text.contains(&suffix)) {
            files.write(&auto_conf, &text.replace(&suffix, ""))?;
        }
        move_up(files, &staging, &self.data_dir)
    }
}

/// Returns `command` with [`redirected_word`] applied to each word.
fn redirected(command: &str, dirs: &[PathBuf]) -> String {
    if dirs.is_empty() {
        return command.to_owned();
    }
    let Some(words) = command_words(command) else { return command.to_owned() };
    let words = words.iter().map(|word| shell_word(&redirected_word(word, dirs)));
    words.collect::<Vec<_>>().join(" ")
}

/// Appends the subdirectory if `word`, or the value of the option in it, is one of `dirs`.
fn redirected_word(word: &str, dirs: &[PathBuf]) -> String {
    let is_dir = |value: &str| dirs.iter().any(|dir| dir == Path::new(value));
    match is_dir(word) || word.match_indices('=').any(|(at, _)| is_dir(&word[at + 1..])) {
        true => format!("{}/{STAGING}", word.trim_end_matches('/')),
        false => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_paths_are_redirected() {
        let command = "get '/my data/' --pg1-path='/my data' '/my data2' --link-map=pg_wal=/wal ''";
        let words = command_words(&redirected(command, &["/my data".into(), "/wal".into()]));
        let wanted = [
            "get",
            "/my data/.surus-copy",
            "--pg1-path=/my data/.surus-copy",
            "/my data2",
            "--link-map=pg_wal=/wal/.surus-copy",
            "",
        ];
        assert_eq!(words.expect("the quotes are balanced"), wanted);
    }
}
