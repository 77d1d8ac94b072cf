//! Selects the files of the source that belong in a copy.
//!
//! The exclusions are those of the `BASE_BACKUP` replication command, plus Surus's own files. Paths
//! are relative to the data directory. Source: the PostgreSQL manual, "Backing Up the Data
//! Directory".
use std::collections::BTreeSet;

use super::control_file;
use crate::problem::{Problem, problem};

/// Entries that a copy neither fetches nor removes, in any directory.
const PRESERVED: [&str; 2] = ["lost+found", ".surus-aside"];

/// Entries of the data directory that describe the running server or one particular copy.
const EXCLUDED: [&str; 9] = [
    "postmaster.pid",
    "postmaster.opts",
    "backup_label",
    "backup_manifest",
    "tablespace_map",
    "postgresql.auto.conf.tmp",
    "current_logfiles.tmp",
    "surus.copy",
    ".surus-copy",
];

/// Prefixes of temporary files, relation cache files and sockets, in any directory.
const EXCLUDED_PREFIXES: [&str; 3] = ["pgsql_tmp", "pg_internal.init", ".s.PGSQL."];

/// Directories that a copy contains without their contents.
const EMPTIED: [&str; 8] = [
    "pg_wal",
    "pg_dynshmem",
    "pg_notify",
    "pg_replslot",
    "pg_serial",
    "pg_snapshots",
    "pg_stat_tmp",
    "pg_subtrans",
];

/// An entry of one directory of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    pub size: u64,
    pub is_dir: bool,
}

/// A file to transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    pub path: Box<str>,
    /// The size on the source when the file was listed.
    pub size: u64,
    /// The size of the local file before the transfer, or 0 if there is none.
    pub local_size: u64,
}

/// A segment file of a table, an index or a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relation {
    pub is_main_fork: bool,
    pub segment: u32,
}

/// Returns true for the name of an entry that a copy neither fetches nor removes.
pub fn is_preserved(name: &str) -> bool {
    PRESERVED.contains(&name)
}

/// Returns true for a directory that a copy contains without its contents.
pub fn is_emptied(path: &str) -> bool {
    EMPTIED.contains(&path)
}

/// Returns the path of `name` in `dir`. The path of the data directory itself is empty.
pub fn join(dir: &str, name: &str) -> String {
    if dir.is_empty() { name.to_owned() } else { [dir, name].join("/") }
}

/// Removes from `entries` of `dir` what does not belong in a copy.
///
/// # Errors
/// Returns an error if a name could lead out of the directory.
pub fn select(dir: &str, entries: &mut Vec<Entry>) -> Result<(), Problem> {
    let is_unsafe = |name: &str| matches!(name, "" | "." | "..") || name.contains(['/', '\0']);
    if let Some(entry) = entries.iter().find(|entry| is_unsafe(&entry.name)) {
        return Err(problem!(
            "the source lists the invalid file name {:?} in directory \"./{dir}\"; check that the \
             source is a PostgreSQL server",
            entry.name
        ));
    }
    let unlogged: BTreeSet<String> = entries
        .iter()
        .filter_map(|entry| parse_name(&entry.name))
        .filter(|(_, fork, _)| *fork == "init")
        .map(|(node, ..)| node.to_owned())
        .collect();
    let has_relations = is_database_dir(dir);
    entries.retain(|Entry { name, .. }| {
        let is_unlogged = parse_name(name)
            .is_some_and(|(node, fork, _)| fork != "init" && unlogged.contains(node));
        let is_excluded = is_preserved(name)
            || dir.is_empty() && EXCLUDED.contains(&name.as_str())
            || EXCLUDED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || dir == "global" && join(dir, name) == control_file::PATH
            || has_relations && (is_unlogged || is_temporary_relation(name));
        !is_excluded
    });
    Ok(())
}

/// Returns the fork and segment of a relation file, or `None` for any other path.
pub fn relation(path: &str) -> Option<Relation> {
    let (_, name) = path.rsplit_once('/').filter(|(dir, _)| is_database_dir(dir))?;
    let (_, fork, segment) = parse_name(name)?;
    Some(Relation { is_main_fork: fork.is_empty(), segment })
}

fn is_database_dir(dir: &str) -> bool {
    match dir.split('/').collect::<Vec<_>>()[..] {
        ["global"] => true,
        ["base", database] | ["pg_tblspc", _, _, database] => is_number(database),
        _ => false,
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Splits `NODE[_FORK][.SEGMENT]`. The name of the main fork is empty.
fn parse_name(name: &str) -> Option<(&str, &str, u32)> {
    let (stem, segment) = name.split_once('.').unwrap_or((name, "0"));
    let (node, fork) = match stem.split_once('_') {
        Some((node, fork @ ("fsm" | "vm" | "init"))) => (node, fork),
        _ => (stem, ""),
    };
    (is_number(node) && is_number(segment)).then_some((node, fork, segment.parse().ok()?))
}

/// Returns true for `tBACKEND_NODE[_FORK][.SEGMENT]`.
fn is_temporary_relation(name: &str) -> bool {
    let parts = name.strip_prefix('t').and_then(|rest| rest.split_once('_'));
    parts.is_some_and(|(backend, rest)| is_number(backend) && parse_name(rest).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(dir: &str, names: &[&str]) -> Result<Vec<String>, Problem> {
        let entry = |name: &&str| Entry { name: name.to_string(), size: 0, is_dir: false };
        let mut entries = names.iter().map(entry).collect();
        select(dir, &mut entries)?;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    /// Spec: CPY-5.
    #[test]
    fn volatile_files_are_excluded() {
        let top = ["PG_VERSION", "postmaster.pid", "surus.copy", ".surus-aside", ".s.PGSQL.5432"];
        assert_eq!(selected("", &top).unwrap(), ["PG_VERSION"]);
        assert_eq!(selected("global", &["pg_control", "1262"]).unwrap(), ["1262"]);
        let relations =
            ["7", "7_init", "7_vm", "7.1", "77", "t3_9", "t3_9_fsm", "pg_internal.init"];
        for dir in ["base/5", "pg_tblspc/16400/PG_17_202406281/5"] {
            assert_eq!(selected(dir, &relations).unwrap(), ["7_init", "77"]);
        }
        assert_eq!(selected("notes", &relations[..7]).unwrap(), relations[..7]);
    }

    #[test]
    fn name_that_leaves_the_directory_is_refused() {
        for name in ["..", ".", "", "/etc/passwd", "../x", "a/b", "a\0"] {
            assert!(selected("base", &["1", name]).unwrap_err().says("invalid file name"));
        }
    }

    #[test]
    fn relation_files_are_recognized() {
        let found = |is_main_fork, segment| Some(Relation { is_main_fork, segment });
        assert_eq!(relation("base/5/16384"), found(true, 0));
        assert_eq!(relation("pg_tblspc/9/PG_13_202007201/5/16384.12"), found(true, 12));
        assert_eq!(relation("global/1262_vm"), found(false, 0));
        for path in ["pg_xact/0000", "base/5/PG_VERSION", "base/5/1.bak", "base/5/1_old", "1"] {
            assert_eq!(relation(path), None, "{path}");
        }
    }
}
