//! Locates the directory of the PostgreSQL binaries.
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{Access, access};
use rustix::process::geteuid;

use crate::os::account::Account;
use crate::os::environment::clean_environment;
use crate::os::fs::Files;
use crate::os::privileges::is_root_controlled;

use surus_pure::config::Postgresql;
use surus_pure::postgres::connection_security::unknown_to;
use surus_pure::postgres::version::{MANAGED, Version};
use surus_pure::problem::{Problem, problem};

/// Binaries that Surus needs to start. `check_prerequisites` reports any other missing binary.
pub const PROGRAMS: [&str; 6] =
    ["postgres", "pg_ctl", "initdb", "pg_controldata", "pg_basebackup", "pg_isready"];

/// The placeholder in `bin_dir` for the major version of the data.
const MAJOR: &str = "{major}";
/// Timeout for a binary that only prints its version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Standard locations in Linux distributions. `*` stands for a version.
const STANDARD_DIRS: [&str; 3] =
    ["/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/local/pgsql/bin"];

/// Returns the directory of the binaries for `postgresql`: its `bin_dir`, or else the newest
/// version in PATH or the standard locations. If the data directory exists, only its major version
/// is considered. The error lists the missing binaries and the directories that were searched.
pub fn find_bin_dir(postgresql: &Postgresql) -> Result<PathBuf, Problem> {
    require_complete(postgresql, select_bin_dir(postgresql)?)
}

/// Like [`find_bin_dir`], for the given major version, whatever the data directory contains.
pub fn find_bin_dir_of(postgresql: &Postgresql, major: u32) -> Result<PathBuf, Problem> {
    if Version::major_release(major).is_too_old() {
        return Err(problem!("Surus does not support PostgreSQL {major}"));
    }
    require_complete(postgresql, select(postgresql, Some(major))?)
}

/// Returns the binaries of a later version, if those of the data's version are missing. After a
/// major upgrade, a member needs no old binaries in order to replace its old data.
pub(crate) fn successor_bin_dir(postgresql: &Postgresql) -> Option<PathBuf> {
    let major = data_version(&postgresql.data_dir)?.major();
    find_bin_dir(postgresql).err()?;
    let dir = require_complete(postgresql, select(postgresql, None).ok()?).ok()?;
    let version = version_of(&dir.join(postgresql.bin_names.of("postgres")))?;
    (version.major() > major).then_some(dir)
}

fn require_complete(postgresql: &Postgresql, dir: PathBuf) -> Result<PathBuf, Problem> {
    let missing = missing_programs(postgresql, &dir);
    if missing.is_empty() {
        return Ok(dir);
    }
    Err(problem!(
        "`{}` does not contain {}; install the missing binaries there",
        dir.display(),
        missing.join(", ")
    ))
}

/// Like [`find_bin_dir`], but does not check a configured `bin_dir`.
pub(crate) fn select_bin_dir(postgresql: &Postgresql) -> Result<PathBuf, Problem> {
    select(postgresql, data_version(&postgresql.data_dir).map(Version::major))
}

/// Like [`find_bin_dir_of`], but does not block.
pub(crate) async fn bin_dir_of(own: &Postgresql, major: u32) -> Result<PathBuf, Problem> {
    let own = own.clone();
    crate::os::procfs::blocking(move || find_bin_dir_of(&own, major)).await?
}

fn select(postgresql: &Postgresql, wanted: Option<u32>) -> Result<PathBuf, Problem> {
    let configured = postgresql.bin_dir.as_ref().map(|dir| dir.display().to_string());
    let candidates = match (&configured, wanted) {
        (None, _) => candidates(),
        (Some(dir), None) if dir.contains(MAJOR) => {
            MANAGED.map(|major| dir.replace(MAJOR, &major.to_string()).into()).collect()
        }
        (Some(dir), _) => return Ok(dir.replace(MAJOR, &wanted.unwrap_or(0).to_string()).into()),
    };
    let is_complete = |dir: &PathBuf| missing_programs(postgresql, dir).is_empty();
    let server = postgresql.bin_names.of("postgres");
    let found = candidates.into_iter().filter(is_complete);
    let found = found.filter_map(|dir| Some((version_of(&dir.join(server))?, dir)));
    newest(found, wanted).ok_or_else(|| {
        if let Some(dir) = &configured {
            return problem!(
                "could not find {} in `{dir}` for any version from {} to {}; install PostgreSQL or \
                 correct bin_dir",
                PROGRAMS.join(", "),
                MANAGED.start(),
                MANAGED.end()
            );
        }
        let version = wanted.map(|major| format!(" of version {major}")).unwrap_or_default();
        problem!(
            "could not find PostgreSQL{version} with {} in PATH, {}; install it or set bin_dir",
            PROGRAMS.join(", "),
            STANDARD_DIRS.join(", ")
        )
    })
}

