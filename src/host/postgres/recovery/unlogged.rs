//! Keeps the contents of unlogged tables and sequences from a primary's clean shutdown until its
//! next promotion.
//!
//! The data first starts as a standby, and recovery resets every unlogged relation. Each such file
//! therefore gets a second hard link. A `recovery_end_command` links the files back, which happens
//! after the reset and before any session can read them. If the command fails, PostgreSQL exits,
//! and its next recovery resets all of them: a table is never paired with an empty index.
//!
//! [`surus_pure::node::start::unlogged`] decides whether the files are kept and restored.
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use surus_pure::node::start::unlogged::{Fate, Kept, must_keep};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

use crate::os::fs::is_absent;
use crate::postgres::Server;
use crate::postgres::datadir::remove::remove;

/// The directory of the links in a database's directory. Backups skip names with this prefix.
const LINKS: &str = "pgsql_tmp.unlogged";
/// The file in the data directory that exists while the links are complete and unused. It contains
/// the LSN of the shutdown checkpoint.
const MARKER: &str = "surus_unlogged_at";
/// The empty marker of the versions before 0.11.0. They restore the links without checking an LSN,
/// so [`MARKER`] must have another name.
const UPGRADE_MARKER: &str = "surus_unlogged";
const END_COMMAND: &str = "recovery_end_command";

/// Links the files of the unlogged relations before a start as a standby, if the rules require it.
///
/// # Errors
/// Returns an error if the files could not be kept. The server must then not start.
pub(crate) async fn keep_before_start(server: &Server, follows: bool) -> Result<(), Problem> {
    let control = server.control_summary().await?;
    if !must_keep(&control, follows) {
        return Ok(());
    }
    let stopped = server.clone();
    let kept = server.held.changing(move || keep(&stopped, control.checkpoint)).await?;
    kept.context("could not keep the unlogged tables, which a start would empty")
}

fn keep(server: &Server, checkpoint: Lsn) -> Result<(), Problem> {
    discard(server)?;
    match link_all(server) {
        Ok(true) => server.files().write(&server.data_dir.join(MARKER), &checkpoint.to_string()),
        Ok(false) => Ok(()),
        // Incomplete copies must not fill the disk.
        Err(problem) => Err(problem).inspect_err(|_| drop(discard(server))),
    }
}

/// Returns false if there is no unlogged relation.
fn link_all(server: &Server) -> Result<bool, Problem> {
    let (files, mut has_any) = (server.files(), false);
    for database in databases(server)? {
        let all = files.entries(&database)?;
        let (kept, links) = (unlogged_among(&all), database.join(LINKS));
        if kept.is_empty() {
            continue;
        }
        let link = || {
            fs::create_dir(&links)?;
            kept.iter().try_for_each(|name| link_or_copy(&database.join(name), &links.join(name)))
        };
        files.at(&links, link).context(format_args!("could not create {}", links.display()))?;
        files.sync_dir(&links)?;
        files.sync_dir(&database)?;
        has_any = true;
    }
    Ok(has_any)
}

/// Some file systems have no hard links.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::hard_link(from, to).or_else(|_| {
        let mut copy = fs::File::create_new(to)?;
        copy.set_permissions(fs::metadata(from)?.permissions())?;
        io::copy(&mut fs::File::open(from)?, &mut copy)?;
        copy.sync_all()
    })
}

/// Deletes the markers before the links, so that an incomplete set of files is never restored.
fn discard(server: &Server) -> Result<(), Problem> {
    let files = server.files();
    files.remove_durably(&server.data_dir.join(UPGRADE_MARKER))?;
    files.remove_durably(&server.data_dir.join(MARKER))?;
    databases(server)?.iter().try_for_each(|dir| remove(files, &dir.join(LINKS)))
}

/// Returns the name and the meaning of the marker, if there is one.
fn marker(server: &Server) -> Result<Option<(&'static str, Kept)>, Problem> {
    let read = |name: &str| server.files().read(&server.data_dir.join(name));
    if let Some(text) = read(UPGRADE_MARKER)? {
        let kept = if text.is_empty() { Kept::ByUpgrade } else { Kept::Unknown };
        return Ok(Some((UPGRADE_MARKER, kept)));
    }
    Ok(read(MARKER)?.map(|text| (MARKER, text.parse().map_or(Kept::Unknown, Kept::AtCheckpoint))))
}

/// Adds the command to a standby's `recovery` settings if the links are waiting for it, or deletes
/// links that are outdated. This call blocks.
pub(crate) fn restore_at_promotion(
    server: &Server,
    (control, follows): (&Control, bool),
    recovery: &mut Parameters,
) -> Result<(), Problem> {
    let Some((marker, kept)) = marker(server)? else { return Ok(()) };
    let condition = match kept.fate(control, follows) {
        Fate::Discard => {
            tracing::info!("discarding the unlogged tables of the last clean shutdown");
            return discard(server);
        }
        Fate::Restore => String::from("true"),
        Fate::RestoreIfSwitchIn(range) => test_of_switch_point(*range.start(), *range.end()),
    };
    if !recovery.is_empty() {
        let command = recovery.entry(END_COMMAND.into()).or_default();
        *command = format!("{} {command}", shell_command(marker, &condition));
    }
    Ok(())
}

