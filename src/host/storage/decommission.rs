//! Moves a node's state into a dated directory when the node leaves its cluster. PostgreSQL and its
//! data are not touched, even if they are inside the state directory.
//!
//! The contents are moved into a subdirectory, because the state directory may be a mount point and
//! the daemon's OS user may have no permissions on its parent. The Raft log is moved last, and its
//! lock is held until then. A daemon that starts in the meantime exits, and a daemon that starts
//! later finds no state. An interrupted run is resumed in the same subdirectory.
use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, openat, renameat, statat};
use rustix::io::Errno;

use super::durable;
use crate::os::fs::Files;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::process::backends::real_path;
use crate::state_files::LOG;
use crate::state_files::REMOVED_PREFIX;
use surus_pure::adoption::history::SAVED;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Returns true if this directory contains a cluster's state.
///
/// # Errors
/// Returns an error if the directory cannot be examined.
pub fn state_exists(state_dir: &Path) -> Result<bool, Problem> {
    let log = state_dir.join(LOG);
    match std::fs::symlink_metadata(&log) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(problem!("{}: {error}", log.display())),
    }
}

/// Moves a stopped node's state aside and returns its new path. PostgreSQL's `data_dir`, WAL and
/// tablespaces stay in place.
///
/// # Errors
/// Returns an error if a daemon is using the state, there is no state, or it cannot be moved.
pub fn move_aside(state_dir: &Path, data_dir: Option<&Path>) -> Result<PathBuf, Problem> {
    let log = state_dir.join(LOG);
    if !state_exists(state_dir)? {
        return Err(problem!("{}: there is no cluster state to remove", state_dir.display()));
    }
    let _lock = durable::lock(&log).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => {
            problem!("{}: {error}: stop Surus on this node first", log.display())
        }
        _ => problem!("{}: {error}", log.display()),
    })?;
    let name = format!("{REMOVED_PREFIX}{}", Timestamp::now().strftime("%Y%m%dT%H%M%SZ"));
    let data = data_dir.map_or(Ok(Vec::new()), data_locations)?;
    let aside = move_into(state_dir, &data, &name)
        .context(format_args!("could not move {} aside", state_dir.display()))?;
    Ok(state_dir.join(aside))
}

/// Returns all directories with PostgreSQL data, including external WAL and tablespaces.
fn data_locations(data_dir: &Path) -> Result<Vec<PathBuf>, Problem> {
    let elsewhere =
        external_dirs(Files::of(None), data_dir, None)?.into_iter().map(|one| one.target);
    Ok(elsewhere.chain([data_dir.to_owned()]).collect())
}

/// Moves the state into a subdirectory and returns that subdirectory's name. Works on directory
/// descriptors, so that root never follows a symlink that another OS user has created.
fn move_into(state_dir: &Path, data: &[PathBuf], name: &str) -> io::Result<String> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let home = File::open(state_dir)?;
    let open = |name: &str| openat(&home, name, flags, Mode::empty()).map(File::from);
    let (mut earlier, mut state) = (Vec::new(), Vec::new());
    for entry in Dir::read_from(&home)? {
        let entry = entry?.file_name().to_owned();
        let text = entry.to_string_lossy().into_owned();
        let has_data = contains_postgres_data(&state_dir.join(&text), data);
        if text.starts_with(REMOVED_PREFIX) {
            earlier.push(text);
        } else if !has_data && ![".", "..", LOG, SAVED].contains(&&*text) {
            state.push(entry);
        }
    }
    let last = earlier.into_iter().max();
    let name = match last.filter(|last| open(last).is_ok_and(|aside| is_resumable(&aside, &state)))
    {
        Some(resumed) => resumed,
        None => create_unique_dir(&home, name)?,
    };
    let aside = open(&name)?;
    give_to_owner(&aside, &home)?;
    for entry in &state {
        renameat(&home, entry, &aside, entry)?;
    }
    renameat(&home, LOG, &aside, LOG)?;
    aside.sync_all()?;
    home.sync_all()?;
    Ok(name)
}

/// Gives a directory that root created in `home` to the owner of `home`. A daemon does not drop
/// root privileges while anything there is owned by root.
fn give_to_owner(made: &File, home: &File) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owner = home.metadata()?;
    fchown(made, Some(owner.uid()), Some(owner.gid()))
}

/// Returns true if PostgreSQL data is at or below this path, following symlinks. If it were moved,
/// the next daemon would find no data and create another cluster. Also returns true for a data
/// directory's name plus a suffix, so that an incomplete base backup's marker stays next to it.
fn contains_postgres_data(path: &Path, data: &[PathBuf]) -> bool {
    let real = |path: &Path| real_path(path).unwrap_or_else(|_| path.to_owned());
    let named = |path: &Path| {
        let parent = real(path.parent().unwrap_or(path));
        parent.join(path.file_name().unwrap_or_default()).display().to_string()
    };
    data.iter().any(|data_dir| {
        let has_suffix = named(path).starts_with(&format!("{}.", named(data_dir)));
        has_suffix || real(data_dir).starts_with(real(path))
    })
}

/// Returns true if `aside` belongs to an interrupted run that can be resumed: it does not yet
/// contain the Raft log, which is moved last. Returns false if a daemon has since recreated any of
/// its entries, because nothing may be overwritten.
fn is_resumable(aside: &File, state: &[CString]) -> bool {
    let mut names = state.iter().map(|name| name.as_bytes()).chain([LOG.as_bytes()]);
    names.all(|name| matches!(statat(aside, name, AtFlags::SYMLINK_NOFOLLOW), Err(Errno::NOENT)))
}

