//! Configuration files that a custom bootstrap method makes outside of the data directory, as Debian's pg_createcluster
//! does. It does not make them twice: what an attempt left that failed, or was killed, has to go before the next one.
//!
//! A note says that there were none before the first attempt. Without it they are the operator's, and stay.
use std::fs;

use crate::os::procfs::beside;
use crate::postgres::Server;
use surus_pure::problem::{Problem, ResultExt};

impl Server {
    /// Sets those of an earlier attempt aside, beside their places. Precondition: there is no cluster here. Blocks.
    ///
    /// # Errors
    /// They cannot be looked at or renamed.
    pub(crate) fn set_made_conf_aside(&self) -> Result<(), Problem> {
        let (files, dir) = (self.files(), self.config_dir());
        if dir.starts_with(&self.data_dir) {
            return Ok(());
        }
        let names = [format!("{}.conf", self.conf_name), self.base_conf()];
        let rules = ["pg_hba.conf", "pg_ident.conf"].map(str::to_owned);
        let mut left = Vec::new();
        for path in names.into_iter().chain(rules).map(|name| dir.join(name)) {
            if files.is_there(&path)? {
                left.push(path);
            }
        }
        let note = self.state_dir.join("conf.made");
        if !files.is_there(&note)? {
            return if left.is_empty() { files.write_note(&note, "") } else { Ok(()) };
        }
        for path in left {
            let aside = beside(&path, ".failed");
            tracing::info!(aside = %aside.display(), "keeps a file of the attempt that failed");
            let moved = files.at(&path, || fs::rename(&path, &aside));
            moved.context(format_args!("could not rename {}", path.display()))?;
        }
        Ok(())
    }

    /// The same at once after an attempt that failed: an operator may put there what it lacked, and that stays. Blocks.
    ///
    /// # Errors
    /// As [`Server::set_made_conf_aside`].
    pub(crate) fn clear_made_conf(&self) -> Result<(), Problem> {
        self.set_made_conf_aside()?;
        self.keep_made_conf()
    }

    /// From now on these files are the cluster's, or the operator's. Blocks.
    pub(crate) fn keep_made_conf(&self) -> Result<(), Problem> {
        self.files().remove(&self.state_dir.join("conf.made"))
    }
}
