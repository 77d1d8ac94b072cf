//! Rotating log files: `surus.log`, `surus.log.1` and so on. A line never spans two files.
//!
//! Other tools may rotate files in the same directory, as Debian's logrotate does in
//! /var/log/postgresql. The directory contents are therefore never cached, and a failed rotation
//! does not stop logging.
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use surus_pure::config::Log;
use surus_pure::problem::{Problem, ResultExt};

/// A rotating log file such as `surus.log`. Its permissions are `log.mode` regardless of umask.
pub struct Files {
    file: File,
    path: PathBuf,
    mode: Option<u32>,
    bytes_max: u64,
    kept: usize,
}

impl Files {
    /// Opens the log file in `dir`, creating the directory if necessary. Refuses to follow a
    /// symbolic link, because PostgreSQL's OS user may have write access to the directory.
    ///
    /// # Errors
    /// Returns an error with the path and the reason.
    pub fn open(config: &Log, dir: &Path) -> Result<Files, Problem> {
        fs::create_dir_all(dir).context(format_args!("log.dir: {}", dir.display()))?;
        Files::at(config, &dir.join("surus.log")).context("log.dir")
    }

    /// Opens the file at `path`, whose directory must exist.
    ///
    /// # Errors
    /// Returns an error with the path and the reason.
    pub fn at(config: &Log, path: &Path) -> Result<Files, Problem> {
        let file = open(path, config.mode).map_err(|error| match path.is_symlink() {
            true => format!("{} is a symbolic link; remove it", path.display()),
            false => format!("{}: {error}", path.display()),
        })?;
        Ok(Files {
            file,
            path: path.to_owned(),
            mode: config.mode,
            bytes_max: config.file_size_bytes as u64,
            kept: config.file_num,
        })
    }

    fn old(&self, number: usize) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{number}"));
        name.into()
    }

    /// Rotates the current file, unless it was already moved away, and opens a new one.
    fn rotate(&mut self) -> io::Result<()> {
        if fs::symlink_metadata(&self.path).is_ok() {
            for number in (1..self.kept).rev() {
                rename(&self.old(number), &self.old(number + 1))?;
            }
            match self.kept {
                0 => fs::remove_file(&self.path)?,
                _ => fs::rename(&self.path, self.old(1))?,
            }
        }
        self.file = open(&self.path, self.mode)?;
        // Remove files that remain from a higher `file_num` setting.
        (self.kept + 1..).take_while(|number| fs::remove_file(self.old(*number)).is_ok()).count();
        Ok(())
    }

    /// Reopens the path if another tool has rotated the file and may remove it soon.
    fn reopen_if_moved(&mut self) -> io::Result<()> {
        let file_id = |meta: fs::Metadata| (meta.dev(), meta.ino());
        let id_at_path = fs::symlink_metadata(&self.path).map(file_id).ok();
        if id_at_path != Some(file_id(self.file.metadata()?)) {
            self.file = open(&self.path, self.mode)?;
        }
        Ok(())
    }
}

