//! Runs restore_command to check that the archive of a restored backup is usable and has no gap.
use std::time::Duration;

use crate::postgres::process::command::Program;
use crate::postgres::{Server, TOOL_TIMEOUT};
use crate::progress::RunningStep;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::postgres::restore::backup::Backup;
use surus_pure::postgres::restore::missing_wal::{
    Archived, EndOfWal, LastSegment, may_sample, segments_near,
};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::{
    expand_archive_command, file_name, timeline_history, without_restartpoint,
};
use surus_pure::problem::{Problem, problem};

/// The destination of a fetched segment. Like PostgreSQL's own, it is relative and in pg_wal.
const DESTINATION: &str = "pg_wal/SURUSXLOG";
/// Timeout for one run of restore_command in the search for a gap, and for all runs in another
/// check. A bootstrap step has time for two.
const CHECK_TIMEOUT: Duration = Duration::from_secs(240);

/// Returns the value that a setting has in a server that is started with `arguments`.
pub(super) async fn setting(
    server: &Server,
    arguments: &[String],
    name: &str,
) -> Result<String, Problem> {
    let program = server.tool("postgres").args(["-C", name, "-D"]).arg(&server.data_dir);
    let program = program.args(server.conf().conf_argument()).args(arguments);
    let output = program.timeout(TOOL_TIMEOUT).run().await?;
    Ok(output.stdout.trim_end_matches('\n').to_owned())
}

/// The WAL archive that restore_command reads.
pub(super) struct Archive<'a> {
    server: &'a Server,
    pub command: String,
}

impl<'a> Archive<'a> {
    /// Returns the archive of a server that is started with `arguments`, if it can be sampled.
    pub async fn of(server: &'a Server, arguments: &[String]) -> Result<Option<Self>, Problem> {
        let command = setting(server, arguments, "restore_command").await?;
        Ok(may_sample(&command).then_some(Archive { server, command }))
    }

    /// Fetches and discards a file. Returns the contents of a history file, and an empty string for
    /// a segment. The inner error describes the failure of the command.
    async fn fetch(&self, name: &str) -> Result<Result<String, Problem>, Problem> {
        let server = self.server;
        let command = without_restartpoint(&self.command);
        let path = server.data_dir.join(DESTINATION);
        server.files().remove(&path)?;
        // The command may contain secrets, so it is not an argument.
        let output = Program::new("/bin/sh", &server.state_dir, server.run_as.as_ref())
            .args(["-c", "cd \"$0\" && eval \"$SURUS_RESTORE_COMMAND\""])
            .arg(&server.data_dir)
            .env("SURUS_RESTORE_COMMAND", expand_archive_command(&command, DESTINATION, name))
            .reported_as(CommandKind::Other, "restore_command")
            .run_any(&mut |_, _| true)
            .await?;
        let is_fetched = output.code == 0 && server.files().exists(&path)?;
        let text = if name.ends_with(".history") { server.files().read(&path)? } else { None };
        server.files().remove(&path)?;
        let text = is_fetched.then(|| text.unwrap_or_default());
        Ok(text.ok_or_else(|| output.failure("restore_command")))
    }

    /// Returns the timeline that `recovery_target_timeline` selects, and the LSN from which
    /// recovery reads it.
    async fn final_timeline(&self, backup: &Backup, target: &str) -> Result<(u32, Lsn), Problem> {
        let candidates = match target.parse() {
            Ok(number) => number..=number,
            Err(_) if target == "latest" => backup.timeline + 1..=u32::MAX,
            Err(_) => return Ok((backup.timeline, backup.redo)),
        };
        let mut selected = (backup.timeline, backup.redo);
        for timeline in candidates {
            // Like PostgreSQL, continue in pg_wal, which has the placeholders of skipped IDs.
            let text = match self.fetch(&format!("{timeline:08X}.history")).await? {
                Ok(text) => Some(text),
                Err(_) => self.server.wal().history_text(timeline)?,
            };
            let Some(text) = text else { break };
            if let Some(switch) = timeline_history::parse(&text)?.last() {
                selected = (timeline, switch.at.max(backup.redo));
            }
        }
        Ok(selected)
    }

    /// Returns the last segment of the timeline that `target_timeline` selects, if one is found.
    pub async fn last_segment(
        &self,
        backup: &Backup,
        target_timeline: &str,
    ) -> Result<Option<Archived>, Problem> {
        within_timeout(async {
            let (timeline, start) = self.final_timeline(backup, target_timeline).await?;
            let size = backup.wal_segment_bytes.max(1);
            let begin = |number: u64| Lsn(number.saturating_mul(size));
            let mut search = LastSegment::starting_at(start.0 / size);
            while let Some(number) = search.candidate() {
                let fetched = self.fetch(&file_name(timeline, begin(number), size)).await?;
                search.record(number, fetched.is_ok());
            }
            Ok(search.result().map(|number| Archived { timeline, begin: begin(number) }))
        })
        .await
    }

    /// Returns the failure of restore_command if it returns no WAL from the time of the backup.
    pub async fn failure(&self, backup: &Backup) -> Result<Option<Problem>, Problem> {
        let check = async {
            let mut first = None;
            for segment in segments_near(backup) {
                let Err(why) = self.fetch(&segment).await? else { return Ok(None) };
                first.get_or_insert(problem!(
                    "the archive returns neither the backup's WAL segment {segment} nor its \
                     neighbors; {why}"
                ));
            }
            Ok(first)
        };
        within_timeout(check).await
    }

    /// Returns the reason why `end` is not the end of this archive, if there is one.
    pub async fn wal_after(&self, end: &EndOfWal<'_>) -> Result<Option<Problem>, Problem> {
        let (step, samples) = (RunningStep::begin(Step::Restore), end.samples());
        let (total, mut found) = (samples.len() as u64, Vec::new());
        for segment in samples {
            step.observe(Measure::of_share(found.len() as u64, total));
            let request = async { Ok(Some(self.fetch(&segment).await?.is_ok())) };
            let Some(is_found) = within_timeout(request).await? else { break };
            found.push((segment, is_found));
        }
        Ok(end.check(&found).err())
    }
}

/// Skips a check that takes too long. A restore_command may wait for a missing file on purpose, and
/// a slow archive must not prevent every restore.
async fn within_timeout<T>(
    check: impl Future<Output = Result<Option<T>, Problem>>,
) -> Result<Option<T>, Problem> {
    tokio::time::timeout(CHECK_TIMEOUT, check).await.unwrap_or_else(|_| {
        let seconds = CHECK_TIMEOUT.as_secs();
        tracing::warn!(
            "could not check that the WAL archive is complete, because restore_command took more \
             than {seconds} s"
        );
        Ok(None)
    })
}
