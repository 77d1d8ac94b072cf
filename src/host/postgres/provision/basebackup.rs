//! Populates the data directory with a base backup or a replica method, and verifies the result.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::progress::{CopyEvent, CopyProgress, OnCopyEvent, ThroughputMeter};
use super::tablespaces::{StagedTablespace, waldir_of};
use crate::os::procfs::blocking;
use crate::postgres::datadir::bulk_sync::BulkSync;
use crate::postgres::datadir::inspect::{COPIED, Presence};
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::datadir::size;
use crate::postgres::process::backends::real_path;
use crate::postgres::process::command::{Output, Program, Stream, expand_option, option_name};
use crate::postgres::{DataDir, Postmaster, Server, TOOL_TIMEOUT};
use crate::progress::RunningStep;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::config::value::tool_options::BASEBACKUP_FORBIDDEN;
use surus_pure::postgres::format::basebackup_progress;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::session_options::tool_options;
use surus_pure::postgres::restore::manual_backup::BACKUP_LABEL;
use surus_pure::postgres::version::Feature;
use surus_pure::problem::{Problem, problem};

/// Time for which the verification of a copy is retried if the copy cannot be inspected.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between those retries.
const VERIFY_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Part of pg_basebackup's error message for a target directory that already contains files. The
/// tool runs in the C locale.
const DIRECTORY_IN_USE: &str = "exists but is not empty";

/// The server to copy from.
#[derive(Clone, Debug, Default)]
pub struct Remote {
    /// libpq keyword/value connection string without a password.
    pub conninfo: String,
    /// Password file lines, or empty if no password is needed.
    pub passfile: String,
    /// Locations of the server's tablespaces, or empty if they are unknown.
    pub tablespaces: Vec<PathBuf>,
}

/// An invocation of a replica creation method.
#[derive(Clone, Debug)]
pub struct Call<'a> {
    /// Name of the method, which is written to the unfinished-operation marker.
    pub name: &'a str,
    /// Command line without the arguments. It is split with shell quoting rules.
    pub command: &'a str,
    /// Additional arguments, which are not split.
    pub arguments: Vec<String>,
    /// Whether the method may reuse existing data. Otherwise the directory must be empty.
    pub keep_data: bool,
}

impl Server {
    /// Runs pg_basebackup into the empty data directory. Unknown options are rejected before
    /// anything is changed. The copy is treated as unfinished until a server runs on it.
    pub async fn basebackup(
        &self,
        from: &Remote,
        options: &[String],
        on_event: OnCopyEvent<'_>,
    ) -> Result<(), Problem> {
        let options = self.basebackup_options(options).await?;
        self.write_passfile(&from.passfile).await?;
        let target = self.begin_populate("basebackup").await?;
        let mut options =
            self.with_usable_waldir(self.with_previous_waldir(options).await?).await?;
        let staged = self.prepare_tablespaces(from, &options, &target.path).await?;
        let sync = match from.tablespaces.is_empty() {
            true => BulkSync::begin(self, &target.path, &mut options).await?,
            false => None,
        };
        let mut program = self
            .tool("pg_basebackup")
            // A timeout that suits a standby would end the copy when its disk stalls.
            .env("PGOPTIONS", format!("{} -c wal_sender_timeout=5min", tool_options()))
            .arg(format!("--pgdata={}", target.path.display()))
            .args(["--wal-method=stream", "--no-password", "--progress"])
            .arg(format!("--label={BACKUP_LABEL}"))
            .arg(format!("--dbname={}", from.conninfo))
            .args(staged.iter().map(StagedTablespace::mapping))
            .args(options);
        if let Some((name, path)) = self.passfile_env(&from.passfile) {
            program = program.env(name, path);
        }
        let (mut meter, mut found_directory_in_use) = (ThroughputMeter::default(), false);
        let copied = program
            .run_with(&mut |stream, line| match basebackup_progress::parse(line) {
                Some(reported) if stream == Stream::Stderr => {
                    let read = meter.read(reported.bytes_done, reported.bytes_total);
                    on_event(CopyEvent::Bytes(CopyProgress {
                        is_received: reported.is_received(),
                        ..read
                    }));
                    false
                }
                _ => {
                    found_directory_in_use |=
                        stream == Stream::Stderr && line.contains(DIRECTORY_IN_USE);
                    on_event(CopyEvent::Said(line.to_owned()));
                    true
                }
            })
            .await;
        let server = self.clone();
        if let Err(problem) = copied {
            if found_directory_in_use {
                // Something else has written to the directory since the check.
                blocking(move || server.data().forget_tablespaces()).await??;
            }
            return Err(problem);
        }
        if let Some(sync) = sync {
            Box::pin(sync.finish(self)).await?;
        }
        let path = target.path.clone();
        let place = move || {
            server.data().place_tablespaces(&staged, &path)?;
            // The tablespaces are now reachable through symlinks, and a stale record would get them
            // removed later.
            server.data().forget_tablespaces()
        };
        self.held.changing(place).await??;
        self.finish_copy(target).await
    }

