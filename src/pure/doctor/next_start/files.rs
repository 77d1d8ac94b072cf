//! Describes the entries of a data directory on which pg_rewind or a copy would fail.
use crate::cluster::rewind::Setback;
use crate::doctor::{Finding, warning};
use crate::postgres::delta::files::is_preserved;
use crate::problem::problem;

/// The number of paths that a message lists.
const PATHS_SHOWN: usize = 5;

/// The reason why PostgreSQL's tools cannot use an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    Unreadable,
    Unwritable,
    /// A socket, a FIFO or a device.
    Special,
    /// A symbolic link that Surus does not replace for a rewind.
    Link,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadFile {
    /// The path relative to the data directory.
    pub path: String,
    pub defect: Defect,
}

impl BadFile {
    /// Returns true if pg_basebackup fails on this entry of its source.
    pub fn fails_base_backup(&self) -> bool {
        let is_copied = match self.path.split('/').collect::<Vec<_>>()[..] {
            ["pg_wal", ..] => false,
            ["pg_tblspc", _, name, ..] => name.starts_with("PG_"),
            _ => true,
        };
        is_copied && self.defect == Defect::Unreadable
    }

    /// Returns true if a delta copy fails on this entry too.
    pub fn fails_every_copy(&self) -> bool {
        self.fails_base_backup() && !self.path.split('/').any(is_preserved)
    }
}

/// Returns one finding for each defect among `files`, the most serious first.
pub fn findings(files: &[BadFile]) -> Vec<Finding> {
    let own = "make that OS user the owner, with read and write permission, or move the files out \
               of the data directory";
    let texts = [
        (Defect::Unreadable, "files that PostgreSQL's OS user cannot read", own),
        (Defect::Unwritable, "files that PostgreSQL's OS user cannot change", own),
        (
            Defect::Special,
            "sockets or other special files",
            "set unix_socket_directories to another directory and restart PostgreSQL; remove any \
             special file that remains",
        ),
        (
            Defect::Link,
            "symbolic links",
            "name the targets of the links in the configuration, and remove the links",
        ),
    ];
    let finding = |(defect, what, remedy): (Defect, &str, &str)| {
        let all = || files.iter().filter(|file| file.defect == defect);
        let mut paths: Vec<_> = all().take(PATHS_SHOWN).map(|file| file.path.as_str()).collect();
        paths.extend(all().nth(PATHS_SHOWN).map(|_| "and others"));
        let tools = match all().any(BadFile::fails_base_backup) {
            true => "pg_rewind and pg_basebackup",
            false => "pg_rewind",
        };
        let list = paths.join(", ");
        let text = format!("{tools} would fail, because the data directory has {what}: {list}");
        (!paths.is_empty()).then(|| warning("unusable_files", text, remedy))
    };
    texts.into_iter().filter_map(finding).collect()
}

/// Checks the `files` of `member` before a rewind. If `is_awaited` accepts one of them, the rewind
/// waits for the operator. Otherwise a copy follows after the retries.
///
/// # Errors
/// Returns the setback unless `files` is empty.
pub fn check_rewind(
    member: &str,
    files: &[BadFile],
    is_awaited: impl Fn(&BadFile) -> bool,
) -> Result<(), Setback> {
    let Some(first) = findings(files).into_iter().next() else { return Ok(()) };
    let problem = problem!("on {member}, {}; {}", first.sentence, first.remedy);
    Err(if files.iter().any(is_awaited) {
        Setback::Blocked(problem)
    } else {
        Setback::Failed(problem)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewind_waits_only_for_a_file_that_would_also_fail_a_copy() {
        for (path, defect, waits) in [
            ("conf.d/old", Defect::Unreadable, true),
            ("pg_tblspc/7/PG_15_1/old", Defect::Unreadable, true),
            ("pg_tblspc/7/old", Defect::Unreadable, false),
            ("pg_wal/old", Defect::Unreadable, false),
            ("lost+found", Defect::Unreadable, false),
            (".s.PGSQL.5432", Defect::Special, false),
        ] {
            let files = [BadFile { path: path.into(), defect }];
            let setback = check_rewind("n1", &files, BadFile::fails_every_copy).expect_err(path);
            assert_eq!(matches!(setback, Setback::Blocked(_)), waits, "{path}");
        }
    }
}
