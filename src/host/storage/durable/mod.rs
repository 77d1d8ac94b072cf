//! The only module that makes database writes durable.
//!
//! sled's `flush` passes pages to the kernel without flushing the disk, so a power failure would
//! lose acknowledged writes. Every commit is therefore an atomic batch, followed by `flush` and
//! `fdatasync` of sled's file, and is complete only after that. After the first failure nothing
//! more is written, because a kernel that once failed to write a page may report success the next
//! time without having written it.
//!
//! sled treats corruption near the end of its file as an unfinished write and silently reverts to
//! an earlier state. A small file next to it, `acknowledged`, therefore counts the acknowledged
//! commits. A database with fewer commits is reported as corrupt.
mod commit_marker;
pub mod record;
pub(crate) mod reserve;
mod waker;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{Dir, FlockOperation, flock};
use sled::{Batch, Config, Db, Mode, Tree};

use self::commit_marker::Mark;
use self::reserve::Headroom;
use self::waker::Waker;
use crate::os::fs::create_dirs;
use crate::os::timer_slack::with_long_slack;

/// The key under which each tree stores its commit count.
const COUNT_KEY: &[u8] = b"#";
/// Name of sled's default tree, which always exists and holds no Surus data.
const DEFAULT_TREE: &[u8] = b"__sled__default";

/// Size of sled's page cache in bytes.
const CACHE_BYTES: u64 = 1_048_576;
/// Timeout for an earlier handle in this process to release its files.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A sled database in which every commit is durable.
pub struct Database {
    path: PathBuf,
    waker: Waker,
    db: Db,
    file: File,
    /// Kept open so that a commit needs no new descriptor; connections may exhaust them (SEC-40).
    blobs: Dir,
    headroom: Option<Headroom>,
    mark: Mark,
    counts: BTreeMap<Vec<u8>, u64>,
    failed: Option<String>,
    _lock: File,
}

impl Database {
    /// Opens or creates a database. The error kind is `WouldBlock` if another process has it open
    /// and `InvalidData` if it is corrupt. Any other error comes from the operating system.
    pub fn open(path: &Path) -> io::Result<Database> {
        open(path).map_err(|e| {
            io::Error::new(e.kind(), format!("could not open database {}: {e}", path.display()))
        })
    }

    /// Opens or creates the tree `name`. A new tree becomes durable with its first commit.
    pub fn tree(&self, name: &str) -> io::Result<Tree> {
        self.db.open_tree(name).map_err(from_sled)
    }

    /// Returns the names of all trees that have ever been written to.
    pub fn tree_names(&self) -> Vec<String> {
        own_trees(&self.db).map(|name| String::from_utf8_lossy(&name).into_owned()).collect()
    }

    /// Atomically writes a batch to one tree and returns the elapsed time once it is durable. An
    /// error is permanent: every later commit fails too.
    pub fn commit(&mut self, tree: &Tree, batch: Batch) -> io::Result<Duration> {
        if let Some(why) = &self.failed {
            return Err(io::Error::other(why.clone()));
        }
        let began = Instant::now();
        self.try_commit(tree, batch).map_err(|e| {
            let why = format!("could not write to database {}: {e}", self.path.display());
            self.failed = Some(why.clone());
            io::Error::new(e.kind(), why)
        })?;
        Ok(began.elapsed())
    }

    fn try_commit(&mut self, tree: &Tree, mut batch: Batch) -> io::Result<()> {
        let count = self.counts.entry(tree.name().to_vec()).or_default();
        *count += 1;
        record::put_fresh(&mut batch, COUNT_KEY, &count.to_be_bytes());
        // The commit may succeed without headroom, and otherwise reports the error itself.
        if let Some(headroom) = &self.headroom {
            headroom.allocate().ok();
        }
        self.waker.watch(|| {
            tree.apply_batch(batch).map_err(from_sled)?;
            self.db.flush().map_err(from_sled)
        })?;
        // sled's flush only passes the data to the kernel.
        self.file.sync_data()?;
        sync_blobs(&mut self.blobs, &self.path.join("blobs"))?;
        self.mark.write(self.counts.values().sum())
    }
}

fn open(path: &Path) -> io::Result<Database> {
    create_directory(path)?;
    let lock = lock(path)?;
    let is_new = !path.join("db").try_exists()?;
    let acknowledged = path.join("acknowledged");
    if is_new {
        Mark::create(&acknowledged)?;
    }
    if reserve::is_on_btrfs(path) {
        if let Err(error) = reserve::overwrite_in_place(path) {
            tracing::warn!(%error, "could not turn off copy-on-write; a full disk ends the daemon");
        }
        // Makes the renames durable before any commit is written to the new files.
        sync_directory(path)?;
    }
    let mark = Mark::open(&acknowledged)?;
    if is_new && mark.value() == 0 {
        remove_unfinished(path)?;
    }
    remove_partial_snapshots(path)?;
    if !is_new {
        // A killed process may have left data in the page cache that is not on disk yet. A vote
        // that is read from there, acted on and then lost in a power failure could be cast twice.
        File::open(path.join("db"))?.sync_data()?;
    }
    let config = sled_config(path);
    let db = open_sled(&config)?;
    let waker = Waker::start(db.clone(), config)?;
    let file = File::open(path.join("db"))?;
    let counts = counts(&db)?;
    let known: u64 = counts.values().sum();
    if known < mark.value() {
        return Err(damaged(format!("{} acknowledged writes are missing", mark.value() - known)));
    }
    if is_new {
        waker.watch(|| db.flush()).map_err(from_sled)?;
        file.sync_data()?;
        // sled does not sync this file, and reports corruption if its contents are lost.
        File::open(path.join("conf"))?.sync_data()?;
        sync_directory(path)?;
    }
    let blobs = Dir::new(File::open(path.join("blobs"))?)?;
    let (headroom, path) = (Headroom::of(path), path.to_owned());
    Ok(Database { path, waker, db, file, blobs, headroom, mark, counts, failed: None, _lock: lock })
}

