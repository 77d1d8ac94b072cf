//! Suggests a `bin_dir` that works for both versions of an upgrade.

/// Replaces the version `major` in the path `dir` with the placeholder `{major}`.
///
/// Only the last number that equals `major` is replaced, because an earlier one may be part of a
/// host name or a user name. A number with a minor version, such as `15.4`, is never replaced.
/// Returns an example path if there is no number to replace.
pub(super) fn suggest_bin_dir(dir: &str, major: u32) -> String {
    let version = major.to_string();
    let continues_number = |character: char| character.is_ascii_digit() || character == '.';
    dir.rmatch_indices(&version)
        .map(|(start, _)| (&dir[..start], &dir[start + version.len()..]))
        .find(|(before, after)| {
            !before.ends_with(continues_number) && !after.starts_with(continues_number)
        })
        .map(|(before, after)| format!("{before}{{major}}{after}"))
        .unwrap_or_else(|| "/path/{major}/bin".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_replaces_only_the_version() {
        let cases = [
            ("/usr/lib/postgresql/13/bin", "/usr/lib/postgresql/{major}/bin"),
            ("/usr/pgsql-13/bin", "/usr/pgsql-{major}/bin"),
            ("/opt/pg13/bin", "/opt/pg{major}/bin"),
            ("/srv/db13/postgresql/13/bin", "/srv/db13/postgresql/{major}/bin"),
            ("/opt/13/build-2013/bin", "/opt/{major}/build-2013/bin"),
            ("/opt/postgresql-13.13/bin", "/path/{major}/bin"),
            ("/usr/local/pgsql/bin", "/path/{major}/bin"),
        ];
        for (dir, expected) in cases {
            assert_eq!(suggest_bin_dir(dir, 13), expected, "{dir}");
        }
    }
}
