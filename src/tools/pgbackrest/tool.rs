//! Runs pgBackRest with the stanza and the configuration file of a node's replica method.
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};
use serde_json::Value;
use surus_pure::config::{Config, command_words};

/// The options that tell pgBackRest where its configuration is.
const CONFIG_OPTIONS: [&str; 3] = ["--config", "--config-path", "--config-include-path"];
/// The status with which `info` reports a repository that it cannot read. It still exits with 0.
const UNREADABLE: u64 = 99;

pub struct Tool {
    program: String,
    pub stanza: String,
    config_options: Vec<String>,
}

/// What the repository has of one cluster.
pub struct Listing {
    pub has_stanza: bool,
    pub has_backup: bool,
    /// The Unix time at which the last full backup began.
    pub last_full: Option<i64>,
    /// The numbers of the configured repositories, in ascending order.
    pub repositories: Vec<u64>,
}

impl Tool {
    /// Returns the tool of the first replica method that runs pgBackRest.
    pub fn of(config: &Config) -> Option<Tool> {
        let own = config.postgresql.as_ref()?;
        own.methods(None)
            .iter()
            .chain(&own.spare_methods)
            .find_map(|it| Tool::of_command(&it.command))
    }

    pub(super) fn of_command(command: &str) -> Option<Tool> {
        let words = command_words(command)?;
        let program = words.first().filter(|it| Path::new(it).ends_with("pgbackrest"))?.clone();
        let value = |name: &str| {
            let joined = words.iter().find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
            let separate = words.windows(2).find(|pair| pair[0] == name).map(|pair| &*pair[1]);
            joined.or(separate)
        };
        let option = |name: &&str| Some(format!("{name}={}", value(name)?));
        let config_options = CONFIG_OPTIONS.iter().filter_map(option).collect();
        Some(Tool { program, stanza: value("--stanza")?.to_owned(), config_options })
    }

    /// Returns the value of `--config`.
    pub fn config_file(&self) -> Option<&str> {
        self.config_options.iter().find_map(|option| option.strip_prefix("--config="))
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.config_options).arg(format!("--stanza={}", self.stanza)).args(words);
        command.stdin(Stdio::null());
        command
    }

    /// Runs a command, whose messages go to this process's output. The last word is its name.
    pub(super) fn run(&self, words: &[&str]) -> anyhow::Result<()> {
        let status = self.command(words).status().context("could not run pgbackrest")?;
        if !status.success() {
            bail!("pgbackrest {} failed ({status})", words.last().unwrap_or(&""));
        }
        Ok(())
    }

    /// Runs a command without log messages, and returns its output.
    pub(super) fn output(&self, words: &[&str]) -> anyhow::Result<Vec<u8>> {
        let quiet = ["--log-level-console=off", "--log-level-stderr=error", "--log-level-file=off"];
        let output =
            self.command(words).args(quiet).output().context("could not run pgbackrest")?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr);
            bail!("pgbackrest {} failed ({}): {}", words[0], output.status, message.trim());
        }
        Ok(output.stdout)
    }

    pub(super) fn json(&self, words: &[&str]) -> anyhow::Result<Value> {
        let output = self.output(&[words, &["--output=json"]].concat())?;
        let invalid = || format!("could not parse the output of pgbackrest {}", words[0]);
        serde_json::from_slice(&output).with_context(invalid)
    }

    /// Returns what the repository has of the cluster with this system identifier.
    pub(super) fn listing(&self, system: &str) -> anyhow::Result<Listing> {
        let info = self.json(&["info"])?;
        let list = |key: &'static str| info[0][key].as_array().into_iter().flatten();
        if let Some(repo) = list("repo").find(|repo| repo["status"]["code"] == UNREADABLE) {
            let message = repo["status"]["message"].as_str().unwrap_or_default();
            bail!("could not read the repository: {message}");
        }
        let is_own =
            |db: &&Value| db["system-id"].as_u64().is_some_and(|id| id.to_string() == system);
        let own = Vec::from_iter(list("db").filter(is_own).map(|db| (&db["id"], &db["repo-key"])));
        let backups = Vec::from_iter(list("backup").filter(|backup| {
            own.contains(&(&backup["database"]["id"], &backup["database"]["repo-key"]))
        }));
        let full = backups.iter().filter(|backup| backup["type"] == "full");
        Ok(Listing {
            has_stanza: !own.is_empty(),
            has_backup: !backups.is_empty(),
            last_full: full.filter_map(|backup| backup["timestamp"]["start"].as_i64()).max(),
            repositories: list("repo").filter_map(|repo| repo["key"].as_u64()).collect(),
        })
    }
}
