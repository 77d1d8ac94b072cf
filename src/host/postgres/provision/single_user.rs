//! Runs crash recovery in single-user mode before pg_rewind.
use crate::postgres::Server;
use crate::postgres::datadir::staging::syncfs_reports_errors;
use crate::progress::RunningStep;
use surus_pure::postgres::version::Feature;
use surus_pure::problem::{Problem, ResultExt};

/// Keeps the post-recovery checkpoint from removing pre-divergence WAL that pg_rewind needs.
const KEEP_WAL: &str = "wal_keep_size=1TB";
/// Makes crash recovery start by syncing the whole file system once. By default it syncs each of at
/// least a thousand files separately, which takes seconds on a busy disk.
const USE_SYNCFS: &str = "recovery_init_sync_method=syncfs";

impl Server {
    /// Runs the crash recovery that pg_rewind requires. pg_rewind can run it itself, but before
    /// PostgreSQL 15 it cannot find a configuration outside the data directory.
    pub(crate) async fn recover_single_user(&self, step: &RunningStep) -> Result<(), Problem> {
        let file = self.conf().conf_file();
        let data_dir = self.data_dir.display().to_string();
        let config_file = format!("config_file={}", file.display());
        // An included file may name another data directory.
        let location = format!("data_directory={data_dir}");
        let mut args = vec!["--single", "-D", &data_dir, "-c", &config_file, "-c", &location];
        let has_syncfs = self.version().await?.has(Feature::RECOVERY_INIT_SYNC_METHOD);
        if has_syncfs && syncfs_reports_errors() {
            args.extend(["-c", USE_SYNCFS]);
        }
        args.extend(["-c", KEEP_WAL, "template1"]);
        let result = self.tool("postgres").args(args).measured_by(step).run().await;
        result.context("crash recovery before pg_rewind failed").map(|_| ())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::with_programs;
    use surus_pure::cluster::progress::Step;

    /// PostgreSQL 13 does not know the setting and would refuse to start.
    #[tokio::test]
    async fn crash_recovery_uses_syncfs_where_supported() {
        let uses_syncfs = async |major: u32| {
            let dir = tempfile::tempdir().expect("a directory");
            let recorded = dir.path().join("told");
            let version = format!("postgres (PostgreSQL) {major}.1");
            let record_args = format!("echo \"$*\" > {}", recorded.display());
            let script = format!("test $1 = --version && echo '{version}' || {record_args}");
            let server = with_programs(dir.path(), &[("postgres", script.as_str())]);
            let step = RunningStep::begin(Step::Rewind);
            server.recover_single_user(&step).await.expect("recovery succeeds");
            let recorded = std::fs::read_to_string(recorded).expect("postgres was called");
            assert!(
                recorded.starts_with("--single") && recorded.ends_with(" template1\n"),
                "{recorded}"
            );
            recorded.contains(USE_SYNCFS)
        };
        assert!(!uses_syncfs(13).await);
        assert_eq!(uses_syncfs(14).await, syncfs_reports_errors());
    }
}
