//! Finds a cluster of Debian's postgresql-common that is configured for the port of a member.
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use super::fs::Files;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;
use surus_pure::quoting::CommandLine;

const DEFAULT_PORT: u16 = 5432;

/// A cluster that is registered in /etc/postgresql.
#[derive(Debug, PartialEq)]
pub(crate) struct Cluster {
    version: String,
    name: String,
    dir: PathBuf,
    pub(crate) starts_at_boot: bool,
    /// True if its data directory is known to have the lock file of a server.
    is_running: bool,
}

impl Cluster {
    /// Returns the two ways to free the port.
    pub(crate) fn remedy(&self) -> String {
        let Cluster { version, name, dir, .. } = self;
        format!(
            "if its data is not needed, run `{}`; otherwise stop it and write `manual` to \
             {}/start.conf",
            CommandLine::new("pg_dropcluster --stop").operand(version).operand(name),
            dir.display()
        )
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Debian's cluster {}/{}", self.version, self.name)
    }
}

/// Returns the clusters on `port` whose data is not in `data_dir`. This call blocks.
pub(crate) fn clusters_on(port: u16, data_dir: &Path) -> Result<Vec<Cluster>, Problem> {
    clusters_below(Path::new("/"), port, data_dir)
}

/// Names the other cluster that is running on `port`, with the remedy. An error about the port is
/// complete without this hint, so a failed search returns `None`. This call blocks.
pub(crate) fn port_hint(port: u16, data_dir: &Path) -> Option<String> {
    let cluster = clusters_on(port, data_dir).ok()?.into_iter().find(|it| it.is_running)?;
    Some(format!("{cluster} uses port {port}; {}", cluster.remedy()))
}

fn clusters_below(root: &Path, port: u16, data_dir: &Path) -> Result<Vec<Cluster>, Problem> {
    let (files, mut found) = (Files::of(None), Vec::new());
    for version in files.entries(&root.join("etc/postgresql"))?.iter().filter(|it| it.is_dir()) {
        for dir in files.entries(version)?.into_iter().filter(|it| it.is_dir()) {
            let settings = settings_of(&dir)?;
            let Some(data) = setting_in(&settings, "data_directory").map(PathBuf::from) else {
                continue;
            };
            let resolved = |dir: &Path| fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
            let is_own = resolved(&data) == resolved(data_dir);
            let its_port = setting_in(&settings, "port").map_or(Ok(DEFAULT_PORT), |it| it.parse());
            // A cluster without data cannot start. Only its owner may be able to look inside.
            if its_port != Ok(port) || is_own || files.exists(&data) == Ok(false) {
                continue;
            }
            let [version, name] = [version, &dir]
                .map(|path| path.file_name().unwrap_or_default().to_string_lossy().into_owned());
            let starts_at_boot = is_automatic(files.read(&dir.join("start.conf"))?.as_deref())
                && !is_disabled(root, &format!("postgresql@{version}-{name}.service"));
            let is_running = files.exists(&data.join("postmaster.pid")) == Ok(true);
            found.push(Cluster { version, name, dir, starts_at_boot, is_running });
        }
    }
    Ok(found)
}

/// Returns the text of postgresql.conf, followed by the files in Debian's include directory.
fn settings_of(dir: &Path) -> Result<String, Problem> {
    let files = Files::of(None);
    let mut paths = files.entries(&dir.join("conf.d"))?;
    paths.retain(|path| path.extension().is_some_and(|it| it == "conf"));
    paths.insert(0, dir.join("postgresql.conf"));
    paths.iter().map(|path| Ok(files.read(path)?.unwrap_or_default() + "\n")).collect()
}

/// Returns true if the first word of start.conf is `auto`. Debian treats a missing file as `auto`.
pub(crate) fn is_automatic(text: Option<&str>) -> bool {
    let lines = text.unwrap_or_default().lines();
    let mut words = lines.map(|line| line.split('#').next().unwrap_or_default().trim());
    words.find(|word| !word.is_empty()).is_none_or(|word| word == "auto")
}

/// Returns true if systemd starts neither `unit` nor postgresql.service, which would start it.
fn is_disabled(root: &Path, unit: &str) -> bool {
    let units = root.join("etc/systemd/system");
    let is_masked = |unit: &str| {
        fs::read_link(units.join(unit)).is_ok_and(|target| target == Path::new("/dev/null"))
    };
    let has_systemd = root.join("run/systemd/system").exists();
    let is_wanted = |unit: &str| units.join("multi-user.target.wants").join(unit).is_symlink();
    let starts_all =
        !is_masked("postgresql.service") && (!has_systemd || is_wanted("postgresql.service"));
    is_masked(unit) || !(starts_all || is_wanted(unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_cluster_on_same_port_starts_at_boot() {
        let root = tempfile::tempdir().expect("a directory");
        let [dir, data, own] =
            ["etc/postgresql/15/main", "data", "own"].map(|name| root.path().join(name));
        let make = |dir: &Path| fs::create_dir_all(dir).expect("mkdir");
        let write = |name: &str, text: &str| fs::write(dir.join(name), text).expect("written");
        let starts = |port: u16, own: &Path| {
            let found = clusters_below(root.path(), port, own).expect("the files are readable");
            found.iter().any(|cluster| cluster.starts_at_boot)
        };
        make(&dir.join("conf.d"));
        write("postgresql.conf", &format!("data_directory = '{}'\n", data.display()));
        assert!(!starts(5432, &own), "the cluster has no data");
        make(&data);
        assert!(starts(5432, &own) && !starts(5433, &own) && !starts(5432, &data));
        write("conf.d/port.conf", "port = 5433 # moved");
        assert!(starts(5433, &own) && !starts(5432, &own));
        write("start.conf", "# auto\nmanual\n");
        assert!(!starts(5433, &own));
        write("start.conf", "auto\n");
        make(&root.path().join("run/systemd/system"));
        assert!(!starts(5433, &own), "postgresql.service is disabled");
        let wants = root.path().join("etc/systemd/system/multi-user.target.wants");
        make(&wants);
        std::os::unix::fs::symlink("unit", wants.join("postgresql.service")).expect("a link");
        assert!(starts(5433, &own));
    }
}
