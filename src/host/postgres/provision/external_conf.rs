//! Handles configuration files that a custom bootstrap method creates outside the data directory,
//! as Debian's pg_createcluster does. Such a method does not overwrite them, so the files of a
//! failed or killed attempt must be moved before the next attempt.
//!
//! A marker file records that no configuration files existed before the first attempt. Without that
//! marker, the files belong to the operator and are kept.
use std::fs;

use crate::os::procfs::with_suffix;
use crate::postgres::{DataDir, Server};
use crate::state_files;
use surus_pure::problem::{Problem, ResultExt};

impl Server {
    /// Renames the files of an earlier attempt with the suffix `.failed`. The data directory must
    /// not contain a cluster. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the files cannot be checked or renamed.
    pub(crate) fn move_generated_conf_aside(&self) -> Result<(), Problem> {
        let (files, dir) = (self.files(), self.config_dir());
        if dir.starts_with(&self.data_dir) {
            return Ok(());
        }
        let names = [format!("{}.conf", self.conf_name), self.conf().base_conf()];
        let rules = ["pg_hba.conf", "pg_ident.conf"].map(str::to_owned);
        let mut existing = Vec::new();
        for path in names.into_iter().chain(rules).map(|name| dir.join(name)) {
            if files.exists(&path)? {
                existing.push(path);
            }
        }
        let marker = self.state_dir.join(state_files::GENERATED_CONF);
        if !files.exists(&marker)? {
            return if existing.is_empty() { files.write_state_file(&marker, "") } else { Ok(()) };
        }
        for path in existing {
            let aside = with_suffix(&path, ".failed");
            tracing::info!(aside = %aside.display(), "moving aside a configuration file from the failed bootstrap attempt");
            let moved = files.at(&path, || fs::rename(&path, &aside));
            moved.context(format_args!("could not rename {}", path.display()))?;
            files.sync_dir(dir)?;
        }
        Ok(())
    }

    /// Moves the files aside immediately after a failed attempt and removes the marker, so that any
    /// file that the operator adds afterwards is kept. This call blocks.
    ///
    /// # Errors
    /// See [`Server::move_generated_conf_aside`].
    pub(crate) fn clear_generated_conf(&self) -> Result<(), Problem> {
        self.move_generated_conf_aside()?;
        self.data().keep_generated_conf()
    }
}

impl DataDir<'_> {
    /// Removes the marker, leaving the files to the cluster or the operator. This call blocks.
    pub(crate) fn keep_generated_conf(&self) -> Result<(), Problem> {
        self.files().remove_durably(&self.state_dir.join(state_files::GENERATED_CONF))
    }
}
