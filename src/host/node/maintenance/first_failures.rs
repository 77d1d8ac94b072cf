//! Saves the first failures of lasting faults before the retries displace them from the journal
//! and the logs. [`FirstFailures`] decides what is kept.
use std::io::ErrorKind;

use serde_json::Value;

use crate::node::NodeContext;
use crate::node::state::failures::moment;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::recent_logs;
use crate::state_files::FIRST_FAILURES;
use crate::storage::first_failures as file;
use surus_pure::backoff::{Backoff, LONGEST_DELAY_MS, Limits};
use surus_pure::doctor::next_start::commands::{archive_stalled, callback_failed};
use surus_pure::dump;
use surus_pure::dump::first_failures::FirstFailures;
use surus_pure::problem::{Problem, ResultExt, problem};

const WRITE_DELAYS: Limits = Limits { first_ms: 5_000, longest_ms: LONGEST_DELAY_MS };

#[derive(Default)]
pub(super) struct Keeper {
    /// The revision in the file, or `None` until the file has been read.
    saved: Option<u64>,
    backoff: Backoff,
}

impl Keeper {
    pub(super) async fn run(&mut self, context: &NodeContext) -> Result<(), Problem> {
        observe(context);
        if self.saved.is_none() {
            load(context).await?;
            self.saved = Some(0);
        }
        context.rest.handle.first_failures().release(&moment());
        add_excerpts(context).await?;
        let revision = context.rest.handle.first_failures().revision();
        if self.saved == Some(revision)
            || !self.backoff.is_due(clock::now(), context.backoff_conditions())
        {
            return Ok(());
        }
        let text = context.rest.handle.first_failures().to_text();
        let state_dir = context.config().raft.data_dir.clone();
        if let Err(error) = blocking(move || file::write(&state_dir, &text)).await? {
            self.backoff.record_failure(clock::now(), WRITE_DELAYS, 0);
            return Err(problem!(
                "could not write {FIRST_FAILURES} in raft.data_dir: {error}; dumps include the \
                 first failures until the daemon stops"
            ));
        }
        self.backoff.record_success();
        self.saved = Some(revision);
        Ok(())
    }
}

/// Reports the faults that are conditions. Flows and tasks report their own errors.
fn observe(context: &NodeContext) {
    let handle = &context.rest.handle;
    context.with_snapshot(|snapshot| handle.first_failures().observe_service(snapshot, moment()));
    let is_archive_failing = handle.files().is_archive_failing;
    let seen = context.seen.borrow();
    let failures = &seen.server.failures;
    let conditions = [
        ("archive", is_archive_failing.then(|| archive_stalled().sentence)),
        ("archive", failures.history_not_archived.as_ref().map(|it| it.sentence.clone())),
        ("disk", seen.remarks.full_disk.clone()),
        ("source", seen.remote.as_ref().and_then(|remote| remote.problems.first().cloned())),
    ];
    for (subject, error) in conditions {
        error.inspect(|error| context.report_failure(subject, error));
    }
    for (action, result) in context.callbacks.borrow().failures() {
        context.report_failure(action, &callback_failed(action, &result.at, result.code).sentence);
    }
}

/// Reads the file of an earlier daemon. A damaged file is replaced by the next write.
async fn load(context: &NodeContext) -> Result<(), Problem> {
    let state_dir = context.config().raft.data_dir.clone();
    let action = format!("could not read {FIRST_FAILURES} in raft.data_dir");
    let stored = match blocking(move || file::read(&state_dir)).await? {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            tracing::warn!("{action}: {error}; dumps no longer include its failures");
            FirstFailures::default()
        }
        stored => stored.context(action)?,
    };
    context.rest.handle.first_failures().resume(stored, clock::now());
    Ok(())
}

async fn add_excerpts(context: &NodeContext) -> Result<(), Problem> {
    let due = context.rest.handle.first_failures().due();
    if due.is_empty() {
        return Ok(());
    }
    let (config, journal) = (context.config(), context.journal.borrow().reader());
    let mut state = context
        .with_snapshot(|it| dump::assemble(it.view, it.local, it.dynamic, it.config, Value::Null));
    let handle = context.rest.handle.clone();
    blocking(move || {
        recent_logs::add(&mut state, &config, Vec::new());
        // The error and the logs are worth keeping even without the journal.
        let records = journal.records().unwrap_or_default();
        for failure in due {
            let excerpt = failure.select_excerpt(&state, &records);
            handle.first_failures().keep(&failure, excerpt);
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;

    /// Returns the failures that a dump of the node shows.
    fn dumped(node: &FakeNode) -> Value {
        let mut dump = json!({"logs": {"gaps": []}});
        let current = node.context.rest.handle.first_failures();
        recent_logs::add_first_failures(&mut dump, &node.context.config(), Some(&current));
        dump["first_failures"].take()
    }

    #[actix::test]
    async fn failure_is_dumped_while_file_is_unwritable_and_survives_restart() {
        let node = FakeNode::new("");
        let (context, state_dir) = (&node.context, node.dir.path().join("state"));
        std::fs::remove_dir_all(&state_dir).ok();
        let record = json!({"seq": 1, "to": "following", "at_wall": clock::wall()});
        context.journal.borrow_mut().append("node", 1, &record).expect("the journal is writable");
        let mut earlier = moment();
        earlier.ms -= 10_000;
        context.rest.handle.first_failures().report("disk", "the disk is full", earlier);
        context.seen.borrow_mut().remarks.full_disk = Some("the disk is full".into());
        let mut keeper = Keeper::default();
        assert_eq!(keeper.run(context).await, Ok(()));
        assert!(keeper.run(context).await.is_err(), "the directory does not exist");
        let kept = dumped(&node);
        assert_eq!(kept[0]["failure"]["text"], "the disk is full");
        assert_eq!(kept[0]["transitions"][0]["to"], "following");
        std::fs::create_dir(&state_dir).expect("a directory");
        context.seen.borrow_mut().reloads += 1;
        assert_eq!(keeper.run(context).await, Ok(()));

        *context.rest.handle.first_failures() = FirstFailures::default();
        assert_eq!(dumped(&node), kept);
        assert_eq!(Keeper::default().run(context).await, Ok(()));
        assert_eq!(context.rest.handle.first_failures().due(), []);
        assert_eq!(dumped(&node), kept);
    }
}
