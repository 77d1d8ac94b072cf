//! Reads and preserves the files of a server that existed before its cluster.
use std::path::Path;

use crate::postgres::{DataDir, Server};
use surus_pure::adoption::{CACHE, Found};
use surus_pure::problem::Problem;

impl Server {
    /// Reads the files that decide the configuration of an adoption. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a file exists but cannot be read.
    pub(crate) fn read_for_adoption(
        &self,
        custom_conf: Option<&Path>,
        runs: bool,
    ) -> Result<Found, Problem> {
        let files = self.files();
        let is_standby = files.exists(&self.data_dir.join("standby.signal"))?;
        // A primary has a backup_label during an exclusive backup (before PostgreSQL 15).
        let is_serving = runs && !files.exists(&self.data_dir.join("recovery.signal"))?;
        if self.data().unfinished()?.is_some() || !is_serving && self.data().new_data()?.is_some() {
            return Ok(Found { runs, is_standby, is_restored: true, ..Found::default() });
        }
        Ok(Found {
            cache: files.read(&self.data_dir.join(CACHE))?,
            conf: self.conf_text()?.unwrap_or_default(),
            settings: self.settings_in_files(custom_conf)?,
            hba: files.read(&self.config_dir().join("pg_hba.conf"))?.unwrap_or_default(),
            runs,
            is_standby,
            is_restored: false,
        })
    }
}

impl DataDir<'_> {
    /// Copies patroni.dynamic.json to another name, because Surus overwrites it. Unless it
    /// `is_used`, it is also removed, so that a later attempt does not adopt it. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or copied.
    pub(crate) fn preserve_cache(&self, is_used: bool) -> Result<(), Problem> {
        let (files, path) = (self.files(), self.data_dir.join(CACHE));
        let Some(text) = files.read(&path)? else { return Ok(()) };
        files.write_secret(&self.data_dir.join(format!("{CACHE}.before-surus")), &text)?;
        if is_used { Ok(()) } else { files.remove_durably(&path) }
    }
}
