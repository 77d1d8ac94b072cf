//! Helpers that create operator scripts and their directory.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Creates a directory that every OS user can write to.
pub fn scripts() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).expect("chmod");
    dir
}

/// Writes a script that any OS user may execute, and returns its path.
pub fn plain_script(dir: &Path, name: &str, body: &str) -> String {
    let path = dir.join(name);
    fs::write(&path, format!("#!/bin/sh\n{body}\n")).expect("write the script");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).expect("chmod");
    path.display().to_string()
}

/// Like [`plain_script`], but the script also appends its arguments as a line to an adjacent log.
pub fn script(dir: &Path, name: &str, end: &str) -> String {
    let log = dir.join(name).display().to_string() + ".log";
    plain_script(dir, name, &format!("echo \"$@\" >> {log}\n{end}"))
}

/// Returns the arguments of each invocation of a script created by [`script`].
pub fn lines(script: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("{script}.log")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}
