//! Decides which of the settings that came with restored or copied data remain in effect.
//!
//! A backup contains the configuration files of the server that it was taken from, its origin. Some
//! of their settings refer to the origin's archive, standbys, paths or earlier recoveries.
use super::recovery::{is_recovery, setting_in, split_name};
use super::recovery_target::PARAMETERS as TARGETS;
use super::settings::{Parameters, quoted};

pub const RESTORE_COMMAND: &str = "restore_command";
pub const DATA_DIRECTORY: &str = "data_directory";
const ARCHIVE_MODE: &str = "archive_mode";
/// The settings that name the destination of archived WAL.
const ARCHIVERS: [&str; 2] = ["archive_command", "archive_library"];
/// The other settings that are valid only on the origin's host or with the origin's standbys.
const SURROUNDINGS: [&str; 8] = [
    "config_file",
    DATA_DIRECTORY,
    "default_transaction_read_only",
    "external_pid_file",
    "hba_file",
    "ident_file",
    "synchronized_standby_slots",
    "synchronous_standby_names",
];
/// The prefix that turns a line into a comment.
const DISABLED: &str = "# disabled by Surus, inherited from another server: ";
/// The comment on a line that overrides a setting in an included file.
const OVERRIDES: &str = "# added by Surus to override a setting inherited from another server";

/// What is known about the time at which a line was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Written {
    #[default]
    Unknown,
    BeforeBackup,
    AfterBackup,
}

/// One line of a configuration file that sets a parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setting {
    /// The name in lower case.
    pub name: String,
    pub value: String,
    /// The path of the file.
    pub file: String,
    /// The line number, counted from 1.
    pub line: usize,
    /// Whether the file is postgresql.auto.conf, which overrides the file that Surus generates.
    pub is_auto: bool,
    /// Whether the line came with the data, or takes effect through an include directive that did.
    pub is_inherited: bool,
    /// The inherited file that includes `file`, if `file` is outside the data directory. Other
    /// servers may read such a file, so it is never edited.
    pub included_by: Option<String>,
    pub written: Written,
    /// The modification time of the file, in seconds and nanoseconds since the Unix epoch.
    pub modified: (i64, i64),
}

/// Returns the name, in lower case, and the value that a line sets. Include directives count.
pub fn parse_line(line: &str) -> Option<(String, String)> {
    let name = split_name(line).0.to_lowercase();
    let value = setting_in(line, &name).filter(|_| !name.is_empty())?;
    Some((name, value))
}

/// Returns the recovery settings that the restore tool or the operator wrote for this restore.
/// `settings` are in the order in which PostgreSQL reads them. `follows` is true for a standby.
///
/// The result has at most one target. A restore_command is returned regardless of its age, because
/// the origin's archive contains the backup's WAL.
pub fn requested_recovery(settings: &[Setting], follows: bool) -> Parameters {
    let command = settings.iter().rfind(|it| it.name == RESTORE_COMMAND && !it.value.is_empty());
    let applies = |name: &str| {
        let of_standby = name.starts_with("primary_") || name == "promote_trigger_file";
        name.starts_with("recovery_target")
            || name == "recovery_end_command"
            || follows && of_standby
    };
    let mut requested = Parameters::new();
    for setting in settings.iter().filter(|it| applies(&it.name) && is_new(it, settings, command)) {
        if setting.value.is_empty() {
            requested.remove(&setting.name);
            continue;
        }
        if TARGETS.contains(&setting.name.as_str()) {
            requested.retain(|name, _| !TARGETS.contains(&name.as_str()));
        }
        requested.insert(setting.name.clone(), setting.value.clone());
    }
    requested.extend(command.map(|it| (it.name.clone(), it.value.clone())));
    requested
}

/// Returns true if a recovery setting was written for this restore, not for an earlier one.
///
/// Restore tools append a block that starts with restore_command, so a block that is followed by
/// another one is old. A line of unknown age is old if the effective restore_command is in another
/// file that was modified later, unless the line is in postgresql.auto.conf.
fn is_new(setting: &Setting, all: &[Setting], command: Option<&Setting>) -> bool {
    let commands = || {
        let in_file = all.iter().filter(|it| it.file == setting.file);
        in_file.filter(|it| it.name == RESTORE_COMMAND && it.written == setting.written)
    };
    if commands().any(|it| it.line < setting.line) && commands().any(|it| it.line > setting.line) {
        return false;
    }
    let is_recent =
        |command: &Setting| setting.file == command.file || setting.modified > command.modified;
    match setting.written {
        Written::BeforeBackup => false,
        Written::AfterBackup => true,
        Written::Unknown => setting.is_auto || command.is_none_or(is_recent),
    }
}

/// The inherited settings that this cluster is known to use itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Own {
    /// All of them, because the data comes from a member.
    All,
    /// The settings with these names and values.
    Only(Vec<(String, String)>),
}

/// The configuration that inherited settings are compared with.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The parameters that Surus sets for this server.
    pub configured: Parameters,
    /// The parameters that are set in this node's configuration file.
    pub local: Parameters,
    /// The recovery settings that remain in effect.
    pub recovery: Parameters,
    pub own: Own,
}

/// The reason why an inherited setting does not remain in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The configuration sets the parameter.
    Configured,
    /// The setting belongs to an earlier recovery, or to the origin's role as a standby.
    OtherRecovery,
    /// The server would write to the origin's archive.
    OtherArchive,
    /// The setting refers to the origin's host, standbys or role.
    OtherServer,
}