/// Returns the command, which can be repeated until it has deleted the marker. PostgreSQL ignores
/// an exit status below 126.
fn shell_command(marker: &str, condition: &str) -> String {
    format!(
        "if test -e {marker}; then set -- base/*/{LINKS} pg_tblspc/*/*/*/{LINKS}; \
         if {condition}; then for dir; do test ! -d $dir || \
         (cd $dir && (ln -f * .. || (cp -p * .. && sync)) && sync ..) || exit 126; done; fi; \
         rm {marker} && sync . || exit 126; for dir; do \
         test ! -d $dir || (rm -rf $dir && sync $(dirname $dir)); done; fi;"
    )
}

/// Returns a command that succeeds if the new timeline begins between `first` and `last`.
fn test_of_switch_point(Lsn(first): Lsn, Lsn(last): Lsn) -> String {
    format!(
        "tail -n 1 $(ls pg_wal/*.history | tail -n 1) | cut -f 2 | (IFS=/ read high low && \
         at=$(((0x$high << 32) + 0x$low)) && test $at -ge {first} && test $at -le {last})"
    )
}

/// Returns the file nodes of the unlogged tables that have pages, by the OID of their database.
/// Unlike an index or a sequence, a table has an empty initialization fork. This call blocks.
pub(crate) fn with_rows(server: &Server) -> Result<BTreeMap<u32, Vec<u32>>, Problem> {
    let files = server.files();
    let size = |path: &Path| match files.at(path, || fs::metadata(path)) {
        Err(error) if is_absent(&error) => Ok(0),
        found => found.map(|it| it.len()).context(path.display()),
    };
    let mut found: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for database in databases(server)? {
        for path in files.entries(&database)? {
            if let Some(main) = name(&path).strip_suffix("_init")
                && let (Ok(oid), Ok(node)) = (name(&database).parse(), main.parse())
                && size(&path)? == 0
                && size(&database.join(main))? > 0
            {
                found.entry(oid).or_default().push(node);
            }
        }
    }
    Ok(found)
}

/// Returns the cluster's directory of each database in each tablespace.
pub(crate) fn databases(server: &Server) -> Result<Vec<PathBuf>, Problem> {
    let (files, dir) = (server.files(), &server.data_dir);
    let major = files.read(&dir.join("PG_VERSION"))?.unwrap_or_default();
    let prefix = format!("PG_{}_", major.trim());
    let mut spaces = vec![dir.join("base")];
    for location in files.entries(&dir.join("pg_tblspc"))? {
        let versions = files.entries(&location)?;
        spaces.extend(versions.into_iter().filter(|it| name(it).starts_with(&prefix)));
    }
    let mut found = Vec::new();
    for space in spaces {
        let all = files.entries(&space)?;
        found.extend(all.into_iter().filter(|it| name(it).parse::<u32>().is_ok()));
    }
    Ok(found)
}

