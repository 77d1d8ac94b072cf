//! Reads the time of the last backup, which the backup job records as a file's modification time.
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;

use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::state_files::{LAST_BACKUP, SERVER};
use surus_pure::problem::{Problem, problem};

/// Publishes and returns the value of the metric `surus_last_backup_time_seconds`. After an error,
/// the previous time remains, so that the alert about an old backup still fires.
pub(super) async fn publish(context: &NodeContext) -> Result<Option<i64>, Problem> {
    let path = context.config().raft.data_dir.join(SERVER).join(LAST_BACKUP);
    let read = move || match std::fs::symlink_metadata(&path) {
        Ok(metadata) => Ok(Some(metadata.mtime())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(problem!("{}: {error}", path.display())),
    };
    let time = blocking(read).await??;
    context.rest.handle.files().last_backup_at = time;
    Ok(time)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::node::testing::FakeNode;

    #[actix::test]
    async fn time_is_published_while_file_exists() {
        let node = FakeNode::new("");
        let directory = node.context.config().raft.data_dir.join(SERVER);
        fs::create_dir_all(&directory).expect("a directory");
        let file = fs::File::create(directory.join(LAST_BACKUP)).expect("a file");
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1000)).expect("the time is set");
        assert_eq!(publish(&node.context).await, Ok(Some(1000)));
        assert_eq!(node.context.rest.handle.files().last_backup_at, Some(1000));
        fs::remove_file(directory.join(LAST_BACKUP)).expect("the file exists");
        assert_eq!(publish(&node.context).await, Ok(None));
        assert_eq!(node.context.rest.handle.files().last_backup_at, None);
    }
}
