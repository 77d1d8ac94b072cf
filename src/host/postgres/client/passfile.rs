//! Maintains the password file that libpq clients and WAL receivers read.
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};

use crate::os::account::Account;
use crate::os::fs::Files;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::problem::Problem;

/// Maximum time to wait for another daemon that is writing the same password file.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

impl Server {
    /// Adds `lines` (`host:port:database:user:password`, escaped) to the password file, replacing
    /// lines for the same host, port, database and user. Other lines are kept, because a WAL
    /// receiver may need them at any time. Does nothing if `lines` is empty.
    pub async fn write_passfile(&self, lines: &str) -> Result<(), Problem> {
        if lines.trim().is_empty() {
            return Ok(());
        }
        let (path, owner, lines) = (self.pgpass.clone(), self.run_as.clone(), lines.to_owned());
        blocking(move || add(Files::of(owner.as_ref()), &path, &lines)).await?
    }

    /// Updates the passwords of existing lines that match `lines` in host, port, database and user.
    pub async fn renew_passfile(&self, lines: String) -> Result<(), Problem> {
        let (path, owner) = (self.pgpass.clone(), self.run_as.clone());
        let renew = move |present: &str| renewed(present, &lines);
        blocking(move || change(Files::of(owner.as_ref()), &path, renew)).await?
    }

    /// Removes `lines` from the password file. Does nothing if `lines` is empty.
    pub(crate) async fn remove_from_passfile(&self, lines: String) -> Result<(), Problem> {
        if lines.trim().is_empty() {
            return Ok(());
        }
        let (path, owner) = (self.pgpass.clone(), self.run_as.clone());
        let remove = move |present: &str| without(present, &lines);
        blocking(move || change(Files::of(owner.as_ref()), &path, remove)).await?
    }

    /// Like [`Server::write_passfile`], for a single command. The newly added lines are removed
    /// when the result is dropped.
    pub async fn add_temporary_passwords(
        &self,
        lines: &str,
    ) -> Result<TemporaryPasswords, Problem> {
        let (path, owner) = (self.pgpass.clone(), self.run_as.clone());
        let mut temporary = TemporaryPasswords { path, owner, lines: String::new() };
        if lines.trim().is_empty() {
            return Ok(temporary);
        }
        let lines = lines.to_owned();
        blocking(move || {
            let mut new = String::new();
            change(Files::of(temporary.owner.as_ref()), &temporary.path, |present| {
                new = without(&lines, present);
                merge(present, &lines)
            })?;
            temporary.lines = new;
            Ok(temporary)
        })
        .await?
    }

    /// Returns PGPASSFILE and its value, or `None` if `lines` is empty.
    pub fn passfile_env(&self, lines: &str) -> Option<(&'static str, String)> {
        (!lines.trim().is_empty()).then(|| ("PGPASSFILE", self.pgpass.display().to_string()))
    }
}

/// Lines that were added to the password file for a single command, and are removed on drop.
pub struct TemporaryPasswords {
    path: PathBuf,
    owner: Option<Account>,
    lines: String,
}

impl Drop for TemporaryPasswords {
    fn drop(&mut self) {
        if self.lines.is_empty() {
            return;
        }
        let files = Files::of(self.owner.as_ref());
        if let Err(problem) = change(files, &self.path, |present| without(present, &self.lines)) {
            tracing::warn!(%problem, "could not remove a temporary password from the password file");
        }
    }
}

/// Lock that serializes updates of a password file, which several daemons may share. The lock is
/// taken on the file's directory. After one second, the update proceeds without it.
struct PassfileLock(
    #[expect(dead_code, reason = "the lock is released when the descriptor is closed")]
    Option<File>,
);

