//! Manages the timeline IDs that a promotion skips, and their history files in pg_wal.
//!
//! A timeline ID that an earlier leader may have used is never used again (promise P2), so a
//! promotion can skip IDs. Each skipped ID gets a placeholder history file without parents in
//! pg_wal. A running recovery ignores it, and a replica that fetches histories one by one does not
//! follow it.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::os::fs::Files;
use crate::postgres::{Server, Wal};
use surus_pure::postgres::format::backup_label::BackupLabel;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::{
    self, LastRun, Lineage, PLACEHOLDER_HISTORY, divergence, is_placeholder,
};
use surus_pure::problem::{Problem, problem};

/// Writes placeholder history files for all IDs between the current timeline and the wanted one.
pub(crate) fn skip(dir: &Path, own: u32, wanted: u32, files: Files<'_>) -> Result<(), Problem> {
    let mut next = own + 1;
    while files.exists(&file(dir, next))? {
        next += 1;
    }
    if next > wanted {
        return Err(problem!(
            "timeline {wanted} was reserved for this lease, but promotion would start timeline \
             {next}, which another leader could also start"
        ));
    }
    (next..wanted).try_for_each(|number| files.write(&file(dir, number), PLACEHOLDER_HISTORY))
}

/// Returns the name of a timeline's history file, which contains the ID in hexadecimal.
pub fn name(timeline: u32) -> String {
    format!("{timeline:08X}.history")
}

pub(crate) fn file(dir: &Path, timeline: u32) -> PathBuf {
    dir.join(name(timeline))
}

struct NewestHistories {
    /// The IDs of the placeholders above `real`, highest first.
    placeholders: Vec<u32>,
    /// The ID and the contents of the newest history that is not a placeholder.
    real: Option<(u32, String)>,
}

impl Server {
    /// Removes the placeholder files of a promotion that did not happen, and returns their timeline
    /// IDs. PostgreSQL would otherwise treat the highest ID as the newest timeline and never start.
    /// Placeholders below a real history are kept. This call blocks.
    pub fn remove_skipped(&self) -> Result<Vec<u32>, Problem> {
        let left = self.wal().newest_histories()?.placeholders;
        for number in &left {
            self.files().remove_durably(&file(&self.wal().wal_dir(), *number))?;
        }
        Ok(left)
    }

    /// Returns true if PostgreSQL can never start on this copy, because its recovery starts at or
    /// must reach a point that is not in the history of the newest timeline. PostgreSQL stores that
    /// history in pg_wal before it fails, so every later start fails too. This call blocks.
    pub fn diverges_from_newest_timeline(
        &self,
        control: &Control,
        label: Option<&BackupLabel>,
    ) -> Result<bool, Problem> {
        let own = control.timeline.max(control.min_recovery_timeline);
        let newest = self.wal().newest_histories()?.real.filter(|(number, _)| *number > own);
        let Some((timeline, text)) = newest else { return Ok(false) };
        let lineage =
            Lineage { timeline, history: timeline_history::parse(&text)?, ..Lineage::default() };
        let diverges = |timeline, left| divergence(timeline, None, left, &lineage).yes;
        let checkpoint = label.map_or(control.checkpoint, |label| label.checkpoint);
        let begins_on = label.and_then(|label| label.timeline).unwrap_or(control.timeline);
        let end = control.min_recovery_end;
        Ok(diverges(begins_on, LastRun::CleanPrimary { checkpoint })
            || end > Lsn(0) && diverges(control.min_recovery_timeline, LastRun::Standby { end }))
    }
}

impl Wal<'_> {
    /// Makes a recovery that follows the timeline `target` end on the timeline `reserved`, unless
    /// that is 0. This call blocks.
    pub(crate) fn reserve_timeline(&self, target: u32, reserved: u32) -> Result<(), Problem> {
        for path in (target + 1..reserved).map(|number| file(&self.wal_dir(), number)) {
            if !self.files().exists(&path)? {
                self.files().write(&path, PLACEHOLDER_HISTORY)?;
            }
        }
        Ok(())
    }

    /// Returns the ID and the contents of the newest history that is not a placeholder. This call
    /// blocks.
    pub(crate) fn newest_history(&self) -> Result<Option<(u32, String)>, Problem> {
        Ok(self.newest_histories()?.real)
    }

    pub(crate) fn wal_dir(&self) -> PathBuf {
        self.data_dir.join("pg_wal")
    }

    /// Reads the history files from the highest ID down to the first real history. Each file lists
    /// all earlier timelines, so the size of all files is quadratic in the number of promotions.
    fn newest_histories(&self) -> Result<NewestHistories, Problem> {
        let mut placeholders = Vec::new();
        for number in self.history_numbers()?.into_iter().rev() {
            let text = self.files().read(&file(&self.wal_dir(), number))?.unwrap_or_default();
            if !is_placeholder(&text) {
                return Ok(NewestHistories { placeholders, real: Some((number, text)) });
            }
            placeholders.push(number);
        }
        Ok(NewestHistories { placeholders, real: None })
    }

    fn history_numbers(&self) -> Result<BTreeSet<u32>, Problem> {
        let dir = self.wal_dir();
        let read_error = |error| format!("could not read {}: {error}", dir.display());
        let mut found = BTreeSet::new();
        let entries = match self.files().below(&dir, || std::fs::read_dir(&dir)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(found),
            entries => entries.map_err(read_error)?,
        };
        for entry in entries {
            let name = entry.map_err(read_error)?.file_name();
            found.extend(name.to_str().and_then(timeline_history::file_number));
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests;