/// Creates a directory with this name, adding a number if necessary, because an earlier run may
/// have finished within the same second.
fn create_unique_dir(home: &File, name: &str) -> io::Result<String> {
    let (mut free, mut number) = (name.to_owned(), 1);
    loop {
        match mkdirat(home, &free, Mode::from_raw_mode(0o700)) {
            Err(Errno::EXIST) => number += 1,
            made => {
                made?;
                return Ok(free);
            }
        }
        free = format!("{name}-{number}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CL-5.
    #[test]
    fn state_is_moved_completely_and_only_when_unlocked() {
        let home = tempfile::tempdir().expect("a directory");
        let error_text = |outcome: Result<PathBuf, Problem>| {
            outcome.expect_err("the move is refused").to_string()
        };
        assert!(error_text(move_aside(home.path(), None)).contains("no cluster state to remove"));
        assert_eq!(state_exists(&home.path().join("absent")), Ok(false));
        std::fs::write(home.path().join("file"), "").expect("written");
        assert!(
            state_exists(&home.path().join("file")).is_err(),
            "a failed stat must not be reported as absent"
        );
        std::fs::create_dir_all(home.path().join("postgresql")).expect("made");
        std::fs::create_dir(home.path().join(LOG)).expect("made");
        let daemon = durable::lock(&home.path().join(LOG)).expect("free");
        assert!(
            error_text(move_aside(home.path(), None)).contains("stop Surus on this node first")
        );
        assert!(home.path().join("postgresql").exists());
        drop(daemon);
        let aside = move_aside(home.path(), None).expect("the state is not locked");
        assert!(aside.join("postgresql").exists() && aside.join(LOG).exists());
        let left: Vec<_> = std::fs::read_dir(home.path()).expect("readable").collect();
        assert_eq!(left.len(), 1, "only the moved-aside directory remains: {left:?}");
    }

    /// Otherwise the next daemon would find no data and create another cluster. Promise P4.
    #[test]
    fn postgres_data_inside_state_dir_is_not_moved() {
        for data in ["15/main", "link"] {
            let home = tempfile::tempdir().expect("a directory");
            let state = home.path().join("state");
            for dir in ["disk", "state/15/main", "state/journal", "state/log", "state/wal"] {
                std::fs::create_dir_all(home.path().join(dir)).expect("made");
            }
            std::os::unix::fs::symlink("../disk", state.join("link")).expect("a link");
            let link = state.join(data).join("pg_wal");
            std::os::unix::fs::symlink(state.join("wal"), link).expect("a link");
            let marker = state.join(format!("{data}.surus-incomplete"));
            std::fs::write(&marker, "basebackup").expect("written");
            let aside =
                move_aside(&state, Some(&state.join(data))).expect("the state is not locked");
            assert!(aside.join("journal").exists() && state.join(data).exists(), "{data}");
            assert!(marker.exists(), "an incomplete base backup would be treated as complete");
            assert!(state.join("wal").exists(), "a server may be writing WAL there");
        }
    }

    /// Otherwise the next base backup would fill the disk of the state directory.
    #[test]
    fn symlink_to_data_disk_stays_when_data_is_missing() {
        let home = tempfile::tempdir().expect("a directory");
        let [disk, link] = ["disk", "link"].map(|name| home.path().join(name));
        std::fs::create_dir(&disk).expect("made");
        std::os::unix::fs::symlink(&disk, &link).expect("a link");
        for data in ["main", "15/main"] {
            assert!(contains_postgres_data(&link, &[link.join(data)]), "{data}");
        }
        assert!(!contains_postgres_data(&link, &[home.path().join("main")]));
    }

    /// A state split across two directories could not be restored by moving one directory back.
    #[test]
    fn interrupted_move_is_resumed() {
        let home = tempfile::tempdir().expect("a directory");
        let make = |names: &[&str]| {
            let mut dirs = names.iter().map(|name| home.path().join(name));
            dirs.try_for_each(std::fs::create_dir_all).expect("made");
        };
        let moved = |name: &str| move_into(home.path(), &[], name).expect("the move succeeds");
        make(&["removed-1/journal", "postgresql", LOG]);
        assert_eq!(moved("removed-2"), "removed-1");
        for part in ["journal", "postgresql", LOG] {
            assert!(home.path().join("removed-1").join(part).exists(), "{part}");
        }
        make(&[LOG]);
        assert_eq!(moved("removed-1"), "removed-1-2", "a completed directory is not reused");
        make(&["removed-3/journal", "journal", LOG]);
        assert_eq!(moved("removed-4"), "removed-4", "a daemon has run since");
        make(&["removed-5/journal", "postgresql", LOG]);
        assert_eq!(moved("removed-6"), "removed-5", "the newest directory is resumed");
    }

    /// This test needs root.
    mod slow {
        use super::*;
        use crate::testing::prerequisite::has_root;

        /// Otherwise, after `sudo surus rejoin`, the next daemon started by root would not drop its
        /// privileges (SEC-30).
        #[test]
        fn directory_created_by_root_belongs_to_daemon_user() {
            if !has_root() {
                return;
            }
            let home = tempfile::tempdir().expect("a directory");
            std::fs::create_dir(home.path().join(LOG)).expect("made");
            std::os::unix::fs::chown(home.path(), Some(65_534), None).expect("given");
            let aside = move_aside(home.path(), None).expect("the state is not locked");
            assert_eq!(std::fs::metadata(aside).expect("the directory exists").uid(), 65_534);
        }
    }
}
