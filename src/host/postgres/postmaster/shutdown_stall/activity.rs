//! Finds out which part of a fast shutdown has advanced between two inspections.
use crate::os::activity::transferred_bytes;
use crate::os::procfs::read;
use crate::postgres::Server;
use crate::postgres::process::checkpointer::{self, is_checkpointer};
use surus_pure::cluster::stop::CheckpointerSample;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::format::postmaster_pid::Status;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// The state of a server's processes at one moment of its shutdown.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity {
    /// Whether the postmaster has not acted on the request, so that the server works as usual.
    pub(super) is_ignored: bool,
    pub(super) processes: usize,
    checkpointer: Option<CheckpointerSample>,
    is_checkpointing: bool,
    /// The titles of all walsenders. A physical walsender's title contains its sent LSN.
    pub(super) walsenders: Vec<String>,
    /// The WAL that the walsenders have read, which also changes if their titles do not.
    walsender_bytes: Option<u64>,
    /// The WAL positions that the replicas report.
    pub(super) received: Vec<Lsn>,
    /// The number of files that wait for the archiver, once the shutdown checkpoint is written.
    pub(super) unarchived: Option<usize>,
}

impl Activity {
    /// This call blocks.
    pub(super) fn of(server: &Server, control: &Control) -> Result<Activity, Problem> {
        let status = server.postmaster().pid_file().ok().flatten().and_then(|file| file.status);
        let pids = server.postmaster().presence()?.others;
        let mut activity = Activity {
            is_ignored: status.is_some_and(|status| status != Status::Stopping),
            processes: pids.len(),
            is_checkpointing: control.state == "shutting down",
            unarchived: control.clean().then(|| unarchived(server)).flatten(),
            ..Activity::default()
        };
        let mut walsenders = Vec::new();
        for pid in pids {
            let title = read(pid, "cmdline")?.unwrap_or_default();
            let title = String::from_utf8_lossy(&title);
            if is_checkpointer(&title) {
                activity.checkpointer = checkpointer::sample(pid);
                // The control file of a standby does not show its restartpoint.
                activity.is_checkpointing |= title.contains(" performing shutdown ");
            } else if title.contains("walsender ") {
                activity.walsenders.push(title.trim_matches('\0').into());
                walsenders.push(pid);
            }
        }
        activity.walsender_bytes = transferred_bytes(walsenders);
        Ok(activity)
    }

    pub(super) fn has_checkpointed_since(&self, before: &Activity) -> bool {
        let samples = self.checkpointer.zip(before.checkpointer);
        samples.is_some_and(|(now, before)| now.has_worked_since(&before, self.is_checkpointing))
    }

    pub(super) fn has_streamed_since(&self, before: &Activity) -> bool {
        (&self.walsenders, self.walsender_bytes) != (&before.walsenders, before.walsender_bytes)
            || !self.walsenders.is_empty() && self.received != before.received
    }

    /// The I/O of archive_command proves nothing, because a command may retry forever.
    pub(super) fn has_archived_since(&self, before: &Activity) -> bool {
        self.unarchived.zip(before.unarchived).is_some_and(|(now, before)| now < before)
    }
}

fn unarchived(server: &Server) -> Option<usize> {
    let files = server.files().entries(&server.data_dir.join("pg_wal/archive_status")).ok()?;
    Some(files.iter().filter(|file| file.extension().is_some_and(|it| it == "ready")).count())
}
