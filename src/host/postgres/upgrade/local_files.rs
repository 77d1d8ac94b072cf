//! Copies the configuration, TLS files and other local files into an upgraded data directory.
use std::fs;
use std::io;
use std::path::Path;

use surus_pure::problem::{Problem, ResultExt};

use super::HBA_FILE;
use crate::postgres::Server;
use crate::postgres::datadir::remove::remove;

/// The prefixes of the entries that belong to one cluster or to one run of its server.
const NOT_LOCAL: [&str; 10] = [
    "PG_VERSION",
    "backup_label",
    "backup_manifest",
    "base",
    "current_logfiles",
    "global",
    "log",
    "postmaster.",
    "surus.copy",
    "tablespace_map",
];

/// Copies the files, and deletes those that only pg_upgrade needed. This call blocks.
pub(super) fn copy(old: &Server, new: &Server) -> Result<(), Problem> {
    let files = old.files();
    // The script would delete the path of the data directory, which is about to hold the new data.
    for name in ["delete_old_cluster.sh", HBA_FILE] {
        files.remove(&new.data_dir.join(name))?;
    }
    for from in files.entries(&old.data_dir)? {
        let name = from.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_conf = name.ends_with(".conf") || name.ends_with(".conf.backup");
        let is_own = name.starts_with("pg_") || NOT_LOCAL.iter().any(|it| name.starts_with(it));
        if is_conf || !is_own {
            let to = new.data_dir.join(name);
            remove(files, &to)?;
            let copied = files.as_postgres_user(|| copy_tree(&from, &to));
            copied.context(format_args!("could not copy {}", from.display()))?;
        }
    }
    files.write(&new.data_dir.join("standby.signal"), "")?;
    files.sync_dir(new.data_dir.parent().unwrap_or(&new.data_dir))
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    let meta = fs::symlink_metadata(from)?;
    if meta.is_symlink() {
        return std::os::unix::fs::symlink(fs::read_link(from)?, to);
    } else if meta.is_dir() {
        fs::create_dir(to)?;
        fs::set_permissions(to, meta.permissions())?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_tree(&from.join(&name), &to.join(&name))?;
        }
    } else if meta.is_file() {
        fs::copy(from, to)?;
    } else {
        return Ok(());
    }
    fs::File::open(to)?.sync_all()
}
