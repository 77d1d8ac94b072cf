//! The crash recovery that comes before pg_rewind, by a PostgreSQL that serves no client.
use crate::postgres::Server;
use crate::postgres::datadir::staging::flush_reports_losses;
use surus_pure::postgres::version::Feature;
use surus_pure::problem::{Problem, ResultExt};

/// Its checkpoint would remove WAL that pg_rewind reads next, from before the point where the histories part.
const KEEP_WAL: &str = "wal_keep_size=1TB";
/// It flushes what the crash has left first: each file by itself, of which there are a thousand at least, or the
/// whole file system once. On a busy disk the former takes seconds.
const FLUSH_AT_ONCE: &str = "recovery_init_sync_method=syncfs";

impl Server {
    /// Runs the crash recovery that pg_rewind needs, and would begin itself: before PostgreSQL 15 it
    /// finds no configuration outside of the data directory.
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

    /// PostgreSQL 13 refuses to start with the name of a setting that it does not know.
    #[tokio::test]
    async fn a_crashed_cluster_is_flushed_at_once_where_postgresql_can() {
        let is_told = async |major: u32| {
            let dir = tempfile::tempdir().expect("a directory");
            let told = dir.path().join("told");
            let version = format!("postgres (PostgreSQL) {major}.1");
            let notes = format!("echo \"$*\" > {}", told.display());
            let script = format!("test $1 = --version && echo '{version}' || {notes}");
            let server = with_programs(dir.path(), &[("postgres", script.as_str())]);
            server.recover_alone().await.expect("it ends well");
            let told = std::fs::read_to_string(told).expect("it was called");
            assert!(told.starts_with("--single") && told.ends_with(" template1\n"), "{told}");
            told.contains(FLUSH_AT_ONCE)
        };
        assert!(!is_told(13).await);
        assert_eq!(is_told(14).await, flush_reports_losses());
    }
}
