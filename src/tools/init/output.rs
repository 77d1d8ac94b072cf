//! Writes the generated directories, and never overwrites a file.
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, lchown, symlink};
use std::path::Path;

use anyhow::{Context, bail};
use serde_json::Value;

use super::bundle::{Access, Bundle, NODE_FILE};
use super::hosts::Host;
use super::options::Surroundings;
use crate::ctl::render::table::yaml;

/// The file with a change of the dynamic configuration.
pub const CHANGE_FILE: &str = "change.yml";

/// A UID and a GID.
pub type Owner = (u32, u32);

/// Returns the user who has run this command with sudo.
pub fn sudo_user(surroundings: &Surroundings) -> Option<Owner> {
    let id = |name| (surroundings.variable)(name)?.parse().ok();
    id("SUDO_UID").zip(id("SUDO_GID")).filter(|_| rustix::process::geteuid().is_root())
}

/// Creates a directory for each host in `output`, and gives everything new to `owner`.
pub fn write(
    output: &Path,
    bundles: &[(Host, Bundle)],
    change: Option<&Value>,
    owner: Option<Owner>,
) -> anyhow::Result<()> {
    let names = bundles.iter().map(|(host, _)| host.name.as_str());
    if change.is_some() && names.clone().any(|name| name == CHANGE_FILE) {
        bail!("a host cannot have the name {CHANGE_FILE}");
    }
    let paths = Vec::from_iter(names.chain(change.map(|_| CHANGE_FILE)).map(|it| output.join(it)));
    for path in &paths {
        if exists(path)? {
            bail!(
                "{} already exists and may contain the passwords of a cluster; remove it, or \
                 choose another directory with --output",
                path.display()
            );
        }
    }
    let created = if exists(output)? { paths.clone() } else { vec![output.to_owned()] };
    let failure = |path: &Path| format!("could not write {}", path.display());
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(output)
        .with_context(|| failure(output))?;
    for ((host, bundle), dir) in bundles.iter().zip(&paths) {
        write_host(dir, host, bundle).with_context(|| failure(dir))?;
    }
    if let Some(change) = change {
        let path = output.join(CHANGE_FILE);
        create(&path, &(yaml(change) + "\n"), 0o600).with_context(|| failure(&path))?;
    }
    let Some(owner) = owner else { return Ok(()) };
    created.iter().try_for_each(|path| give(path, owner).with_context(|| failure(path)))
}

/// Unlike `Path::try_exists`, counts a dangling symbolic link.
fn exists(path: &Path) -> anyhow::Result<bool> {
    match path.symlink_metadata() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("could not access {}", path.display())),
    }
}

/// The directory protects the passwords here. A file with secrets is readable by its group, because
/// `scp` copies the mode and the daemon reads /etc/surus as a group member.
fn write_host(dir: &Path, host: &Host, bundle: &Bundle) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(dir)?;
    for file in &bundle.files {
        let path = dir.join(file.path.trim_start_matches('/'));
        fs::create_dir_all(path.parent().unwrap_or(dir))?;
        let mode = if file.access == Access::Public { 0o644 } else { 0o640 };
        if file.path == NODE_FILE {
            // Scripts copy NAME/surus.yml by itself.
            create(&dir.join("surus.yml"), &file.text, mode)?;
            symlink("../../surus.yml", path)?;
        } else {
            create(&path, &file.text, mode)?;
        }
    }
    create(&dir.join("install"), &bundle.script(&host.name), 0o755)
}

fn create(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_permissions(Permissions::from_mode(mode))
}

/// A directory changes its owner after its contents, so the new owner cannot replace them meanwhile.
fn give(path: &Path, owner: Owner) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), owner))?;
    }
    lchown(path, Some(owner.0), Some(owner.1))
}
