//! Finds the entries of the data directory that PostgreSQL's tools cannot read or replace.
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, accessat};

use crate::os::fs::{FILE_BYTES_MAX, is_absent};
use crate::postgres::DataDir;
use surus_pure::doctor::next_start::files::{BadFile, Defect};
use surus_pure::postgres::delta::files::{is_emptied, join, relation};
use surus_pure::problem::{Problem, ResultExt};

/// The directories other than pg_wal that may be symlinks. None of them contains data.
pub(super) const LINKED_DIRECTORIES: [&str; 3] = ["log", "pg_log", "pg_stat_tmp"];

/// The side of a rewind for which the directory is examined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Target,
    /// Either side of a future rewind. Relation files are skipped, because there can be millions.
    Either,
}

#[derive(Default)]
pub(crate) struct Scan {
    pub(crate) bad: Vec<BadFile>,
    /// The read-only files that Surus makes writable before a rewind.
    pub(super) read_only: Vec<PathBuf>,
}

impl DataDir<'_> {
    /// Examines the entries with the permissions of PostgreSQL's OS user. This call blocks.
    pub(crate) fn scan_access(&self, side: Side) -> Result<Scan, Problem> {
        let uid = self.run_as.map_or_else(|| rustix::process::geteuid().as_raw(), |it| it.uid);
        let mut walk = Walk { root: self.data_dir, uid, side, found: Scan::default() };
        let walked = self.files().as_postgres_user(|| walk.visit("", true));
        walked
            .context(format_args!("could not examine the files in {}", self.data_dir.display()))?;
        walk.found.bad.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(walk.found)
    }
}

struct Walk<'a> {
    root: &'a Path,
    uid: u32,
    side: Side,
    found: Scan,
}

impl Walk<'_> {
    /// Examines an entry and its contents. `is_written` is false behind a link that Surus replaces.
    fn visit(&mut self, name: &str, is_written: bool) -> io::Result<()> {
        let defect = match self.examine(name, is_written) {
            Err(error) if is_absent(&error) => None,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Some(Defect::Unreadable),
            result => result?,
        };
        self.found.bad.extend(defect.map(|defect| BadFile { path: name.into(), defect }));
        Ok(())
    }

    fn examine(&mut self, name: &str, mut is_written: bool) -> io::Result<Option<Defect>> {
        let path = self.root.join(name);
        let mut meta = fs::symlink_metadata(&path)?;
        if meta.is_symlink() {
            meta = fs::metadata(&path)?;
            let parent = name.rsplit_once('/').map(|(parent, _)| parent);
            if name != "pg_wal" && parent != Some("pg_tblspc") {
                if parent.is_some() || meta.is_dir() && !LINKED_DIRECTORIES.contains(&name) {
                    return Ok(is_written.then_some(Defect::Link));
                }
                if meta.is_dir() && self.side == Side::Target {
                    return Ok(None);
                }
                is_written = false;
            }
        }
        match (meta.is_dir(), meta.is_file()) {
            (true, _) => self.examine_directory(name, is_written),
            (_, true) => self.examine_file(path, &meta, is_written),
            _ => Ok(Some(Defect::Special)),
        }
    }

    fn examine_directory(&mut self, dir: &str, is_written: bool) -> io::Result<Option<Defect>> {
        let (path, mut is_empty) = (self.root.join(dir), true);
        for entry in fs::read_dir(&path)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let child = join(dir, &name);
            let is_skipped = name.starts_with("pgsql_tmp")
                || is_emptied(dir) && dir != "pg_wal"
                || self.side == Side::Either && relation(&child).is_some();
            if !is_skipped {
                self.visit(&child, is_written)?;
            }
            is_empty = false;
        }
        let access = accessat(CWD, &path, Access::WRITE_OK, AtFlags::EACCESS);
        let is_denied = matches!(access, Err(rustix::io::Errno::ACCESS | rustix::io::Errno::ROFS));
        Ok((is_denied && is_written && !is_empty).then_some(Defect::Unwritable))
    }

    fn examine_file(
        &mut self,
        path: PathBuf,
        meta: &Metadata,
        is_written: bool,
    ) -> io::Result<Option<Defect>> {
        let is_own = meta.uid() == self.uid;
        if is_own && meta.mode() & 0o600 == 0o600 {
            return Ok(None);
        }
        File::open(&path)?;
        let opened = is_written.then(|| OpenOptions::new().append(true).open(&path));
        match opened.and_then(Result::err).map(|error| error.kind()) {
            Some(ErrorKind::PermissionDenied) if is_own || meta.len() <= FILE_BYTES_MAX => {
                self.found.read_only.push(path);
                Ok(None)
            }
            Some(ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) => {
                Ok(Some(Defect::Unwritable))
            }
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::os::unix::net::UnixListener;

    use super::*;
    use crate::os::account::Account;
    use crate::postgres::Server;

    #[test]
    fn files_that_fail_pg_rewind_are_repaired_or_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let run_as =
            Account::by_name("nobody").ok().filter(|_| rustix::process::geteuid().is_root());
        let server = Server { run_as, ..Server::example(dir.path()) };
        let at = |name: &str| server.data_dir.join(name);
        let modes = [("a/secret", 0), ("a/key", 0o400), ("b/file", 0o600), ("../logs/old", 0)];
        for (name, _) in modes {
            fs::create_dir_all(at(name).parent().expect("a parent")).expect("mkdir");
            fs::write(at(name), "").expect("written");
        }
        symlink("../logs", at("log")).expect("a link");
        symlink("../logs", at("conf.d")).expect("a link");
        UnixListener::bind(at(".s.PGSQL.1")).expect("a socket");
        if server.run_as.is_some() {
            let mut chown = std::process::Command::new("chown");
            chown.args(["-R", "nobody"]).arg(dir.path()).status().expect("chown runs");
        }
        for (name, mode) in modes.into_iter().chain([("b", 0o500)]) {
            fs::set_permissions(at(name), PermissionsExt::from_mode(mode)).expect("chmod");
        }
        let found = |side| {
            let bad = server.data().scan_access(side).expect("examined").bad.into_iter();
            bad.map(|it| format!("{} {:?}", it.path, it.defect)).collect::<Vec<_>>().join(", ")
        };
        let both = "a/secret Unreadable, b Unwritable, conf.d Link";
        assert_eq!(found(Side::Either), format!(".s.PGSQL.1 Special, {both}, log/old Unreadable"));
        server.data().remove_stale_sockets().expect("removed");
        server.data().make_writable().expect("prepared");
        assert_eq!(found(Side::Target), both);
        assert_eq!(fs::metadata(at("a/key")).expect("a file").mode() & 0o777, 0o600);
        fs::set_permissions(at("b"), PermissionsExt::from_mode(0o700)).expect("chmod");
    }
}
