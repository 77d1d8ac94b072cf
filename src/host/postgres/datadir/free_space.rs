//! Checks free disk space before a base backup or a rewind. The check runs before any change,
//! because running out of space midway leaves the node without usable data.
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::statfs;
use tokio_postgres::SimpleQueryRow;

use super::external_dirs::external_dirs;
use super::move_aside::inside;
use super::size::bytes_in;
use crate::os::procfs::blocking;
use crate::postgres::client::session::Session;
use crate::postgres::{Connection, DataDir, Server};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Free bytes required in addition to the size of the backup, for WAL that is written during the
/// backup or rewind. If the size is unknown, only this amount is required.
const FREE_SPACE_MIN: u64 = 64 * MB;
const MB: u64 = 1024 * 1024;
/// Timeout for the size query, during which the source server has to stat every file.
const SIZE_QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Magic numbers of ZFS, btrfs and bcachefs, where compression decouples disk usage from file size.
const COMPRESSING_FILE_SYSTEMS: [i64; 3] = [0x2fc1_2fc1, 0x9123_683e, 0xca45_1a4e];
/// Suffixes under which a data directory is moved aside.
const SUFFIXES: [&str; 5] = ["diverged", "failed", "rewind", "failed_bootstrap", "unknown"];
/// The beginnings of the suffixes of a restore or upgrade, which end with its ID.
const CUTOVER_PREFIXES: [&str; 2] = ["before-restore-", "before-upgrade-"];
/// Queries the size of the default tablespaces only, because others may be on other disks.
const SIZE_QUERY: &str = "SELECT sum(pg_catalog.pg_tablespace_size(oid))::text \
    FROM pg_catalog.pg_tablespace WHERE spcname IN ('pg_default', 'pg_global')";
const TABLESPACES_QUERY: &str = "SELECT location, pg_catalog.pg_tablespace_size(oid) \
    FROM pg_catalog.pg_tablespace, pg_catalog.pg_tablespace_location(oid) location \
    WHERE location LIKE '/%'";

/// A file system.
struct Disk {
    device: u64,
    /// Bytes available to unprivileged users.
    free: u64,
    /// Whether the file system may compress data.
    compresses: bool,
}

/// The space that a copy needs on one file system.
struct Demand {
    /// The first of the copy's directories on the file system.
    dir: PathBuf,
    disk: Disk,
    bytes: u64,
}

/// A data directory that was moved aside and still exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovedAsideDir {
    pub path: PathBuf,
    /// Size of its files in bytes; unreadable ones count as 0.
    pub bytes: u64,
}

impl Server {
    /// Checks that the data directory's file system has space for `size` more bytes. If `size` is
    /// `None`, only the minimum is required. If `replaced` is true, the current contents will be
    /// removed first and are counted as free space.
    ///
    /// # Errors
    /// Returns an error that lists the available space, the required space and the moved-aside
    /// directories that can be removed. A failure to query the file system is only logged.
    pub async fn check_free_space(&self, size: Option<u64>, replaced: bool) -> Result<(), Problem> {
        self.check_space_for_copy(size, Vec::new(), replaced).await
    }

    /// Like [`Server::check_free_space`], for a copy that also has `tablespaces`, each with its
    /// directory and its size. Directories on one file system share its free space.
    pub(crate) async fn check_space_for_copy(
        &self,
        size: Option<u64>,
        tablespaces: Vec<(PathBuf, u64)>,
        replaced: bool,
    ) -> Result<(), Problem> {
        let server = self.clone();
        let check = move || {
            let demands = server.data().demands(size.unwrap_or(0), tablespaces);
            demands.iter().try_for_each(|demand| server.data().check_demand(demand, replaced))
        };
        blocking(check).await?
    }
}

