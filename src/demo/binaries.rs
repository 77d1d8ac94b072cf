//! Finds the PostgreSQL binaries as a daemon with the demo's configuration would.
use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Error, Result, ensure};

use super::plan::Plan;
use surus_host::config::bin_dir::{find_bin_dir, program_version};
use surus_pure::config::load;
use surus_pure::postgres::version::MANAGED;

/// A directory with a complete set of PostgreSQL binaries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binaries {
    pub dir: PathBuf,
    /// Major version of the server.
    pub major: u32,
}

/// Finds the binaries in the plan's `bin_dir` if it is set. Otherwise searches PATH and then the
/// distributions' installation directories.
pub fn find(plan: &Plan) -> Result<Binaries> {
    let loaded = load(&plan.config("n1"), &plan.yaml(0)?, &BTreeMap::new());
    let config = loaded.map_err(|errors| {
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        Error::msg(errors.join("; "))
    })?;
    let postgresql =
        config.postgresql.context("the demo configuration has no postgresql section")?;
    let dir = find_bin_dir(&postgresql).map_err(Error::msg).context(
        "could not find a PostgreSQL server; install one with scripts/install-postgresql (Debian \
         and Ubuntu) or specify its directory with --bin-dir",
    )?;
    let version = program_version(&dir).with_context(|| {
        format!("could not get the version from `{}/postgres --version`", dir.display())
    })?;
    ensure!(
        MANAGED.contains(&version.major()),
        "{} contains PostgreSQL {version}, but Surus supports versions {} to {}; specify another \
         directory with --bin-dir",
        dir.display(),
        MANAGED.start(),
        MANAGED.end()
    );
    Ok(Binaries { dir, major: version.major() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::plan::{Passwords, Ports};

    #[test]
    fn empty_bin_dir_error_lists_missing_binaries() {
        let empty = tempfile::tempdir().expect("a temporary directory");
        let plan = Plan {
            dir: "/d".into(),
            nodes: 1,
            ports: Ports::default(),
            bin_dir: Some(empty.path().into()),
            version: 0,
            passwords: Passwords::generate().expect("random bytes"),
        };
        let error = format!("{:#}", find(&plan).expect_err("the directory is empty"));
        assert!(error.contains("does not contain postgres, pg_ctl, initdb"), "{error}");
    }
}