    /// Records the external directories of a copy into `target`, and returns the tablespaces that
    /// need a staging directory.
    async fn prepare_tablespaces(
        &self,
        from: &Remote,
        options: &[String],
        target: &Path,
    ) -> Result<Vec<StagedTablespace>, Problem> {
        let (server, major) = (self.clone(), self.major().await?);
        let (locations, options) = (from.tablespaces.clone(), options.to_vec());
        let target = target.to_owned();
        let prepare = move || {
            server.data().record_tablespaces(&locations, &options, major)?;
            server.data().stage_tablespaces((&locations, &options), &target, major)
        };
        self.held.changing(prepare).await?
    }

    /// Checks that pg_basebackup supports the options, and that their `waldir` is unused.
    pub async fn check_basebackup(&self, options: &[String]) -> Result<(), Problem> {
        self.basebackup_options(options).await?;
        let Some(waldir) = waldir_of(options) else { return Ok(()) };
        let server = self.clone();
        blocking(move || server.data().waldir_is_free(&waldir)).await?
    }

    async fn basebackup_options(&self, options: &[String]) -> Result<Vec<String>, Problem> {
        let known = self.options_of("pg_basebackup").await?;
        let unpacks = self.version().await?.has(Feature::SERVER_COMPRESSION);
        let mut wanted = Vec::new();
        for option in options {
            let option = &expand_option(option, &known);
            let name = option_name(option);
            if BASEBACKUP_FORBIDDEN.contains(&name) {
                tracing::warn!(
                    "postgresql.basebackup: ignoring `--{name}`, because Surus sets this option"
                );
            } else if name == "compress" && !(unpacks && option.contains("=server")) {
                tracing::warn!(
                    "postgresql.basebackup: ignoring `{option}`, because a data directory can \
                     only be transferred with server-side compression (`compress: server-gzip`), \
                     which requires PostgreSQL 15 or later"
                );
            } else if known.contains(name) {
                wanted.push(option.clone());
            } else {
                return Err(problem!(
                    "postgresql.basebackup: pg_basebackup has no option `--{name}`; remove it"
                ));
            }
        }
        let set = |name: &str| wanted.iter().any(|option| option_name(option) == name);
        if !set("checkpoint") {
            wanted.push("--checkpoint=fast".into());
        }
        Ok(wanted)
    }

    /// Returns the long options listed in a tool's `--help` output.
    pub async fn options_of(&self, tool: &str) -> Result<BTreeSet<String>, Problem> {
        let output = self.tool(tool).arg("--help").timeout(TOOL_TIMEOUT).run().await?;
        Ok(long_options(&output.stdout))
    }

    /// Runs a replica method without options, outside a replica build. Only tests call this.
    #[cfg(any(test, feature = "testing"))]
    pub async fn run_method_alone(
        &self,
        call: &Call<'_>,
        from: &Remote,
        on_event: OnCopyEvent<'_>,
    ) -> Result<Output, Problem> {
        let step = RunningStep::begin(surus_pure::cluster::progress::Step::BaseBackup);
        self.run_method(&step, call, from, &[], on_event).await
    }

