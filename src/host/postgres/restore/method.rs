//! Gives the method of a restore empty directories, and moves its result into place.
//!
//! A mount point contains `lost+found` or the member's previous data. Restore tools refuse such a
//! directory, or delete what they do not know. The method is then sent to a subdirectory.
use std::path::{Path, PathBuf};

use surus_pure::config::{CustomMethod, command_words, quote_word};
use surus_pure::problem::Problem;

use crate::postgres::Server;
use crate::postgres::datadir::remove::{STAGING, make_data_dir};
use crate::postgres::datadir::staging::move_up;
use crate::postgres::process::command::{Output, Program};
use crate::postgres::provision::initdb::bootstrap_arguments;

impl Server {
    /// Like [`Server::custom_bootstrap`], but the result has the member's configuration files and
    /// WAL directory before it is marked as restored.
    pub(crate) async fn restore_backup(
        &self,
        method: &CustomMethod,
        scope: &str,
    ) -> Result<Output, Problem> {
        let program = async {
            let (server, method, scope) = (self.clone(), method.clone(), scope.to_owned());
            self.held.changing(move || server.prepare_method(&method, &scope)).await?
        };
        let completion = async {
            let server = self.clone();
            self.held.changing(move || server.complete_method()).await?
        };
        self.run_bootstrap_method(method, program, completion).await
    }

    /// Returns true if `dir` has entries that only Surus ignores. This call blocks.
    pub(crate) fn has_hidden_entries(&self, dir: &Path) -> Result<bool, Problem> {
        Ok(self.data().entry_count(dir)? > self.files().entries(dir)?.len())
    }

    fn prepare_method(&self, method: &CustomMethod, scope: &str) -> Result<Program, Problem> {
        let (mut staged, mut target, mut environment) = (Vec::new(), self.data_dir.clone(), vec![]);
        if self.files().is_empty(&self.data_dir)? && self.has_hidden_entries(&self.data_dir)? {
            target.push(STAGING);
            make_data_dir(&target, self.run_as.as_ref())?;
            staged.extend([self.data_dir.clone(), self.data().real_dir()?]);
            // pgBackRest takes no --datadir, and its environment overrides its configuration file.
            let path = target.display().to_string();
            environment.extend([("PGDATA", path.clone()), ("PGBACKREST_PG1_PATH", path)]);
        }
        if let Some(wal) = self.member_waldir()? {
            self.prepare_waldir(&wal)?;
            if self.has_hidden_entries(&wal)? {
                let map = format!("pg_wal={}", wal.join(STAGING).display());
                environment.push(("PGBACKREST_LINK_MAP", map));
                staged.push(wal);
            }
        }
        let program = self.script(&redirected(&method.command, &staged))?;
        let program = environment.into_iter().fold(program, |it, (name, path)| it.env(name, path));
        Ok(program.args(bootstrap_arguments(method, scope, &target)))
    }

    fn complete_method(&self) -> Result<(), Problem> {
        let (files, staging) = (self.files(), self.data_dir.join(STAGING));
        if files.exists(&staging)? {
            move_up(files, &staging, &self.data_dir)?;
        }
        // The next step reports a method that has created no cluster.
        if !files.exists(&self.data_dir.join("PG_VERSION"))? {
            return Ok(());
        }
        self.member_waldir()?.map_or(Ok(()), |wal| self.place_wal(&wal))?;
        self.apply_member_configuration()
    }
}

/// Returns `command` with the staging directory in place of each of `dirs` that is an argument, or
/// the value of an option.
fn redirected(command: &str, dirs: &[PathBuf]) -> String {
    let Some(words) = command_words(command) else { return command.to_owned() };
    let redirect = |word: &String| {
        let value = word.rsplit('=').next().unwrap_or_default();
        match dirs.iter().any(|dir| dir == Path::new(value)) {
            true => quote_word(&format!("{}/{STAGING}", word.trim_end_matches('/'))),
            false => quote_word(word),
        }
    };
    words.iter().map(redirect).collect::<Vec<_>>().join(" ")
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
