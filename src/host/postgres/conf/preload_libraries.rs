//! Libraries that PostgreSQL loads when it starts, or for each session: without one of them it does not start, or lets
//! no client in.
use std::fs;
use std::path::Path;

use crate::os::procfs::beside;
use crate::postgres::Server;

/// Where the libraries lie, seen from the parent of the programs' directory.
const PLACES: [&str; 4] = ["lib", "lib/postgresql", "lib64/pgsql", "lib/pgsql"];
/// One that PostgreSQL itself brings.
const OWN: &str = "libpqwalreceiver.so";
/// The setting whose libraries any account may choose, and their folder.
const ANYBODYS: (&str, &str) = ("local_preload_libraries", "plugins");

impl Server {
    /// The first library that `setting` would name as in `named` and that is not installed; `None` also where they are
    /// looked for in a place that is not known, or cannot be looked at.
    pub async fn missing_library(&self, setting: &str, named: &str) -> Option<String> {
        // Other places are an operator's own.
        let path = self.configured("dynamic_library_path").await.ok()?;
        let programs = fs::canonicalize(self.program("postgres")).ok()?;
        let home = programs.parent()?.parent()?;
        let mut places = PLACES.iter().map(|place| home.join(place));
        let dir = places.find(|dir| path == "$libdir" && may_be_there(&dir.join(OWN)))?;
        let usual = if setting == ANYBODYS.0 { &dir.join(ANYBODYS.1) } else { &dir };
        let is_missing = |name: &&str| {
            let file = match name.strip_prefix("$libdir/") {
                Some(inside) => dir.join(inside),
                None => usual.join(name),
            };
            !name.is_empty() && !may_be_there(&file) && !may_be_there(&beside(&file, ".so"))
        };
        let mut names = named.split(',').map(|name| name.trim().trim_matches('"'));
        names.find(is_missing).map(str::to_owned)
    }
}

/// False only where the system says that there is no such file.
fn may_be_there(file: &Path) -> bool {
    file.try_exists().unwrap_or(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::postgres::testing::with_programs;

    /// A change of the configuration was refused for it.
    #[tokio::test]
    async fn a_library_that_cannot_be_looked_at_is_not_missing() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = with_programs(dir.path(), &[("postgres", "echo '$libdir'")]);
        let place = dir.path().join("lib");
        fs::create_dir(&place).expect("mkdir");
        fs::write(place.join(OWN), "").expect("written");
        let hidden = place.join("hidden.so");
        symlink(&hidden, &hidden).expect("a link that leads nowhere");
        let missing = async |named: &str| {
            server.missing_library("shared_preload_libraries", named).await.unwrap_or_default()
        };
        assert_eq!(missing("hidden").await, "");
        assert_eq!(missing("hidden, gone").await, "gone");
    }
}
