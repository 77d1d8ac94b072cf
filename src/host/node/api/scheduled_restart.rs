//! The scheduled restart of PostgreSQL, which outlives the daemon: it stands in a file.
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::os::private_file;
use surus_pure::problem::{Problem, ResultExt};

const FILE: &str = "restart.json";

/// As REST got it, its time under `schedule`, and the server that is meant.
#[derive(Default)]
pub struct ScheduledRestart {
    file: PathBuf,
    value: Option<Value>,
}

impl ScheduledRestart {
    /// The one that an earlier life left in this directory.
    pub fn load(state_dir: &Path) -> ScheduledRestart {
        let file = state_dir.join(FILE);
        let value = read(&file).unwrap_or_else(|problem| {
            tracing::warn!(%problem, "a restart that was scheduled is lost");
            None
        });
        ScheduledRestart { file, value }
    }

    /// `None`: none is scheduled.
    pub fn get(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    /// Stores one. Where its file cannot be written it is lost with this life of the daemon.
    pub fn set(&mut self, value: Value) {
        if let Err(error) = private_file::write_for_good(&self.file, &value.to_string()) {
            tracing::error!(%error, file = %self.file.display(), "a daemon that is started again \
                forgets the scheduled restart");
        }
        self.value = Some(value);
    }

    /// Removes and returns the one that is there. Where its file stays, the next life finds a server
    /// that was started since, and drops it.
    pub fn take(&mut self) -> Option<Value> {
        let value = self.value.take()?;
        if let Err(error) = std::fs::remove_file(&self.file) {
            tracing::warn!(%error, file = %self.file.display(), "a schedule that is over cannot be removed");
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
    fn the_next_life_knows_it() {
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
