//! Runs pg_rewind, so that a diverged data directory can follow another server.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::basebackup::Remote;
use super::rewind_marker::is_rewind_of;
use crate::os::procfs::{parent, pids, start_ticks};
use crate::postgres::conf::files::Signal;
use crate::postgres::datadir::staging::syncfs_reports_errors;
use crate::postgres::process::command::{Program, expand_option, option_name};
use crate::postgres::recovery::restore_command::Run;
use crate::postgres::{DataDir, Postmaster, Server, TOOL_TIMEOUT};
use crate::progress::{INTERVAL, RunningStep, TRANSFER_STANDSTILL};
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::config::value::tool_options::REWIND_FORBIDDEN;
use surus_pure::keepalive::USER_TIMEOUT;
use surus_pure::postgres::format::rewind_progress;
use surus_pure::postgres::guc::session_options::{NO_IDLE_TIMEOUT, tool_options};
use surus_pure::postgres::guc::settings::quoted;
use surus_pure::postgres::version::Feature;
use surus_pure::postgres::wal::local::has_interrupted_crash_recovery;
use surus_pure::postgres::wal::without_restartpoint;
use surus_pure::problem::{Problem, problem};

/// Part of the line that pg_rewind prints just before it changes the first file.
const FIRST_CHANGE: &str = "need to copy";

impl Server {
    /// Rewinds from `from` for a test, without retries.
    #[cfg(any(test, feature = "testing"))]
    pub async fn rewind_once(
        &self,
        from: &Remote,
        options: &[String],
        restore_max: Duration,
    ) -> Result<(), Problem> {
        let program = self.rewind_program(from, options).await?;
        self.rewind(program, restore_max, |_| false, |_| async { false }).await
    }

    /// Returns the pg_rewind command for [`Server::rewind`].
    ///
    /// # Errors
    /// Returns an error if pg_rewind cannot currently be run, or not with these options. This
    /// implies nothing about the data.
    pub async fn rewind_program(
        &self,
        from: &Remote,
        options: &[String],
    ) -> Result<Program, Problem> {
        self.check_rewind_options(options).await?;
        self.save_local_files().await;
        let archive_options = self.archive_options().await?;
        self.write_passfile(&from.passfile).await?;
        // pg_rewind would sync each file separately, which takes seconds on a busy disk.
        let uses_syncfs = syncfs_reports_errors();
        let mut program = self
            .tool("pg_rewind")
            // restore_command may have relative paths.
            .current_dir(&self.data_dir)
            .arg(format!("--target-pgdata={}", self.data_dir.display()))
            .arg(format!("--source-server={}", from.conninfo))
            .arg("--progress")
            .args(uses_syncfs.then_some("--no-sync"))
            .args(options.iter().cloned().chain(archive_options));
        if let Some((name, path)) = self.passfile_env(&from.passfile) {
            program = program.env(name, path);
        }
        // The source may have a short timeout for the connections of ordinary clients.
        let timeout_ms = TRANSFER_STANDSTILL.as_millis();
        let mut settings = format!("{} -c tcp_user_timeout={timeout_ms}", tool_options());
        if self.version().await?.has(Feature::IDLE_SESSION_TIMEOUT) {
            settings = format!("{settings} {NO_IDLE_TIMEOUT}");
        }
        Ok(program.env("PGOPTIONS", settings))
    }

