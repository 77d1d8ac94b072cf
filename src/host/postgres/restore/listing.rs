//! Runs the commands that list the backups and the archive.
use std::io::{BufReader, PipeReader};
use std::time::Duration;

use surus_pure::cluster::backups::pgbackrest::{self, Directory, Repository};
use surus_pure::cluster::backups::source::Source;
use surus_pure::cluster::backups::{Archive, Listing, custom};
use surus_pure::problem::{Problem, ResultExt, problem};

use crate::log::redact::redact;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::process::command::Program;

/// The time limit of each command.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a descendant of a command that has ended may keep the output open.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Server {
    /// Returns the backups with this system identifier.
    ///
    /// # Errors
    /// Returns an error if the backups could not be listed. An archive that could not be listed is
    /// only the listing's `problem`.
    pub(crate) async fn list_backups(
        &self,
        source: &Source,
        system_identifier: &str,
    ) -> Result<Listing, Problem> {
        let identifier = system_identifier.to_owned();
        let listed = match source {
            Source::Custom(words) => {
                self.parsed(words, move |it| custom::parse(it, &identifier)).await
            }
            Source::Pgbackrest(repository) => self.list_repository(repository, identifier).await,
        };
        let mut listing = listed.map_err(without_secrets)?;
        listing.problem = listing.problem.take().map(without_secrets);
        Ok(listing)
    }

    async fn list_repository(
        &self,
        repository: &Repository,
        identifier: String,
    ) -> Result<Listing, Problem> {
        let (mut listing, directories) = self
            .parsed(&repository.info(), move |it| pgbackrest::parse_info(it, &identifier))
            .await?;
        if let Some(empty) = listing.archive.take() {
            match self.list_archive(repository, &directories, empty).await {
                Ok(archive) => listing.archive = Some(archive),
                Err(problem) => listing.problem = Some(problem),
            }
        }
        Ok(listing)
    }

    async fn list_archive(
        &self,
        repository: &Repository,
        directories: &[Directory],
        mut archive: Archive,
    ) -> Result<Archive, Problem> {
        for directory in directories {
            let words = repository.repo_ls(directory);
            let listed = self.parsed(&words, move |it| pgbackrest::parse_files(it, archive)).await;
            archive = listed.context("could not check the archive for gaps")?;
        }
        Ok(archive)
    }

    /// Runs a command, and parses its output on another thread as it arrives. The output is one line
    /// that grows with the archive.
    async fn parsed<T: Send + 'static>(
        &self,
        words: &[String],
        parse: impl FnOnce(&mut BufReader<PipeReader>) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let (name, args) = words.split_first().ok_or("the command is empty")?;
        let (reader, writer) = std::io::pipe().context("could not create a pipe")?;
        let program = Program::new(name, &self.state_dir, self.run_as.as_ref()).args(args);
        let parsing = blocking(move || {
            let mut output = BufReader::new(reader);
            let parsed = parse(&mut output);
            // A closed pipe would end the command, and hide its own error.
            std::io::copy(&mut output, &mut std::io::sink())
                .context("could not read the output")?;
            parsed
        });
        let parsing = tokio::time::timeout(TIMEOUT + CLOSE_TIMEOUT, parsing);
        let (ran, parsed) =
            tokio::join!(program.output_to(writer.into()).timeout(TIMEOUT).run(), parsing);
        ran?;
        parsed.map_err(|_| problem!("a background process of {name} keeps its output open"))??
    }
}

/// A parser's error can quote the output, which has bypassed the filter of [`Program`].
fn without_secrets(problem: Problem) -> Problem {
    let line = problem.to_string().replace(char::is_control, " ");
    redact(&line)
        .unwrap_or_else(|| "the command's error message may contain a secret".into())
        .into()
}
