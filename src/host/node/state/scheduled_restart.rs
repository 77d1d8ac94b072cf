//! The scheduled restart of PostgreSQL. It is stored in a file so that it survives a daemon
//! restart.
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::os::private_file;
use crate::state_files::SCHEDULED_RESTART;
use surus_pure::problem::{Problem, ResultExt};

/// The request as the REST API received it, with its time under `schedule` and the server that it
/// applies to.
#[derive(Default)]
pub struct ScheduledRestart {
    file: PathBuf,
    value: Option<Value>,
}

impl ScheduledRestart {
    /// Loads the schedule that an earlier daemon run left in `state_dir`.
    pub fn load(state_dir: &Path) -> ScheduledRestart {
        let file = state_dir.join(SCHEDULED_RESTART);
        let value = read(&file).unwrap_or_else(|problem| {
            tracing::warn!(%problem, "could not read the scheduled restart; it is lost");
            None
        });
        ScheduledRestart { file, value }
    }

    /// Returns the schedule, or `None` if no restart is scheduled.
    pub fn get(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    /// Stores a schedule. If the file cannot be written, the schedule is lost when the daemon
    /// exits.
    pub fn set(&mut self, value: Value) {
        if let Err(error) = private_file::write_durably(&self.file, &value.to_string()) {
            tracing::error!(%error, file = %self.file.display(), "could not save the scheduled restart; it will be lost if the daemon restarts");
        }
        self.value = Some(value);
    }

    /// Removes and returns the schedule. If the file cannot be removed, the next daemon run finds
    /// that the server has restarted since and drops the schedule.
    pub fn take(&mut self) -> Option<Value> {
        let value = self.value.take()?;
        if let Err(error) = std::fs::remove_file(&self.file) {
            tracing::warn!(%error, file = %self.file.display(), "could not remove the file of a finished restart schedule");
        }
        Some(value)
    }
}

fn read(file: &Path) -> Result<Option<Value>, Problem> {
    let text = private_file::read(file).context(file.display())?;
    text.map(|text| serde_json::from_str(&text).context(file.display())).transpose()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Spec: SD-10.
    #[test]
    fn scheduled_restart_survives_daemon_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let schedule = json!({"schedule": "2030-01-01T00:00:00+00:00"});
        let mut first = ScheduledRestart::load(dir.path());
        first.set(schedule.clone());
        let mut next = ScheduledRestart::load(dir.path());
        assert_eq!(next.get(), Some(&schedule));
        assert_eq!(next.take(), Some(schedule));
        assert_eq!(ScheduledRestart::load(dir.path()).get(), None);
    }
}
