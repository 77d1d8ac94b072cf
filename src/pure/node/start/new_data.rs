//! Decides how data that came from another server is prepared for its first start here.
use std::path::Path;

use crate::cluster::state::ClusterState;
use crate::operation::Source;
use crate::problem::{Problem, problem};

/// The way in which data came into the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewData {
    /// A replica method made the copy.
    Copied,
    /// pg_rewind copied the source's changes and configuration files.
    Rewound,
    /// The operator restored a backup.
    Restored {
        /// Whether standby.signal exists without recovery.signal. If both exist, standby.signal
        /// came with the backup of a standby.
        is_standby: bool,
    },
}

/// The work that precedes the first start.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Preparation<'a> {
    Nothing,
    /// Override the settings that came with the data.
    Standby {
        upstream: Option<&'a Source>,
    },
    /// Recover the backup, which makes the server writable.
    RecoverBackup,
}

impl NewData {
    /// Returns the preparation of this data. `standby` is `None` for a primary; for a standby it
    /// holds the upstream, if there is one. A backup is recovered only to create a cluster, because
    /// an existing cluster may have later commits (P2).
    pub fn preparation<'a>(
        self,
        standby: Option<&'a Option<Source>>,
        cluster: &ClusterState,
    ) -> Preparation<'a> {
        match (standby, self) {
            (Some(upstream), NewData::Rewound)
                if !upstream.as_ref().is_some_and(Source::is_remote) =>
            {
                Preparation::Nothing
            }
            (Some(upstream), _) => Preparation::Standby { upstream: upstream.as_ref() },
            (None, NewData::Restored { .. }) if cluster.config.is_none() => {
                Preparation::RecoverBackup
            }
            (None, _) => Preparation::Nothing,
        }
    }
}

/// The files of a backup that is to become the first primary.
#[derive(Clone, Copy, Debug)]
pub struct RestoredBackup<'a> {
    pub data_dir: &'a Path,
    pub has_recovery_signal: bool,
    /// The value of recovery_target_action, if it is set.
    pub target_action: Option<&'a str>,
}

impl RestoredBackup<'_> {
    /// Returns the notice for the operator if the server must be started for archive recovery, or
    /// `None` if the normal start recovers the backup.
    ///
    /// # Errors
    /// Returns an error if the recovery would never end in a writable server.
    pub fn recovery_notice(self) -> Result<Option<&'static str>, Problem> {
        if !self.has_recovery_signal {
            return Ok(None);
        }
        match self.target_action {
            Some("shutdown") => Err(problem!(
                "the restored backup in {} has recovery_target_action = shutdown; use promote \
                 instead",
                self.data_dir.display()
            )),
            Some("pause") => Ok(Some(
                "recovering a restored backup; when recovery has paused at its target, inspect the \
                 data and run `SELECT pg_wal_replay_resume()`",
            )),
            _ => Ok(Some("recovering a restored backup, from which the cluster is then created")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESTORED: NewData = NewData::Restored { is_standby: false };

    /// Promise P2.
    #[test]
    fn backup_is_recovered_only_for_the_primary_of_a_new_cluster() {
        let new = ClusterState::default();
        let existing = ClusterState { config: Some(serde_json::json!({})), ..new.clone() };
        assert_eq!(RESTORED.preparation(None, &new), Preparation::RecoverBackup);
        assert_eq!(RESTORED.preparation(None, &existing), Preparation::Nothing);
        assert_eq!(NewData::Copied.preparation(None, &new), Preparation::Nothing);
        let as_standby = RESTORED.preparation(Some(&None), &new);
        assert_eq!(as_standby, Preparation::Standby { upstream: None });
    }

    #[test]
    fn rewound_data_is_prepared_only_if_it_follows_another_cluster() {
        let cluster = ClusterState::default();
        let member = Some(Source { member: "b".into(), ..Source::default() });
        assert_eq!(NewData::Rewound.preparation(Some(&member), &cluster), Preparation::Nothing);
        let remote = Some(Source::remote("10.1.0.1", 5432, None));
        let expected = Preparation::Standby { upstream: remote.as_ref() };
        assert_eq!(NewData::Rewound.preparation(Some(&remote), &cluster), expected);
    }

    #[test]
    fn archive_recovery_needs_a_signal_file_and_must_end_in_a_promotion() {
        let notice = |has_recovery_signal, target_action| {
            let data_dir = Path::new("/data");
            RestoredBackup { data_dir, has_recovery_signal, target_action }.recovery_notice()
        };
        assert_eq!(notice(false, Some("shutdown")), Ok(None));
        assert!(notice(true, Some("shutdown")).is_err());
        assert!(matches!(notice(true, None), Ok(Some(_))));
        let paused = notice(true, Some("pause"));
        assert!(matches!(paused, Ok(Some(text)) if text.contains("pg_wal_replay_resume")));
    }
}
