//! Creates the files of a demo at startup, and removes them for `--fresh` or after a failed start.
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};

use super::{MARKER, Marker, PASSWORDS, lock};
use crate::demo::plan::{NODES_MAX, Plan};
use surus_host::os::account::Account;
use surus_host::os::private_file;

/// Removes the files that a demo creates. Other contents of the directory are never removed.
pub fn remove_cluster(dir: &Path) -> Result<()> {
    for k in 1..=NODES_MAX {
        remove(&dir.join(format!("n{k}")))?;
    }
    remove(&dir.join(PASSWORDS))
}

fn remove(path: &Path) -> Result<()> {
    let done = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match done {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| format!("could not remove {}", path.display())),
    }
}

/// Creates any missing files. If the first start in a directory fails, its files are removed.
pub fn create_files(
    plan: &Plan,
    locked_marker: Option<File>,
    owner: Option<&Account>,
) -> Result<File> {
    let new = locked_marker.is_none();
    let first_created = plan.dir.ancestors().take_while(|path| !path.exists()).last();
    // Clean up only after claiming the marker file. Another first start may have begun here since
    // the check, and the files would then belong to that demo.
    let marker = locked_marker.map_or_else(|| claim(&plan.dir), Ok)?;
    let result = write_files(plan, marker, owner);
    if result.is_err() && new {
        let _ = remove_cluster(&plan.dir);
        let _ = fs::remove_file(plan.dir.join(MARKER));
        let _ = first_created.map(fs::remove_dir_all);
    }
    result
}

/// Creates and locks the marker file of a new demo.
fn claim(dir: &Path) -> Result<File> {
    let at = |path: &Path| format!("could not create {}", path.display());
    fs::create_dir_all(dir).with_context(|| at(dir))?;
    let path = dir.join(MARKER);
    let file = File::options().write(true).create_new(true).open(&path);
    let file = file.with_context(|| at(&path))?;
    lock(&file, dir).inspect_err(|_| drop(fs::remove_file(&path)))?;
    Ok(file)
}

fn write_files(plan: &Plan, mut file: File, owner: Option<&Account>) -> Result<File> {
    let path = plan.dir.join(MARKER);
    write_marker(&mut file, plan)
        .with_context(|| format!("could not create {}", path.display()))?;
    let passwords = serde_json::to_string_pretty(&plan.passwords)
        .context("could not serialize the passwords as JSON")?;
    write_private(&plan.dir.join(PASSWORDS), &passwords)?;
    for k in 0..plan.nodes {
        create_node_files(plan, k, owner)?;
    }
    Ok(file)
}

fn write_marker(file: &mut File, plan: &Plan) -> std::io::Result<()> {
    use std::io::Seek;
    let marker = Marker {
        about: "Made by `surus demo`; `surus demo --fresh` may remove what lies beside this."
            .into(),
        nodes: plan.nodes,
        ports: plan.ports,
        bin_dir: plan.bin_dir.clone().unwrap_or_default(),
    };
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(serde_json::to_string_pretty(&marker)?.as_bytes())
}

/// Creates a node's directories and configuration file. When running as root, the directories are
/// owned by PostgreSQL's OS user and the configuration file by root.
fn create_node_files(plan: &Plan, k: u16, owner: Option<&Account>) -> Result<()> {
    let node = format!("n{}", k + 1);
    for dir in [plan.node_dir(&node), plan.data(&node)] {
        if dir.is_dir() {
            continue;
        }
        fs::create_dir(&dir)
            .and_then(|()| fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)))
            .and_then(|()| owner.map_or(Ok(()), |account| account.own(&dir)))
            .with_context(|| format!("could not create {}", dir.display()))?;
    }
    let config = plan.config(&node);
    if config.exists() { Ok(()) } else { write_private(&config, &plan.yaml(k)?) }
}

/// Atomically replaces a file and makes it readable only by the current user.
fn write_private(path: &Path, text: &str) -> Result<()> {
    private_file::write(path, text).with_context(|| format!("could not write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::plan::{Passwords, Ports};

    fn plan_in(dir: &Path) -> Plan {
        Plan {
            dir: dir.to_owned(),
            nodes: 1,
            ports: Ports::default(),
            bin_dir: None,
            version: 15,
            passwords: Passwords::generate().expect("random bytes"),
        }
    }

    /// Both starts have found an empty directory.
    #[test]
    fn concurrent_first_start_keeps_other_demos_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let plan = plan_in(dir.path());
        let _held = create_files(&plan, None, None).expect("a new demo");
        assert!(create_files(&plan, None, None).is_err());
        assert!(plan.config("n1").exists() && dir.path().join(MARKER).exists());
    }

    #[test]
    fn failed_start_keeps_existing_cluster() {
        let dir = tempfile::tempdir().expect("a directory");
        let plan = plan_in(dir.path());
        let locked_marker = create_files(&plan, None, None).expect("a new demo");
        for file in [dir.path().join(PASSWORDS), plan.config("n1")] {
            let mode = fs::metadata(&file).expect("the file exists").permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{} contains passwords", file.display());
        }
        let version_file = plan.data("n1").join("PG_VERSION");
        fs::write(&version_file, "15\n").expect("written");
        // A directory at the path of the file makes the write fail.
        let passwords = dir.path().join(PASSWORDS);
        fs::remove_file(&passwords).and_then(|()| fs::create_dir(&passwords)).expect("replaced");
        assert!(create_files(&plan, Some(locked_marker), None).is_err());
        assert!(version_file.exists());
    }
}
