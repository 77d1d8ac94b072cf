//! Reads and preserves the files of a server that existed before its cluster.
use std::path::Path;

use crate::postgres::{DataDir, Server};
use crate::state_files::IGNORED_CONFIG;
use surus_pure::adoption::{CACHE, Found};
use surus_pure::node::start::new_data::NewData;
use surus_pure::postgres::format::backup_label;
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
            let mut found = Found { runs, is_standby, is_restored: true, ..Found::default() };
            if self.data().is_new_standby_of_primary()? {
                found.settings = self.settings_in_files(custom_conf)?;
            }
            return Ok(found);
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
    /// Returns true for a backup of a primary that the operator has set up as a standby. The backup
    /// of a standby can instead name the slot that its origin still uses.
    fn is_new_standby_of_primary(&self) -> Result<bool, Problem> {
        if self.new_data()? != Some(NewData::Restored { is_standby: true }) {
            return Ok(false);
        }
        let text = self.files().read(&self.data_dir.join("backup_label"))?.unwrap_or_default();
        Ok(backup_label::parse(&text).is_ok_and(|label| label.from.as_deref() != Some("standby")))
    }

    /// Copies patroni.dynamic.json to the state directory, where `doctor` finds it. A copy in the
    /// data directory would also reach the replicas and later backups. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or copied.
    pub(crate) fn record_ignored_cache(&self) -> Result<(), Problem> {
        let Some(text) = self.files().read(&self.data_dir.join(CACHE))? else { return Ok(()) };
        let path = self.state_dir.join(IGNORED_CONFIG);
        self.files().write_state_file(&path, &text)?;
        tracing::info!(
            "ignoring the dynamic configuration in the restored data, because bootstrap.dcs \
             applies; it is saved as {}",
            path.display()
        );
        Ok(())
    }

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