impl Policy {
    /// Returns the inherited settings that do not remain in effect, in the order of `settings`.
    pub fn overrides<'a>(&self, settings: &'a [Setting]) -> Vec<(&'a Setting, Reason)> {
        let stays_off = self.archiving_stays_off(settings);
        let is_archiver = |name: &str, value: &str| ARCHIVERS.contains(&name) && !value.is_empty();
        let has_archive = self.configured.iter().any(|(name, value)| is_archiver(name, value))
            || settings.iter().any(|it| {
                (!it.is_inherited || self.is_own(it)) && is_archiver(&it.name, &it.value)
            });
        let reason = |setting: &Setting| {
            let name = setting.name.as_str();
            let is_configured = self.configured.get(name) == Some(&setting.value);
            match name {
                _ if is_recovery(name) => self.is_stale(setting).then_some(Reason::OtherRecovery),
                DATA_DIRECTORY => (!is_configured).then_some(Reason::Configured),
                ARCHIVE_MODE if stays_off => None,
                _ if stays_off && is_configured && ARCHIVERS.contains(&name) => None,
                _ if self.is_own(setting) => {
                    (setting.is_auto && self.local.contains_key(name)).then_some(Reason::Configured)
                }
                _ if self.configured.contains_key(name) => Some(Reason::Configured),
                ARCHIVE_MODE if !has_archive => Some(Reason::OtherArchive),
                _ if ARCHIVERS.contains(&name) => Some(Reason::OtherArchive),
                _ => SURROUNDINGS.contains(&name).then_some(Reason::OtherServer),
            }
        };
        let inherited = settings.iter().filter(|setting| setting.is_inherited);
        inherited.filter_map(|setting| Some((setting, reason(setting)?))).collect()
    }

    /// Returns true if postgresql.auto.conf disables archiving, as `pgbackrest restore
    /// --archive-mode=off` does, and the configuration names the origin's archive. The operator has
    /// then asked to protect exactly that archive.
    pub fn archiving_stays_off(&self, settings: &[Setting]) -> bool {
        let mode = settings.iter().rfind(|it| it.name == ARCHIVE_MODE && it.is_auto);
        let is_configured = |it: &Setting| {
            ARCHIVERS.contains(&it.name.as_str())
                && self.configured.get(&it.name) == Some(&it.value)
        };
        mode.is_some_and(|it| it.value == "off") && settings.iter().any(is_configured)
    }

    /// Returns true if the value of an overridden setting differs from the effective value.
    pub fn changes(&self, setting: &Setting) -> bool {
        let new = self.recovery.get(&setting.name).or_else(|| self.configured.get(&setting.name));
        let new = new.map(String::as_str).or_else(|| self.neutral_value(&setting.name));
        new.unwrap_or_default() != setting.value
    }

    /// Returns true if the line of an overridden setting must be disabled. The generated file
    /// already overrides an ordinary parameter. A reference to the origin must not take effect
    /// again when the operator later removes the parameter from the configuration.
    pub fn needs_edit(&self, setting: &Setting, reason: Reason) -> bool {
        let name = setting.name.as_str();
        let refers_to_origin = ARCHIVERS.contains(&name) || SURROUNDINGS.contains(&name);
        let is_neutral = self.neutral_value(name) == Some(&setting.value);
        setting.is_auto || !is_neutral && (reason != Reason::Configured || refers_to_origin)
    }

    /// Returns the line that cancels the setting `name` of an included file, or `None` if the
    /// generated file always overrides the setting.
    pub fn overriding_line(&self, name: &str) -> Option<String> {
        Some(format!("{name} = {} {OVERRIDES}\n", quoted(self.neutral_value(name)?)))
    }

    /// Returns the value with which a reference to the origin has no effect.
    fn neutral_value(&self, name: &str) -> Option<&str> {
        match name {
            DATA_DIRECTORY => self.configured.get(name).map(String::as_str),
            ARCHIVE_MODE | "default_transaction_read_only" => Some("off"),
            "recovery_min_apply_delay" => Some("0"),
            "config_file" | "hba_file" | "ident_file" => None,
            _ if name.starts_with("recovery_target") => None,
            _ => Some(""),
        }
    }

    fn is_own(&self, setting: &Setting) -> bool {
        match &self.own {
            Own::All => true,
            Own::Only(all) => {
                all.iter().any(|(name, value)| *name == setting.name && *value == setting.value)
            }
        }
    }

    /// Recovery settings are kept only in postgresql.auto.conf, from which Surus removes them after
    /// recovery. In another file they would apply to every future replica.
    fn is_stale(&self, setting: &Setting) -> bool {
        match setting.is_auto {
            true => self.recovery.get(&setting.name) != Some(&setting.value),
            false => !self.is_own(setting),
        }
    }
}

/// Returns a file's contents with the numbered lines turned into comments. In postgresql.auto.conf
/// they are removed, as by ALTER SYSTEM RESET. The file may have any encoding.
pub fn without_lines(content: &[u8], lines: &[usize], is_auto: bool) -> Vec<u8> {
    let mut edited = Vec::new();
    for (line, number) in content.split_inclusive(|byte| *byte == b'\n').zip(1..) {
        match (lines.contains(&number), is_auto) {
            (true, true) => continue,
            (true, false) => edited.extend(DISABLED.bytes()),
            (false, _) => {}
        }
        edited.extend(line);
    }
    edited
}

/// Returns the default values of the recovery target settings that `named` does not contain. They
/// override a target in a file that Surus does not edit.
pub fn target_defaults(named: &Parameters) -> Parameters {
    let others = [("recovery_target_inclusive", "on"), ("recovery_target_timeline", "latest")];
    let all = TARGETS.into_iter().map(|name| (name, "")).chain(others);
    let missing = all.filter(|(name, _)| !named.contains_key(*name));
    missing.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests;
