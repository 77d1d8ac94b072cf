//! Collects the commits that removed files from the output of pg_waldump.
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::Period;
use crate::postgres::wal::lsn::Lsn;

/// The awk program between pg_waldump and [`Scanner::read`]. It keeps the few records that matter.
/// It adds the first and the last commit after `time`, and the last record after `last`. It fails if
/// its input ends with the line `failed`.
pub const FILTER: &str = r#"
{ last = $0 }
!/^rmgr: (St|Tr)/ { next }
/^rmgr: St/ { print; next }
/desc: COMMIT/ {
    if (commit == "") print "time " $0
    commit = $0
    if (index($0, "; rels: ") || index($0, "; inval msgs:")) print
}
END {
    if (last == "failed") exit 1
    if (commit != "") print "time " commit
    print "last " last
}"#;

/// `FirstNormalObjectId`. Lower OIDs belong to the system catalogs.
const FIRST_USER_OID: u32 = 16384;
/// A lower bound for the IDs of the caches of pg_type, which are among the last in alphabetical
/// order. The caches that dropping an index invalidates have lower IDs.
const TYPE_CACHE_MIN: u32 = 70;

/// The file of a relation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct File {
    /// The directory of the database in the file's tablespace.
    pub dir: String,
    pub node: u32,
}

impl File {
    /// Parses a path such as `base/5/16384` or `base/5/16384_init`.
    fn parse(path: &str) -> Option<File> {
        let (dir, name) = path.trim().rsplit_once('/')?;
        Some(File { dir: dir.into(), node: name.split('_').next()?.parse().ok()? })
    }

    fn database(&self) -> Option<u32> {
        self.dir.rsplit_once('/')?.1.parse().ok()
    }
}

/// What a transaction or subtransaction has done so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Work {
    /// The first exclusive lock on each relation, by the OIDs of the database and the relation.
    pub locks: BTreeMap<(u32, u32), Lsn>,
    pub created: Vec<(Lsn, File)>,
    /// Whether it took a lock before the first record that was read, so that records are missing.
    pub is_partial: bool,
}

/// A commit that removed files from before its transaction.
#[derive(Clone, Debug)]
pub struct Removal {
    pub(super) lsn: Lsn,
    pub(super) xid: u32,
    pub(super) time: Timestamp,
    pub database: u32,
    pub(super) work: Work,
    pub(super) removed: Vec<File>,
    /// The dropped relations, which PostgreSQL 15 and later log for their statistics.
    pub(super) dropped: Option<BTreeSet<u32>>,
    /// Whether a type may have changed. Dropping a table drops its row type.
    pub(super) changes_type: bool,
}

impl Removal {
    /// Returns the OIDs of the relations that the transaction locked exclusively.
    pub fn locked(&self) -> impl Iterator<Item = u32> {
        self.work.locks.keys().map(|(_, oid)| *oid)
    }

    /// Returns true if the transaction began before the first record that was read.
    pub fn is_partial(&self) -> bool {
        self.work.is_partial
    }
}

/// The state of one pass over the WAL. Besides its results, it keeps only running transactions.
pub struct Scanner {
    period: Period,
    database: Option<u32>,
    major: u32,
    running: BTreeMap<u32, Work>,
    /// The start of the last record that was read. The next run of pg_waldump begins there.
    pub position: Lsn,
    /// The times of the first and the last commit of any kind.
    pub times: Option<(Timestamp, Timestamp)>,
    pub removals: Vec<Removal>,
}

impl Scanner {
    /// Begins a pass at `start` over the WAL of this `major` version. `database` is an OID.
    pub fn new(period: Period, database: Option<u32>, major: u32, start: Lsn) -> Scanner {
        let (running, removals) = Default::default();
        Scanner { period, database, major, running, position: start, times: None, removals }
    }

    /// Returns true once a commit after the period has been read.
    pub fn is_past_period(&self) -> bool {
        self.times.zip(self.period.until).is_some_and(|((_, last), until)| last > until)
    }

    /// Reads one line of [`FILTER`], for a run of pg_waldump that stops at `end`.
    pub fn read(&mut self, line: &str, end: Lsn) {
        if let Some(time) = line.strip_prefix("time ").and_then(commit_time) {
            self.times = Some((self.times.map_or(time, |(first, _)| first), time));
            return;
        }
        let Some((xid, lsn, description)) = record(line) else { return };
        if lsn <= self.position || lsn >= end {
            return;
        }
        self.position = lsn;
        match description.split_once(' ').filter(|_| line.starts_with("rmgr: ")) {
            Some(("LOCK", locks)) => self.lock(xid, lsn, locks),
            Some(("CREATE", path)) => {
                let created = &mut self.running.entry(xid).or_default().created;
                created.extend(File::parse(path).map(|file| (lsn, file)));
            }
            Some(("RUNNING_XACTS", rest)) => self.forget_ended(rest),
            Some(("COMMIT" | "COMMIT_PREPARED", _)) => self.end_transaction(xid, lsn, description),
            _ => {}
        }
    }

