//! Saves the restore_command that a replica method's tool wrote.
//!
//! The command is not left in postgresql.auto.conf, where it would permanently override the
//! generated files. It is stored in the state directory and added to the standby configuration
//! whenever that has no restore_command, for as long as the method is configured.
use std::path::PathBuf;

use crate::os::procfs::blocking;
use crate::postgres::{DataDir, Server};
use crate::state_files::{REMOTE_RESTORE_COMMAND, RESTORE_COMMAND, RESTORE_ORIGIN};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

impl Server {
    /// Returns the contents of postgresql.auto.conf, which ALTER SYSTEM and backup tools write, or
    /// an empty string if it does not exist.
    pub async fn auto_conf(&self) -> Result<String, Problem> {
        let server = self.clone();
        let read = move || server.files().read(&server.data_dir.join("postgresql.auto.conf"));
        Ok(blocking(read).await??.unwrap_or_default())
    }

    /// Returns the restore_command that the tool left in postgresql.auto.conf, if any.
    pub async fn restore_command_of_tool(&self) -> Result<Option<String>, Problem> {
        Ok(setting_in(&self.auto_conf().await?, RESTORE_COMMAND)
            .filter(|command| !command.is_empty()))
    }

    /// Saves the command for the lifetime of this copy. `None` removes an earlier copy's command.
    pub async fn save_restore_command(&self, command: Option<String>) -> Result<(), Problem> {
        if command.is_some() {
            self.save_restore_origin(String::new()).await?;
        }
        let (server, path) = (self.clone(), self.data().restore_command_path());
        blocking(move || {
            server.files().remove_durably(&server.data().remote_restore_command_path())?;
            match command {
                Some(command) => server.files().write_if_changed(&path, &command).map(|_| ()),
                None => server.files().remove_durably(&path),
            }
        })
        .await?
    }

    /// Records the method that has written the saved command.
    pub(crate) async fn save_restore_origin(&self, origin: String) -> Result<(), Problem> {
        let (server, path) = (self.clone(), self.state_dir.join(RESTORE_ORIGIN));
        blocking(move || server.files().write_state_file(&path, &origin)).await?
    }

    /// Returns that record, or `None` for a command of version 0.8.0 or earlier. This call blocks.
    pub(crate) fn restore_origin(&self) -> Result<Option<String>, Problem> {
        self.files().read(&self.state_dir.join(RESTORE_ORIGIN))
    }

    /// Saves a command that applies only in a standby cluster. After a promotion, the other site's
    /// archive can receive different WAL under the names that this cluster uses.
    pub(crate) async fn save_remote_restore_command(&self, command: String) -> Result<(), Problem> {
        let (server, path) = (self.clone(), self.data().remote_restore_command_path());
        blocking(move || server.files().write_if_changed(&path, &command).map(|_| ())).await?
    }

    /// Like [`Server::saved_restore_command`], but includes the command for the other site's archive
    /// while the cluster `follows_remote`.
    pub(crate) fn fallback_restore_command(
        &self,
        follows_remote: bool,
    ) -> Result<Option<String>, Problem> {
        match self.saved_restore_command()? {
            None if follows_remote => self.files().read(&self.data().remote_restore_command_path()),
            saved => Ok(saved),
        }
    }

    /// Returns the saved command. Blocks while reading a small file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read. Without the command, a standby may miss WAL
    /// that only the archive has.
    pub fn saved_restore_command(&self) -> Result<Option<String>, Problem> {
        self.files().read(&self.data().restore_command_path())
    }
}

impl DataDir<'_> {
    fn restore_command_path(&self) -> PathBuf {
        self.state_dir.join(RESTORE_COMMAND)
    }

    fn remote_restore_command_path(&self) -> PathBuf {
        self.state_dir.join(REMOTE_RESTORE_COMMAND)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn remote_restore_command_of_0_8_0_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let sample = crate::testing::golden("0.8.0/markers").join(REMOTE_RESTORE_COMMAND);
        std::fs::copy(sample, server.data().remote_restore_command_path()).expect("copied");
        let command = "cp /tmp/golden/archive/%f %p".to_owned();
        assert_eq!(server.fallback_restore_command(true), Ok(Some(command)));
        assert_eq!(server.fallback_restore_command(false), Ok(None));
    }

    #[tokio::test]
    async fn restore_origin_of_0_9_0_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let sample = crate::testing::golden("0.9.0/markers").join(RESTORE_ORIGIN);
        std::fs::copy(sample, server.state_dir.join(RESTORE_ORIGIN)).expect("copied");
        let origin = "from_backup\n/tmp/golden/fetch-backup".to_owned();
        assert_eq!(server.restore_origin(), Ok(Some(origin)));
    }

    #[tokio::test]
    async fn restore_command_of_tool_is_saved_until_next_copy() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!(server.restore_command_of_tool().await, Ok(None));
        let written = "restore_command = 'fetch %f'\n";
        std::fs::write(server.data_dir.join("postgresql.auto.conf"), written).expect("written");
        let found = server.restore_command_of_tool().await.expect("the file is readable");
        assert_eq!(found.as_deref(), Some("fetch %f"));
        assert_eq!(server.save_restore_command(found.clone()).await, Ok(()));
        assert_eq!(server.saved_restore_command(), Ok(found));
        assert_eq!(server.save_restore_command(None).await, Ok(()));
        assert_eq!(server.saved_restore_command(), Ok(None));
    }
}
