//! Detects configuration files that other OS users can read or modify.
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use surus_pure::quoting::CommandLine;

/// Keys whose names contain `password` but whose values are not secret.
const KEYS_WITHOUT_SECRET: [&str; 3] =
    ["password_file", "password_previous_file", "password_encryption"];

/// Returns a warning if `file` is world-writable, or is world-readable and contains a password.
/// Returns `None` otherwise, or if the file cannot be examined.
pub fn exposure(file: &Path) -> Option<String> {
    let mode = std::fs::metadata(file).ok()?.permissions().mode();
    let name = file.display();
    if mode & 0o002 != 0 {
        return Some(format!(
            "every OS user on this host can modify {name} and thereby make Surus run arbitrary \
             commands: {}",
            chmod("o-w", file)
        ));
    }
    let text = std::fs::read_to_string(file).ok()?;
    let text = KEYS_WITHOUT_SECRET.iter().fold(text, |text, key| text.replace(key, ""));
    let has_auth = text.lines().any(|line| line.trim_start().starts_with("auth:"));
    let fix = chmod("o-r", file);
    (mode & 0o004 != 0 && (has_auth || text.contains("password")))
        .then(|| format!("every OS user on this host can read the passwords in {name}: {fix}"))
}

/// Like [`exposure`], for a file with only a secret. `what` is its kind, such as "password".
pub fn exposed_secret(file: &Path, what: &str) -> Option<String> {
    let mode = std::fs::metadata(file).ok()?.permissions().mode();
    let name = file.display();
    let access = match mode & 0o006 {
        0 => return None,
        0o002 => "modify",
        0o004 => "read",
        _ => "read and modify",
    };
    let fix = chmod("o-rw", file);
    Some(format!("every OS user on this host can {access} the {what} in {name}: {fix}"))
}

fn chmod(mode: &str, file: &Path) -> CommandLine {
    CommandLine::new("chmod").operand(mode).operand(file.display())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};

    use super::*;

    /// Spec: SEC-31.
    #[test]
    fn only_world_accessible_files_are_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("surus.yml");
        let warning_for = |text: &str, mode: u32| {
            fs::write(&file, text).expect("the file is writable");
            fs::set_permissions(&file, Permissions::from_mode(mode)).expect("chmod succeeds");
            exposure(&file).unwrap_or_default()
        };
        assert_eq!(
            (warning_for("password: x", 0o640), warning_for("password_file: x", 0o644)),
            (String::new(), String::new())
        );
        assert!(
            exposed_secret(&file, "key").is_some_and(|warning| warning.contains("chmod o-rw /"))
        );
        assert_eq!(warning_for("password_previous_file: x\npassword_encryption: md5", 0o644), "");
        assert!(warning_for("password: x", 0o644).contains("chmod o-r /"));
        assert!(warning_for("ttl: 3", 0o666).contains("chmod o-w /"));
        for (mode, access) in [(0o602, "can modify the"), (0o606, "can read and modify the")] {
            warning_for("x", mode);
            assert!(exposed_secret(&file, "key").is_some_and(|warning| warning.contains(access)));
        }
    }
}
