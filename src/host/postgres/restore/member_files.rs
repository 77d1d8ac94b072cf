//! Saves a member's configuration files and the location of its WAL before a restore replaces its
//! data directory, and applies them to the restored backup.
//!
//! Neither is in the WAL, so the backup has another member's version from an earlier time. They are
//! saved in the state directory, because `--overwrite` leaves no previous data to read them from.
use std::fs;
use std::path::{Path, PathBuf};

use surus_pure::postgres::guc::inherited::RESTORE_COMMAND;
use surus_pure::postgres::guc::recovery::{without, without_recovery};
use surus_pure::problem::{Problem, ResultExt};

use crate::os::fs::create_dirs;
use crate::postgres::datadir::external_dirs::wal_in;
use crate::postgres::datadir::remove::{STAGING, make_data_dir, remove, remove_durably};
use crate::postgres::provision::wal_placement::foreign_wal_error;
use crate::postgres::{Server, local_files};
use crate::state_files::MEMBER_FILES;

/// The file that is saved last. Its lines are the ID of the restore and the WAL directory, if any.
const INDEX: &str = ".surus-index";
const AUTO_CONF: &str = "postgresql.auto.conf";

impl Server {
    /// Saves the files, unless the restore `id` has done so. `waldir` is the configured WAL
    /// directory, which applies if there is no data. This call blocks.
    pub(crate) fn save_member_files(&self, id: u64, waldir: Option<&Path>) -> Result<(), Problem> {
        let (files, saved) = (self.files(), self.state_dir.join(MEMBER_FILES));
        let index = files.read(&saved.join(INDEX))?.unwrap_or_default();
        if index.lines().next() == Some(id.to_string().as_str()) {
            return Ok(());
        }
        self.remove_member_files()?;
        make_data_dir(&saved, self.run_as.as_ref())?;
        let has_data = !files.is_empty(&self.data_dir)? && self.data().unfinished()?.is_none();
        if has_data {
            let names = local_files::configuration(self, &self.data_dir)?;
            local_files::copy(files, (&self.data_dir, &saved), &names)?;
        }
        let wal = match self.linked_waldir()? {
            None if !has_data => {
                let configured = waldir.map(|dir| self.data().usable_waldir(dir)).transpose()?;
                self.data().recorded_waldir()?.or(configured)
            }
            linked => linked,
        };
        let wal = wal.map(|dir| format!("{}\n", dir.display())).unwrap_or_default();
        files.write_state_file(&saved.join(INDEX), &format!("{id}\n{wal}"))
    }

    /// Deletes what a restore keeps outside the data directory. A failure is only logged, because
    /// it must not keep the member out of service. This call blocks.
    pub(crate) fn forget_member_files(&self) {
        let staging = self.member_waldir().ok().flatten().map(|wal| wal.join(STAGING));
        let removed = staging.map_or(Ok(()), |dir| remove_durably(self.files(), &[dir]));
        if let Err(problem) = removed.and(self.remove_member_files()) {
            tracing::warn!(%problem, "could not delete the temporary files of the restore");
        }
    }

    fn remove_member_files(&self) -> Result<(), Problem> {
        let (files, saved) = (self.files(), self.state_dir.join(MEMBER_FILES));
        files.remove_durably(&saved.join(INDEX))?;
        // The PostgreSQL OS user can only empty the directory if root owns the state directory.
        remove_durably(files, std::slice::from_ref(&saved))
            .or_else(|problem| files.at(&saved, || fs::remove_dir(&saved)).map_err(|_| problem))
    }

    /// Returns the member's separate WAL directory, if it has one. This call blocks.
    pub(super) fn member_waldir(&self) -> Result<Option<PathBuf>, Problem> {
        let index = self.files().read(&self.state_dir.join(MEMBER_FILES).join(INDEX))?;
        Ok(index.unwrap_or_default().lines().nth(1).map(PathBuf::from))
    }

