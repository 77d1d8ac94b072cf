//! Prepares a replica's data for a delta copy from a server of another major version.
//!
//! From version 15 on, pg_upgrade links each user relation under its old file name, and continues
//! the WAL after the old cluster's end. Every later change of such a page therefore has a higher
//! LSN than any local page, and equal LSNs mean equal contents, as within one cluster. This does
//! not hold for the catalogs, which initdb has written, so the local ones are deleted.
use std::path::Path;

use surus_pure::cluster::cutover::Upgrade;
use surus_pure::postgres::delta::baseline::Baseline;
use surus_pure::problem::{Problem, ResultExt};

use crate::os::fs::Files;
use crate::postgres::Server;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::remove::remove;

/// The first OID after those that initdb assigns (`FirstNormalObjectId`).
const FIRST_USER_OID: u32 = 16384;
/// The first version whose pg_upgrade preserves the OIDs of databases and the names of files.
const PRESERVES_NAMES: u32 = 15;

/// The identity of the source's data.
pub(crate) struct SourceVersion {
    pub(crate) system_identifier: String,
    pub(crate) major: u32,
    pub(crate) catalog_version: String,
}

impl Server {
    /// Like [`Server::reuse_for_delta`], for data of another major version than the `source`.
    /// `self` must have the binaries of the local data. `upgrade` is the upgrade from which the
    /// source's data descends, if any.
    pub(crate) async fn reuse_across_versions(
        &self,
        source: SourceVersion,
        upgrade: Option<&Upgrade>,
    ) -> Result<(), Problem> {
        self.reuse_for_delta().await?;
        let record = self.delta_record().await?;
        // Timeline IDs are unique, so WAL on the primary's last timeline is a prefix of its WAL.
        let is_ancestor = |local: &Baseline, it: &Upgrade| {
            (&local.system_identifier, local.timeline) == (&it.system_identifier, it.timeline)
        };
        let upgrade = upgrade.filter(|it| it.to >= PRESERVES_NAMES);
        let baseline = record
            .baseline
            .clone()
            .filter(|local| upgrade.is_some_and(|it| is_ancestor(local, it)));
        let SourceVersion { system_identifier, major, catalog_version } = source;
        let (server, name) = (self.clone(), format!("PG_{major}_{catalog_version}"));
        self.held.changing(move || keep_user_relations(&server, &name)).await??;
        // Until this is stored, the identifiers differ and the copier compares hashes.
        let history = Vec::new();
        let translated =
            |local| Baseline { system_identifier, catalog_version, timeline: 1, history, ..local };
        let mut record = record;
        record.baseline = baseline.map(translated);
        self.save_delta_record(&record).await
    }
}

/// Deletes the control file and the catalogs, and gives each tablespace's directory this name.
fn keep_user_relations(server: &Server, name: &str) -> Result<(), Problem> {
    let (files, dir) = (server.files(), &server.data_dir);
    for outside in external_dirs(files, dir, None)?.into_iter().filter(|it| !it.wal) {
        for old in &outside.ours {
            remove_catalogs(files, old)?;
            let new = outside.target.join(name);
            remove(files, &new)?;
            let renamed = files.at(old, || std::fs::rename(old, &new));
            renamed.context(format_args!("could not rename {}", old.display()))?;
        }
        files.sync_dir(&outside.target)?;
    }
    remove_catalogs(files, &dir.join("base"))?;
    files.entries(&dir.join("global"))?.iter().try_for_each(|path| remove(files, path))?;
    files.sync_dir(&dir.join("global"))
}

/// Deletes the files of system relations in each database directory of a tablespace.
fn remove_catalogs(files: Files<'_>, tablespace: &Path) -> Result<(), Problem> {
    let number = |path: &Path| {
        let name = path.file_name()?.to_str()?;
        name.split(['_', '.']).next()?.parse::<u32>().ok()
    };
    for database in files.entries(tablespace)?.iter().filter(|path| number(path).is_some()) {
        let all = files.entries(database)?;
        let mut catalogs =
            all.iter().filter(|path| number(path).is_some_and(|it| it < FIRST_USER_OID));
        catalogs.try_for_each(|path| remove(files, path))?;
        files.sync_dir(database)?;
    }
    Ok(())
}