impl DataDir<'_> {
    fn demands(&self, size: u64, tablespaces: Vec<(PathBuf, u64)>) -> Vec<Demand> {
        let mut demands = Vec::<Demand>::new();
        for (dir, bytes) in [(self.data_dir.to_owned(), size)].into_iter().chain(tablespaces) {
            let disk = match self.disk_of(&dir) {
                Ok(disk) => disk,
                Err(error) => {
                    let dir = dir.display();
                    tracing::warn!("could not determine the free space for {dir}: {error}");
                    continue;
                }
            };
            let bytes = if disk.compresses { 0 } else { bytes };
            match demands.iter_mut().find(|other| other.disk.device == disk.device) {
                Some(other) => other.bytes = other.bytes.saturating_add(bytes),
                None => {
                    let margin = if dir == self.data_dir { FREE_SPACE_MIN } else { 0 };
                    demands.push(Demand { dir, disk, bytes: bytes.saturating_add(margin) });
                }
            }
        }
        demands
    }

    fn check_demand(&self, demand: &Demand, replaced: bool) -> Result<(), Problem> {
        if demand.disk.free >= demand.bytes {
            return Ok(());
        }
        let kept = self.moved_aside_dirs();
        let space = demand.disk.free.saturating_add(self.freed_bytes(demand, replaced, &kept));
        match space >= demand.bytes {
            true => Ok(()),
            false => Err(insufficient_space(&demand.dir, space, demand.bytes, &kept)),
        }
    }

    /// Returns the bytes that are freed on one file system before the copy starts: the leftovers of
    /// an interrupted base backup, and the cluster's files if it is `replaced`.
    fn freed_bytes(&self, demand: &Demand, replaced: bool, kept: &[MovedAsideDir]) -> u64 {
        let size = |dir: &PathBuf| bytes_in(self.files(), dir);
        let mut removed = self.copy_leftovers().unwrap_or_default();
        let mut inside = 0;
        if replaced {
            let external = external_dirs(self.files(), self.data_dir, None).unwrap_or_default();
            if demand.dir == self.data_dir {
                // The size of the data directory includes the targets of its symlinks.
                let linked = external.iter().map(|one| size(&one.target)).sum();
                inside = self.reclaimable_bytes(kept).saturating_sub(linked);
            }
            for one in external {
                removed.extend(if one.wal { vec![one.target] } else { one.ours });
            }
        }
        removed.sort();
        removed.dedup();
        removed.retain(|dir| {
            !dir.starts_with(self.data_dir)
                && self.disk_of(dir).is_ok_and(|disk| disk.device == demand.disk.device)
        });
        inside.saturating_add(removed.iter().map(size).sum())
    }

    /// Checks that the file system of `dir` has space for `size` more bytes. Unless `is_own` marks
    /// it as the data directory's file system, 10% is reserved for other users.
    pub(crate) fn check_free_space_in(
        &self,
        dir: &Path,
        size: u64,
        is_own: bool,
    ) -> Result<(), Problem> {
        let space = self.files().disk_space(dir);
        let space = space
            .context(format_args!("could not determine the free space in {}", dir.display()))?;
        let free = usable_bytes(space.free, space.size, is_own);
        let needed = size.saturating_add(FREE_SPACE_MIN);
        match free >= needed {
            true => Ok(()),
            false => Err(insufficient_space(dir, free, needed, &self.moved_aside_dirs())),
        }
    }

    /// Returns the bytes that removing the data directory frees, excluding moved-aside directories.
    fn reclaimable_bytes(&self, kept: &[MovedAsideDir]) -> u64 {
        let inside = kept.iter().filter(|one| one.path.starts_with(self.data_dir));
        let retained = inside.map(|one| one.bytes).sum();
        bytes_in(self.files(), self.data_dir).saturating_sub(retained)
    }

    /// Returns the file system of `dir`, or of its nearest existing ancestor.
    fn disk_of(&self, dir: &Path) -> io::Result<Disk> {
        let dir = dir.ancestors().find(|dir| self.files().exists(dir).unwrap_or(false));
        let dir = dir.unwrap_or(Path::new("/"));
        let space = self.files().disk_space(dir)?;
        #[allow(clippy::unnecessary_cast)]
        let kind = self.files().at(dir, || Ok(statfs(dir)?))?.f_type as i64 & 0xffff_ffff;
        let compresses = COMPRESSING_FILE_SYSTEMS.contains(&kind);
        Ok(Disk { device: space.device, free: space.free, compresses })
    }

    /// Returns the moved-aside directories, largest first. This call blocks.
    pub(crate) fn moved_aside_dirs(&self) -> Vec<MovedAsideDir> {
        let with_size =
            |path: PathBuf| MovedAsideDir { bytes: bytes_in(self.files(), &path), path };
        let mut kept: Vec<MovedAsideDir> =
            self.moved_aside(is_suffix).into_iter().map(with_size).collect();
        kept.sort_by_key(|one| std::cmp::Reverse(one.bytes));
        kept
    }

    /// Returns the moved-aside directories beside and in the data directory with a `wanted` suffix.
    pub(crate) fn moved_aside(&self, wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
        let real = self.files().at(self.data_dir, || fs::canonicalize(self.data_dir));
        let real = real.unwrap_or_else(|_| self.data_dir.to_owned());
        let places = [inside(&real), real];
        places.iter().flat_map(|place| self.siblings_with_suffix(place, &wanted)).collect()
    }

    fn siblings_with_suffix(&self, place: &Path, wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
        let Some((dir, name)) = place.parent().zip(place.file_name()) else { return Vec::new() };
        let name = name.to_string_lossy();
        let is_kept = |path: &PathBuf| {
            let found = path.file_name().unwrap_or_default().to_string_lossy();
            found.strip_prefix(name.as_ref()).is_some_and(&wanted)
        };
        let entries = self.files().below(dir, || {
            Ok(fs::read_dir(dir)?.flatten().map(|entry| entry.path()).collect::<Vec<_>>())
        });
        entries.unwrap_or_default().into_iter().filter(is_kept).collect()
    }
}

