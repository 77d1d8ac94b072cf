//! Gives an upgraded data directory the local files of the old one.
use surus_pure::problem::Problem;

use super::{HBA_FILE, INITDB_FILES};
use crate::postgres::{Server, local_files};

/// Copies the files, and deletes those that only pg_upgrade needed. This call blocks.
pub(super) fn copy(old: &Server, new: &Server) -> Result<(), Problem> {
    let files = old.files();
    // The script would delete the path of the data directory, which is about to hold the new data.
    for name in ["delete_old_cluster.sh", HBA_FILE].into_iter().chain(INITDB_FILES) {
        files.remove(&new.data_dir.join(name))?;
    }
    let names = local_files::entries(files, &old.data_dir)?;
    local_files::copy(files, (&old.data_dir, &new.data_dir), &names)?;
    files.write(&new.data_dir.join("standby.signal"), "")?;
    files.sync_dir(new.data_dir.parent().unwrap_or(&new.data_dir))
}