impl PassfileLock {
    fn take(files: Files<'_>, path: &Path) -> PassfileLock {
        let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) else {
            return PassfileLock(None);
        };
        let Ok(held) = files.below(dir, || File::open(dir)) else { return PassfileLock(None) };
        let started = Instant::now();
        while flock(&held, FlockOperation::NonBlockingLockExclusive).is_err() {
            if started.elapsed() > LOCK_TIMEOUT {
                return PassfileLock(None);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        PassfileLock(Some(held))
    }
}

/// Adds the lines to the password file.
fn add(files: Files<'_>, path: &Path, lines: &str) -> Result<(), Problem> {
    change(files, path, |present| merge(present, lines))
}

/// Updates the password file under the lock. The file is removed if it becomes empty. A file that
/// libpq would ignore is replaced even if its contents are right.
fn change(files: Files<'_>, path: &Path, by: impl FnOnce(&str) -> String) -> Result<(), Problem> {
    let _lock = PassfileLock::take(files, path);
    let present = files.read(path)?.unwrap_or_default();
    let changed = by(&present);
    if changed == present && (present.is_empty() || files.is_private(path)) {
        return Ok(());
    }
    if changed.is_empty() {
        files.remove_durably(path)
    } else {
        files.write_private(path, &changed)
    }
}

/// Returns `present` with each line replaced by the new line for the same server and user, if any.
fn renewed(present: &str, new: &str) -> String {
    let is_new = |line: &str| new.lines().any(|other| other == line);
    let now = |line| {
        let other = new.lines().find(|other| key(other) == key(line));
        other.filter(|_| !is_new(line)).unwrap_or(line)
    };
    present.lines().map(|line| format!("{}\n", now(line))).collect()
}

fn without(present: &str, taken: &str) -> String {
    let stays = |line: &&str| !taken.lines().any(|other| other == *line);
    present.lines().filter(stays).map(|line| format!("{line}\n")).collect()
}

/// Returns `present` with the new lines merged in. libpq uses the first matching line, so a line
/// for a new server or user is inserted before the first line that also matches, such as
/// `*:*:*:*:…`. All other lines keep their order.
pub(crate) fn merge(present: &str, new: &str) -> String {
    let mut text = renewed(present, new);
    for line in new.lines().filter(|line| !line.trim().is_empty()) {
        if !text.lines().any(|other| other == line) {
            let before = text.split_inclusive('\n').take_while(|other| !also_matches(other, line));
            let offset: usize = before.map(str::len).sum();
            text.insert_str(offset, &format!("{line}\n"));
        }
    }
    text
}

/// Returns true if libpq could use `line` for a login that `new` is intended for.
fn also_matches(line: &str, new: &str) -> bool {
    let matches = |(one, other): (&&str, &&str)| one == other || [*one, *other].contains(&"*");
    fields(line).iter().zip(&fields(new)).all(matches)
}

/// Returns the host, port, database and user of a password file line, still escaped.
fn fields(line: &str) -> Vec<&str> {
    let mut escaped = false;
    let parts = key(line).split(|c: char| {
        let ends = c == ':' && !escaped;
        escaped = c == '\\' && !escaped;
        ends
    });
    parts.collect()
}

/// Returns the key of a password file line: everything before the fourth unescaped colon.
fn key(line: &str) -> &str {
    let mut colons = 0;
    let mut escaped = false;
    for (index, c) in line.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            ':' => colons += 1,
            _ => {}
        }
        if colons == 4 {
            return &line[..index];
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Daemons that share a password file lose no lines and keep each other's temporary files.
    #[test]
    fn concurrent_passfile_writers_lose_no_lines() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("pgpass");
        let path = path.as_path();
        // Write in rounds, because the lock is not fair and a writer that never pauses would make
        // the rest time out.
        for round in 0..20 {
            let write = move |n| add(Files::of(None), path, &format!("host{n}:{round}:*:u:p\n"));
            std::thread::scope(|scope| {
                let writers: Vec<_> = (0..4).map(|n| scope.spawn(move || write(n))).collect();
                writers.into_iter().for_each(|one| one.join().expect("ends").expect("written"));
            });
        }
        let text = std::fs::read_to_string(path).expect("there");
        assert_eq!(text.lines().count(), 80);
        assert_eq!(
            std::fs::read_dir(dir.path()).expect("there").count(),
            1,
            "no temporary file is left"
        );
    }

    #[test]
    fn lines_for_the_same_server_are_replaced() {
        let present = "a:5432:*:rep:old\nb:5432:*:rep:kept\n";
        let merged = merge(present, "a:5432:*:rep:new\n\nc:1:*:u\\:x:p\n");
        assert_eq!(merged, "a:5432:*:rep:new\nb:5432:*:rep:kept\nc:1:*:u\\:x:p\n");
        assert_eq!(merge(&merged, "c:1:*:u\\:x:q"), merged.replace("x:p", "x:q"));
    }

