//! Finds and copies the files that the operator keeps in a data directory, such as configuration
//! files, included directories, certificates and symlinks. A restore or a major upgrade creates a
//! data directory without them. All functions block.
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use surus_pure::postgres::guc::inherited::parse_line;
use surus_pure::postgres::hba::{INCLUDES, host_files, named_files};
use surus_pure::problem::{Problem, ResultExt};

use crate::os::fs::Files;
use crate::postgres::Server;
use crate::postgres::datadir::remove::remove;

/// The entries that belong to one cluster or to one run of its server. Sources: the chapter
/// "Database File Layout" of the PostgreSQL manual, and the output of pg_upgrade.
const NOT_LOCAL: &str = "PG_VERSION base global pg_commit_ts pg_dynshmem pg_logical pg_multixact \
    pg_notify pg_replslot pg_serial pg_snapshots pg_stat pg_stat_tmp pg_subtrans pg_tblspc \
    pg_twophase pg_wal pg_xact backup_label backup_label.old backup_manifest tablespace_map \
    tablespace_map.old current_logfiles postmaster.opts postmaster.pid standby.signal \
    recovery.signal promote logrotate core lost+found analyze_new_cluster.sh \
    delete_old_cluster.sh pg_upgrade_output.d reindex_hash.sql update_extensions.sql \
    surus.copy surus.disk surus_recovery_hba.conf surus_restore.json surus_unlogged \
    surus_unlogged_at surus_upgrade_hba.conf";
/// The name prefixes of temporary files and of sockets.
const NOT_LOCAL_PREFIXES: [&str; 3] = [".surus-", ".s.PGSQL.", "pgsql_tmp"];
/// The defaults of `ssl_cert_file` and `ssl_key_file`.
const TLS_DEFAULTS: [&str; 2] = ["server.crt", "server.key"];
/// The default of `hosts_file`, which selects certificates by host name from PostgreSQL 19 on.
const HOSTS_DEFAULT: &str = "pg_hosts.conf";
/// Larger files are hard-linked, which takes neither time nor disk space.
const COPY_BYTES_MAX: u64 = 1 << 20;
/// The extensions of log files, which are hard-linked because there may be thousands.
const LOG_EXTENSIONS: [&str; 4] = ["log", "csv", "json", "gz"];

/// Returns the names of all entries of the data directory `dir` that belong neither to PostgreSQL
/// nor to Surus. They include dot files, logs and the files of extensions.
pub(crate) fn entries(files: Files<'_>, dir: &Path) -> Result<BTreeSet<OsString>, Problem> {
    let list = || -> io::Result<BTreeSet<OsString>> {
        fs::read_dir(dir)?.map(|entry| entry.map(|it| it.file_name())).collect()
    };
    let mut names =
        files.below(dir, list).context(format_args!("could not read {}", dir.display()))?;
    names.retain(|name| {
        let name = name.to_string_lossy();
        !NOT_LOCAL.split(' ').any(|own| own == name)
            && !NOT_LOCAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    });
    Ok(names)
}

