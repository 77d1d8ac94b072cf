//! Finds the logging collector's earlier files. Every start of PostgreSQL can begin a new one.
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The names that `%A`, `%a` and `%b` put into `log_filename`.
const DATE_WORDS: &str = "Monday Tuesday Wednesday Thursday Friday Saturday Sunday \
    Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec";

/// Returns the files that precede `current`, the newest first. This call blocks.
pub(super) fn earlier_files(data_dir: &Path, current: &Path) -> io::Result<Vec<PathBuf>> {
    // A base backup or a rewind also copies the logs of its source. PostgreSQL renames the label at
    // the next start.
    let changed = |name: &str| fs::metadata(data_dir.join(name)).map(|it| it.ctime()).ok();
    let copied_at = changed("backup_label").max(changed("backup_label.old"));
    let copied_at = copied_at.filter(|_| current.starts_with(data_dir));
    let (wanted, mut found) = (without_date(current), Vec::new());
    for entry in fs::read_dir(current.parent().unwrap_or(data_dir))? {
        let path = entry?.path();
        if path != current && without_date(&path) == wanted {
            let file = fs::symlink_metadata(&path)?;
            if file.is_file() && Some(file.mtime()) > copied_at {
                found.push((file.modified()?, path));
            }
        }
    }
    found.sort();
    Ok(found.into_iter().rev().map(|(_, path)| path).collect())
}

/// Returns the fixed part of a file's name. Other servers may log to the same directory, so a digit
/// after a letter, as in `pg1`, is kept.
fn without_date(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let name = DATE_WORDS.split(' ').fold(name, |name, word| name.replace(word, ""));
    let is_date = |part: &&str| part.starts_with(|c: char| c.is_ascii_digit());
    let parts = name.split(['-', '_', '.']).filter(|part| !is_date(part));
    let is_numbered = |part: &str| part.matches(char::is_numeric).count() <= 2;
    parts.map(|it| if is_numbered(it) { it } else { it.trim_matches(char::is_numeric) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_other_servers_and_formats_are_omitted() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        for name in ["pg1-Mon_01.log", "pg1-Tue_02.log", "pg1-Mon_01.csv", "pg2-Mon_01.log"] {
            fs::write(path(name), "").expect("written");
        }
        let found = || earlier_files(dir.path(), &path("pg1-Tue_02.log")).expect("readable");
        assert_eq!(found(), [path("pg1-Mon_01.log")]);
        fs::write(path("backup_label.old"), "").expect("written");
        assert!(found().is_empty(), "the files were copied from another server");
    }
}