/// Returns the directory with the newest binaries of major version `wanted`, or of any version if
/// `None`. Ties go to the first directory, so PATH takes precedence over the standard locations.
fn newest(
    programs: impl Iterator<Item = (Version, PathBuf)>,
    wanted: Option<u32>,
) -> Option<PathBuf> {
    let matching = programs.filter(|(version, _)| wanted.is_none_or(|w| version.major() == w));
    let newest = matching.reduce(|best, next| if next.0 > best.0 { next } else { best });
    newest.map(|(_, dir)| dir)
}

/// Returns the required binaries that are missing from `dir` or not executable.
pub(crate) fn missing_programs<'a>(postgresql: &'a Postgresql, dir: &Path) -> Vec<&'a str> {
    let runs = |program: &&str| is_executable(&dir.join(program));
    let names = PROGRAMS.into_iter().map(|program| postgresql.bin_names.of(program));
    names.filter(|program| !runs(program)).collect()
}

/// Returns the configuration key and the reason for the first connection security setting that the
/// binaries in `dir` do not support. They would otherwise connect without the setting.
pub(crate) fn unknown_security_setting(
    postgresql: &Postgresql,
    dir: &Path,
) -> Option<(String, String)> {
    let accounts = [
        ("superuser", Some(&postgresql.superuser)),
        ("replication", Some(&postgresql.replication)),
        ("rewind", postgresql.rewind.as_ref()),
    ];
    let first_unknown = |version| {
        accounts.into_iter().find_map(|(account, user)| {
            let unknown = unknown_to(version, &user?.options)?;
            let key = format!("postgresql.authentication.{account}.{}", unknown.keyword);
            Some((key, unknown.reason))
        })
    };
    // Run the binary only if a setting depends on its version.
    first_unknown(Version::major_release(*MANAGED.start()))?;
    let server = dir.join(postgresql.bin_names.of("postgres"));
    match version_of(&server) {
        Some(version) => first_unknown(version),
        None => {
            let reason = format!(
                "could not determine the version of {}; check that binary",
                server.display()
            );
            Some(("postgresql.bin_dir".to_owned(), reason))
        }
    }
}

/// Returns the required binaries in `dir` that are missing or print no version, as happens without
/// a shared library. One client binary stands for all of them. This call blocks.
pub(crate) fn unusable_programs<'a>(postgresql: &'a Postgresql, dir: &Path) -> Vec<&'a str> {
    let missing = missing_programs(postgresql, dir);
    if !missing.is_empty() {
        return missing;
    }
    let runs = |program: &str| {
        let output = stdout_of(as_owner(&dir.join(program))?.arg("--version"), VERSION_TIMEOUT);
        output.map(|output| !output.is_empty())
    };
    let tried = ["postgres", "pg_basebackup"].map(|program| postgresql.bin_names.of(program));
    tried.into_iter().filter(|program| !runs(program).unwrap_or(false)).collect()
}

pub(crate) fn is_executable(path: &Path) -> bool {
    path.is_file() && access(path, Access::EXEC_OK).is_ok()
}

/// Returns the version that `postgres --version` in `dir` prints, or `None` if it cannot be run.
pub fn program_version(dir: &Path) -> Option<Version> {
    version_of(&dir.join("postgres"))
}

/// Like `program_version`, for a server binary with any name.
pub(crate) fn version_of(server: &Path) -> Option<Version> {
    let mut command = as_owner(server).ok()?;
    let output = stdout_of(command.arg("--version"), VERSION_TIMEOUT).ok()?;
    Version::of_program(&String::from_utf8_lossy(&output))
}

/// Builds a command without the daemon's configuration in its environment. It keeps root privileges
/// only if no other OS user can have installed the binary.
fn as_owner(program: &Path) -> std::io::Result<Command> {
    let mut command = Command::new(program);
    let owned = geteuid().is_root() && !is_root_controlled(program, false);
    let account = match std::fs::metadata(program)?.uid() {
        _ if !owned => Ok(None),
        0 => Account::by_name("postgres").map(Some),
        uid => Account::by_uid(uid).map(Some),
    };
    let account = account.map_err(std::io::Error::other)?;
    clean_environment(&mut command, account.as_ref());
    if let Some(account) = account {
        // SAFETY: only async-signal-safe system calls on memory prepared before the fork.
        unsafe { command.pre_exec(move || account.assume()) };
    }
    Ok(command)
}

