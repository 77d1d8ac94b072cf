//! Decides which history `restore --lost` recovers, and which of its rows the lost commits wrote.
//!
//! The rows are selected by `xmin` in every table. The WAL after the fork cannot name the tables,
//! because a transaction may have written its rows before the fork.
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::for_restore;
use super::saved::{Commits, SavedWal};
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::postgres::drops::records::{commit, list, record};
use crate::postgres::wal::lsn::Lsn;

/// The file that lists the export. It is written last.
pub const INDEX: &str = "tables.json";
/// Describes the changes that an export never contains.
pub const NEVER_EXPORTED: &str = "deleted rows, the previous values of updated rows, sequences, \
                                  large objects, unlogged tables and changes of the schema";
/// The reason why the restored history must not replace the cluster's data.
pub const NO_SWITCH: &str = "a switch to the lost commits would abandon every commit since the \
                             failover; apply the exported rows instead";
/// The most characters of a table's name in the name of its file.
const NAME_CHARS_MAX: usize = 100;

/// A restore of the commits after `fork`, up to the one at `last`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lost {
    pub fork: Lsn,
    pub last: Lsn,
}

/// The result of the export. The directory has this value as JSON, with complete lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRows {
    /// The directory on the host of the restoring member.
    pub directory: String,
    /// The number of tables with lost rows, and the sum of those rows.
    pub table_count: usize,
    pub rows: u64,
    pub tables: Vec<ExportedTable>,
    pub not_exported: Vec<String>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedTable {
    pub database: String,
    /// The qualified name in the syntax of SQL.
    pub table: String,
    pub rows: u64,
    pub file: String,
}

impl LostRows {
    /// Adds a table, and returns the name of its file. The number keeps similar names apart.
    pub fn add(&mut self, database: &str, table: &str, rows: u64) -> String {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '.';
        let name = format!("{database}.{table}").replace('"', "").replace(|c| !is_plain(c), "_");
        let file = format!("{}-{name:.NAME_CHARS_MAX$}.csv", self.table_count + 1);
        let (database, table) = (database.into(), table.into());
        self.tables.push(ExportedTable { database, table, rows, file: file.clone() });
        self.table_count += 1;
        self.rows += rows;
        file
    }
}

/// Returns the timeline of the newest save, or else the `wanted` one, and its lost commits.
///
/// # Errors
/// Returns the reason why no lost commit can be restored.
pub fn choose(
    cluster: &ClusterState,
    wanted: Option<u32>,
    reports: &[&Facts],
) -> Result<(u32, Lost), String> {
    let saves = reports.iter().flat_map(|it| it.saves());
    let newest = saves.map(|it| it.timeline).filter(|it| wanted.is_none_or(|own| own == *it)).max();
    let Some(timeline) = newest else {
        let of = wanted.map(|it| format!(" of timeline {it}")).unwrap_or_default();
        return Err(format!(
            "no reachable member has saved WAL{of}; a former primary saves its lost commits when \
             it rejoins"
        ));
    };
    let save = for_restore(cluster, timeline, reports.iter().copied());
    let lost = save.and_then(|(_, save)| Lost::of(save)).ok_or_else(|| {
        format!("the saved WAL of timeline {timeline} cannot be restored; see `surus ctl why`")
    })?;
    Ok((timeline, lost))
}

impl Lost {
    /// Returns `None` if the commits of `save` could not be read.
    pub fn of(save: &SavedWal) -> Option<Lost> {
        let Commits { last, .. } = save.commits?;
        Some(Lost { fork: save.fork?.at, last })
    }
}

/// Collects the lost transactions from the output of pg_waldump, which must run in UTC.
#[derive(Debug, Default)]
pub struct Transactions {
    /// The committed transactions and their subtransactions.
    committed: BTreeSet<u32>,
    /// The transactions that were prepared after the fork.
    prepared: BTreeSet<u32>,
    position: Lsn,
}

impl Transactions {
    pub fn read(&mut self, line: &str) {
        let Some((writer, lsn, description)) = record(line) else { return };
        self.position = lsn;
        if let Some((prepared, _)) = commit(description) {
            let nested = list(description, "subxacts").filter_map(|word| word.parse::<u32>().ok());
            self.committed.extend(nested.chain([prepared.unwrap_or(writer)]));
        } else if description.starts_with("PREPARE") {
            self.prepared.insert(writer);
        }
    }

    /// Returns true if all records up to the last commit of `lost` have been read.
    pub fn is_complete(&self, lost: Lost) -> bool {
        self.position >= lost.last
    }

    /// Returns the IDs of the committed transactions as the text of an SQL array.
    pub fn committed(&self) -> String {
        array(&self.committed)
    }

    pub fn prepared(&self) -> String {
        array(&self.prepared)
    }
}

fn array(xids: &BTreeSet<u32>) -> String {
    format!("{{{}}}", Vec::from_iter(xids.iter().map(u32::to_string)).join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(xid: u32, at: u8, text: &str) -> String {
        let head = "rmgr: Transaction len (rec/tot):     34/    34,";
        format!("{head} tx: {xid:10}, lsn: 0/000000{at:02X}, prev 0/8, desc: {text}")
    }

    #[test]
    fn subtransactions_and_prepared_transactions_are_lost_with_their_commit() {
        let (mut found, time) = (Transactions::default(), "2027-01-05 18:00:00.000001 UTC");
        found.read(&line(7, 1, &format!("COMMIT {time}; subxacts: 8 10; inval msgs: catcache 5")));
        found.read(&line(9, 2, &format!("ABORT {time}")));
        found.read(&line(11, 3, &format!("PREPARE gid COMMIT: {time}; subxacts: 12")));
        assert!(!found.is_complete(Lost { fork: Lsn(0), last: Lsn(4) }));
        found.read(&line(0, 4, &format!("COMMIT_PREPARED 3: {time}; subxacts: 4")));
        assert_eq!([found.committed(), found.prepared()], ["{3,4,7,8,10}", "{11}"]);
        assert!(found.is_complete(Lost { fork: Lsn(0), last: Lsn(4) }));
    }

    #[test]
    fn file_names_are_distinct_and_stay_in_directory() {
        let mut rows = LostRows::default();
        assert_eq!(rows.add("shop", "public.orders", 2), "1-shop.public.orders.csv");
        assert_eq!(rows.add("..", r#""/a b"."$(é)""#, 3), "2-..._a_b.____.csv");
        assert!(rows.add(&"é".repeat(63), &"x".repeat(130), 1).len() < 255);
        assert_eq!((rows.table_count, rows.rows), (3, 6));
    }
}