    /// A record without a transaction repeats the locks of all running transactions.
    fn lock(&mut self, writer: u32, lsn: Lsn, locks: &str) {
        let numbers: Vec<u32> = locks.split(' ').filter_map(|word| word.parse().ok()).collect();
        for &[xid, database, oid] in numbers.as_chunks::<3>().0 {
            let key = (database, oid);
            let is_known = || self.running.values().any(|work| work.locks.contains_key(&key));
            if oid >= FIRST_USER_OID && (writer != 0 || !is_known()) {
                let work = self.running.entry(xid).or_default();
                work.locks.entry(key).or_insert(lsn);
                work.is_partial |= writer == 0;
            }
        }
    }

    fn end_transaction(&mut self, writer: u32, lsn: Lsn, description: &str) {
        let Some((xid, time, work)) = take_commit(&mut self.running, writer, description) else {
            return;
        };
        let found = removal((lsn, xid, time), work, description, self.major);
        let found = found.filter(|it| self.database.is_none_or(|oid| oid == it.database));
        self.removals.extend(found.filter(|_| self.period.contains(time)));
    }

    /// Forgets the transactions that have ended without a record that passes the filter.
    fn forget_ended(&mut self, running: &str) {
        let oldest = running.split_once("oldestRunningXid ").map(|(_, rest)| rest);
        let oldest = oldest.and_then(|rest| rest.split([' ', ';']).next()?.parse::<u32>().ok());
        if let Some(oldest) = oldest {
            self.running.retain(|xid, _| xid.wrapping_sub(oldest).cast_signed() >= 0);
        }
    }

    #[cfg(test)]
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }
}

/// Returns the ID and the time of a commit, and the work of the transaction and its subtransactions.
fn take_commit(
    running: &mut BTreeMap<u32, Work>,
    writer: u32,
    description: &str,
) -> Option<(u32, Timestamp, Work)> {
    let (prepared, time) = commit(description)?;
    let xid = prepared.unwrap_or(writer);
    let subtransactions = list(description, "subxacts").filter_map(|word| word.parse().ok());
    let mut all = Work::default();
    for work in subtransactions.chain([xid]).filter_map(|xid| running.remove(&xid)) {
        for (key, lsn) in work.locks {
            all.locks.entry(key).and_modify(|first| *first = lsn.min(*first)).or_insert(lsn);
        }
        all.created.extend(work.created);
        all.is_partial |= work.is_partial;
    }
    all.created.sort_by_key(|(lsn, _)| *lsn);
    Some((xid, time, all))
}

fn removal(
    (lsn, xid, time): (Lsn, u32, Timestamp),
    work: Work,
    description: &str,
    major: u32,
) -> Option<Removal> {
    let removed: Vec<File> = list(description, "rels").filter_map(File::parse).collect();
    let created: BTreeSet<u32> = work.created.iter().map(|(_, file)| file.node).collect();
    let database = removed.iter().find(|file| !created.contains(&file.node))?.database()?;
    let relation = |entry: &str| entry.strip_prefix("2/")?.split_once('/')?.1.parse().ok();
    let dropped = list(description, "dropped stats").filter_map(relation);
    let caches = description.split(" catcache ").skip(1);
    let mut caches = caches.filter_map(|rest| rest.split(' ').next()?.parse::<u32>().ok());
    // The line is shortened if it is very long, and relcache entries come last.
    let changes_type = caches.any(|id| id >= TYPE_CACHE_MIN) || !description.contains(" relcache ");
    let dropped = (major >= 15).then(|| dropped.collect());
    let is_relevant = !work.locks.is_empty();
    is_relevant.then_some(Removal {
        lsn,
        xid,
        time,
        database,
        work,
        removed,
        dropped,
        changes_type,
    })
}

/// Returns the transaction, the LSN and the description of a record.
pub(crate) fn record(line: &str) -> Option<(u32, Lsn, &str)> {
    let (head, description) = line.split_once(", desc: ")?;
    let field = |name: &str| Some(head.split_once(name)?.1.split(',').next()?.trim());
    Some((field(" tx: ")?.parse().ok()?, field(" lsn: ")?.parse().ok()?, description))
}

/// Returns the time of the commit in a line of pg_waldump, which must run in UTC.
pub fn commit_time(line: &str) -> Option<Timestamp> {
    Some(commit(record(line)?.2)?.1)
}

/// Returns the prepared transaction that a commit ends, if there is one, and the time.
pub(crate) fn commit(description: &str) -> Option<(Option<u32>, Timestamp)> {
    let (prepared, rest) = match description.split_once(' ')? {
        ("COMMIT", rest) => (None, rest),
        ("COMMIT_PREPARED", rest) => {
            let (xid, rest) = rest.split_once(": ")?;
            (Some(xid.parse().ok()?), rest)
        }
        _ => return None,
    };
    Some((prepared, format!("{}Z", rest.split_once(" UTC")?.0).parse().ok()?))
}

/// Returns the words of one part of a commit's description.
pub(crate) fn list<'a>(
    description: &'a str,
    name: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let part = description.split("; ").find_map(|it| it.strip_prefix(name)?.strip_prefix(':'));
    part.unwrap_or_default().split_whitespace()
}