    /// Rewinds the stopped data directory to where its history diverges from the source's.
    ///
    /// While pg_rewind runs, the directory is marked as unfinished (`rewind`). A failure before the
    /// first change removes the marker, unless the server was a crashed standby. A later failure
    /// leaves the marker, because the data is then inconsistent. On success, the marker is removed
    /// once all data is on disk. The rewind fails if pg_rewind waits for restore_command for longer
    /// than `restore_max`, or if its transfer stands still.
    ///
    /// `is_lost` returns true if Surus must stop waiting for the source. Its argument is true if
    /// the data has already changed.
    /// A crashed standby stays marked after any failure, so it is retried here, for as long as
    /// `may_retry` permits. That function also waits for the delay.
    pub(crate) async fn rewind<F: Future<Output = bool>>(
        &self,
        program: Program,
        restore_max: Duration,
        is_lost: impl Fn(bool) -> bool,
        may_retry: impl Fn(Problem) -> F,
    ) -> Result<(), Problem> {
        let (control, uses_syncfs) = (self.control().await?, syncfs_reports_errors());
        // After an interrupted crash recovery, pg_rewind would ignore the WAL after the checkpoint.
        let mut crashed = !control.clean() || has_interrupted_crash_recovery(&control);
        // Crash recovery appends WAL that no other member has, so the server cannot follow any
        // leader until it is rewound.
        let was_standby = !control.clean() && !control.out_of_recovery();
        let server = self.clone();
        self.held.changing(move || server.data().prepare_rewind(crashed, was_standby)).await??;
        let (step, has_modified) = (RunningStep::begin(Step::Rewind), AtomicBool::new(false));
        let mut result = loop {
            let attempt = async {
                if crashed {
                    self.recover_single_user(&step).await?;
                    crashed = false;
                }
                let server = self.clone();
                self.held.changing(move || server.data().mark_rewind()).await??;
                self.run_rewind(program.clone(), (&step, &has_modified), restore_max, &is_lost)
                    .await
            };
            let Err(problem) = attempt.await else { break Ok(()) };
            let is_due = was_standby && !has_modified.load(Ordering::Relaxed);
            if !is_due || !may_retry(problem.clone()).await {
                break Err(problem);
            }
        };
        let (has_modified, server) = (has_modified.load(Ordering::Relaxed), self.clone());
        // Only a rewind whose outcome is unknown needs the fingerprint.
        self.held.changing(move || server.data().forget_fingerprint().ok()).await?;
        if result.is_ok()
            && has_modified
            && let Err(problem) = self.remove_abandoned_segments().await
        {
            tracing::warn!(%problem, "could not remove the WAL of the abandoned timeline");
        }
        if result.is_ok()
            && let Err(problem) = self.mark_copied_wal().await
        {
            tracing::warn!(%problem, "could not exclude the source's WAL from archiving");
        }
        if uses_syncfs && result.is_ok() {
            result = self.flush().await;
        }
        if result.is_ok() || !has_modified && !was_standby {
            let server = self.clone();
            self.held.changing(move || server.data().mark_finished()).await??;
        }
        result
    }

    /// Runs pg_rewind once, and sets `has_modified` when it begins to change the data.
    async fn run_rewind(
        &self,
        program: Program,
        (step, has_modified): (&RunningStep, &AtomicBool),
        restore_max: Duration,
        is_lost: &impl Fn(bool) -> bool,
    ) -> Result<(), Problem> {
        let is_copying = AtomicBool::new(false);
        let mut on_line = |_, line: &str| {
            has_modified.fetch_or(line.contains(FIRST_CHANGE), Ordering::Relaxed);
            let copied = rewind_progress::parse(line).map(|it| (it.bytes_done, it.bytes_total));
            is_copying.store(copied.is_some_and(|(done, total)| done < total), Ordering::Relaxed);
            copied.inspect(|(done, total)| step.observe(Measure::of_share(*done, *total))).is_none()
        };
        // Listing the source's files shows no progress, so only the flow's timeout limits it.
        let standstill = || match is_copying.load(Ordering::Relaxed) {
            _ if is_lost(has_modified.load(Ordering::Relaxed)) => USER_TIMEOUT,
            true => TRANSFER_STANDSTILL,
            false => Duration::MAX,
        };
        let program = program.measured_by(step).reported_as(CommandKind::Tool, "pg_rewind");
        // As restore_command, WAL-G otherwise prefetches into pg_wal while pg_rewind changes it.
        let program = program.env("WALG_DOWNLOAD_CONCURRENCY", "1");
        tokio::select! {
            result = program.run_with(&mut on_line) => result.map(|_| ()),
            problem = step.until_stalled(INTERVAL, standstill) => Err(problem),
            _ = self.wait_for_hang(restore_max, |it| it.postmaster().child_of_rewind()) => Err(problem!(
                "pg_rewind needs WAL from the archive, but restore_command did not finish within \
                 {restore_max:?}"
            )),
        }
    }

