//! Keeps a node from starting again after it has continued a reverted Raft log as its only voter.
//!
//! Each start would give that node another chance to elect a second primary before it reaches the
//! other members (P1).
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::fatal::halt;
use crate::os::private_file;
use crate::state_files;
use surus_pure::consensus::STATE_WENT_BACK;
use surus_pure::problem::{Problem, ResultExt};

static MARKER: OnceLock<PathBuf> = OnceLock::new();

/// Exits the daemon if an earlier run has called [`record`].
///
/// # Errors
/// Returns an error if the state directory cannot be read.
pub(super) fn check(state_dir: &Path) -> Result<(), Problem> {
    let marker = state_dir.join(state_files::REVERTED);
    if marker.try_exists().context(format_args!("could not check {}", marker.display()))? {
        halt(STATE_WENT_BACK);
    }
    MARKER.get_or_init(|| marker);
    Ok(())
}

pub(super) fn record() {
    if let Some(marker) = MARKER.get()
        && let Err(error) = private_file::write_durably(marker, "")
    {
        tracing::error!("could not write {}: {error}; disable the service", marker.display());
    }
}

#[cfg(test)]
mod tests {
    use crate::state_files::REVERTED;

    /// The marker is empty, so its name is its whole format.
    #[test]
    fn marker_of_0_8_0_has_the_same_name() {
        assert!(crate::testing::golden("0.8.0/markers").join(REVERTED).exists());
    }
}
