//! Decides where the tablespaces and the WAL of a copy are stored. Nothing is changed here.
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use super::local::{entries, metadata};
use super::source::ServerFacts;
use surus_pure::postgres::delta::files;
use surus_pure::postgres::delta::protocol::Request;
use surus_pure::postgres::wal::is_tool_directory;
use surus_pure::problem::{Problem, ResultExt, problem};

pub(super) const WAL: &str = "pg_wal";

/// A symbolic link in the data directory through which the copier writes.
pub(super) struct Link {
    /// `pg_wal` or `pg_tblspc/OID`.
    pub path: String,
    pub location: PathBuf,
    /// The directory whose contents belong to this copy, and its path through the link.
    pub root: (PathBuf, String),
    pub exists: bool,
}

impl Link {
    fn new(server: &ServerFacts, path: &str, location: &Path, exists: bool) -> Link {
        let location = resolved(location);
        let root = if path == WAL {
            (location.clone(), path.to_owned())
        } else {
            let dir = server.tablespace_dir();
            (location.join(&dir), files::join(path, &dir))
        };
        Link { path: path.to_owned(), location, root, exists }
    }

    /// Returns the link at `path`, or `None` if `path` is not a symbolic link.
    fn read(server: &ServerFacts, data_dir: &Path, path: &str) -> Result<Option<Link>, Problem> {
        let link = data_dir.join(path);
        if !metadata(&link)?.is_some_and(|found| found.is_symlink()) {
            return Ok(None);
        }
        let to = link.read_link().context(format_args!("could not read {}", link.display()))?;
        Ok(Some(Link::new(server, path, &link.with_file_name("").join(to), true)))
    }
}

/// The links of the finished copy, and the local links to tablespaces that the source has dropped.
pub(super) struct Links {
    pub used: Vec<Link>,
    pub dropped: Vec<Link>,
}

impl Links {
    /// Keeps the local links, and chooses and checks the locations of new ones.
    pub fn choose(
        request: &Request,
        server: &ServerFacts,
        tablespaces: &[(String, PathBuf)],
    ) -> Result<Links, Problem> {
        let data_dir = &request.data_dir;
        let mut links = Links { used: Vec::new(), dropped: Vec::new() };
        for name in entries(&data_dir.join("pg_tblspc"))? {
            let path = files::join("pg_tblspc", &name.to_string_lossy());
            let is_used = tablespaces.iter().any(|(link, _)| *link == path);
            let list = if is_used { &mut links.used } else { &mut links.dropped };
            list.extend(Link::read(server, data_dir, &path)?);
        }
        for (path, location) in tablespaces {
            let is_in_place = location == Path::new(path);
            if !is_in_place && metadata(&data_dir.join(path))?.is_none() {
                let mapped = request.tablespace_mapping.iter().find(|(from, _)| from == location);
                let location = mapped.map_or(location, |(_, to)| to);
                links.used.push(Link::new(server, path, checked(location)?, false));
            }
        }
        match (Link::read(server, data_dir, WAL)?, &request.waldir) {
            (Some(link), _) => links.used.push(link),
            (None, Some(waldir)) if !is_mount_point(data_dir, WAL)? => {
                links.used.push(Link::new(server, WAL, checked(waldir)?, false));
            }
            (None, _) => {}
        }
        links.used.iter().try_for_each(|link| links.check(link, request))?;
        links.check_not_shared(server)?;
        Ok(links)
    }

    /// Checks that the copy would not overwrite anything foreign through `link`.
    fn check(&self, link: &Link, request: &Request) -> Result<(), Problem> {
        let (root, key) = (&link.root.0, key(link));
        let overlaps = |other: &Link| other.path != link.path && other.root.0.starts_with(root);
        if resolved(&request.data_dir).starts_with(root) || self.used.iter().any(overlaps) {
            return Err(problem!(
                "{}, the location of {}, is also used for other parts of the copy; choose a \
                 separate directory with {key}",
                link.location.display(),
                link.path
            ));
        }
        let is_own = link.exists
            || request.claimed.iter().any(|claimed| resolved(claimed) == link.location)
            || self.dropped.iter().any(|dropped| dropped.location == link.location);
        let is_data = |name: &std::ffi::OsString| {
            let name = name.to_string_lossy();
            !(files::is_preserved(&name) || link.path == WAL && is_tool_directory(&name))
        };
        if !is_own && entries(root)?.iter().any(is_data) {
            return Err(problem!(
                "{}, the location of {}, is not empty and does not belong to this member; empty \
                 it or choose another directory with {key}",
                root.display(),
                link.path
            ));
        }
        let existing = link.location.ancestors().find(|dir| dir.exists()).unwrap_or(&link.location);
        rustix::fs::access(existing, rustix::fs::Access::WRITE_OK).map_err(|error| {
            problem!(
                "could not use {} as the location of {}: {error}; create the directory for the \
                 PostgreSQL user or choose another one with {key}",
                link.location.display(),
                link.path
            )
        })
    }

    /// Checks that no link leads into the files of a source that runs on this host.
    fn check_not_shared(&self, server: &ServerFacts) -> Result<(), Problem> {
        let lock_file = std::fs::read(server.data_dir.join("postmaster.pid"));
        if !lock_file.is_ok_and(|contents| contents == server.lock_file) {
            return Ok(());
        }
        let is_shared = |link: &&Link| resolved(&server.data_dir.join(&link.path)) == link.location;
        self.used.iter().find(is_shared).map_or(Ok(()), |link| {
            Err(problem!(
                "{}, the location of {}, is in use by the source; remove the local link and \
                 choose another directory with {}",
                link.location.display(),
                link.path,
                key(link)
            ))
        })
    }
}

/// Returns the configuration key that sets the location of `link`.
fn key(link: &Link) -> &'static str {
    if link.path == WAL { "waldir" } else { "tablespace-mapping" }
}

fn checked(location: &Path) -> Result<&Path, Problem> {
    if location.is_absolute() && !location.components().any(|part| part == Component::ParentDir) {
        return Ok(location);
    }
    Err(problem!(
        "the tablespace or WAL location {} is not an absolute path without `..`; correct \
         tablespace-mapping or waldir",
        location.display()
    ))
}

/// Returns `path` without symbolic links, or unchanged if it does not exist.
fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn is_mount_point(parent: &Path, name: &str) -> Result<bool, Problem> {
    let devices = metadata(&parent.join(name))?.zip(metadata(&parent.join("."))?);
    Ok(devices.is_some_and(|(child, parent)| child.dev() != parent.dev()))
}
