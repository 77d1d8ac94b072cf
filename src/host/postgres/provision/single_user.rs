//! Runs crash recovery in single-user mode before pg_rewind.
use crate::postgres::Server;
use crate::postgres::datadir::staging::flush_reports_losses;
use surus_pure::postgres::version::Feature;
use surus_pure::problem::{Problem, ResultExt};

/// Prevents the checkpoint after recovery from removing WAL that pg_rewind needs from before the
/// point of divergence.
const KEEP_WAL: &str = "wal_keep_size=1TB";
/// Makes crash recovery start by syncing the whole file system once. By default it syncs each of at
/// least a thousand files separately, which takes seconds on a busy disk.
const FLUSH_AT_ONCE: &str = "recovery_init_sync_method=syncfs";

impl Server {
    /// Runs the crash recovery that pg_rewind requires. pg_rewind can run it itself, but before
    /// PostgreSQL 15 it cannot find a configuration outside the data directory.
    pub(crate) async fn recover_alone(&self) -> Result<(), Problem> {
        let file = self.conf_file();
        let data_dir = self.data_dir.display().to_string();
        let config_file = format!("config_file={}", file.display());
        let mut words = vec!["--single", "-D", &data_dir, "-c", &config_file];
        let has_it = self.version().await?.has(Feature::RECOVERY_INIT_SYNC_METHOD);
        if has_it && flush_reports_losses() {
            words.extend(["-c", FLUSH_AT_ONCE]);
        }
        words.extend(["-c", KEEP_WAL, "template1"]);
        let ended = self.tool("postgres").args(words).run().await;
        ended.context("crash recovery before pg_rewind failed").map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::with_programs;

    /// PostgreSQL 13 does not know the setting and would refuse to start.
    #[tokio::test]
    async fn crash_recovery_uses_syncfs_where_supported() {
        let is_told = async |major: u32| {
            let dir = tempfile::tempdir().expect("a directory");
            let told = dir.path().join("told");
            let version = format!("postgres (PostgreSQL) {major}.1");
            let notes = format!("echo \"$*\" > {}", told.display());
            let script = format!("test $1 = --version && echo '{version}' || {notes}");
            let server = with_programs(dir.path(), &[("postgres", script.as_str())]);
            server.recover_alone().await.expect("recovery succeeds");
            let told = std::fs::read_to_string(told).expect("postgres was called");
            assert!(told.starts_with("--single") && told.ends_with(" template1\n"), "{told}");
            told.contains(FLUSH_AT_ONCE)
        };
        assert!(!is_told(13).await);
        assert_eq!(is_told(14).await, flush_reports_losses());
    }
}
