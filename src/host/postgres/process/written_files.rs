//! Remembers the configuration files that Surus has written, to detect changes by other programs.
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::os::fs::Files;
use surus_pure::doctor::failures::edited_file;
use surus_pure::problem::Problem;

#[derive(Debug)]
pub(crate) struct Written {
    path: PathBuf,
    /// The contents may include passwords, so only their hash is kept.
    hash: u64,
    is_logged: bool,
}

impl Written {
    pub(crate) fn new(path: PathBuf, text: &str) -> Written {
        Written { path, hash: hash(text), is_logged: false }
    }
}

/// The files of the last write. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct WrittenFiles(Arc<Mutex<Vec<Written>>>);

impl WrittenFiles {
    /// A writer holds this lock, so that a change by Surus is never reported. This call blocks.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Vec<Written>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the files that were changed or removed, and logs each changed file once. This call
    /// blocks. It must not follow a rewind or a restore, which also replace the files.
    pub(crate) fn check(&self, files: Files<'_>) -> Result<Vec<PathBuf>, Problem> {
        let mut edited = Vec::new();
        for file in self.lock().iter_mut() {
            let found = files.read(&file.path)?.as_deref().map(hash);
            if found == Some(file.hash) {
                continue;
            }
            edited.push(file.path.clone());
            // Surus itself may remove the data directory right after a stop.
            if found.is_some() && !std::mem::replace(&mut file.is_logged, true) {
                let finding = edited_file(&file.path);
                tracing::warn!("{}; {}", finding.sentence, finding.remedy);
            }
        }
        Ok(edited)
    }
}

fn hash(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}