    /// Runs a configured replica method, and counts its work as progress of `step`. `options` are
    /// those of pg_basebackup, whose `waldir` also receives the WAL of a method. Check the result
    /// with [`Server::verify_copy`].
    pub(crate) async fn run_method(
        &self,
        step: &RunningStep,
        call: &Call<'_>,
        from: &Remote,
        options: &[String],
        on_event: OnCopyEvent<'_>,
    ) -> Result<Output, Problem> {
        self.write_passfile(&from.passfile).await?;
        // An invalid command line must fail before the data directory is marked.
        self.script(call.command)?;
        if !call.keep_data && !self.is_empty_now().await? {
            return Err(problem!("{} is not empty", self.data_dir.display()));
        }
        if call.keep_data {
            let server = self.clone();
            blocking(move || server.data().check_no_moved_aside_inside()).await??;
        }
        self.save_local_files().await;
        let absent = self.data_dir_is_left_absent(call.keep_data).await?;
        let wal_location = self.wal_location().await?;
        let target = self.begin_restore(call.name).await?;
        let waldir = self.reserve_waldir(wal_location, options).await?;
        if call.keep_data {
            // A killed server may have left its lock file, which tools would mistake for a running
            // server.
            let server = self.clone();
            blocking(move || server.postmaster().remove_stale_pid_file()).await??;
        }
        let result = self.run_program(step, call, from, on_event).await;
        if result.is_err() {
            self.make_absent_data_dir().await;
            self.release_linked_waldir().await;
        }
        let output = result?;
        self.adopt_created_dir(absent).await?;
        if let Some(waldir) = waldir {
            self.fill_waldir(waldir).await?;
        }
        self.finish_restore(target, COPIED.to_owned()).await?;
        Ok(output)
    }

    /// Runs the method's program, and moves its files into place if they were staged.
    async fn run_program(
        &self,
        step: &RunningStep,
        call: &Call<'_>,
        from: &Remote,
        on_event: OnCopyEvent<'_>,
    ) -> Result<Output, Problem> {
        let staging = self.stage_for(call.command).await?;
        let program = staging.program(self, call.command, &call.arguments)?.measured_by(step);
        let mut program =
            self.filling_data_dir(program).reported_as(CommandKind::ReplicaMethod, call.name);
        if let Some((name, path)) = self.passfile_env(&from.passfile) {
            program = program.env(name, path);
        }
        let result = program
            .run_with(&mut |_, line| {
                on_event(CopyEvent::Said(line.to_owned()));
                true
            })
            .await;
        // After a failure, a method with `keep_data` continues with the files that it has written.
        let server = self.clone();
        let moved = self.held.changing(move || server.unstage_data_dir()).await;
        let output = result?;
        moved??;
        Ok(output)
    }

    /// Counts the growth of the data directory as activity of a method. A tool such as Barman
    /// writes the files from another host.
    pub(super) fn filling_data_dir(&self, method: Program) -> Program {
        let server = self.clone();
        method.with_indirect_work(move || Some(size::bytes_in(server.files(), &server.data_dir)))
    }

    /// Returns true if the data directory is missing and the method is expected to create it.
    /// Otherwise prepares the directory for PostgreSQL. That is the case if the directory exists,
    /// the PostgreSQL OS user cannot create it, or the method reuses existing data (`keep_data`).
    async fn data_dir_is_left_absent(&self, keep_data: bool) -> Result<bool, Problem> {
        let absent = !keep_data && !self.files().exists(&self.data_dir)?;
        let parent = self.data_dir.parent().unwrap_or(Path::new("/"));
        if absent && self.may_write(parent).await {
            return Ok(true);
        }
        let server = self.clone();
        blocking(move || {
            server.postmaster().refuse_running()?;
            make_data_dir(&server.data_dir, server.run_as.as_ref())
        })
        .await??;
        Ok(false)
    }

    /// Gives the directory that the method created the owner and mode that PostgreSQL requires.
    /// Fails if the method created a symlink instead.
    async fn adopt_created_dir(&self, absent: bool) -> Result<(), Problem> {
        if absent && self.data_dir.is_symlink() {
            return Err(problem!(
                "{} became a symbolic link during replica creation; create the link beforehand so \
                 that Surus knows which directory to guard",
                self.data_dir.display()
            ));
        }
        let server = self.clone();
        blocking(move || match server.files().exists(&server.data_dir)? {
            true => make_data_dir(&server.data_dir, server.run_as.as_ref()),
            false => Ok(()), // the result is verified later
        })
        .await?
    }

    async fn is_empty_now(&self) -> Result<bool, Problem> {
        let server = self.clone();
        let check = move || {
            server.data().refuse_missing_disk()?;
            server.files().is_empty(&server.data_dir)
        };
        blocking(check).await?
    }

