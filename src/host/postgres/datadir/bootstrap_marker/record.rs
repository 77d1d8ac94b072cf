//! Records the state of a restored backup before its first start, which recovery overwrites.
//!
//! The file is in the data directory, so that it is moved and removed together with the data. It is
//! deleted when the bootstrap is complete.
use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::BootstrapMarker;
use crate::postgres::{DataDir, Server};
use surus_pure::cluster::cutover::purpose::{Findings, Stop};
use surus_pure::config::CustomMethod;
use surus_pure::postgres::guc::recovery_target::Target;
use surus_pure::postgres::restore::backup::Backup;
use surus_pure::postgres::restore::missing_wal::Archived;
use surus_pure::problem::{Problem, ResultExt};

const FILE_NAME: &str = "surus_restore.json";
const VERSION: u32 = 1;

/// What is known about a restore whose bootstrap has not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreRecord {
    version: u32,
    /// Checksum of the method's section without `recovery_conf`.
    command: String,
    /// Checksum of the settings in `recovery_conf` that determine where recovery ends.
    destination: String,
    pub backup: Backup,
    /// The recovery target of the latest start, wherever it was set.
    pub target: Option<Target>,
    /// Whether recovery is to replay the entire archive, and that has not been verified yet.
    pub must_reach_end: bool,
    /// The last segment that the archive had before such a recovery.
    pub archived: Option<Archived>,
    /// The highest value that the control file has had for each limit, such as `max_connections`.
    /// A restarted recovery replays older WAL again, which may need more than the current values.
    pub limits: BTreeMap<String, String>,
    /// Where the recovery of `--before-drop` stops next.
    #[serde(default)]
    pub stop: Stop,
    /// What a restore with a purpose has found in the recovered data.
    #[serde(default)]
    pub findings: Option<Box<Findings>>,
    /// The last output of `restore.check`, once it has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_output: Option<Vec<String>>,
}

impl RestoreRecord {
    pub fn new(backup: Backup) -> RestoreRecord {
        RestoreRecord { version: VERSION, backup, ..RestoreRecord::default() }
    }

    /// Returns true if `method` has the recorded destination, except that the target was removed.
    fn lacks_only_target(&self, method: &CustomMethod) -> bool {
        let Some((target, conf)) = self.target.as_ref().zip(method.recovery_conf.as_ref()) else {
            return false;
        };
        // The checksum depends on the order of the settings.
        !conf.contains_key(&target.name)
            && (0..=conf.len()).any(|index| {
                let mut conf = conf.clone();
                conf.shift_insert(index, target.name.clone(), target.value.as_str().into());
                checksums(&CustomMethod { recovery_conf: Some(conf), ..method.clone() }).1
                    == self.destination
            })
    }

    /// Records the method's section and the control file's settings before a start.
    pub fn update(&mut self, method: &CustomMethod, settings: &BTreeMap<String, String>) {
        (self.command, self.destination) = checksums(method);
        for (name, value) in settings {
            let number = |text: &String| text.parse::<u64>().ok();
            if number(value) > self.limits.get(name).and_then(number) {
                self.limits.insert(name.clone(), value.clone());
            }
        }
    }
}

fn checksums(method: &CustomMethod) -> (String, String) {
    let command = CustomMethod { recovery_conf: None, ..method.clone() };
    let is_destination = |(name, _): &(&String, &Value)| {
        let name = name.to_lowercase();
        name.starts_with("recovery_target") && name != "recovery_target_action"
            || name == "standby_mode"
    };
    let settings = method.recovery_conf.as_ref().map(|conf| {
        conf.iter().filter(is_destination).map(|(k, v)| format!("{k}={v}\n")).collect::<String>()
    });
    let destination = settings.map(|text| format!("{:08x}", crc32fast::hash(text.as_bytes())));
    (BootstrapMarker::of_method(&command).fingerprint, destination.unwrap_or_default())
}

impl Server {
    pub(crate) async fn write_restore_record(&self, record: &RestoreRecord) -> Result<(), Problem> {
        let (server, path) = (self.clone(), self.data().restore_record_path());
        let text = serde_json::to_string(record).context(path.display())?;
        self.held.changing(move || server.files().write_if_changed(&path, &text)).await?.map(drop)
    }
}

