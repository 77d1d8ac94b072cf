//! Decides which relations a commit dropped or truncated.
//!
//! | Statement | Locks | Creates | Removes |
//! |---|---|---|---|
//! | `DROP TABLE` | the table and its parts | nothing | their files |
//! | `TRUNCATE` | the same | a *replacement* of each file | the previous files |
//! | `VACUUM FULL` and other rewrites | the same, and a *transient* table | its file | the same |
//!
//! The file of a new relation is named after its OID, and a replacement is not. A transient table is
//! dropped in its own transaction, but its file remains as that of the rewritten table.
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::records::Removal;
use super::relation::{Catalog, Relation};
use crate::postgres::wal::lsn::Lsn;

/// A commit that may have dropped or truncated a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DropCommit {
    /// The start of the commit record.
    pub lsn: Lsn,
    pub xid: u32,
    pub time: Timestamp,
    /// The OID of the database.
    pub database: u32,
    /// The OIDs of the dropped relations, which include indexes and views.
    pub dropped: Vec<u32>,
    /// The OIDs of the relations that may have been truncated.
    pub truncated: Vec<u32>,
    /// The file nodes that the commit removed.
    pub files: Vec<u32>,
    /// Whether the rewrite of a table, which replaces its parts, explains everything.
    pub looks_like_rewrite: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    Dropped,
    Truncated,
}

impl Fate {
    pub fn word(self) -> &'static str {
        match self {
            Fate::Dropped => "dropped",
            Fate::Truncated => "truncated",
        }
    }
}

impl DropCommit {
    pub fn relations(&self) -> impl Iterator<Item = u32> {
        self.dropped.iter().chain(&self.truncated).copied()
    }

    /// Returns the tables that lost their rows. `before` is the catalog just before the commit.
    pub fn victims<'a>(&self, before: &'a Catalog) -> Vec<(u32, &'a Relation, Fate)> {
        let files: BTreeSet<&u32> = self.files.iter().collect();
        let dropped = self.dropped.iter().map(|oid| (*oid, Fate::Dropped));
        let all = dropped.chain(self.truncated.iter().map(|oid| (*oid, Fate::Truncated)));
        let victim = |(oid, fate)| {
            let table = before.get(&oid).filter(|it| it.is_table)?;
            let removed = table.files.iter().filter(|node| files.contains(node)).count();
            // A transaction may detach a partition before it drops the others.
            let is_complete = fate == Fate::Dropped || removed == table.files.len();
            (removed > 0 && is_complete).then_some((oid, table, fate))
        };
        all.filter_map(victim).collect()
    }

    /// Returns the victim with the name that the operator has `typed`.
    pub fn victim<'a>(
        &self,
        before: &'a Catalog,
        typed: &str,
    ) -> Option<(u32, &'a Relation, Fate)> {
        self.victims(before).into_iter().find(|(_, table, _)| table.is_named(typed))
    }

    /// Returns false if all affected relations are in `catalog` under other names than `typed`.
    pub fn may_affect(&self, catalog: &Catalog, typed: &str) -> bool {
        self.relations().any(|oid| catalog.get(&oid).is_none_or(|it| it.is_named(typed)))
    }
}

/// Returns the `removals` that may have dropped or truncated a table. `catalogs` has the locked
/// relations that exist now, by the OID of their database.
pub fn classify(removals: &[Removal], catalogs: &BTreeMap<u32, Catalog>) -> Vec<DropCommit> {
    let locks = removals.iter().flat_map(|it| it.work.locks.keys().map(|key| (*key, it.lsn)));
    let (last_locks, empty): (BTreeMap<_, _>, _) = (locks.collect(), Catalog::new());
    let one = |removal: &Removal| {
        let catalog = catalogs.get(&removal.database).unwrap_or(&empty);
        let is_dropped = |oid: &u32| match &removal.dropped {
            Some(dropped) => dropped.contains(oid),
            // A relation that no longer exists was dropped by the last commit that locked it.
            None => {
                let is_last = last_locks.get(&(removal.database, *oid)) == Some(&removal.lsn);
                removal.changes_type && is_last && !catalog.contains_key(oid)
            }
        };
        classify_one(removal, catalog, removal.locked().filter(is_dropped).collect())
    };
    removals.iter().filter_map(one).collect()
}

fn classify_one(removal: &Removal, catalog: &Catalog, gone: BTreeSet<u32>) -> Option<DropCommit> {
    let Removal { lsn, xid, time, database, work, .. } = removal;
    let created: BTreeSet<u32> = work.created.iter().map(|(_, file)| file.node).collect();
    let removed: BTreeSet<u32> = removal.removed.iter().map(|file| file.node).collect();
    let dirs: BTreeSet<&str> = removal.removed.iter().map(|file| file.dir.as_str()).collect();
    let (new, old): (BTreeSet<u32>, BTreeSet<u32>) =
        removal.locked().partition(|oid| created.contains(oid));
    let is_transient = |node: &u32| gone.contains(node) && !removed.contains(node);
    let rewrite = work.created.iter().find(|(_, file)| is_transient(&file.node)).map(|(at, _)| *at);
    // A file in another tablespace is the result of SET TABLESPACE.
    let replacements =
        work.created.iter().filter(|(_, it)| !new.contains(&it.node) && dirs.contains(&*it.dir));
    let replacements: BTreeSet<Lsn> = replacements.map(|(at, _)| *at).collect();
    let is_truncated = |oid: &u32| {
        let Some(&locked_at) = work.locks.get(&(*database, *oid)) else { return false };
        let known = catalog.get(oid);
        let next_file = work.created.get(work.created.partition_point(|(at, _)| *at < locked_at));
        // A rewrite replaces the files of the indexes too.
        let is_replaced = replacements.range(locked_at..).next().is_some_and(|at| {
            rewrite.is_none_or(|rewrite| *at < rewrite)
                || known.is_some() && next_file.is_some_and(|(next, _)| next == at)
        });
        (is_replaced || work.is_partial) && known.is_none_or(|it| it.is_table)
    };
    let dropped = old.intersection(&gone).copied().filter(|_| removal.changes_type);
    let dropped = Vec::from_iter(dropped);
    let truncated = Vec::from_iter(old.difference(&gone).copied().filter(is_truncated));
    let is_balanced = dropped.len() <= new.difference(&gone).count();
    (!dropped.is_empty() || !truncated.is_empty()).then(|| DropCommit {
        lsn: *lsn,
        xid: *xid,
        time: *time,
        database: *database,
        looks_like_rewrite: rewrite.is_some() && is_balanced && truncated.is_empty(),
        dropped,
        truncated,
        files: removed.difference(&created).copied().collect(),
    })
}
