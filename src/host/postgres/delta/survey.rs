//! Compares the local files with the source's listing. Nothing is changed here, so every error in
//! this module leaves the local data as it was.
use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::links::Links;
use super::listing::Listing;
use super::local::{entries, metadata};
use super::source::ServerFacts;
use crate::os::disk_space::DiskSpace;
use surus_pure::postgres::delta::protocol::Request;
use surus_pure::postgres::delta::{control_file, files};
use surus_pure::problem::{Problem, ResultExt, problem};

/// What must change in the local directories before the files are transferred.
pub(super) struct Survey {
    /// The data directory without symbolic links.
    pub data_dir: PathBuf,
    pub links: Links,
    /// The entries that the source lacks. A directory follows its contents.
    pub obsolete: Vec<PathBuf>,
}

impl Survey {
    /// Examines the local directories and records the local size of each file in `listing`.
    pub fn take(
        request: &Request,
        server: &ServerFacts,
        listing: &mut Listing,
    ) -> Result<Survey, Problem> {
        let data_dir = request.data_dir.canonicalize().context(format_args!(
            "could not open the data directory {}",
            request.data_dir.display()
        ))?;
        check_stopped(&data_dir)?;
        let links = Links::choose(request, server, &listing.tablespaces)?;
        let mut scan =
            Scan { listing, links: &links, obsolete: Vec::new(), local_bytes: BTreeMap::new() };
        scan.directory(&data_dir, "")?;
        for link in &links.used {
            scan.directory(&link.root.0, &link.root.1)?;
        }
        for link in &links.dropped {
            if links.used.iter().all(|used| used.location != link.location) {
                scan.directory(&link.root.0, &link.root.1)?;
                scan.obsolete.push(link.root.0.clone());
            }
            scan.obsolete.push(data_dir.join(&link.path));
        }
        // A file system that compresses may hold more than it reports, so the copy is refused only
        // if there is data to lose.
        if metadata(&data_dir.join(control_file::PATH))?.is_some() {
            scan.check_space(&data_dir)?;
        }
        let obsolete = scan.obsolete;
        Ok(Survey { data_dir, links, obsolete })
    }
}

struct Scan<'a> {
    listing: &'a mut Listing,
    links: &'a Links,
    obsolete: Vec<PathBuf>,
    /// The size of the local files on each file system.
    local_bytes: BTreeMap<u64, u64>,
}

impl Scan<'_> {
    /// Examines the local directory `dir`, whose path in the data directory is `relative`.
    fn directory(&mut self, dir: &Path, relative: &str) -> Result<(), Problem> {
        let device = metadata(dir)?.map(|dir| dir.dev());
        for name in entries(dir)? {
            let (local, name) = (dir.join(&name), name.to_string_lossy());
            let path = files::join(relative, &name);
            let mut links = self.links.used.iter().chain(&self.links.dropped);
            let is_linked =
                links.any(|link| link.exists && link.path == path || link.location == local);
            if is_linked || files::is_preserved(&name) {
                continue;
            }
            let Some(found) = metadata(&local)? else { continue };
            let is_needed = if found.is_dir() {
                let is_listed = self.listing.dirs.contains(&path);
                // An unrelated file system that is mounted here is not part of the copy.
                if !is_listed && Some(found.dev()) != device {
                    continue;
                }
                self.directory(&local, &path)?;
                is_listed
            } else {
                self.file(&local, &path, &found)?
            };
            if !is_needed {
                self.obsolete.push(local);
            }
        }
        Ok(())
    }

    /// Examines an entry other than a directory. Returns true if it will be updated in place.
    fn file(&mut self, local: &Path, path: &str, found: &Metadata) -> Result<bool, Problem> {
        *self.local_bytes.entry(found.dev()).or_default() += found.len();
        let has_contents = self.listing.dirs.contains(path) && !files::is_emptied(path);
        let file = self.listing.file_mut(path);
        if found.is_symlink() && (has_contents || file.is_some()) {
            return Err(problem!(
                "{} is a symbolic link, and the copy would write through it; remove the link",
                local.display()
            ));
        }
        let user = rustix::process::geteuid();
        let is_writable =
            user.is_root() || found.uid() == user.as_raw() && found.mode() & 0o600 == 0o600;
        let file = file.filter(|_| found.is_file() && is_writable);
        Ok(file.map(|file| file.local_size = found.len()).is_some())
    }

    /// Checks that each file system has space for the growth of the data on it.
    fn check_space(&self, data_dir: &Path) -> Result<(), Problem> {
        let mut by_location: BTreeMap<&Path, u64> = BTreeMap::new();
        for file in &self.listing.files {
            let path = Path::new(&*file.path);
            let link = self.links.used.iter().find(|link| path.starts_with(&link.path));
            let bytes =
                by_location.entry(link.map_or(data_dir, |link| &link.location)).or_default();
            *bytes = bytes.saturating_add(file.size);
        }
        let mut by_device: BTreeMap<u64, u64> = BTreeMap::new();
        for (location, bytes) in by_location {
            let dir = location.ancestors().find(|dir| dir.exists()).unwrap_or(location);
            let failure = format!("could not examine {}", dir.display());
            let DiskSpace { device, free, .. } = DiskSpace::of(dir).context(&failure)?;
            let total = by_device.entry(device).or_default();
            *total = total.saturating_add(bytes);
            let growth = total.saturating_sub(self.local_bytes.get(&device).copied().unwrap_or(0));
            if growth > free {
                return Err(problem!(
                    "not enough disk space for {}: the copy needs {} MiB more, but only {} MiB \
                     are free; free some space or enlarge the file system",
                    location.display(),
                    growth.div_ceil(1 << 20),
                    free >> 20
                ));
            }
        }
        Ok(())
    }
}

/// Checks that no postmaster runs in `data_dir`, which is a postmaster's working directory.
fn check_stopped(data_dir: &Path) -> Result<(), Problem> {
    let lock_file = std::fs::read(data_dir.join("postmaster.pid")).unwrap_or_default();
    let first_line = String::from_utf8_lossy(&lock_file).lines().next().map(str::parse::<u32>);
    let Some(Ok(pid)) = first_line else { return Ok(()) };
    if std::fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|dir| dir == data_dir) {
        return Err(problem!(
            "PostgreSQL is running in {} as process {pid}; stop it before the copy",
            data_dir.display()
        ));
    }
    Ok(())
}
