//! Flushes the result of initdb or pg_basebackup with syncfs. The tools would flush each file
//! separately, and even an empty cluster has a thousand files.
use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{fstatfs, syncfs};

use super::external_dirs::external_dirs;
use super::staging::syncfs_reports_errors;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::process::command::option_name;
use surus_pure::cluster::progress::Step;
use surus_pure::problem::{Problem, ResultExt};

/// The options with which the flush is left to the tool. With the operator's label, a complete base
/// backup looks like a manual one, and would be accepted after a power failure before the flush.
const EXCLUDING_OPTIONS: [&str; 6] =
    ["no-sync", "no-sync-data-files", "sync-method", "waldir", "tablespace-mapping", "label"];
/// The magic numbers of ext4, XFS and btrfs. Elsewhere, such as with FUSE, syncfs may not reach the
/// disk. Source: statfs(2).
const FILE_SYSTEMS: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// The obligation to flush a directory that a tool populates with `--no-sync`.
pub(crate) struct BulkSync {
    path: PathBuf,
    /// Opened before the tool runs, because syncfs reports the write errors since that time.
    dir: File,
}

impl BulkSync {
    /// Adds `--no-sync` to `options`, or returns `None` if the flush is left to the tool.
    pub(crate) async fn begin(
        server: &Server,
        target: &Path,
        options: &mut Vec<String>,
    ) -> Result<Option<BulkSync>, Problem> {
        if is_left_to_tool(options) || !syncfs_reports_errors() {
            return Ok(None);
        }
        let (server, path) = (server.clone(), target.to_owned());
        let open = move || -> std::io::Result<_> {
            let dir = server.files().below(&path, || File::open(&path))?;
            let is_supported = FILE_SYSTEMS.contains(&(fstatfs(&dir)?.f_type as u32));
            Ok(is_supported.then_some(BulkSync { path, dir }))
        };
        let sync = blocking(open).await?;
        let sync = sync.context(format_args!("could not open {}", target.display()))?;
        options.extend(sync.as_ref().map(|_| String::from("--no-sync")));
        Ok(sync)
    }

    /// Flushes the directory, and any tablespaces that were not known in advance.
    pub(crate) async fn finish(self, server: &Server) -> Result<(), Problem> {
        let (BulkSync { path, dir }, owner) = (self, server.clone());
        let flush = move || -> Result<(), Problem> {
            let flushed = syncfs(&dir).map_err(std::io::Error::from);
            flushed
                .context(format_args!("could not sync the file system of {}", path.display()))?;
            let external = external_dirs(owner.files(), &path, None)?;
            external.iter().try_for_each(|it| owner.data().sync_file_system(&it.target))
        };
        server.as_disk_step(Step::Sync, blocking(flush)).await?
    }
}

fn is_left_to_tool(options: &[String]) -> bool {
    options.iter().any(|option| EXCLUDING_OPTIONS.contains(&option_name(option)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flush_is_left_to_tool_only_with_excluding_option() {
        let is_left = |option: &str| is_left_to_tool(&[option.to_owned()]);
        for option in ["--no-sync", "--sync-method=fsync", "--waldir=/wal", "--label=nightly"] {
            assert!(is_left(option), "{option}");
        }
        assert!(!is_left("--checkpoint=fast"));
    }
}
