//! Determines the command that lists the backups.
use serde_json::Value;

use super::pgbackrest::Repository;
use crate::config::section::restore::{self, NO_LISTING};
use crate::config::{Config, PostgresSettings, command_words};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Pgbackrest(Repository),
    /// The words of `restore.list`, which prints the format of [`super::custom`].
    Custom(Vec<String>),
}

impl Source {
    /// Returns the source of the cluster's own backups. A `restore_command` is no evidence of one,
    /// because that of a clone can read another cluster's repository.
    pub fn of_cluster(config: &Config, settings: &PostgresSettings) -> Option<Source> {
        match &config.restore.list {
            Some(command) => Source::configured(command),
            None => Source::derived(settings.parameter("archive_command").and_then(Value::as_str)?),
        }
    }

    /// Returns the source of the backups that the method `name`, or else the default method, can
    /// restore. Another method may read another repository than `restore.list`.
    pub fn of_method(config: &Config, name: Option<&str>) -> Option<Source> {
        let method = restore::named_or_default(config, name).ok()?;
        let default = restore::named_or_default(config, None);
        let is_default = default.is_ok_and(|default| default.name == method.name);
        match &config.restore.list {
            Some(command) if is_default || command == NO_LISTING => Source::configured(command),
            _ => {
                let args = config.restore.args.as_deref().unwrap_or_default();
                Source::derived(&format!("{} {args}", method.command))
            }
        }
    }

    fn configured(command: &str) -> Option<Source> {
        let words = command_words(command).filter(|it| !it.is_empty() && command != NO_LISTING)?;
        Some(Repository::of(&words).map_or(Source::Custom(words), Source::Pgbackrest))
    }

    fn derived(command: &str) -> Option<Source> {
        Repository::of(&command_words(command)?).map(Source::Pgbackrest)
    }
}