/// Returns the standard output of a command that prints little. Kills the command after `at_most`.
fn stdout_of(command: &mut Command, at_most: Duration) -> std::io::Result<Vec<u8>> {
    let command = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let (mut child, started) = (command.spawn()?, Instant::now());
    while child.try_wait()?.is_none() {
        if started.elapsed() > at_most {
            child.kill()?;
            child.wait()?;
            return Err(std::io::ErrorKind::TimedOut.into());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(child.wait_with_output()?.stdout)
}

fn candidates() -> Vec<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut dirs: Vec<PathBuf> = std::env::split_paths(&path).collect();
    dirs.extend(STANDARD_DIRS.iter().flat_map(|pattern| expand(pattern)));
    dirs
}

/// Returns the directories that match a pattern with one `*`.
fn expand(pattern: &str) -> Vec<PathBuf> {
    let Some((before, after)) = pattern.split_once('*') else { return vec![pattern.into()] };
    let (parent, prefix) = before.rsplit_once('/').unwrap_or(("", before));
    let Ok(entries) = std::fs::read_dir(parent) else { return Vec::new() };
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let matching = names.filter(|name| name.starts_with(prefix));
    matching.map(|name| PathBuf::from(format!("{parent}/{name}{after}"))).collect()
}

/// Returns the major version in a data directory's PG_VERSION. The file is untrusted, because
/// PostgreSQL's OS user may have replaced it with anything.
pub fn data_version(dir: &Path) -> Option<Version> {
    let text = Files::of(None).read(&dir.join("PG_VERSION")).ok().flatten();
    text.and_then(|text| Version::parse(&text))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::postgres::testing::install;
    use surus_pure::config::load;

    fn section(more: &str) -> Postgresql {
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: 'h:1'}}\nraft: {{data_dir: /r, self_addr: 'h:2'}}\n\
             postgresql: {{listen: 'h:3', data_dir: /p, authentication: {{superuser: {{username: a}}, \
             replication: {{username: b}}}}{more}}}\n"
        );
        let config =
            load("f".as_ref(), &text, &BTreeMap::new()).expect("the configuration is valid");
        config.postgresql.expect("the section")
    }

    /// A new node has no data yet, so the leader's version applies.
    #[test]
    fn newest_matching_version_is_selected() {
        let chosen = |wanted| {
            let found = [(150_017, "/a"), (150_018, "/b"), (180_001, "/c"), (150_018, "/d")];
            let found = found.map(|(version, dir)| (Version(version), PathBuf::from(dir)));
            newest(found.into_iter(), wanted)
        };
        assert_eq!(chosen(None), Some("/c".into()));
        assert_eq!((chosen(Some(15)), chosen(Some(16))), (Some("/b".into()), None));
    }

    /// Spec: PR-8.
    #[test]
    fn binaries_are_found_by_configured_names() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in PROGRAMS.map(|name| if name == "pg_ctl" { "pg_ctl17" } else { name }) {
            install(dir.path(), name, "true");
        }
        let missing = |more| missing_programs(&section(more), &dir.path().join("bin")).join(" ");
        assert_eq!(missing(""), "pg_ctl");
        assert_eq!(missing(", bin_name: {pg_ctl: pg_ctl17}"), "");
    }

    #[test]
    fn placeholder_without_data_selects_the_newest_supported_version() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut own = section("");
        own.bin_dir = Some(dir.path().join("{major}/bin"));
        let missing = select(&own, None).expect_err("nothing is installed");
        assert!(missing.says("{major}/bin") && !missing.says("PATH"), "{missing}");
        for major in [18, 19] {
            let version = format!("echo 'postgres (PostgreSQL) {major}.1'");
            let root = dir.path().join(major.to_string());
            std::fs::create_dir(&root).expect("mkdir");
            PROGRAMS.into_iter().for_each(|name| install(&root, name, &version));
        }
        assert_eq!(select(&own, None), Ok(dir.path().join("19/bin")));
    }

    /// The daemon must start, and `surus validate` must finish, even if the binaries' disk hangs.
    #[test]
    fn hung_binary_times_out() {
        let answer = stdout_of(Command::new("sleep").arg("5"), Duration::from_millis(20));
        assert!(answer.is_err_and(|error| error.kind() == std::io::ErrorKind::TimedOut));
    }

    /// PG_VERSION is read before the daemon starts, and by `surus validate`.
    /// Spec: SEC-1.
    #[test]
    fn fifo_as_pg_version_does_not_block() {
        let dir = tempfile::tempdir().expect("a directory");
        let version_file = dir.path().join("PG_VERSION");
        let status = Command::new("mkfifo").arg(&version_file).status();
        assert!(status.expect("mkfifo runs").success());
        assert_eq!(data_version(dir.path()), None);
        std::fs::remove_file(&version_file).expect("removed");
        std::fs::write(&version_file, "16\n").expect("written");
        assert_eq!(data_version(dir.path()).map(Version::major), Some(16));
    }
}