/// Returns true for a move-aside suffix such as `.diverged` or `.diverged.2`.
pub(crate) fn is_suffix(text: &str) -> bool {
    let mut parts = text.split('.');
    let (first, word, number) = (parts.next(), parts.next(), parts.next());
    let numbered = number.is_none_or(|number| number.parse::<u32>().is_ok());
    first == Some("")
        && word.is_some_and(|w| {
            SUFFIXES.contains(&w) || CUTOVER_PREFIXES.iter().any(|it| w.starts_with(it))
        })
        && numbered
        && parts.next().is_none()
}

fn insufficient_space(dir: &Path, free: u64, needed: u64, kept: &[MovedAsideDir]) -> Problem {
    let mb = |bytes: u64| bytes.div_ceil(MB);
    let listed = kept.iter().map(|one| format!("{} ({} MB)", one.path.display(), mb(one.bytes)));
    let listed: Vec<String> = listed.collect();
    let aside = match listed.as_slice() {
        [] => String::from("no directories were moved aside"),
        some => format!("these moved-aside directories can be removed: {}", some.join(", ")),
    };
    problem!(
        "not enough free space in {}: {} MB available, {} MB required ({aside}); free some disk \
         space",
        dir.display(),
        free / MB,
        mb(needed)
    )
}

/// Returns the size in bytes of a server's default tablespaces, or `None` on failure or timeout.
pub async fn size_of(to: &Connection) -> Option<u64> {
    measure(to, SIZE_QUERY).await.first()?.try_get(0).ok()??.parse().ok()
}

/// Returns the location and the size in bytes of a server's other tablespaces. The result is empty
/// on failure or timeout.
pub(crate) async fn tablespace_sizes(to: &Connection) -> Vec<(PathBuf, u64)> {
    let parse = |row: &SimpleQueryRow| {
        Some((PathBuf::from(row.try_get(0).ok()??), row.try_get(1).ok()??.parse().ok()?))
    };
    measure(to, TABLESPACES_QUERY).await.iter().filter_map(parse).collect()
}

