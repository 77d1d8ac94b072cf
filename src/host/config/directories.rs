//! Creates the directories outside the data directory that PostgreSQL and its tools write to, and
//! reports failures at startup.
use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use crate::os::account::Account;
use crate::os::fs::{Files, create_dirs};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::process::backends::real_path;
use crate::state_files::{SETTINGS_TRIAL, TLS};
use surus_pure::config::{Config, Dynamic, PostgresSettings, Postgresql, effective, overlap};
use surus_pure::postgres::guc::settings::directories;
use surus_pure::postgres::state::Role;
use surus_pure::problem::{Problem, ResultExt, problem};

const PGPASS: &str = "postgresql.pgpass";
const CONFIG_DIR: &str = "postgresql.config_dir";

/// Creates missing directories and returns the dynamic configuration in the `bootstrap` section.
///
/// # Errors
/// Returns an error if a directory cannot be created or is not writable by PostgreSQL's OS user.
/// The message names the configuration key.
pub async fn make(server: Option<&Server>, config: &Config) -> Result<Dynamic, Problem> {
    let first = Dynamic::from_value(config.bootstrap.as_ref().map(|b| &b.dcs));
    if let Some((server, postgresql)) = server.zip(config.postgresql.as_ref()) {
        make_all(server, postgresql, &effective(postgresql, &first)).await?;
    }
    Ok(first)
}

async fn make_all(
    server: &Server,
    config: &Postgresql,
    settings: &PostgresSettings,
) -> Result<(), Problem> {
    let roles = [Role::Primary, Role::Replica, Role::StandbyLeader];
    let in_roles = roles.map(|role| wanted(config, &settings.clone().in_role(role)));
    let all: BTreeSet<_> = in_roles.into_iter().flatten().collect();
    for (key, dir) in all {
        let (owner, place) = (server.run_as.clone(), dir.clone());
        let made = blocking(move || Files::of(owner.as_ref()).make_dir(&place)).await?;
        let shown = dir.display();
        made.context(format_args!("{key}: could not create {shown}"))?;
        // When Surus runs as root, it writes these files itself and PostgreSQL only reads them.
        let fits = match key {
            PGPASS | CONFIG_DIR if server.run_as.is_some() => server.has_access(&dir, "-x").await,
            _ => server.may_write(&dir).await,
        };
        if !fits {
            return Err(problem!(
                "{key}: {shown} is not a directory that PostgreSQL's OS user can use; grant that \
                 user permission or specify another path"
            ));
        }
    }
    Ok(())
}

/// Rejects a data directory that contains `raft.data_dir` or is inside one of its components.
/// Symlinks are resolved, because the configured paths alone have already passed validation.
///
/// # Errors
/// Returns an error if the directories overlap.
pub fn refuse_overlap(data_dir: &Path, state_dir: &Path) -> Result<(), Problem> {
    let real = |dir: &Path| real_path(dir).unwrap_or_else(|_| dir.to_owned());
    match overlap(&real(data_dir), &real(state_dir)) {
        Some(what) => Err(problem!("{} {what}", data_dir.display())),
        None => Ok(()),
    }
}

/// Removes group access from the files in `raft.data_dir` that would otherwise be ignored. The
/// daemon would then forget a scheduled restart and replace the certificate that clients trust.
pub(crate) fn restrict_state_files(state_dir: &Path) {
    for name in crate::state_files::PRIVATE {
        if let Err(error) = crate::os::private_file::remove_group_access(state_dir, name) {
            let path = state_dir.join(name);
            tracing::warn!(%error, "could not remove group access from {}", path.display());
        }
    }
}

/// Creates the directory for Surus's state files about PostgreSQL. It is owned by the daemon's OS
/// user if other users cannot change the path to it. A directory that an older version gave to
/// PostgreSQL's OS user is reclaimed, and links and subdirectories in it are removed.
///
/// # Errors
/// Returns an error if the directory cannot be created or contains foreign data.
pub fn make_state_subdir(dir: &Path, account: Option<&Account>) -> std::io::Result<()> {
    let files = Files::of(account);
    if let Err(error) = files.at(dir, || create_dirs(dir, 0o777)) {
        let Some(account) = account else { return Err(error) };
        make_for(dir, account).map_err(|_| error)?;
    }
    let meta = files.at(dir, || std::fs::symlink_metadata(dir))?;
    let Some(account) = account else { return Ok(()) };
    if !files.may_chown(dir) {
        tracing::warn!(
            dir = %dir.display(),
            "raft.data_dir: OS users other than root can modify this directory; because the \
             daemon runs as root, move it to a location that only root can modify"
        );
        return Ok(());
    }
    dir.ancestors().take(2).try_for_each(allow_search)?;
    if meta.uid() != account.uid {
        return Ok(());
    }
    reject_foreign_data(dir)?;
    lchown(dir, Some(0), Some(0))?;
    std::fs::set_permissions(dir, Permissions::from_mode(0o755))?;
    std::fs::read_dir(dir)?.try_for_each(|entry| reclaim(&entry?.path()))
}

