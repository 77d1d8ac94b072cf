//! Detects other software on this host that starts or manages PostgreSQL without regard to the
//! leader lease.
use std::fs;
use std::path::{Path, PathBuf};

use crate::os::debian::is_automatic;
use crate::os::fs::Files;
use surus_pure::postgres::guc::recovery::setting_in;

/// Programs that promote, restart or clone a PostgreSQL server automatically.
const MANAGERS: [&str; 5] = ["pacemakerd", "patroni", "pg_autoctl", "repmgrd", "stolon-keeper"];

/// Returns the distinct managers that are running on this host. Surus's own executable is excluded,
/// because it may have been started under a manager's name.
pub fn running() -> Vec<&'static str> {
    let own = fs::read_link("/proc/self/exe").ok();
    let is_other = |process: &PathBuf| {
        let exe = fs::read_link(process.join("exe")).ok();
        exe.is_none() || exe != own
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = processes.map(|entry| entry.path()).filter(is_other);
    let mut found: Vec<&'static str> = processes
        .filter_map(|process| manager_in(&fs::read_to_string(process.join("cmdline")).ok()?))
        .collect();
    found.sort();
    found.dedup();
    found
}

/// Returns the manager in a NUL-separated command line from /proc. Patroni runs as a Python script.
fn manager_in(cmdline: &str) -> Option<&'static str> {
    let mut words = cmdline.split('\0').map(|word| word.rsplit('/').next().unwrap_or_default());
    let first = words.next()?;
    let name = match first.starts_with("python") {
        true => words.find(|word| !word.starts_with('-'))?,
        false => first,
    };
    MANAGERS.into_iter().find(|manager| *manager == name)
}

/// Returns the file in Debian's configuration directory `etc` that starts PostgreSQL on `data_dir`
/// at boot, or `None` if there is none.
pub fn start_conf(etc: &Path, data_dir: &Path, files: Files<'_>) -> Option<PathBuf> {
    let entries = |dir: &Path| files.entries(dir).unwrap_or_default();
    let versions = entries(etc);
    let clusters = versions.iter().flat_map(|version| entries(version));
    let of_data = clusters.filter(|cluster| uses_data_dir(cluster, data_dir, files));
    let mut found = of_data.map(|cluster| cluster.join("start.conf"));
    found.find(|file| files.read(file).is_ok_and(|text| is_automatic(text.as_deref())))
}

fn uses_data_dir(cluster: &Path, data_dir: &Path, files: Files<'_>) -> bool {
    // If this is Surus's config_dir, postgresql.base.conf holds the original file.
    ["postgresql.conf", "postgresql.base.conf"].iter().any(|name| {
        let text = files.read(&cluster.join(name)).ok().flatten().unwrap_or_default();
        setting_in(&text, "data_directory").is_some_and(|dir| Path::new(&dir) == data_dir)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manager_is_identified_by_command_line() {
        let of = |words: &[&str]| manager_in(&(words.join("\0") + "\0"));
        assert_eq!(of(&["/usr/bin/python3", "-u", "/usr/bin/patroni", "p.yml"]), Some("patroni"));
        assert_eq!(of(&["/usr/sbin/pacemakerd"]), Some("pacemakerd"));
        assert_eq!(of(&["vim", "/etc/patroni"]), None);
        assert_eq!(
            (of(&["python3"]), of(&[""])),
            (None, None),
            "kernel threads have no command line"
        );
    }

    /// Otherwise PostgreSQL would start before Surus after a boot, as a second primary. Source:
    /// patroni/patroni#1881, hapostgres/pg_auto_failover#904.
    #[test]
    fn debian_autostart_is_found_by_data_directory() {
        let etc = tempfile::tempdir().expect("a directory");
        let make = |name: &str, data_dir: &str| {
            let cluster = etc.path().join("16").join(name);
            fs::create_dir_all(&cluster).expect("made");
            let text = format!("data_directory = '{data_dir}'\t# where it lies\n");
            fs::write(cluster.join("postgresql.conf"), text).expect("written");
            cluster.join("start.conf")
        };
        let (own, _) = (make("main", "/d/main"), make("other", "/d/other"));
        let found = || start_conf(etc.path(), "/d/main".as_ref(), Files::of(None));
        assert_eq!(found(), Some(own.clone()), "a missing file is `auto`");
        for (text, starts) in [("# manual\nauto # yes\n", true), ("manual\n", false)] {
            fs::write(&own, text).expect("written");
            assert_eq!(found(), starts.then(|| own.clone()), "{text}");
        }
        assert_eq!(start_conf(&etc.path().join("absent"), "/d".as_ref(), Files::of(None)), None);
    }
}