/// Removes the file that sled writes before its database. sled reports corruption if a process
/// exited while writing that file.
fn remove_unfinished(path: &Path) -> io::Result<()> {
    match fs::remove_file(path.join("conf")) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes snapshots that sled was writing when its process exited or the disk became full. sled
/// would read such a snapshot instead of the last complete one and report the database as corrupt.
fn remove_partial_snapshots(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if path.extension().is_some_and(|end| end == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn sled_config(path: &Path) -> Config {
    let config = Config::new().path(path).cache_capacity(CACHE_BYTES);
    config.mode(Mode::LowSpace).flush_every_ms(None)
}

/// Opens sled, waiting for its lock. Surus's own lock is already held, so only an earlier `Db` in
/// this process can still hold sled's lock; its threads release it some time after the drop.
fn open_sled(config: &Config) -> io::Result<Db> {
    let began = Instant::now();
    loop {
        match with_long_slack(|| config.open()) {
            Err(e) if e.to_string().contains("could not acquire lock") => {
                if began.elapsed() > CLOSE_TIMEOUT {
                    return Err(io::Error::new(ErrorKind::WouldBlock, e.to_string()));
                }
                std::thread::sleep(Duration::from_millis(5));
            }
            opened => return opened.map_err(from_sled),
        }
    }
}

/// Durably creates the directory with owner-only permissions, or restricts an existing one.
fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        let is_private = fs::metadata(path)?.permissions().mode() & 0o077 == 0;
        let restrict = || fs::set_permissions(path, Permissions::from_mode(0o700));
        return if is_private { Ok(()) } else { restrict() };
    }
    create_dirs(path, 0o700)
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Takes Surus's own lock, because sled's lock failure cannot be distinguished from other errors.
/// Returns `WouldBlock` if another process has the database open.
pub fn lock(path: &Path) -> io::Result<File> {
    let options = File::options().create(true).truncate(false).write(true).to_owned();
    let lock = options.open(path.join("lock"))?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|e| match e {
        rustix::io::Errno::WOULDBLOCK => {
            io::Error::new(ErrorKind::WouldBlock, "another process is using it")
        }
        e => e.into(),
    })?;
    Ok(lock)
}

/// Syncs the files that sled creates for large values and never syncs itself. Records are split
/// into pieces small enough to avoid such files ([`record`]).
fn sync_blobs(blobs: &mut Dir, path: &Path) -> io::Result<()> {
    let mut found = false;
    blobs.rewind();
    while let Some(entry) = blobs.read() {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            File::open(path.join(name))?.sync_data()?;
            found = true;
        }
    }
    if found { sync_directory(path) } else { Ok(()) }
}

fn own_trees(db: &Db) -> impl Iterator<Item = sled::IVec> {
    db.tree_names().into_iter().filter(|name| name != DEFAULT_TREE)
}

fn counts(db: &Db) -> io::Result<BTreeMap<Vec<u8>, u64>> {
    let mut counts = BTreeMap::new();
    for name in own_trees(db) {
        let tree = db.open_tree(&name).map_err(from_sled)?;
        let count = match record::get(&tree, COUNT_KEY)? {
            None => 0,
            Some(bytes) => u64::from_be_bytes(
                bytes.try_into().map_err(|_| damaged("the commit count is malformed"))?,
            ),
        };
        counts.insert(name.to_vec(), count);
    }
    Ok(counts)
}

/// Returns the error for content that differs from what was written.
pub fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what.into())
}

/// Converts a sled error. OS errors keep their kind; all other errors are treated as corruption.
pub fn from_sled(e: sled::Error) -> io::Error {
    match e {
        sled::Error::Io(e) if e.raw_os_error().is_some() => e,
        e => os_error_from_text(&e.to_string()).unwrap_or_else(|| damaged(e.to_string())),
    }
}

/// Recovers the operating system error from a cloned sled error, which contains only its text. A
/// flush returns such a clone when another thread failed to write.
fn os_error_from_text(text: &str) -> Option<io::Error> {
    let (_, code) = text.split_once("Os { code: ")?;
    code.split(',').next()?.parse().ok().map(io::Error::from_raw_os_error)
}

/// Calls `read` with a copy of a stopped database's files, and removes the copy afterwards. Opening
/// a database with sled modifies its files, which a dump must not do.
pub fn with_copy<T>(path: &Path, read: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let mut rng = [0u8; 8];
    rustix::rand::getrandom(&mut rng[..], rustix::rand::GetRandomFlags::empty())?;
    let copy = std::env::temp_dir().join(format!("surus-read-{:x}", u64::from_ne_bytes(rng)));
    DirBuilder::new().mode(0o700).create(&copy)?;
    let outcome = copy_files(path, &copy).and_then(|()| read(&copy));
    fs::remove_dir_all(&copy).ok();
    outcome
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir_all(&target)?;
            copy_files(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