    /// Replaces the backup's configuration files with the member's. This call blocks.
    pub(super) fn apply_member_configuration(&self) -> Result<(), Problem> {
        let (files, saved) = (self.files(), self.state_dir.join(MEMBER_FILES));
        // Without this file, the member had no usable data directory, and the backup's files apply.
        let Some(own) = files.read(&saved.join(AUTO_CONF))? else { return Ok(()) };
        let auto_conf = self.data_dir.join(AUTO_CONF);
        let restored = files.read(&auto_conf)?.unwrap_or_default();
        let names = local_files::entries(files, &saved)?;
        local_files::copy(files, (&saved, &self.data_dir), &names)?;
        // An optional include that the member has deleted must not return.
        for name in local_files::configuration(self, &self.data_dir)?.difference(&names) {
            let path = self.data_dir.join(name);
            if path.extension().is_some_and(|it| it == "conf") {
                remove(files, &path)?;
            }
        }
        // The method's restore_command applies if the configuration has none.
        let command = without(&restored, |name| !name.eq_ignore_ascii_case(RESTORE_COMMAND));
        let command = command.replace(&format!("/{STAGING}"), "");
        let text = format!("{}\n{command}", without_recovery(&own).trim_end());
        if command.is_empty() { Ok(()) } else { files.write(&auto_conf, &text) }
    }

    /// Makes the member's WAL directory `wal` ready for the method. This call blocks.
    pub(super) fn prepare_waldir(&self, wal: &Path) -> Result<(), Problem> {
        let files = self.files();
        let made = files.as_postgres_user(|| create_dirs(wal, 0o777));
        made.context(format_args!("could not create the WAL directory {}", wal.display()))?;
        remove(files, &wal.join(STAGING))?;
        self.data().remove_tool_dirs(wal)?;
        let present = wal_in(files, wal)?;
        // A method that reuses the data directory may replace the link, and would orphan this WAL.
        if self.linked_waldir()?.as_deref() == Some(wal) {
            return present.iter().try_for_each(|path| remove(files, path));
        }
        present.first().map_or(Ok(()), |path| Err(foreign_wal_error(path)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, files: &[(&str, &str)]) {
        for (name, text) in files {
            let path = dir.join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
            fs::write(path, text).expect("written");
        }
    }

    #[test]
    fn configuration_comes_from_member_and_other_files_from_backup() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let data = &server.data_dir;
        let base = ("postgresql.base.conf", "include_dir 'd'\ninclude_if_exists 'gone.conf'\n");
        let auto_conf = (AUTO_CONF, "work_mem = '8MB'\n");
        write(data, &[base, auto_conf, ("d/new.conf", ""), ("pg_hba.conf", "own"), ("key", "own")]);
        server.save_member_files(7, None).expect("saved");
        fs::remove_dir_all(data).expect("removed");
        let auto_conf = (AUTO_CONF, "work_mem = '1MB'\nrestore_command = 'get'\n");
        write(data, &[auto_conf, ("d/old.conf", ""), ("gone.conf", ""), ("key", "backup")]);
        server.save_member_files(7, None).expect("the first call counts");
        server.apply_member_configuration().expect("applied");
        let read = |name: &str| fs::read_to_string(data.join(name)).ok();
        assert_eq!(read(AUTO_CONF).as_deref(), Some("work_mem = '8MB'\nrestore_command = 'get'\n"));
        assert_eq!(["pg_hba.conf", "key"].map(read), [Some("own".into()), Some("backup".into())]);
        let exists = ["d/new.conf", "d/old.conf", "gone.conf"].map(|name| read(name).is_some());
        assert_eq!(exists, [true, false, false]);
    }

    #[test]
    fn files_saved_by_0_6_0_are_applied() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, sample) =
            (Server::example(dir.path()), crate::testing::golden("0.6.0/markers"));
        let read = |path: PathBuf| fs::read_to_string(path).expect("the file exists");
        for entry in fs::read_dir(sample.join(MEMBER_FILES)).expect("the samples").flatten() {
            let name = format!("{MEMBER_FILES}/{}", entry.file_name().display());
            write(&server.state_dir, &[(&name, &read(entry.path()))]);
        }
        write(&server.data_dir, &[("pg_hba.conf", "backup")]);
        server.apply_member_configuration().expect("applied");
        let own = read(sample.join(MEMBER_FILES).join("pg_hba.conf"));
        assert_eq!(read(server.data_dir.join("pg_hba.conf")), own);
        assert_eq!(server.member_waldir(), Ok(None));
    }

    /// The operator may have renamed the data directory, whose link still leads there (P4).
    #[test]
    fn wal_of_another_data_directory_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, wal) = (Server::example(dir.path()), dir.path().join("wal"));
        write(&wal, &[("000000010000000000000001", "")]);
        let refused = server.prepare_waldir(&wal).expect_err("the directory is in use");
        assert!(refused.says("belongs to another data directory"), "{refused}");
        assert!(wal.join("000000010000000000000001").exists());
    }
}
