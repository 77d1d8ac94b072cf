//! Computes the minimum limits that the contents of the data directory require. With lower values,
//! PostgreSQL exits immediately after startup.
//!
//! Source: the startup code for replication slots (slot.c), prepared transactions (twophase.c) and
//! replication origins (origin.c).
use crate::postgres::{DataDir, Server};
use surus_pure::postgres::version::{Feature, Version};
use surus_pure::problem::Problem;

/// Subscription progress file: a 4-byte magic number, 16 bytes per origin, and a 4-byte checksum.
const ORIGINS: &str = "pg_logical/replorigin_checkpoint";

impl Server {
    /// Returns the minimum values of the settings with which PostgreSQL `version` starts on this
    /// data directory. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the data directory cannot be read.
    pub fn minimum_limits(&self, version: Version) -> Result<[(&'static str, u64); 2], Problem> {
        let slots = self.data().count_entries("pg_replslot")?;
        let origins =
            if version.has(Feature::LIMIT_OF_ORIGINS) { 0 } else { self.data().origins()? };
        let prepared = self.data().count_entries("pg_twophase")?;
        Ok([("max_replication_slots", slots.max(origins)), ("max_prepared_transactions", prepared)])
    }
}

impl DataDir<'_> {
    /// Returns the number of entries in `dir`, excluding temporary (`.tmp`) entries, which
    /// PostgreSQL removes at startup.
    fn count_entries(&self, dir: &str) -> Result<u64, Problem> {
        let all = self.files().entries(&self.data_dir.join(dir))?;
        Ok(all.iter().filter(|path| path.extension().is_none()).count() as u64)
    }

    /// Returns the number of replication origins whose progress is stored. This call blocks.
    pub(crate) fn origins(&self) -> Result<u64, Problem> {
        let file = self.files().read_bytes(&self.data_dir.join(ORIGINS))?.unwrap_or_default();
        Ok((file.len() as u64).saturating_sub(8) / 16)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn minimum_limits_cover_slots_origins_and_prepared_xacts() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let minimum = |major: u32| {
            let limits = server
                .minimum_limits(Version::major_release(major))
                .expect("the data directory is readable");
            limits.map(|(_, minimum)| minimum)
        };
        assert_eq!(minimum(17), [0, 0]);
        for path in ["pg_replslot/n2", "pg_replslot/n3", "pg_replslot/n4.tmp", "pg_logical"] {
            fs::create_dir_all(server.data_dir.join(path)).expect("mkdir");
        }
        fs::create_dir(server.data_dir.join("pg_twophase")).expect("mkdir");
        fs::write(server.data_dir.join("pg_twophase/000002E5"), "").expect("written");
        assert_eq!(minimum(17), [2, 1]);
        fs::write(server.data_dir.join(ORIGINS), [0_u8; 8 + 3 * 16]).expect("written");
        assert_eq!(
            [17, 18].map(minimum),
            [[3, 1], [2, 1]],
            "PostgreSQL 18 has a separate limit for origins"
        );
    }
}
