//! Reads the time of the last backup, which the backup job records as a file's modification time.
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use crate::state_files::{LAST_BACKUP, SERVER};
use surus_pure::problem::{Problem, problem};

const CHECK_INTERVAL: Duration = Duration::from_secs(20);

/// Publishes the value of the metric `surus_last_backup_time_seconds`.
#[derive(Default)]
pub(crate) struct LastBackup;

impl Task for LastBackup {
    const SCOPE: Scope = Scope::Always;
    const RUNS_AT_START: bool = true;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(CHECK_INTERVAL)
    }

    /// After an error, the previous time remains, so that the alert about an old backup still fires.
    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let path = context.config().raft.data_dir.join(SERVER).join(LAST_BACKUP);
        let read = move || match std::fs::symlink_metadata(&path) {
            Ok(metadata) => Ok(Some(metadata.mtime())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(problem!("could not read the time of {}: {error}", path.display())),
        };
        let time = blocking(read).await??;
        context.rest.handle.files().last_backup_at = time;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::UNIX_EPOCH;

    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn time_is_published_while_file_exists() {
        let node = FakeNode::new("");
        let directory = node.context.config().raft.data_dir.join(SERVER);
        fs::create_dir_all(&directory).expect("a directory");
        let file = fs::File::create(directory.join(LAST_BACKUP)).expect("a file");
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1000)).expect("the time is set");
        assert_eq!(LastBackup.run(&node.context).await, Ok(()));
        assert_eq!(node.context.rest.handle.files().last_backup_at, Some(1000));
        fs::remove_file(directory.join(LAST_BACKUP)).expect("the file exists");
        assert_eq!(LastBackup.run(&node.context).await, Ok(()));
        assert_eq!(node.context.rest.handle.files().last_backup_at, None);
    }
}
