//! Records the replica methods that have built this node, for `doctor` on all members. A method
//! that has not been used for a long time may fail when it is needed. The record is stored in a
//! file so that it survives a daemon restart.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::os::private_file;
use crate::state_files::TRIED_METHODS;
use surus_pure::problem::{Problem, ResultExt};

/// How long a successful build counts as a test of its method, in seconds (30 days).
const VALIDITY_S: u64 = 30 * 86_400;

/// For each method, the Unix time at which the last replica that it built was in service.
#[derive(Default)]
pub struct TriedMethods {
    file: PathBuf,
    last: BTreeMap<String, u64>,
}

impl TriedMethods {
    /// Loads the record that earlier daemon runs left in `state_dir`.
    pub fn load(state_dir: &Path) -> TriedMethods {
        let file = state_dir.join(TRIED_METHODS);
        let last = read(&file).unwrap_or_else(|problem| {
            tracing::warn!(%problem, "could not read the record of tested replica methods; it is lost");
            BTreeMap::new()
        });
        TriedMethods { file, last }
    }

    /// Records that a replica built by `method` is in service.
    pub fn record(&mut self, method: &str, now_s: u64) {
        self.last.insert(method.to_owned(), now_s);
        if let Err(error) = private_file::write_durably(&self.file, &json!(self.last).to_string()) {
            tracing::warn!(%error, file = %self.file.display(), "could not save the record of tested replica methods; it will be lost if the \
                 daemon restarts");
        }
    }

    /// Returns the name of the method of the last build.
    pub(crate) fn latest(&self) -> Option<String> {
        self.last.iter().max_by_key(|(_, at_s)| **at_s).map(|(method, _)| method.clone())
    }

    /// Returns the names of the methods that were used within the last 30 days.
    pub fn recent(&self, now_s: u64) -> Vec<String> {
        let valid = self.last.iter().filter(|(_, at_s)| now_s < **at_s + VALIDITY_S);
        valid.map(|(method, _)| method.clone()).collect()
    }
}

fn read(file: &Path) -> Result<BTreeMap<String, u64>, Problem> {
    let text = private_file::read(file).context(file.display())?;
    text.map_or(Ok(BTreeMap::new()), |text| serde_json::from_str(&text).context(file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CON-18.
    #[test]
    fn method_counts_as_tested_for_30_days() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut first = TriedMethods::load(dir.path());
        first.record("backup", 1_000);
        first.record("delta", 2_000);
        let next = TriedMethods::load(dir.path());
        assert_eq!(next.recent(999 + VALIDITY_S), ["backup", "delta"]);
        assert_eq!(next.recent(1_000 + VALIDITY_S), ["delta"]);
    }
}