    async fn check_rewind_options(&self, options: &[String]) -> Result<(), Problem> {
        let known = self.options_of("pg_rewind").await?;
        for option in options {
            let option = expand_option(option, &known);
            let name = option_name(&option);
            if REWIND_FORBIDDEN.contains(&name) || !known.contains(name) {
                return Err(problem!(
                    "postgresql.rewind: option `--{name}` cannot be given to pg_rewind"
                ));
            }
        }
        Ok(())
    }

    /// Returns the options that make pg_rewind fetch missing WAL with restore_command, if it is
    /// set. Before PostgreSQL 15, pg_rewind only reads the configuration in the data directory.
    async fn archive_options(&self) -> Result<Vec<String>, Problem> {
        let named = self.version().await?.has(Feature::REWIND_CONFIG_FILE);
        if !named && self.conf().conf_argument().is_some() {
            return Ok(Vec::new());
        }
        let Some(command) = self.restore_command_in_files().await? else { return Ok(Vec::new()) };
        let (file, usable) = (self.conf().conf_file(), without_restartpoint(&command));
        if usable != command {
            // pg_rewind rejects `%r`. The next start writes this file again.
            let text = self.files().read(&file)?.unwrap_or_default();
            let text = format!("{text}\nrestore_command = {}\n", quoted(&usable));
            self.files().write_through_symlink(&file, &text)?;
        }
        let own_file = named.then(|| format!("--config-file={}", file.display()));
        Ok(std::iter::once(String::from("--restore-target-wal")).chain(own_file).collect())
    }

    /// Returns the restore_command that the configuration files set.
    pub(crate) async fn restore_command_in_files(&self) -> Result<Option<String>, Problem> {
        let file = self.conf().conf_file().display().to_string();
        let data_dir = self.data_dir.display().to_string();
        let args = ["-D", &data_dir, "-C", "restore_command", "-c", &format!("config_file={file}")];
        let output = self.tool("postgres").args(args).timeout(TOOL_TIMEOUT).run().await?.stdout;
        Ok(Some(output.trim().to_owned()).filter(|command| !command.is_empty()))
    }
}

impl Postmaster<'_> {
    /// Returns the restore_command process that pg_rewind is waiting for, if any.
    fn child_of_rewind(&self) -> Result<Option<Run>, Problem> {
        for pid in pids()? {
            let Some(parent) = parent(pid)? else { continue };
            if is_rewind_of(self.data_dir, parent)? {
                return Ok(start_ticks(pid)?.map(|started| (pid, started)));
            }
        }
        Ok(None)
    }
}

