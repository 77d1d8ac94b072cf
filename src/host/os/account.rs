//! Determines the OS user that external commands run as when the daemon runs as root: the owner of
//! the data directory, or `postgres`.
use std::ffi::{CStr, CString};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use surus_pure::problem::{Problem, ResultExt, problem};

/// The kernel's limit on supplementary groups (NGROUPS_MAX in setgroups(2)).
const GROUPS_MAX: usize = 65_536;

/// An OS user, with the attributes needed to run a command as that user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    pub name: String,
    pub uid: u32,
    pub gid: u32,
    /// Supplementary groups, `gid` included.
    pub groups: Vec<u32>,
    /// Home directory, passed to commands as HOME.
    pub home: PathBuf,
}

impl Account {
    /// Returns the OS user for a data directory, or `None` unless the daemon runs as root. The
    /// result is never root, because PostgreSQL refuses to run as root.
    pub fn for_data_dir(data_dir: &Path) -> Result<Option<Account>, Problem> {
        if !rustix::process::geteuid().is_root() {
            return Ok(None);
        }
        let owner = std::fs::metadata(data_dir).map(|meta| meta.uid()).ok();
        match owner.filter(|uid| *uid != 0) {
            Some(uid) if has_foreign_symlink(data_dir, uid) => Err(problem!(
                "postgresql.data_dir: {} resolves to a directory owned by uid {uid} through a \
                 symlink owned by another OS user; specify the directory itself, or create the \
                 symlink as root",
                data_dir.display()
            )),
            Some(uid) => Account::by_uid(uid).map(Some),
            None => Account::by_name("postgres").map(Some),
        }
    }

    pub fn by_name(name: &str) -> Result<Account, Problem> {
        let wanted =
            CString::new(name).map_err(|_| format!("`{name}` is not a valid OS user name"))?;
        // SAFETY: every pointer outlives the call.
        lookup(|entry, buffer, len, found| unsafe {
            libc::getpwnam_r(wanted.as_ptr(), entry, buffer, len, found)
        })
        .context(format_args!("could not look up OS user `{name}`"))?
        .ok_or_else(|| {
            problem!(
                "OS user `{name}` does not exist; create it so that PostgreSQL can run as that user"
            )
        })
    }

    pub fn by_uid(uid: u32) -> Result<Account, Problem> {
        // SAFETY: every pointer outlives the call.
        lookup(|entry, buffer, len, found| unsafe {
            libc::getpwuid_r(uid, entry, buffer, len, found)
        })
        .context(format_args!("could not look up the OS user with uid {uid}"))?
        .ok_or_else(|| {
            problem!("the data directory is owned by uid {uid}, but no OS user has that uid")
        })
    }

    /// Switches permanently to this user. Call it in a forked child before exec.
    ///
    /// Uses only async-signal-safe calls, without allocation or locks.
    pub fn assume(&self) -> io::Result<()> {
        // SAFETY: plain system calls with a pointer to a live slice.
        let failed = unsafe {
            libc::setgroups(self.groups.len(), self.groups.as_ptr()) != 0
                || libc::setgid(self.gid) != 0
                || libc::setuid(self.uid) != 0
        };
        if failed { Err(io::Error::last_os_error()) } else { Ok(()) }
    }

    /// Makes this user the effective identity of the calling thread only.
    ///
    /// # Errors
    /// Returns an error if the kernel refuses, for example because the daemon does not run as root.
    pub fn assume_in_thread(&self) -> io::Result<()> {
        let gid = rustix::process::Gid::from_raw(self.gid);
        let uid = rustix::process::Uid::from_raw(self.uid);
        let groups: Vec<_> =
            self.groups.iter().map(|gid| rustix::process::Gid::from_raw(*gid)).collect();
        rustix::thread::set_thread_groups(&groups)?;
        rustix::thread::set_thread_gid(gid)?;
        rustix::thread::set_thread_uid(uid)?;
        Ok(())
    }

    /// Makes this user the owner of a file or directory, without following a symlink.
    pub fn own(&self, path: &Path) -> io::Result<()> {
        std::os::unix::fs::lchown(path, Some(self.uid), Some(self.gid))
    }
}

