//! Looks for another cluster's WAL in the archive, by the rules in
//! [`surus_pure::node::standby::foreign_wal`].
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::standby::check::Check;
use crate::node::task::Scope;
use crate::node::{NodeContext, config_files};
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::doctor::wal::foreign_wal;
use surus_pure::node::standby::foreign_wal::{ForeignSegment, segment_to_check};
use surus_pure::postgres::restore::missing_wal::may_sample;
use surus_pure::problem::Problem;

/// Timeout for one run of restore_command.
const TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL_MS: Millis = 30_000;
/// The interval at which a reload is examined for a changed restore_command.
const RELOAD_INTERVAL_MS: Millis = 1_000;

/// Checks a server in service after each change of its start time, timeline or restore_command, and
/// periodically.
#[derive(Default)]
pub(crate) struct SegmentCheck {
    /// The start time, timeline and restore_command at the last check of the archive.
    checked: Option<(String, u32, Option<String>)>,
    due_at: Millis,
    /// The server's `conf_load_time` at the last run, and the time of that run.
    loaded: (String, Millis),
    /// The last segment that was found with this cluster's identifier. It is not fetched again.
    own_segment: Option<String>,
}

impl Check for SegmentCheck {
    const SCOPE: Scope = Scope::Role;

    fn is_due(&self, context: &NodeContext) -> bool {
        let (seen, now) = (context.seen.borrow(), clock::now());
        let sql = seen.server.sql.as_ref().filter(|_| seen.phase().serves());
        sql.is_some_and(|sql| {
            let is_new = self.checked.as_ref().is_none_or(|(_, on, _)| *on != sql.timeline)
                || self.loaded.0 != sql.conf_load_time;
            now >= self.due_at || is_new && now >= self.loaded.1 + RELOAD_INTERVAL_MS
        })
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some(sql) = context.seen.borrow().server.sql.clone() else { return Ok(()) };
        let (server, now) = (context.server()?, clock::now());
        self.loaded = (sql.conf_load_time.clone(), now);
        let command = config_files::restore_command(context, &server).await?;
        let current = (sql.postmaster_start_time.clone(), sql.timeline, command.clone());
        match self.checked.replace(current.clone()) {
            Some(last) if last == current && now < self.due_at => return Ok(()),
            // The generated file has a guarded copy of a command in an included file.
            Some((_, _, last)) if last != command => {
                self.own_segment = None;
                config_files::request_rewrite(context);
            }
            _ => {}
        }
        self.due_at = now + CHECK_INTERVAL_MS;
        let found = match command.filter(|command| may_sample(command)) {
            Some(command) => self.find(context, &server, &sql, &command).await,
            None => Ok(None),
        };
        if let Some(found) = found.or_unknown("check the archive for WAL of another cluster") {
            record(context, &sql, found);
        }
        Ok(())
    }
}

impl SegmentCheck {
    async fn find(
        &mut self,
        context: &NodeContext,
        server: &Server,
        sql: &SqlFacts,
        command: &str,
    ) -> Result<Option<ForeignSegment>, Problem> {
        let bytes = server.segment_bytes().await?.ok_or("pg_wal contains no WAL segment")?;
        let name = segment_to_check(&context.view().cluster, sql, bytes);
        let Some(name) = name.filter(|name| self.own_segment.as_ref() != Some(name)) else {
            return Ok(None);
        };
        let Some(system_identifier) = server.archived_identifier(command, &name, TIMEOUT).await?
        else {
            return Ok(None);
        };
        if system_identifier == sql.system_identifier {
            self.own_segment = Some(name);
            return Ok(None);
        }
        let has_next_timeline =
            server.fetch_history(command, sql.timeline + 1, TIMEOUT).await?.is_some();
        let found_by = sql.postmaster_start_time.clone();
        Ok(Some(ForeignSegment { name, system_identifier, has_next_timeline, found_by }))
    }
}

/// Updates the finding, and suspends or resumes restore_command.
fn record(context: &NodeContext, sql: &SqlFacts, found: Option<ForeignSegment>) {
    let suspends =
        |it: &Option<ForeignSegment>| it.as_ref().is_some_and(|it| it.suspends_archive(sql));
    let known = std::mem::replace(
        &mut context.seen.borrow_mut().server.failures.foreign_segment,
        found.clone(),
    );
    if let (None, Some(segment)) = (&known, &found) {
        let finding = foreign_wal(&segment.name, &segment.system_identifier);
        tracing::error!("{}; {}", finding.sentence, finding.remedy);
    }
    match (suspends(&known), suspends(&found)) {
        (false, true) => tracing::warn!("suspending restore_command"),
        (true, false) => tracing::info!("enabling restore_command again"),
        _ => return,
    }
    config_files::request_rewrite(context);
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use surus_pure::postgres::guc::restore_guard::guarded;
    use surus_pure::postgres::wal::expand_archive_command;

    /// An identifier above 2^63 occurs after 2038.
    #[test]
    fn guard_rejects_only_segments_of_other_clusters() {
        const OWN: u64 = u64::MAX - 7;
        let dir = tempfile::tempdir().expect("a directory");
        let restore = |command: &str, name: &str, identifier: u64| {
            let header = [0, 0, 0, identifier, 0].map(u64::to_ne_bytes).concat();
            fs::write(dir.path().join("archived"), header).expect("written");
            fs::remove_file(dir.path().join("fetched")).ok();
            let text = expand_archive_command(&guarded(command, &OWN.to_string()), "fetched", name);
            let mut shell = Command::new("/bin/sh");
            let output = shell.args(["-c", &text]).current_dir(dir.path()).output().expect("sh");
            (output.status.code(), dir.path().join("fetched").exists())
        };
        let segment = "000000010000000000000003";
        for command in ["cp archived %p # x", "exec cp 'archived' %p", "cp archived %p; exit 0"] {
            assert_eq!(restore(command, segment, OWN), (Some(0), true), "{command}");
            assert_eq!(restore(command, segment, 7), (Some(1), false), "{command}");
            assert_eq!(restore(command, "00000002.history", 7), (Some(0), true), "{command}");
        }
        assert_eq!(restore("exit 127", segment, OWN), (Some(127), false));
    }
}
