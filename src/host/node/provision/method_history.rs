//! The replica methods by which this node was copied, for the `doctor` of all members: one that was not tried for long
//! may fail when it is needed. They stand in a file, which outlives the daemon.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::os::private_file;
use surus_pure::problem::{Problem, ResultExt};

const FILE: &str = "tried-methods.json";
/// Time in s for which a copy proves its method: 30 days.
const PROVES_S: u64 = 30 * 86_400;

/// The second since 1970 at which the last copy by each was in service.
#[derive(Default)]
pub struct TriedMethods {
    file: PathBuf,
    last: BTreeMap<String, u64>,
}

impl TriedMethods {
    /// Those that earlier lives have noted in this directory.
    pub fn load(state_dir: &Path) -> TriedMethods {
        let file = state_dir.join(FILE);
        let last = read(&file).unwrap_or_else(|problem| {
            tracing::warn!(%problem, "it is forgotten which replica methods were tried");
            BTreeMap::new()
        });
        TriedMethods { file, last }
    }

    /// A copy by this method is in service.
    pub fn note(&mut self, method: &str, now_s: u64) {
        self.last.insert(method.to_owned(), now_s);
        if let Err(error) = private_file::write_for_good(&self.file, &json!(self.last).to_string())
        {
            tracing::warn!(%error, file = %self.file.display(), "it is forgotten with this life of \
                the daemon which replica methods were tried");
        }
    }

    /// The names of those that were tried within the last 30 days.
    pub fn lately(&self, now_s: u64) -> Vec<String> {
        let young = self.last.iter().filter(|(_, at_s)| now_s < **at_s + PROVES_S);
        young.map(|(method, _)| method.clone()).collect()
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
    fn a_copy_proves_its_method_for_30_days() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut first = TriedMethods::load(dir.path());
        first.note("backup", 1_000);
        first.note("delta", 2_000);
        let next = TriedMethods::load(dir.path());
        assert_eq!(next.lately(999 + PROVES_S), ["backup", "delta"]);
        assert_eq!(next.lately(1_000 + PROVES_S), ["delta"]);
    }
}