/// Returns true if the path contains a symlink that is owned by neither root nor `owner`. The
/// creator of that symlink could choose the OS user that PostgreSQL runs as.
fn has_foreign_symlink(data_dir: &Path, owner: u32) -> bool {
    data_dir.ancestors().any(|path| {
        let meta = std::fs::symlink_metadata(path);
        meta.is_ok_and(|meta| meta.is_symlink() && meta.uid() != 0 && meta.uid() != owner)
    })
}

/// Runs `getpwnam_r` or `getpwuid_r`. Returns `None` if the user does not exist.
fn lookup(
    call: impl Fn(*mut libc::passwd, *mut libc::c_char, usize, *mut *mut libc::passwd) -> i32,
) -> io::Result<Option<Account>> {
    let mut buffer = vec![0; 16 * 1024];
    // SAFETY: passwd is a plain C struct for which all zeroes is a valid value.
    let mut entry: libc::passwd = unsafe { std::mem::zeroed() };
    let mut found = std::ptr::null_mut();
    match call(&mut entry, buffer.as_mut_ptr(), buffer.len(), &mut found) {
        0 if !found.is_null() => {}
        // Some name services report a missing user as an error (getpwnam(3)).
        0 | libc::ENOENT | libc::ESRCH => return Ok(None),
        code => return Err(io::Error::from_raw_os_error(code)),
    }
    // SAFETY: on success both strings are stored in `buffer`, which is still alive.
    let (name, home) = unsafe { (CStr::from_ptr(entry.pw_name), CStr::from_ptr(entry.pw_dir)) };
    Ok(Some(Account {
        name: name.to_string_lossy().into_owned(),
        uid: entry.pw_uid,
        gid: entry.pw_gid,
        groups: groups(name, entry.pw_gid)?,
        home: PathBuf::from(home.to_string_lossy().into_owned()),
    }))
}