impl Write for Files {
    /// Writes a complete line. Uses the old file if a new one cannot be opened.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let is_long = self.file.metadata().is_ok_and(|meta| meta.len() > self.bytes_max);
        let rotated = if is_long { self.rotate() } else { self.reopen_if_moved() };
        self.file.write_all(line)?;
        rotated.map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Renames `from` to `to`, replacing any existing file. Does nothing if `from` does not exist.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Opens a file for appending and sets its mode explicitly, because the umask may clear some bits.
fn open(path: &Path, mode: Option<u32>) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true).custom_flags(libc::O_NOFOLLOW);
    if let Some(mode) = mode {
        options.mode(mode);
    }
    let file = options.open(path)?;
    let differs = |mode: &u32| {
        let meta = file.metadata();
        meta.is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o777 != *mode)
    };
    if let Some(mode) = mode.filter(differs) {
        file.set_permissions(Permissions::from_mode(mode)).ok(); // another OS user may own the file
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_keeps_file_num_old_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Log { file_size_bytes: 100, file_num: 2, ..Log::default() };
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        (0..43).for_each(|n| writeln!(log, "line {n} of some length").expect("write succeeds"));
        drop(log);
        let mut names: Vec<String> = std::fs::read_dir(dir.path())
            .expect("the directory exists")
            .map(|entry| entry.expect("read succeeds").file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        assert_eq!(names, ["surus.log", "surus.log.1", "surus.log.2"]);
        let newest = std::fs::read_to_string(dir.path().join("surus.log")).expect("read succeeds");
        let before =
            std::fs::read_to_string(dir.path().join("surus.log.1")).expect("read succeeds");
        assert!((before + &newest).ends_with("line 42 of some length\n"));
        // A restarted daemon appends to the existing file.
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        writeln!(log, "again").expect("write succeeds");
        let after = std::fs::read_to_string(dir.path().join("surus.log")).expect("read succeeds");
        assert_eq!(after, newest + "again\n");
    }

    /// Debian's logrotate rotates files in /var/log/postgresql, which must not make logging fail.
    #[test]
    fn external_rotation_does_not_stop_logging() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Log { file_size_bytes: 100, file_num: 2, ..Log::default() };
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        let mut fill = |name: &str| {
            for _ in 0..5 {
                let _ = writeln!(log, "{name} {}", "x".repeat(50));
            }
        };
        let path = |name: &str| dir.path().join(name);
        std::fs::write(path("surus.log.1"), "copied by others").expect("write succeeds");
        fill("first");
        std::fs::remove_file(path("surus.log.1")).expect("remove succeeds");
        fill("second");
        std::fs::rename(path("surus.log"), path("surus.log-20261222")).expect("rename succeeds");
        fill("third");
        for name in ["surus.log.1", "surus.log.2"] {
            let _ = std::fs::remove_file(path(name));
            std::fs::create_dir_all(path(name).join("full")).expect("mkdir");
        }
        fill("fourth");
        let text = std::fs::read_to_string(path("surus.log")).expect("read succeeds");
        assert_eq!(text.matches("fourth").count(), 5, "{text}");
    }

    /// logrotate renames the log file and removes it a few days later, along with everything
    /// written to it in the meantime. Source: EnterpriseDB/repmgr#465, #485.
    #[test]
    fn log_is_reopened_after_external_rotation() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Log { file_size_bytes: 1000, file_num: 2, ..Log::default() };
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        let path = dir.path().join("surus.log");
        writeln!(log, "one").expect("write succeeds");
        fs::rename(&path, dir.path().join("surus.log-20261222")).expect("rename succeeds");
        writeln!(log, "two").expect("write succeeds");
        assert_eq!(fs::read_to_string(&path).expect("read succeeds"), "two\n");
        fs::remove_file(&path).and_then(|()| fs::write(&path, "")).expect("replaced");
        writeln!(log, "three").expect("write succeeds");
        assert_eq!(fs::read_to_string(&path).expect("read succeeds"), "three\n");
    }

    /// PostgreSQL's OS user can write to /var/log/postgresql, and Surus may run as root.
    #[test]
    fn symlink_target_is_neither_written_nor_chmodded() {
        let dir = tempfile::tempdir().expect("a directory");
        let (link_target, path) = (dir.path().join("theirs"), dir.path().join("surus.log"));
        std::fs::write(&link_target, "").expect("write succeeds");
        std::fs::set_permissions(&link_target, Permissions::from_mode(0o600)).expect("chmod");
        let config = Log { file_size_bytes: 100, mode: Some(0o666), ..Log::default() };
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        writeln!(log, "{}", "x".repeat(100)).expect("write succeeds");
        std::fs::remove_file(&path).expect("remove succeeds");
        std::os::unix::fs::symlink(&link_target, &path).expect("a link");
        writeln!(log, "another").expect("write succeeds");
        let meta = std::fs::metadata(&link_target).expect("the file exists");
        assert_eq!((meta.permissions().mode() & 0o777, meta.len()), (0o600, 0));
        std::fs::remove_file(&path).expect("remove succeeds");
        std::os::unix::fs::symlink(&link_target, &path).expect("a link");
        let problem = Files::open(&config, dir.path()).err().expect("refused");
        assert!(problem.says("surus.log is a symbolic link; remove it"), "{problem}");
    }

    /// A service's umask is 022 or stricter, and it clears bits from the mode passed to open(2).
    #[test]
    fn new_and_existing_files_get_configured_mode() {
        let dir = tempfile::tempdir().expect("a directory");
        let mode = |name: &str| {
            let meta = std::fs::metadata(dir.path().join(name)).expect("the file exists");
            meta.permissions().mode() & 0o777
        };
        std::fs::write(dir.path().join("surus.log"), "old\n").expect("write succeeds");
        let config = Log { file_size_bytes: 20, file_num: 1, mode: Some(0o666), ..Log::default() };
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        assert_eq!(mode("surus.log"), 0o666);
        (0..4).for_each(|n| writeln!(log, "line {n} of some length").expect("write succeeds"));
        assert_eq!((mode("surus.log"), mode("surus.log.1")), (0o666, 0o666));
    }

    #[test]
    fn rotation_shifts_old_files_in_order() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Log { file_size_bytes: 1, file_num: 3, ..Log::default() };
        let mut log = Files::open(&config, dir.path()).expect("open succeeds");
        for line in ["1\n", "2\n", "3\n", "4\n", "5\n"] {
            log.write_all(line.as_bytes()).expect("write succeeds");
        }
        let kept = ["surus.log", "surus.log.1", "surus.log.2", "surus.log.3"]
            .map(|name| fs::read_to_string(dir.path().join(name)).expect("read succeeds"));
        assert_eq!(kept, ["5\n", "4\n", "3\n", "2\n"]);
    }
}
