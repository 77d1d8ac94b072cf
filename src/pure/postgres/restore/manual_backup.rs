//! Recognizes a base backup that the operator has put into the data directory, so that it is not
//! removed as the remainder of an interrupted copy (P4).
use crate::problem::Problem;

/// The label of the base backups that Surus takes.
pub const BACKUP_LABEL: &str = "Surus replica";

/// The inspections of a data directory. Each fails if its result cannot be determined.
pub trait BackupFiles {
    /// Returns true if the file at this relative path exists.
    fn exists(&self, name: &str) -> Result<bool, Problem>;
    /// Returns the contents of backup_label, or `None` if it does not exist.
    fn backup_label(&self) -> Result<Option<String>, Problem>;
    /// Returns true if a copy by Surus has files or tablespaces that are not in place yet.
    fn has_staged_files(&self) -> Result<bool, Problem>;
}

/// Returns true if the directory holds a complete base backup that Surus has not taken.
/// pg_basebackup gives the manifest its final name only if it succeeds.
///
/// # Errors
/// Returns the error of an inspection on which the result depends.
pub fn is_manual_backup(files: &impl BackupFiles) -> Result<bool, Problem> {
    if !files.exists("backup_manifest")? || !files.exists("global/pg_control")? {
        return Ok(false);
    }
    let text = files.backup_label()?.unwrap_or_default();
    let label = text.lines().find_map(|line| line.strip_prefix("LABEL: "));
    // A backup by Surus can have a configured label.
    Ok(label.is_some_and(|label| label != BACKUP_LABEL)
        && !files.exists("backup_manifest.tmp")?
        && !files.has_staged_files()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Debug)]
    struct Directory {
        names: &'static [&'static str],
        label: Option<&'static str>,
        is_staged: Result<bool, Problem>,
    }

    impl BackupFiles for Directory {
        fn exists(&self, name: &str) -> Result<bool, Problem> {
            Ok(self.names.contains(&name))
        }

        fn backup_label(&self) -> Result<Option<String>, Problem> {
            Ok(self.label.map(|label| format!("BACKUP FROM: primary\nLABEL: {label}\n")))
        }

        fn has_staged_files(&self) -> Result<bool, Problem> {
            self.is_staged.clone()
        }
    }

    fn manual() -> Directory {
        let names = &["backup_manifest", "global/pg_control"];
        Directory { names, label: Some("by hand"), is_staged: Ok(false) }
    }

    /// Promise P4.
    #[test]
    fn only_a_complete_backup_with_another_label_is_manual() {
        assert_eq!(is_manual_backup(&manual()), Ok(true));
        let unfinished = &["backup_manifest", "backup_manifest.tmp", "global/pg_control"];
        for directory in [
            Directory { names: &["backup_manifest"], ..manual() },
            Directory { names: &["global/pg_control"], ..manual() },
            Directory { names: unfinished, ..manual() },
            Directory { label: None, ..manual() },
            Directory { label: Some(BACKUP_LABEL), ..manual() },
            Directory { is_staged: Ok(true), ..manual() },
        ] {
            assert_eq!(is_manual_backup(&directory), Ok(false), "{directory:?}");
        }
    }

    #[test]
    fn failed_inspection_is_not_a_negative_result() {
        let unreadable = Directory { is_staged: Err("permission denied".into()), ..manual() };
        assert!(is_manual_backup(&unreadable).is_err());
    }
}