/// Returns those [`entries`] of `dir` that make up the configuration: the `.conf` files with their
/// backup copies, whatever they include or name, and the symlinks. `dir` is the data directory of
/// `server`, or the place to which that directory was moved.
pub(crate) fn configuration(server: &Server, dir: &Path) -> Result<BTreeSet<OsString>, Problem> {
    let (files, data_dir) = (server.files(), &server.data_dir);
    let mut pending = TLS_DEFAULTS.map(|name| (data_dir.join(name), Syntax::Other)).to_vec();
    pending.extend([data_dir.as_path(), server.config_dir()].map(|it| (it.into(), Syntax::Other)));
    pending.push((data_dir.join(HOSTS_DEFAULT), Syntax::Hosts));
    let mut used = BTreeSet::new();
    while let Some((path, syntax)) = pending.pop() {
        let path = normalized(&path);
        if !used.insert((path.clone(), syntax)) {
            continue;
        }
        let stored = path.strip_prefix(data_dir).map_or(path.clone(), |inside| dir.join(inside));
        let parent = path.parent().unwrap_or(&path);
        let target = files.as_postgres_user(|| fs::read_link(&stored));
        pending.extend(target.map(|target| (parent.join(target), syntax)));
        // The PostgreSQL OS user chooses these paths, and its server cannot use an unreadable one.
        let Ok(meta) = files.as_postgres_user(|| fs::metadata(&stored)) else { continue };
        if meta.is_dir() {
            let all = files.entries(&stored).unwrap_or_default();
            let names = all.iter().filter_map(|entry| entry.file_name()?.to_str());
            let names = names.filter(|it| it.ends_with(".conf") || it.ends_with(".conf.backup"));
            pending.extend(names.map(|name| (path.join(name), syntax)));
        } else if let Ok(Some(text)) = files.read(&stored) {
            pending.extend(text.lines().flat_map(|line| named_in(line, syntax, parent, data_dir)));
        }
    }
    let mut names = entries(files, dir)?;
    names.retain(|name| {
        let is_link = files.below(dir, || Ok(dir.join(name).is_symlink())).unwrap_or(false);
        is_link || used.iter().any(|(path, _)| path.starts_with(data_dir.join(name)))
    });
    Ok(names)
}

/// Distinguishes `hosts_file` and its includes, whose lines name files without a keyword.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Syntax {
    Hosts,
    Other,
}

/// Returns the paths that a line of a configuration file in the directory `parent` names.
fn named_in(line: &str, syntax: Syntax, parent: &Path, data_dir: &Path) -> Vec<(PathBuf, Syntax)> {
    let mut paths: Vec<_> = named_files(line).iter().map(|it| (parent.join(it), syntax)).collect();
    match parse_line(line).filter(|(_, value)| !value.is_empty()) {
        Some((name, value)) if INCLUDES.contains(&name.as_str()) => {
            paths.push((parent.join(value.trim_matches('"')), syntax));
        }
        _ if syntax == Syntax::Hosts => {
            paths.extend(host_files(line).iter().map(|it| (data_dir.join(it), Syntax::Other)));
        }
        Some((name, value)) if name.ends_with("file") || name == "ssl_crl_dir" => {
            let syntax = if name == "hosts_file" { Syntax::Hosts } else { Syntax::Other };
            paths.push((data_dir.join(value.trim_start_matches("FILE:")), syntax));
        }
        _ => {}
    }
    paths
}

/// Removes `.` and `..` from a path, without following symlinks.
fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            result.pop();
        } else {
            result.push(part);
        }
    }
    result
}