async fn measure(to: &Connection, query: &str) -> Vec<SimpleQueryRow> {
    let ask = async {
        let session = Session::open_without_timeout(to, "Surus size").await?;
        // Without a statement timeout, the source would continue the query after this node has
        // given up.
        session.run(&format!("SET statement_timeout = {}", SIZE_QUERY_TIMEOUT.as_millis())).await?;
        session.rows(query).await
    };
    let rows = tokio::time::timeout(SIZE_QUERY_TIMEOUT, ask).await;
    match rows.unwrap_or_else(|_| Err("the query timed out".into())) {
        Ok(rows) => rows,
        Err(problem) => {
            tracing::info!(%problem, "could not query the size of the source server");
            Vec::new()
        }
    }
}

/// Returns the bytes that Surus may fill. A tenth of another file system remains free.
fn usable_bytes(available: u64, total: u64, is_own: bool) -> u64 {
    available.saturating_sub(if is_own { 0 } else { total / 10 })
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::postgres::testing::listening;

    /// The usual statement timeout would expire before a large source has checked all of its files.
    #[tokio::test]
    async fn size_query_disables_default_statement_timeout() {
        let (listener, to) = listening().await;
        let source = async {
            let (mut client, _) = listener.accept().await.expect("a client");
            let mut packet = [0; 4096];
            let length = client.read(&mut packet).await.expect("the client sends a startup packet");
            String::from_utf8_lossy(&packet[..length]).into_owned()
        };
        let (size, packet) = tokio::join!(size_of(&to), source);
        assert_eq!(size, None, "the source closed the connection");
        assert!(packet.contains("-c statement_timeout=0"), "{packet}");
    }

    #[test]
    fn insufficient_space_error_lists_removable_directories() {
        let one = MovedAsideDir { path: PathBuf::from("/d/data.diverged"), bytes: 5 * MB - 1 };
        let message = insufficient_space(Path::new("/d/data"), 3 * MB, 64 * MB, &[one]);
        assert_eq!(
            message.to_string(),
            "not enough free space in /d/data: 3 MB available, 64 MB required (these moved-aside \
             directories can be removed: /d/data.diverged (5 MB)); free some disk space"
        );
        let message = insufficient_space(Path::new("/d/data"), 3 * MB, 64 * MB, &[]);
        assert!(message.says("no directories were moved aside"), "{message}");
    }

    #[test]
    fn only_move_aside_suffixes_are_recognized() {
        for ours in [".diverged", ".failed.2", ".rewind.13", ".failed_bootstrap"] {
            assert!(is_suffix(ours), "{ours}");
        }
        for other in ["", ".old", ".diverged.bak", "2.diverged", ".failed.2.3", "diverged"] {
            assert!(!is_suffix(other), "{other}");
        }
    }

    #[test]
    fn other_file_system_keeps_ten_percent_reserved() {
        assert_eq!(usable_bytes(300, 1000, true), 300);
        assert_eq!(usable_bytes(300, 1000, false), 200);
        assert_eq!(usable_bytes(50, 1000, false), 0);
    }

    /// /proc has no free space.
    #[tokio::test]
    async fn tablespace_needs_space_on_its_own_file_system() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let check = async |dir: &Path| {
            server.check_space_for_copy(Some(MB), vec![(dir.join("space"), 5 * MB)], true).await
        };
        assert_eq!(check(dir.path()).await, Ok(()));
        let refused = check(Path::new("/proc")).await.expect_err("the tablespace does not fit");
        assert!(refused.says("/proc/space: 0 MB available, 5 MB required"), "{refused}");
    }

    /// Otherwise a base backup would start without enough free space.
    #[test]
    fn reclaimable_bytes_exclude_moved_aside_directories() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let aside = server.data_dir.join(".surus-aside");
        fs::create_dir(&aside).expect("mkdir");
        fs::write(aside.join("file"), "123").expect("written");
        fs::write(server.data_dir.join("file"), "12345").expect("written");
        let kept =
            [aside, dir.path().join("data.failed")].map(|path| MovedAsideDir { path, bytes: 3 });
        assert_eq!(server.data().reclaimable_bytes(&kept), 5);
    }
}