impl DataDir<'_> {
    fn prepare_rewind(&self, crashed: bool, was_standby: bool) -> Result<(), Problem> {
        if let Some(pid) = self.postmaster().presence()?.postmaster {
            return Err(problem!(
                "PostgreSQL is running as process {pid}; stop it before rewinding"
            ));
        }
        self.postmaster().refuse_single_user()?;
        if let Some(work) = self.unfinished()? {
            return Err(problem!(
                "cannot rewind after an unfinished {work}; reinitialize this member"
            ));
        }
        if self.files().exists(&self.data_dir.join("backup_label"))? {
            return Err("cannot rewind: the data directory contains a backup_label, so it is an \
                 unrecovered backup that needs its primary's WAL instead of crash recovery; \
                 reinitialize this member"
                .into());
        }
        self.check_no_moved_aside_inside()?;
        self.ensure_exclusive_blocking()?;
        self.postmaster().kill_orphans()?;
        self.postmaster().remove_stale_lock()?;
        self.forget_fingerprint()?;
        if was_standby {
            self.mark_unfinished("rewind")?;
        }
        if crashed {
            self.restrict_permissions("");
            // Crash recovery runs first, and PostgreSQL refuses it while a signal file exists.
            self.write_signal(Signal::None)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::postgres::testing::{Process, control_data, with_programs};

    #[tokio::test]
    async fn reserved_and_unknown_rewind_options_are_rejected() {
        let dir = tempfile::tempdir().expect("a directory");
        let help = "echo ' --no-sync --target-pgdata=DIRECTORY'";
        let server = with_programs(dir.path(), &[("pg_rewind", help)]);
        let is_refused = async |option: &str| {
            let (from, options) = (Remote::default(), [option.to_owned()]);
            let result = server.rewind_once(&from, &options, Duration::ZERO).await;
            result.expect_err("there is no cluster").says("cannot be given")
        };
        assert!(is_refused("--target-pgdata=/x").await && is_refused("--no-snyc").await);
        assert!(!is_refused("--no-sync").await);
    }

    /// Like a normal start, the crash recovery before a rewind rejects a directory whose
    /// permissions a mount has widened.
    #[test]
    fn permissions_are_fixed_before_crash_recovery() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let open = Permissions::from_mode(0o770);
        std::fs::set_permissions(&server.data_dir, open).expect("chmod");
        server.data().prepare_rewind(true, false).expect("the directory can be rewound");
        let meta = std::fs::metadata(&server.data_dir).expect("there");
        assert_eq!(meta.permissions().mode() & 0o777, 0o750);
    }

    /// Crash recovery appends WAL that no other member has, even if the daemon dies meanwhile.
    #[test]
    fn crashed_standby_is_marked_before_recovery() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().prepare_rewind(true, true).expect("the directory can be rewound");
        assert_eq!(server.data().unfinished(), Ok(Some("rewind".into())));
    }

    /// Crash recovery would turn a partial backup into a primary, and pg_rewind would remove
    /// moved-aside data.
    #[test]
    fn rewind_is_refused_if_it_would_damage_data() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let prepared = || server.data().prepare_rewind(true, false);
        for (left, reason) in [
            ("data/backup_label", "contains a backup_label"),
            ("data.surus-incomplete", "an unfinished copy"),
            ("data/.surus-aside/pgsql_tmp.data.failed", "was moved aside"),
            ("data/second/global/pg_control", "is another cluster or a mount point"),
        ] {
            let path = dir.path().join(left);
            std::fs::create_dir_all(path.parent().expect("the path has a parent")).expect("mkdir");
            std::fs::write(&path, "copy\n").expect("written");
            let refused = prepared().expect_err(left);
            assert!(refused.says(reason), "{refused}");
            std::fs::remove_file(&path).expect("the file exists");
        }
        let running = Process::start(&server, "postgres", "");
        assert!(prepared().is_err_and(|reason| reason.says("stop it before rewinding")));
        drop(running);
        let mut orphan = Process::start(&server, "postgres: demo: checkpointer", "");
        assert_eq!(prepared(), Ok(()));
        assert!(!orphan.is_running(), "the orphan would write concurrently with pg_rewind");
    }

    /// WAL that is missing locally may be in the archive.
    #[tokio::test]
    async fn pg_rewind_uses_archive_if_it_can_read_the_config() {
        let options_for = async |major: u32, is_elsewhere: bool, command: &str| {
            let dir = tempfile::tempdir().expect("a directory");
            let script = format!(
                "test $1 = --version && echo 'postgres (PostgreSQL) {major}.1' || echo '{command}'"
            );
            let server = with_programs(dir.path(), &[("postgres", script.as_str())]);
            let config_dir = is_elsewhere.then(|| dir.path().join("etc"));
            let options = Server { config_dir, ..server }
                .archive_options()
                .await
                .expect("postgres reports the setting");
            let name = |option: &String| option_name(option).to_owned();
            options.iter().map(name).collect::<Vec<_>>()
        };
        let (wal, file) = ("restore-target-wal", "config-file");
        assert_eq!(options_for(15, true, "cp").await, [wal, file]);
        assert_eq!(options_for(15, false, "cp").await, [wal, file]);
        assert_eq!(options_for(14, false, "cp").await, [wal]);
        assert!(
            options_for(14, true, "cp").await.is_empty()
                && options_for(15, true, "").await.is_empty()
        );
    }

    /// Otherwise the source would terminate the idle session on every attempt while pg_rewind reads
    /// a long local history.
    #[tokio::test]
    async fn pg_rewind_disables_idle_session_timeout() {
        let disables_timeout = async |major: u32| {
            let dir = tempfile::tempdir().expect("a directory");
            let control = control_data("shut down");
            let version_script =
                format!("test $1 != --version || echo 'postgres (PostgreSQL) {major}.1'");
            let programs = [
                ("postgres", version_script.as_str()),
                ("pg_controldata", control.as_str()),
                ("pg_rewind", "test $1 = --help && exit; echo \"$PGOPTIONS\" >&2; exit 1"),
            ];
            let server = with_programs(dir.path(), &programs);
            let result = server.rewind_once(&Remote::default(), &[], Duration::from_secs(60)).await;
            let message = result.expect_err("pg_rewind fails");
            assert!(message.says("-c statement_timeout=0"), "{message}");
            message.says(" -c idle_session_timeout=0")
        };
        assert!(disables_timeout(14).await);
        assert!(
            !disables_timeout(13).await,
            "PostgreSQL 13 refuses a session that sets this parameter"
        );
    }

    #[tokio::test]
    async fn pg_rewind_disables_prefetching_of_wal_g() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("shut down");
        let programs = [
            ("postgres", "test $1 != --version || echo 'postgres (PostgreSQL) 15.1'"),
            ("pg_controldata", control.as_str()),
            ("pg_rewind", "test $1 = --help && exit; env | grep ^WALG_DOWNLOAD >&2; exit 1"),
        ];
        let server = with_programs(dir.path(), &programs);
        let result = server.rewind_once(&Remote::default(), &[], Duration::from_secs(60)).await;
        let message = result.expect_err("pg_rewind fails");
        assert!(message.says("WALG_DOWNLOAD_CONCURRENCY=1"), "{message}");
    }

    #[tokio::test]
    async fn pg_rewind_reports_its_share() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("shut down");
        let programs = [
            ("postgres", "test $1 != --version || echo 'postgres (PostgreSQL) 15.1'"),
            ("pg_controldata", control.as_str()),
            ("pg_rewind", "test $1 = --help && exit; echo ' 25/100 kB (25%) copied' >&2; sleep 60"),
        ];
        let (server, from) = (with_programs(dir.path(), &programs), Remote::default());
        let is_reported = async {
            let shown = || crate::progress::current().map(|it| (it.step, it.percent()));
            while shown() != Some((Step::Rewind, Some(25))) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            ended = server.rewind_once(&from, &[], Duration::from_secs(90)) => panic!("{ended:?}"),
            () = is_reported => {}
        }
    }

    /// An unnecessary marker costs a full base backup, and a missing marker lets inconsistent data
    /// start.
    #[tokio::test]
    async fn failed_rewind_stays_marked_if_data_is_inconsistent() {
        for (state, message, left) in [
            ("shut down", "no route", None),
            ("shut down", "need to copy 5 MB", Some("rewind")),
            ("in production", "no route", None),
            ("in archive recovery", "no route", Some("rewind")),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let control = control_data(state);
            let rewinds =
                format!("test $1 = --help && exit; printf '{message}\nfailed' >&2; exit 1");
            let version = "test $1 != --version || echo 'postgres (PostgreSQL) 15.1'";
            let programs = [
                ("postgres", version),
                ("pg_controldata", control.as_str()),
                ("pg_rewind", rewinds.as_str()),
            ];
            let server = with_programs(dir.path(), &programs);
            let result = server.rewind_once(&Remote::default(), &[], Duration::from_secs(60)).await;
            assert!(result.expect_err("pg_rewind fails").says(message), "{state}");
            assert_eq!(
                server.data().unfinished(),
                Ok(left.map(str::to_owned)),
                "{state}: {message}"
            );
        }
    }

    #[tokio::test]
    async fn crashed_standby_is_retried_only_before_first_change() {
        for (message, is_rewound) in [("no route", true), ("need to copy 5 MB", false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let control = control_data("in archive recovery");
            let rewinds = format!("test -e $0.ran && exit; touch $0.ran; echo {message}; exit 1");
            let programs = [
                ("postgres", "echo 'postgres (PostgreSQL) 15.1'"),
                ("pg_controldata", control.as_str()),
                ("pg_rewind", rewinds.as_str()),
            ];
            let server = with_programs(dir.path(), &programs);
            let (program, limit) = (server.tool("pg_rewind"), Duration::from_secs(60));
            let result = server.rewind(program, limit, |_| false, |_| async { true }).await;
            assert_eq!(result.is_ok(), is_rewound, "{result:?}");
            server.unmark_unchanged_rewind().await.expect("checked");
            assert_eq!(server.data().unfinished() == Ok(None), is_rewound);
        }
    }
}
