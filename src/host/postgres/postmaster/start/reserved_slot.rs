//! Discards the replication slot that only a primary maintains, before a start as a standby.
use std::fs;

use crate::postgres::DataDir;
use crate::postgres::datadir::remove::remove;
use surus_pure::postgres::slot::reserved_slot;
use surus_pure::problem::{Problem, ResultExt};

impl DataDir<'_> {
    /// Discards the [`reserved_slot`] of a stopped server. The slot's directory gets the suffix
    /// `.tmp` in one step, and PostgreSQL then removes it at startup. This call blocks.
    pub(super) fn discard_reserved_slot(&self) -> Result<(), Problem> {
        let Some(name) = self.data_version()?.and_then(reserved_slot) else { return Ok(()) };
        let (files, dir) = (self.files(), self.data_dir.join("pg_replslot"));
        let (slot, discarded) = (dir.join(name), dir.join(format!("{name}.tmp")));
        if !files.exists(&slot)? {
            return Ok(());
        }
        remove(files, &discarded)?;
        let renamed = files.below(&dir, || fs::rename(&slot, &discarded));
        renamed.context(format_args!("could not rename {}", slot.display()))?;
        tracing::info!("dropped the replication slot {name}, which only a primary maintains");
        files.sync_dir(&dir)
    }
}