/// Copies the named entries durably from one data directory to another, where they replace the
/// entries with the same names. Permissions and symlinks are preserved. An interrupted call can be
/// repeated.
pub(crate) fn copy(
    files: Files<'_>,
    (from, to): (&Path, &Path),
    names: &BTreeSet<OsString>,
) -> Result<(), Problem> {
    for name in names {
        let (source, target) = (from.join(name), to.join(name));
        remove(files, &target)?;
        let copied = files.as_postgres_user(|| copy_tree(&source, &target));
        copied.context(format_args!("could not copy {}", source.display()))?;
    }
    files.sync_dir(to)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    let meta = match fs::symlink_metadata(from) {
        // A running server or a log rotation may have deleted the file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        meta => meta?,
    };
    let is_log = from.extension().is_some_and(|end| LOG_EXTENSIONS.iter().any(|it| end == *it));
    let is_linked = is_log || meta.len() > COPY_BYTES_MAX;
    if meta.is_symlink() {
        return std::os::unix::fs::symlink(fs::read_link(from)?, to);
    } else if meta.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
        // The owner needs write access in order to move or delete the copy.
        let mode = meta.mode() | 0o700;
        fs::set_permissions(to, Permissions::from_mode(mode))?;
    } else if !meta.is_file() || is_linked && fs::hard_link(from, to).is_ok() {
        return Ok(());
    } else {
        fs::copy(from, to)?;
        // PostgreSQL accepts group access to a private key only if root owns the file.
        if meta.uid() == 0 {
            let mode = meta.mode() & 0o700;
            fs::set_permissions(to, Permissions::from_mode(mode))?;
        }
    }
    fs::File::open(to)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path, name: &str, text: &str) {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
        fs::write(path, text).expect("written");
    }

    fn shown(names: Result<BTreeSet<OsString>, Problem>) -> String {
        let names = names.expect("the directory is readable");
        names.iter().map(|name| name.to_string_lossy()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn entries_are_selected_by_whole_names_and_copied() {
        let dir = tempfile::tempdir().expect("a directory");
        let (from, to, files) = (dir.path().join("a"), dir.path().join("b"), Files::of(None));
        let own = "base/1 pg_wal/x PG_VERSION update_extensions.sql .surus-aside/x standby.signal";
        let local = ".pgpass base.crt global_roles log/today pg_hba.d/app.conf";
        own.split(' ').chain(local.split(' ')).for_each(|name| write(&from, name, name));
        std::os::unix::fs::symlink("/elsewhere", from.join("pg_log")).expect("symlink");
        write(&to, "pg_hba.d/stale.conf", "");
        let names = entries(files, &from).expect("the directory is readable");
        copy(files, (&from, &to), &names).expect("the entries are copied");
        assert_eq!(shown(entries(files, &to)), ".pgpass base.crt global_roles log pg_hba.d pg_log");
        for name in local.split(' ') {
            assert_eq!(fs::read_to_string(to.join(name)).expect("the copy exists"), name);
        }
        assert!(to.join("pg_log").is_symlink() && !to.join("pg_hba.d/stale.conf").exists());
        assert!(own.split(' ').all(|name| !to.join(name).exists()));
    }

    #[test]
    fn configuration_follows_includes_in_a_moved_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, moved) = (Server::example(dir.path()), dir.path().join("moved"));
        let key = format!("ssl_key_file = '{}/keys/key'", server.data_dir.display());
        for (name, text) in [
            ("postgresql.conf", "include_dir 'conf.d'\n#include 'unused'"),
            ("conf.d/a.conf", "include '../tuning'\ninclude 'a.conf'"),
            ("tuning", key.as_str()),
            ("pg_hba.conf", "include_if_exists \"rules\""),
            ("rules", "host all @admins ::1/128 trust"),
        ] {
            write(&moved, name, text);
        }
        for name in ["keys/key", "admins", "server.crt", "unused", "log/today", "base/1"] {
            write(&moved, name, "");
        }
        assert_eq!(
            shown(configuration(&server, &moved)),
            "admins conf.d keys pg_hba.conf postgresql.conf rules server.crt tuning"
        );
    }

    #[test]
    fn configuration_has_the_certificates_of_each_host_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        for (name, text) in [
            ("postgresql.conf", "hosts_file = 'names'"),
            ("pg_hba.conf", "host log all ::1/128 trust"),
            ("pg_hosts.conf", "* any.crt \\\n any.key \"\" # unused"),
            ("names", "include_dir names.d"),
            ("names.d/a.conf", "a.example,b.example a.crt \"a key\" ca/root.crt"),
        ] {
            write(&server.data_dir, name, text);
        }
        for name in ["any.crt", "any.key", "a.crt", "a key", "ca/root.crt", "unused", "log/today"] {
            write(&server.data_dir, name, "");
        }
        assert_eq!(
            shown(configuration(&server, &server.data_dir)),
            "a key a.crt any.crt any.key ca names names.d pg_hba.conf pg_hosts.conf postgresql.conf"
        );
    }
}
