//! Finds out which database hosts can write to the same repository, before it has the stanza.
//!
//! pgBackRest has no supported command that writes an arbitrary file. Each host therefore creates an
//! empty stanza in a subdirectory of the first repository, which works for every kind of storage.
use std::fs;
use std::path::Path;

use anyhow::Context;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::tool::Tool;

pub(super) struct RollCall<'a> {
    pub tool: &'a Tool,
    /// The cluster's system identifier.
    pub system: &'a str,
    /// The numbers of the configured repositories, in ascending order.
    pub repositories: &'a [u64],
}

impl RollCall<'_> {
    /// Returns the members that have written to the repository.
    pub(super) fn members(&self) -> anyhow::Result<Vec<String>> {
        let listed = self.tool.json(&["repo-ls", &self.directory()])?;
        let files = listed.as_object().into_iter().flatten();
        Ok(files.map(|(file, _)| percent_decode_str(file).decode_utf8_lossy().into()).collect())
    }

    /// Records that this host can write to the repository. pgBackRest needs the local `pg_control`
    /// file for this. `stanza-create` writes to every repository, so all repositories except the
    /// first are redirected to a temporary directory.
    pub(super) fn answer(&self, name: &str, scratch: &Path) -> anyhow::Result<()> {
        let (first, others) = self.repositories.split_first().unwrap_or((&1, &[]));
        let (base, entry) = (self.first_path(others)?, utf8_percent_encode(name, NON_ALPHANUMERIC));
        let path = format!("{}/{}/{entry}", base.trim_end_matches('/'), self.directory());
        let mut options = vec![format!("--repo{first}-path={path}")];
        for key in others {
            options.push(format!("--repo{key}-path={}/{key}", scratch.display()));
            options.extend([format!("--repo{key}-type=posix"), format!("--reset-repo{key}-host")]);
        }
        let result = self.run(&["stanza-create", "--no-online"], &options);
        fs::remove_dir_all(scratch).ok();
        result.map(drop)
    }

    fn directory(&self) -> String {
        format!("surus-hosts/{}", self.system)
    }

    /// Returns the path of the first repository. `pgbackrest help` would show another repository's
    /// path if the first one has the default, so the command resets all other paths.
    fn first_path(&self, others: &[u64]) -> anyhow::Result<String> {
        let resets = Vec::from_iter(others.iter().map(|key| format!("--reset-repo{key}-path")));
        let help = self.run(&["help", "repo-ls", "repo-path"], &resets)?;
        let value = |label| help.lines().find_map(|line| line.strip_prefix(label));
        let path = value("current: ").or(value("default: "));
        path.map(String::from).context("pgbackrest help does not show the repository's path")
    }

    fn run(&self, words: &[&str], options: &[String]) -> anyhow::Result<String> {
        let words = Vec::from_iter(words.iter().copied().chain(options.iter().map(String::as_str)));
        Ok(String::from_utf8_lossy(&self.tool.output(&words)?).into())
    }
}