impl DataDir<'_> {
    pub(super) fn restore_record_path(&self) -> PathBuf {
        self.data_dir.join(FILE_NAME)
    }

    /// Returns the record, or `None` if this version has not started the restore. This call blocks.
    pub(crate) fn restore_record(&self) -> Result<Option<RestoreRecord>, Problem> {
        let path = self.restore_record_path();
        let Some(text) = self.files().read(&path)? else { return Ok(None) };
        let record: Value = serde_json::from_str(&text).context(path.display())?;
        if record["version"] != VERSION {
            return Ok(None);
        }
        Deserialize::deserialize(&record).context(path.display())
    }

    /// Returns true if no WAL has been replayed on a restored base backup. This call blocks.
    pub(crate) fn is_unreplayed_backup(&self) -> Result<bool, Problem> {
        self.files().exists(&self.data_dir.join("backup_label"))
    }

    /// Returns true if the restore that `marker` describes can be continued with `method`. The
    /// operator may correct `recovery_conf` without losing the restore, except that the target
    /// can only be removed once replay has begun. This call blocks.
    pub(crate) fn restore_fits(
        &self,
        marker: &BootstrapMarker,
        method: &CustomMethod,
    ) -> Result<bool, Problem> {
        if marker.is_same_bootstrap(&BootstrapMarker::of_method(method)) {
            return Ok(true);
        }
        let Some(record) = self.restore_record()? else { return Ok(false) };
        let (command, destination) = checksums(method);
        let continues = record.lacks_only_target(method)
            && self.files().exists(&self.data_dir.join("recovery.signal"))?;
        Ok(record.command == command
            && (record.destination == destination || continues || self.is_unreplayed_backup()?))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn method(command: &str, conf: Value) -> CustomMethod {
        let recovery_conf = conf.as_object().cloned();
        CustomMethod { command: command.into(), recovery_conf, ..CustomMethod::default() }
    }

    #[actix::test]
    async fn restore_survives_only_harmless_changes_of_its_section() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let conf =
            |command, name| json!({"restore_command": command, "recovery_target_name": name});
        let first = method("restore", conf("typo", "here"));
        let mut record = RestoreRecord::new(Backup::default());
        record.update(&first, &BTreeMap::new());
        server.write_restore_record(&record).await.expect("written");
        let marker = BootstrapMarker::of_method(&first);
        let fits = |command, conf| server.data().restore_fits(&marker, &method(command, conf));
        assert_eq!(fits("restore", conf("fetch", "here")), Ok(true));
        assert_eq!(fits("restore --older", conf("typo", "here")), Ok(false));
        assert_eq!(fits("restore", conf("typo", "there")), Ok(false));
        std::fs::write(server.data_dir.join("backup_label"), "").expect("written");
        assert_eq!(fits("restore", conf("typo", "there")), Ok(true));
    }

    /// The checksums cover the `Debug` text of the method, which is therefore a stored format.
    #[test]
    fn restore_that_0_4_0_began_is_continued() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, samples) =
            (Server::example(dir.path()), crate::testing::golden("0.4.0/markers"));
        let marker = dir.path().join("data.surus-incomplete");
        std::fs::copy(samples.join("bootstrap.surus-incomplete"), marker).expect("copied");
        std::fs::copy(samples.join(FILE_NAME), server.data().restore_record_path())
            .expect("copied");
        let command = "cp -aT /tmp/golden/c/backup/base /tmp/golden/r/node1/pg/data";
        let conf = json!({"restore_command": "cp /tmp/golden/c/archive/%f %p",
            "recovery_target_name": "here", "recovery_target_action": "pause"});
        let pitr = CustomMethod { name: "pitr".into(), no_params: true, ..method(command, conf) };
        let expected = BootstrapMarker::of_method(&pitr).at(super::super::Phase::Recovering);
        assert_eq!(server.data().bootstrap_marker(), Ok(Some(expected)));
        let record = server.data().restore_record().expect("read").expect("a known version");
        assert_eq!((record.command, record.destination), checksums(&pitr));
        assert_eq!(record.limits["max_connections"], "50");
    }

    #[test]
    fn findings_that_0_11_0_recorded_are_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, samples) =
            (Server::example(dir.path()), crate::testing::golden("0.11.0/markers"));
        std::fs::copy(samples.join(FILE_NAME), server.data().restore_record_path())
            .expect("copied");
        let record = server.data().restore_record().expect("read").expect("a known version");
        assert!(json!(record.findings).to_string().contains("public.old"), "{record:?}");
    }

    #[test]
    fn recorded_limits_never_decrease() {
        let mut record = RestoreRecord::default();
        for value in ["90", "200", "100"] {
            let settings = [("max_connections", value), ("wal_level", "replica")];
            let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
            record.update(&CustomMethod::default(), &settings.into());
        }
        assert_eq!(record.limits, [("max_connections".to_owned(), "200".to_owned())].into());
    }
}