    /// If the operator's line were moved after a wildcard line, a different password would be used.
    #[test]
    fn existing_line_keeps_its_position() {
        let present = "a:5432:*:boss:one\n*:*:*:boss:two\n";
        assert_eq!(merge(present, "a:5432:*:boss:one\n"), present);
        let changed = merge(present, "a:5432:*:boss:three\n");
        assert_eq!(changed, present.replace("one", "three"), "a new password takes effect");
    }

    /// If `*:*:*:*:…` came first in the user's own .pgpass, every replica would fail to
    /// authenticate. Source: hapostgres/pg_auto_failover#835.
    #[test]
    fn new_line_is_inserted_before_wildcard_line() {
        let (present, new) = ("a:1:*:boss:one\n*:*:*:*:two\n", "b\\:c:5432:*:rep:three\n");
        assert_eq!(merge(present, new), format!("a:1:*:boss:one\n{new}*:*:*:*:two\n"));
        let for_one = "b\\:c:5432:replication:rep:old\n";
        assert_eq!(merge(for_one, new), format!("{new}{for_one}"), "a role has one password");
        let unrelated = "b\\:c:*:*:boss:two\n\nb:5432:*:rep:x\n";
        assert_eq!(merge(unrelated, new), format!("{unrelated}{new}"), "no existing line matches");
    }

    #[test]
    fn renewal_updates_lines_in_place_and_adds_none() {
        let present = "# ours\na:5432:*:rep:old\nb:5432:*:rep:kept\n";
        let new = "c:5432:*:rep:new\na:5432:*:rep:new\n";
        assert_eq!(renewed(present, new), present.replace("old", "new"));
        assert_eq!(renewed("", new), "");
    }

    #[test]
    fn escaped_colon_does_not_confuse_users() {
        let (old, new) = ("a\\:b:5432:*:one:x", "a\\:b:5432:*:two:y");
        assert_eq!(merge(&format!("{old}\n"), new), format!("{old}\n{new}\n"));
        assert_eq!(merge(&format!("{old}\n"), "a\\:b:5432:*:one:z"), "a\\:b:5432:*:one:z\n");
    }

    /// libpq ignores a password file that other users can read, and the leader rejects a WAL
    /// receiver without a password.
    #[tokio::test]
    async fn passfile_is_readable_only_by_owner() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o750)).expect("chmod");
        let server = Server { pgpass: dir.path().join("pgpass"), ..Server::example(dir.path()) };
        server.write_passfile("a:1:*:u:one\n").await.expect("written");
        let mode =
            || std::fs::metadata(&server.pgpass).expect("there").permissions().mode() & 0o777;
        assert_eq!(mode(), 0o600);
        // Kubernetes gives the group access to a volume with `fsGroup` at every start of the pod.
        for (before, after) in [(0o660, 0o600), (0o604, 0o600), (0o400, 0o400)] {
            let before = PermissionsExt::from_mode(before);
            std::fs::set_permissions(&server.pgpass, before).expect("chmod");
            server.write_passfile("a:1:*:u:one\n").await.expect("written");
            assert_eq!(mode(), after);
        }
    }

    /// Another daemon may hang while writing, so the lock is skipped after one second.
    #[tokio::test]
    async fn temporary_line_is_removed_and_other_lines_are_kept() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let pgpass = dir.path().join("pgpass");
        let server = Server { pgpass: pgpass.clone(), ..Server::example(dir.path()) };
        let text = || std::fs::read_to_string(&pgpass).unwrap_or_default();
        let (kept, temporary) = ("b:1:*:u:two\n", "a:1:*:u:one\n");
        drop(server.add_temporary_passwords(temporary).await.expect("lent"));
        assert!(!pgpass.exists(), "the file has no other lines");
        server.write_passfile(kept).await.expect("written");
        let program = server.add_temporary_passwords(temporary).await.expect("lent");
        assert_eq!(text(), format!("{kept}{temporary}"));
        drop(program);
        assert_eq!(text(), kept);
        drop(server.add_temporary_passwords(kept).await.expect("lent"));
        assert_eq!(text(), kept, "the operator's line is kept");
        let _hangs = PassfileLock::take(Files::of(None), &pgpass);
        server.write_passfile(temporary).await.expect("written");
        assert_eq!(text(), format!("{kept}{temporary}"));
    }
}
