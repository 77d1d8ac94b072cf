//! Finds the cluster under which Debian's postgresql-common knows a data directory.
//!
//! Its version is the name of a directory, and does not follow an upgrade. `pg_dropcluster` and the
//! purge of the old version's package would therefore delete the upgraded data.
use std::fs;
use std::path::{Path, PathBuf};

use surus_pure::doctor::prerequisites::debian_registration::Registration;
use surus_pure::postgres::guc::recovery::setting_in;

use crate::os::fs::Files;

pub(crate) const CONF_ROOT: &str = "/etc/postgresql";

/// Returns a cluster in `root` that uses `data_dir` and has another version than `major`. Source:
/// `cluster_data_directory` in PgCommon.pm. This call blocks.
pub(crate) fn other_version(
    files: Files<'_>,
    (root, data_dir): (&Path, &Path),
    major: u32,
) -> Option<Registration> {
    let real = |path: &Path| files.at(path, || fs::canonicalize(path)).ok();
    let entries = |dir: &Path| files.entries(dir).unwrap_or_default();
    let own = real(data_dir)?;
    let uses_data = |cluster: &PathBuf| {
        let read = |name: &str| files.read(&cluster.join(name)).ok().flatten();
        let Some(conf) = read("postgresql.conf") else { return false };
        // In Surus's config_dir, postgresql.conf includes the original file under this name.
        let text = read("postgresql.base.conf").unwrap_or_default() + "\n" + &conf;
        let named = setting_in(&text, "data_directory").map(PathBuf::from);
        let mut paths = named.into_iter().chain([cluster.join("pgdata"), cluster.clone()]);
        paths.any(|path| real(&path).as_ref() == Some(&own))
    };
    entries(root).iter().find_map(|dir| {
        let version = dir.file_name()?.to_str()?.parse().ok().filter(|it| *it != major)?;
        let cluster = entries(dir).into_iter().find(uses_data)?;
        Some(Registration { version, name: cluster.file_name()?.to_str()?.to_owned() })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_registration_of_this_data_under_another_version_is_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let [root, data, other] = ["etc", "data", "other"].map(|name| dir.path().join(name));
        for (cluster, path) in [("16/other", &other), ("17/main", &data)] {
            fs::create_dir_all(root.join(cluster)).and(fs::create_dir(path)).expect("mkdir");
            let text = format!("data_directory = '{}/'", path.display());
            fs::write(root.join(cluster).join("postgresql.conf"), text).expect("written");
        }
        let found = |major| other_version(Files::of(None), (&root, &data), major);
        assert_eq!(found(18), Some(Registration { version: 17, name: "main".into() }));
        assert_eq!(found(17), None);
        fs::rename(root.join("17/main"), root.join("surus-main")).expect("the remedy is applied");
        assert_eq!(found(18), None);
    }
}