/// Returns the names of the other files of each relation that has an initialization fork.
fn unlogged_among(paths: &[PathBuf]) -> Vec<&str> {
    let names = || paths.iter().map(|path| name(path));
    let unlogged: BTreeSet<&str> = names().filter_map(|it| it.strip_suffix("_init")).collect();
    let is_unlogged = |it: &&str| it.split(['_', '.']).next().is_some_and(|n| unlogged.contains(n));
    names().filter(is_unlogged).filter(|it| !it.contains("_init")).collect()
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const UNLOGGED: [&str; 4] =
        ["base/5/16400", "base/5/16400.1", "base/5/16400_vm", "pg_tblspc/7/PG_18_1/5/16500"];

    /// Returns a server on which recovery has reset the unlogged relations, and has ended at `end`.
    fn recovered(dir: &Path, end: &str) -> Server {
        let server = Server::example(dir);
        let others = ["base/5/16400_init", "base/5/164000", "pg_tblspc/7/PG_18_1/5/16500_init"];
        for name in UNLOGGED.into_iter().chain(others) {
            let path = server.data_dir.join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
            fs::write(path, "rows").expect("written");
        }
        fs::write(server.data_dir.join("PG_VERSION"), "18\n").expect("written");
        for checkpoint in [Lsn(40), Lsn(0x1_0300_0028)] {
            keep(&server, checkpoint).expect("the files are linked");
        }
        let history = format!("1\t0/A0\tno target\n\n2\t{end}\tno target\n");
        fs::create_dir_all(server.data_dir.join("pg_wal")).expect("mkdir");
        fs::write(server.data_dir.join("pg_wal/00000003.history"), history).expect("written");
        UNLOGGED.iter().for_each(|it| fs::remove_file(server.data_dir.join(it)).expect("removed"));
        fs::write(server.data_dir.join(UNLOGGED[0]), "").expect("written");
        server
    }

    fn end_command(server: &Server, state: &str) -> String {
        let control = Control { state: state.into(), ..Control::default() };
        let mut recovery = Parameters::from([(END_COMMAND.to_owned(), "touch own".to_owned())]);
        restore_at_promotion(server, (&control, false), &mut recovery)
            .expect("the directory is readable");
        recovery[END_COMMAND].clone()
    }

    #[test]
    fn end_command_restores_files_once_and_runs_operators_command() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = recovered(dir.path(), "1/30000A0");
        let links = server.data_dir.join("base/5").join(LINKS);
        assert_eq!(fs::read_dir(&links).expect("the links exist").count(), 3);
        let command = end_command(&server, "in archive recovery");
        let status =
            Command::new("sh").args(["-c", &command]).current_dir(&server.data_dir).status();
        assert!(status.expect("sh runs").success());
        for name in UNLOGGED {
            assert_eq!(fs::read_to_string(server.data_dir.join(name)).expect(name), "rows");
        }
        assert!(server.data_dir.join("own").exists() && !links.exists());
        assert_eq!(end_command(&server, "in archive recovery"), "touch own");
    }

    #[test]
    fn links_of_0_6_0_are_restored() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::create_dir_all(server.data_dir.join("pg_tblspc")).expect("mkdir");
        let run = |command: &mut Command| {
            assert!(command.current_dir(&server.data_dir).status().expect("it runs").success());
        };
        let sample = crate::testing::golden("0.6.0/unlogged.tar.gz");
        run(Command::new("tar").args(["--no-same-owner", "-xzf"]).arg(sample));
        run(Command::new("sh").args(["-c", &end_command(&server, "in archive recovery")]));
        let table = fs::read(server.data_dir.join("base/5/16385")).expect("the table is restored");
        assert_eq!(table.len(), 8192);
    }

    #[test]
    fn links_are_not_used_after_server_has_accepted_writes() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = recovered(dir.path(), "1/30000A0");
        assert_eq!(end_command(&server, "in production"), "touch own");
        assert_eq!(end_command(&server, "in archive recovery"), "touch own");
        assert!(!server.data_dir.join("base/5").join(LINKS).exists());
    }

    /// Another primary may have emptied a table, or have created an index on it.
    #[test]
    fn links_are_not_used_after_other_wal() {
        for end in ["1/3001000", "0/30000A0"] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = recovered(dir.path(), end);
            let command = end_command(&server, "in archive recovery");
            let mut shell = Command::new("sh");
            let status = shell.args(["-c", &command]).current_dir(&server.data_dir).status();
            assert!(status.expect("sh runs").success());
            assert_eq!(fs::read_to_string(server.data_dir.join(UNLOGGED[0])).expect("a file"), "");
            assert!(!server.data_dir.join("base/5").join(LINKS).exists());
        }
    }

    #[test]
    fn only_a_table_with_pages_has_rows() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = recovered(dir.path(), "0/1");
        let has_rows_with = |init: &str, main: &str| {
            fs::write(server.data_dir.join("base/5/16400_init"), init).expect("written");
            fs::write(server.data_dir.join("base/5/16400"), main).expect("written");
            with_rows(&server).expect("the directory is readable") == [(5, vec![16400])].into()
        };
        assert!(has_rows_with("", "rows"));
        assert!(!has_rows_with("", "") && !has_rows_with("index", "index"));
    }

    /// After a downgrade, 0.10.0 would restore the links whatever WAL it has replayed.
    #[test]
    fn marker_of_a_shutdown_is_unknown_to_0_10_0() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = recovered(dir.path(), "1/30000A0");
        assert!(server.data_dir.join(MARKER).exists());
        assert!(!server.data_dir.join("surus_unlogged").exists());
    }

    /// No hard link to a directory can be created.
    #[test]
    fn failure_to_keep_a_file_is_an_error_and_leaves_no_links() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = recovered(dir.path(), "1/30000A0");
        fs::create_dir(server.data_dir.join("base/5/16400.1")).expect("mkdir");
        assert!(keep(&server, Lsn(40)).is_err());
        assert_eq!(marker(&server), Ok(None));
        assert!(!server.data_dir.join("base/5").join(LINKS).exists());
    }

    #[test]
    fn files_are_copied_if_no_link_can_be_created() {
        let dir = tempfile::tempdir().expect("a directory");
        let copy = dir.path().join("copy");
        link_or_copy(Path::new("/proc/version"), &copy).expect("the file is copied");
        assert_eq!(fs::read(copy).ok(), fs::read("/proc/version").ok());

        let server = recovered(dir.path(), "1/30000A0");
        let command = format!("ln() {{ false; }}; {}", end_command(&server, "in archive recovery"));
        let command = format!("sync() {{ true; }}; {command}");
        let status =
            Command::new("sh").args(["-c", &command]).current_dir(&server.data_dir).status();
        assert!(status.expect("sh runs").success());
        for name in UNLOGGED {
            assert_eq!(fs::read_to_string(server.data_dir.join(name)).expect(name), "rows");
        }
    }
}