/// Lets PostgreSQL's OS user reach its certificate below a directory of root's, which a strict umask
/// may have made private. Each file in the directory has its own mode.
fn allow_search(dir: &Path) -> std::io::Result<()> {
    let meta = std::fs::metadata(dir)?;
    if meta.uid() != 0 || meta.mode() & 0o001 != 0 {
        return Ok(());
    }
    std::fs::set_permissions(dir, Permissions::from_mode(meta.mode() & 0o7777 | 0o001))
}

/// Creates the directory for PostgreSQL's OS user, which may not write to `raft.data_dir` itself.
/// This is used if other users can change the path to `raft.data_dir`, so root's privileges are
/// applied only to the opened parent directory.
fn make_for(dir: &Path, account: &Account) -> std::io::Result<()> {
    use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid, chownat, fstat, mkdirat, open};
    let refused = || std::io::Error::from(std::io::ErrorKind::PermissionDenied);
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name()) else { return Err(refused()) };
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let parent = open(parent, flags, Mode::empty())?;
    let meta = fstat(&parent)?;
    if meta.st_uid != 0 || meta.st_mode & 0o022 != 0 {
        return Err(refused());
    }
    mkdirat(&parent, name, Mode::from_raw_mode(0o755))?;
    let (uid, gid) = (Uid::from_raw(account.uid), Gid::from_raw(account.gid));
    Ok(chownat(&parent, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Rejects a directory that contains a non-empty foreign subdirectory. It may belong to a cluster,
/// and root would remove it entirely (P4).
fn reject_foreign_data(dir: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        // Surus creates the contents of these subdirectories again.
        let is_own = [SETTINGS_TRIAL, TLS].iter().any(|name| path.ends_with(name));
        let is_foreign = !is_own && path.symlink_metadata()?.is_dir();
        if is_foreign && std::fs::read_dir(&path)?.next().is_some() {
            let what = "does not belong to Surus; move it away or specify another raft.data_dir";
            return Err(std::io::Error::other(format!("{} {what}", path.display())));
        }
    }
    Ok(())
}

fn reclaim(path: &Path) -> std::io::Result<()> {
    let meta = std::fs::symlink_metadata(path)?;
    if meta.is_dir() {
        return std::fs::remove_dir_all(path);
    }
    if !meta.is_file() || meta.nlink() > 1 {
        tracing::warn!(path = %path.display(), "removed a link that PostgreSQL's OS user had created");
        return std::fs::remove_file(path);
    }
    lchown(path, Some(0), Some(0))
}

/// Returns the required directories with their configuration keys. Directories inside the data
/// directory are excluded, because it is managed separately.
fn wanted(config: &Postgresql, settings: &PostgresSettings) -> Vec<(&'static str, PathBuf)> {
    let outside = |dir: &PathBuf| dir.is_absolute() && !dir.starts_with(&config.data_dir);
    let parameter = |name: &str| settings.parameter(name).and_then(|v| v.as_str());
    let list = |name: &str| -> Vec<PathBuf> {
        directories(parameter(name).unwrap_or_default()).map(Path::to_path_buf).collect()
    };
    let sockets = list("unix_socket_directories").into_iter();
    let statistics = list("stats_temp_directory").into_iter();
    let users = [&config.superuser, &config.replication].into_iter().chain(&config.rewind);
    let has_passwords = users.into_iter().any(|user| user.password.is_some());
    let passwords = config.pgpass.parent().filter(|_| has_passwords).map(Path::to_path_buf);
    passwords
        .into_iter()
        .map(|dir| (PGPASS, dir))
        .chain(config.config_dir.clone().map(|dir| (CONFIG_DIR, dir)))
        .chain(sockets.map(|dir| ("postgresql.parameters.unix_socket_directories", dir)))
        .chain(statistics.map(|dir| ("postgresql.parameters.stats_temp_directory", dir)))
        .filter(|(_, dir)| outside(dir))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use super::*;
    use surus_pure::config::load;

    /// A node may eventually have any role, and PostgreSQL does not start without its directories.
    #[tokio::test]
    async fn directories_of_every_role_are_created() {
        let dir = tempfile::tempdir().expect("a directory");
        let text = "scope: demo\nname: n1\nrestapi: {listen: '127.0.0.1:8008'}\n\
            raft: {data_dir: DIR/state, self_addr: '127.0.0.1:2380'}\n\
            postgresql:\n  listen: 127.0.0.1:5432\n  data_dir: DIR/data\n  pgpass: DIR/pgpass\n  \
            authentication: {superuser: {username: boss}, replication: {username: rep}}\n  \
            parameters_primary: {unix_socket_directories: DIR/one}\n  \
            parameters_replica: {unix_socket_directories: DIR/two}\n  \
            parameters_standby_leader: {unix_socket_directories: DIR/three}\n";
        let text = text.replace("DIR", &dir.path().display().to_string());
        let config = load(Path::new("surus.yml"), &text, &BTreeMap::new())
            .expect("the configuration is valid");
        make(Some(&Server::example(dir.path())), &config).await.expect("made");
        let made = ["one", "two", "three"].map(|name| dir.path().join(name).is_dir());
        assert_eq!(made, [true; 3]);
    }

    /// These tests need root.
    mod slow {
        use super::*;
        use crate::testing::prerequisite::has_root;

        /// `raft.data_dir` may be the parent of a cluster's directory, directly or by symlink (P4).
        #[test]
        fn cluster_in_place_of_state_directory_is_untouched() {
            if !has_root() {
                return;
            }
            let account = Account::by_name("nobody").expect("the OS user exists");
            for held in ["base/1", "15/main"] {
                let home = tempfile::tempdir().expect("a directory");
                let own = home.path().join("postgresql");
                let held = own.join(held);
                fs::create_dir_all(&held).expect("mkdir");
                account.own(&own).expect("chown");
                let refused = make_state_subdir(&own, Some(&account))
                    .expect_err("the directory contains foreign data");
                assert!(refused.to_string().contains("move it away"), "{refused}");
                let owner = fs::metadata(&own).expect("there").uid();
                assert_eq!((held.exists(), owner), (true, account.uid));
            }
        }

        /// PostgreSQL's OS user may have created links there, and root would chown their targets.
        #[test]
        fn state_directory_is_reclaimed_without_links() {
            if !has_root() {
                return;
            }
            let account = Account::by_name("nobody").expect("the OS user exists");
            let home = tempfile::tempdir().expect("a directory");
            let [own, theirs] = ["own", "theirs"].map(|name| home.path().join(name));
            for name in ["directory", "tls/members"] {
                fs::create_dir_all(own.join(name)).expect("mkdir");
            }
            let state_file = own.join("note");
            for file in [&state_file, &theirs] {
                fs::write(file, "").expect("written");
            }
            fs::hard_link(&theirs, own.join("hard")).expect("a link");
            std::os::unix::fs::symlink(&theirs, own.join("soft")).expect("a link");
            for path in [&own, &state_file, &theirs] {
                account.own(path).expect("chown");
            }
            make_state_subdir(&own, Some(&account)).expect("the directory is reclaimed");
            let left: Vec<_> =
                fs::read_dir(&own).expect("there").flatten().map(|it| it.path()).collect();
            assert_eq!(left, std::slice::from_ref(&state_file));
            let owner = |path: &Path| fs::metadata(path).expect("there").uid();
            assert_eq!([&own, &state_file, &theirs].map(|it| owner(it)), [0, 0, account.uid]);
        }
    }

    /// Otherwise PostgreSQL could not read its certificate, and would run without TLS.
    #[test]
    fn private_state_directory_of_root_becomes_searchable() {
        if !crate::testing::prerequisite::has_root() {
            return;
        }
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::set_permissions(dir.path(), Permissions::from_mode(0o700)).expect("chmod");
        allow_search(dir.path()).expect("root owns the directory");
        assert_eq!(dir.path().metadata().expect("the directory exists").mode() & 0o777, 0o701);
    }
}