fn groups(name: &CStr, gid: u32) -> io::Result<Vec<u32>> {
    let mut groups = vec![0; GROUPS_MAX];
    let mut count = groups.len() as i32;
    // SAFETY: `count` is the length of the vector.
    let code = unsafe { libc::getgrouplist(name.as_ptr(), gid, groups.as_mut_ptr(), &mut count) };
    if code < 0 {
        return Err(io::Error::other("could not list the user's groups"));
    }
    Ok(groups[..count as usize].to_vec())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{lchown, symlink};

    use super::*;

    #[test]
    fn root_is_found_by_name_and_uid() {
        let root = Account::by_name("root").expect("every system has root");
        assert_eq!(root, Account::by_uid(0).expect("every system has uid 0"));
        assert!(root.groups.contains(&root.gid));
        assert!(Account::by_name("no-such-account").expect_err("none").says("no-such"));
    }

    /// The owner of such a symlink could choose the OS user that PostgreSQL runs as.
    #[test]
    fn symlink_owned_by_another_user_is_detected() {
        let dir = tempfile::tempdir().expect("a directory");
        let link = dir.path().join("data");
        std::os::unix::fs::symlink(dir.path(), &link).expect("a link");
        assert!(!has_foreign_symlink(dir.path(), 0), "no link");
        let own = rustix::process::geteuid();
        if own.is_root() {
            assert!(!has_foreign_symlink(&link, 4321), "root's link");
            std::os::unix::fs::lchown(&link, Some(4321), None).expect("chown");
        }
        let link_owner = if own.is_root() { 4321 } else { own.as_raw() };
        assert!(
            !has_foreign_symlink(&link, link_owner) && has_foreign_symlink(&link, link_owner + 1)
        );
        assert!(has_foreign_symlink(&link.join("below"), link_owner + 1));
    }

    #[test]
    fn commands_run_as_data_directory_owner_never_as_root() {
        let dir = tempfile::tempdir().expect("a directory");
        let (data, link) = (dir.path().join("data"), dir.path().join("link"));
        std::fs::create_dir(&data).expect("mkdir");
        if !rustix::process::geteuid().is_root() {
            return assert_eq!(Account::for_data_dir(&data), Ok(None));
        }
        let nobody = Account::by_name("nobody").expect("the OS user exists");
        let user = |path: &Path| Account::for_data_dir(path).map(|found| found.map(|it| it.uid));
        assert_ne!(user(&data), Ok(Some(0)), "the directory is owned by root");
        nobody.own(&data).expect("chown");
        assert_eq!(user(&data), Ok(Some(nobody.uid)));
        symlink(&data, &link).and_then(|()| lchown(&link, Some(4321), None)).expect("a link");
        assert!(
            user(&link)
                .expect_err("the symlink's owner could choose the OS user")
                .says("resolves to a directory owned by uid")
        );
    }

    /// These tests need root or namespaces.
    mod slow {
        use std::collections::BTreeSet;

        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

        use super::*;
        use crate::postgres::process::command::Program;
        use crate::testing::prerequisite::{has, has_root};

        /// Runs `test` again in a child process with a private user database, in which the OS user
        /// `many` has 301 groups. Returns true in that child.
        fn has_private_user_database(test: &str) -> bool {
            const IS_CHILD: &str = "PRIVATE_USER_DATABASE";
            if std::env::var_os(IS_CHILD).is_some() {
                return true;
            }
            let unshare = || {
                let mut command = std::process::Command::new("unshare");
                command.args(["--map-root-user", "--mount"]);
                command
            };
            let is_available = unshare().arg("true").status().is_ok_and(|status| status.success());
            if !has("namespaces", is_available, "could not create a user namespace") {
                return false;
            }
            let dir = tempfile::tempdir().expect("a directory");
            let groups: String = (1..=300).map(|gid| format!("g{gid}:x:{gid}:many\n")).collect();
            let files = [
                ("nsswitch.conf", "passwd: files\ngroup: files\n"),
                ("passwd", "many:x:4321:4321::/:/bin/sh\n"),
                ("group", &groups),
            ];
            for (name, text) in files {
                std::fs::write(dir.path().join(name), text).expect("written");
            }
            let mut child = unshare();
            child.args(["sh", "-ec", r#"mount --bind "$0" /etc; exec "$@""#]).arg(dir.path());
            child.arg(std::env::current_exe().expect("the test binary has a path"));
            child.args(crate::testing::only_test(module_path!(), test)).env(IS_CHILD, "1");
            let output = child.output().expect("unshare runs");
            assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
            false
        }

        /// PostgreSQL may need any of the groups, for example to read its TLS key.
        #[test]
        fn user_with_many_groups_keeps_all_of_them() {
            if has_private_user_database("user_with_many_groups_keeps_all_of_them") {
                assert_eq!(Account::by_name("many").map(|account| account.groups.len()), Ok(301));
            }
        }

        #[test]
        fn failed_lookup_is_not_reported_as_missing_user() {
            if !has_private_user_database("failed_lookup_is_not_reported_as_missing_user") {
                return;
            }
            assert!(
                Account::by_name("absent").is_err_and(|problem| problem.says("does not exist"))
            );
            let no_files = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
            setrlimit(Resource::Nofile, no_files).expect("the limit can be lowered");
            for result in [Account::by_name("many"), Account::by_uid(4321)] {
                let problem = result.expect_err("the user database cannot be opened");
                assert!(problem.says("Too many open files"), "{problem}");
            }
        }

        /// Any extra group would have been inherited from root.
        #[tokio::test]
        async fn command_has_exactly_the_ids_of_its_user() {
            if !has_root() {
                return;
            }
            let numbers = |text: &str| -> BTreeSet<String> {
                text.split_whitespace().map(str::to_owned).collect()
            };
            for name in ["nobody", "postgres"] {
                let Ok(account) = Account::by_name(name) else { continue };
                assert!(account.groups.contains(&account.gid));
                for flag in ["-u", "-g", "-G"] {
                    let known = std::process::Command::new("id").args([flag, name]).output();
                    let known = String::from_utf8(known.expect("id runs").stdout).expect("numbers");
                    let program = Program::new("id", Path::new("/"), Some(&account)).arg(flag);
                    let actual = program.run().await.expect("id runs").stdout;
                    assert_eq!(numbers(&actual), numbers(&known), "{name} {flag}");
                }
            }
        }

        /// Changing the user ID clears the parent death signal. Without that signal, an unfinished base
        /// backup would keep running concurrently with that of the next daemon.
        #[tokio::test]
        async fn command_of_another_user_is_killed_with_daemon() {
            let nobody = Account::by_name("nobody").expect("the OS user exists");
            if !has_root() {
                return;
            }
            let program = Program::new("setpriv", Path::new("/"), Some(&nobody)).arg("--dump");
            let output = program.env("LC_ALL", "C").run().await.expect("setpriv runs").stdout;
            assert!(output.contains("Parent death signal: KILL"), "{output}");
        }
    }
}