    /// Checks that the directory contains a cluster with the version of the binaries and, if given,
    /// this system identifier. Returns the cluster's system identifier.
    ///
    /// If the copy cannot be inspected, the check is retried for a while, because a failure
    /// discards a copy that may have taken hours.
    pub async fn verify_copy(&self, system_identifier: Option<&str>) -> Result<String, Problem> {
        let started = Instant::now();
        loop {
            match self.try_verify_copy(system_identifier).await {
                Err(problem) if started.elapsed() < VERIFY_TIMEOUT => {
                    tracing::warn!(%problem, "could not verify the copy; retrying");
                    tokio::time::sleep(VERIFY_RETRY_INTERVAL).await;
                }
                verdict => return verdict?,
            }
        }
    }

    /// Runs one attempt of [`Server::verify_copy`]. The inner result is the verdict.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be inspected now, which implies nothing about its
    /// validity.
    async fn try_verify_copy(
        &self,
        system_identifier: Option<&str>,
    ) -> Result<Result<String, Problem>, Problem> {
        let major = self.major().await?;
        let server = self.clone();
        let read = move || server.files().read(&server.data_dir.join("PG_VERSION"));
        let version = blocking(read).await??.unwrap_or_default();
        if version.trim() != major.to_string() {
            return Ok(Err(problem!(
                "the copy's PG_VERSION is `{}`, but the binaries are version {major}; correct the \
                 source, or install the copy's version and select it with postgresql.bin_dir",
                version.trim()
            )));
        }
        let control = match self.read_control().await? {
            Ok(control) => control,
            Err(problem) => return Ok(Err(problem)),
        };
        if let Err(problem) = self.recoverable(&control).await? {
            return Ok(Err(problem));
        }
        Ok(match system_identifier {
            Some(wanted) if wanted != control.system_identifier => Err(problem!(
                "the copy has system identifier {}, but this cluster has {wanted}; correct the \
                 source",
                control.system_identifier
            )),
            _ => Ok(control.system_identifier),
        })
    }

    /// Rejects a fresh copy of a running server that has no backup_label, because it would start
    /// but be corrupt.
    ///
    /// # Errors
    /// Returns an error if the copy cannot be inspected.
    async fn recoverable(&self, control: &Control) -> Result<Result<(), Problem>, Problem> {
        let server = self.clone();
        let (fresh, label) = blocking(move || {
            let label = server.files().exists(&server.data_dir.join("backup_label"))?;
            Ok::<_, Problem>((server.data().unfinished()?.as_deref() == Some(COPIED), label))
        })
        .await??;
        if !fresh || label || control.clean() {
            return Ok(Ok(()));
        }
        Ok(Err(problem!(
            "the copy has no backup_label and its source was `{}` when it was copied, so it would \
             be corrupt; make the method take a base backup (pg_backup_start), or copy a stopped \
             server",
            control.state
        )))
    }
}

impl DataDir<'_> {
    /// Fails if `waldir` contains anything other than the WAL of the data directory being replaced,
    /// of a manually emptied data directory, or of an interrupted base backup.
    fn waldir_is_free(&self, waldir: &Path) -> Result<(), Problem> {
        let waldir = self.usable_waldir(waldir)?;
        match self.first_foreign(self.waldir_entries(&real_path(&waldir)?)?)? {
            None => Ok(()),
            Some(path) => Err(problem!(
                "postgresql.basebackup: waldir {} is not empty (it contains {}); empty it or \
                 specify another directory",
                waldir.display(),
                path.file_name().unwrap_or_default().to_string_lossy()
            )),
        }
    }
}

impl Postmaster<'_> {
    fn remove_stale_pid_file(&self) -> Result<(), Problem> {
        match self.presence()? {
            Presence { postmaster: None, others } if others.is_empty() => {
                self.files().remove(&self.data_dir.join("postmaster.pid"))
            }
            _ => Err(problem!("PostgreSQL is running on {}", self.data_dir.display())),
        }
    }
}

pub(crate) fn long_options(help: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '-';
    help.split_whitespace()
        .filter_map(|word| word.strip_prefix("--"))
        .map(|word| word.chars().take_while(|c| is_name(*c)).collect())
        .collect()
}

#[cfg(test)]
mod tests;
