//! The findings of the preflight check, and the rule that decides which of them prevent an action.
//!
//! The check runs before a data directory is emptied, before a requested restart and before a
//! switchover. A failover never runs it. A check that could not be completed prevents nothing.
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::next_start::unchecked;
use super::{Finding, warning};
use crate::problem::Problem;

/// The setting whose libraries the postmaster loads. Each session loads the libraries of the other
/// settings.
const SHARED_PRELOAD: &str = "shared_preload_libraries";

/// The action that is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Bootstrap,
    /// A replica build. `replaces` is true if it would discard a usable data directory.
    Copy {
        replaces: bool,
    },
    Restart,
    Promotion,
}

/// Something that this host lacks, or that is in the way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A mount point inside the data directory, which cannot be removed.
    Mount(PathBuf),
    /// The data directory contains another cluster, or shares files with one.
    SharedStorage(Problem),
    /// A WAL or tablespace directory contains `entry`, which belongs to something else.
    Occupied {
        dir: PathBuf,
        entry: String,
    },
    /// PostgreSQL cannot write to, or create, a WAL or tablespace directory.
    Unwritable(PathBuf),
    /// A link in pg_tblspc that leads to no files of a cluster.
    MissingTablespace(PathBuf),
    Space(Problem),
    /// The command or the options of a replica method are invalid.
    Method(Problem),
    /// An entry of the source's data directory that the source server cannot read.
    UnreadableSource {
        source: String,
        entry: String,
    },
    DatabaseLocale {
        locale: String,
        databases: String,
    },
    SettingLocale {
        locale: String,
        setting: String,
    },
    Library {
        library: String,
        setting: String,
    },
    /// PostgreSQL would not start with its configuration files.
    Settings(Problem),
    /// A part of the check could not be run.
    Unchecked(Problem),
}

impl Obstacle {
    /// Returns true if `action` must not begin.
    pub fn blocks(&self, action: Action) -> bool {
        use Obstacle::*;
        match (self, action) {
            (Unchecked(_), _) => false,
            (_, Action::Bootstrap) => true,
            (Library { setting, .. }, Action::Promotion) => setting != SHARED_PRELOAD,
            (DatabaseLocale { .. } | MissingTablespace(_), _) => action == Action::Promotion,
            (_, Action::Promotion) => false,
            (Library { .. } | SettingLocale { .. } | Settings(_), Action::Restart) => true,
            (_, Action::Restart) => false,
            // Without data to lose, an attempt costs nothing, and its copy is kept until it starts.
            (
                Library { .. } | SettingLocale { .. } | UnreadableSource { .. },
                Action::Copy { replaces },
            ) => replaces,
            (_, Action::Copy { .. }) => true,
        }
    }

    /// Returns the name of the rule, which is stable across versions.
    pub fn id(&self) -> &'static str {
        match self {
            Obstacle::Mount(_) => "mount_in_data_directory",
            Obstacle::SharedStorage(_) => "shared_storage",
            Obstacle::Occupied { .. } => "directory_in_use",
            Obstacle::Unwritable(_) => "directory_not_writable",
            Obstacle::MissingTablespace(_) => "missing_tablespace",
            Obstacle::Space(_) => "no_space_for_copy",
            Obstacle::Method(_) => "invalid_method",
            Obstacle::UnreadableSource { .. } => "unreadable_source",
            Obstacle::DatabaseLocale { .. } | Obstacle::SettingLocale { .. } => "missing_locale",
            Obstacle::Library { .. } => "missing_library",
            Obstacle::Settings(_) => "invalid_settings",
            Obstacle::Unchecked(_) => "unchecked",
        }
    }

    fn sentence(&self) -> String {
        match self {
            Obstacle::Mount(path) => format!(
                "{} is a mount point, so the data directory cannot be emptied for a new copy",
                path.display()
            ),
            Obstacle::Occupied { dir, entry } => format!(
                "{} contains {entry}, which does not belong to this data directory",
                dir.display()
            ),
            Obstacle::Unwritable(dir) => {
                format!("the PostgreSQL OS user cannot create or write to {}", dir.display())
            }
            Obstacle::MissingTablespace(link) => {
                format!("the files of tablespace {} are missing", link.display())
            }
            Obstacle::UnreadableSource { source, entry } => format!(
                "PostgreSQL on {source} cannot read \"{entry}\" in its data directory, so \
                 a copy would fail"
            ),
            Obstacle::DatabaseLocale { locale, databases } => format!(
                "locale \"{locale}\" is not installed, so PostgreSQL rejects all connections to \
                 these databases: {databases}"
            ),
            Obstacle::SettingLocale { locale, setting } => format!(
                "locale \"{locale}\" ({setting}) is not installed, so PostgreSQL would not start"
            ),
            Obstacle::Library { library, setting } => {
                let effect = match setting.as_str() {
                    SHARED_PRELOAD => "would not start",
                    _ => "would reject all new connections",
                };
                format!(
                    "library \"{library}\" ({setting}) is not installed, so PostgreSQL {effect}"
                )
            }
            Obstacle::Settings(problem) => format!("PostgreSQL would not start: {problem}"),
            Obstacle::Unchecked(problem) => format!("the check is incomplete: {problem}"),
            Obstacle::SharedStorage(problem)
            | Obstacle::Space(problem)
            | Obstacle::Method(problem) => problem.to_string(),
        }
    }

    /// Returns the recommended action, or `None` if the sentence includes it or there is none.
    fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Obstacle::Mount(_) => "mount the file system elsewhere and use a symbolic link",
            Obstacle::Occupied { .. } => "move it away, or configure another directory",
            Obstacle::Unwritable(_) => {
                "mount its file system or create the directory, and make that user its owner"
            }
            Obstacle::MissingTablespace(_) => "mount its file system, or reinitialize the member",
            Obstacle::UnreadableSource { .. } => "make it readable for that server, or remove it",
            Obstacle::DatabaseLocale { .. } => "install the locale and restart PostgreSQL",
            Obstacle::SettingLocale { .. } => "install the locale, or change the setting",
            Obstacle::Library { .. } => "install the library, or remove it from the setting",
            Obstacle::Settings(_) => "correct the configuration and run `surus ctl reload`",
            Obstacle::SharedStorage(_)
            | Obstacle::Space(_)
            | Obstacle::Method(_)
            | Obstacle::Unchecked(_) => return None,
        })
    }

    /// Returns the finding for `doctor`, or `None` if there is nothing for the operator to do.
    pub fn finding(&self) -> Option<Finding> {
        match self {
            Obstacle::Unchecked(problem) => {
                Some(unchecked("the next start of PostgreSQL", problem))
            }
            _ => Some(warning(self.id(), self.sentence(), self.remedy()?)),
        }
    }
}

/// One obstacle in a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// See [`Obstacle::id`].
    pub id: String,
    /// Whether the obstacle prevents the action. Otherwise it is a warning.
    pub blocks: bool,
    /// The description, followed by the remedy.
    pub message: String,
}

/// The result of a preflight check, and the body of the REST responses that report one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Whether the action may begin.
    pub passed: bool,
    pub findings: Vec<Entry>,
}

impl Report {
    pub fn new(action: Action, obstacles: &[Obstacle]) -> Report {
        let entry = |obstacle: &Obstacle| {
            let remedy = obstacle.remedy().map(|text| format!("; {text}")).unwrap_or_default();
            let message = obstacle.sentence() + &remedy;
            Entry { id: obstacle.id().into(), blocks: obstacle.blocks(action), message }
        };
        Report::of(obstacles.iter().map(entry).collect())
    }

    fn of(findings: Vec<Entry>) -> Report {
        Report { passed: !findings.iter().any(|entry| entry.blocks), findings }
    }

    /// Combines the reports of named alternatives, such as replica methods. The result passes if
    /// one of them does, or if there are none.
    pub fn any_of(alternatives: &[(String, Report)]) -> Report {
        let passed = alternatives.is_empty() || alternatives.iter().any(|(_, it)| it.passed);
        let findings = alternatives.iter().flat_map(|(name, report)| {
            report.findings.iter().map(move |entry| Entry {
                id: entry.id.clone(),
                blocks: entry.blocks && !passed,
                message: format!("{name}: {}", entry.message),
            })
        });
        Report { passed, findings: findings.collect() }
    }

    /// Turns the obstacles that the `leader` has too into warnings, because a switchover makes
    /// them no worse.
    pub fn compared_with(mut self, leader: &Report) -> Report {
        for entry in &mut self.findings {
            entry.blocks &= !leader.findings.contains(entry);
        }
        Report::of(self.findings)
    }

    /// Fails with the messages of the obstacles that prevent the action, unless the check passed.
    pub fn result(&self) -> Result<(), Problem> {
        let blocking = self.findings.iter().filter(|entry| entry.blocks);
        let messages: Vec<&str> = blocking.map(|entry| entry.message.as_str()).collect();
        if self.passed { Ok(()) } else { Err(messages.join(". ").into()) }
    }

    /// Returns one line per finding, for display.
    pub fn lines(&self) -> Vec<String> {
        let line = |entry: &Entry| {
            format!("{}: {}", if entry.blocks { "error" } else { "warning" }, entry.message)
        };
        self.findings.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(setting: &str) -> Obstacle {
        Obstacle::Library { library: "x".into(), setting: setting.into() }
    }

    fn locale() -> Obstacle {
        Obstacle::DatabaseLocale { locale: "xx_XX".into(), databases: "shop".into() }
    }

    #[test]
    fn obstacle_blocks_only_actions_that_it_would_break() {
        let [new, replacing] = [false, true].map(|replaces| Action::Copy { replaces });
        let actions = [new, replacing, Action::Restart, Action::Promotion];
        for (obstacle, expected) in [
            (Obstacle::Unwritable("/a".into()), [true, true, false, false]),
            (Obstacle::Mount("/a".into()), [true, true, false, false]),
            (library(SHARED_PRELOAD), [false, true, true, false]),
            (library("session_preload_libraries"), [false, true, true, true]),
            (locale(), [false, false, false, true]),
            (Obstacle::Unchecked("timeout".into()), [false; 4]),
        ] {
            assert_eq!(actions.map(|action| obstacle.blocks(action)), expected, "{obstacle:?}");
        }
    }

    #[test]
    fn one_usable_alternative_is_enough() {
        let report = |obstacles: &[Obstacle]| Report::new(Action::Promotion, obstacles);
        let both = [("a".to_owned(), report(&[locale()])), ("b".to_owned(), report(&[]))];
        assert_eq!(Report::any_of(&both).result(), Ok(()));
        assert!(Report::any_of(&both).lines()[0].starts_with("warning: a: locale \"xx_XX\""));
        let refused = Report::any_of(&both[..1]).result().expect_err("a lacks the locale");
        assert!(refused.to_string().contains("shop; install the locale"), "{refused}");
    }

    #[test]
    fn obstacle_that_leader_shares_does_not_prevent_switchover() {
        let report = |obstacles: &[Obstacle]| Report::new(Action::Promotion, obstacles);
        assert!(report(&[locale()]).compared_with(&report(&[locale()])).passed);
        assert!(!report(&[locale()]).compared_with(&report(&[])).passed);
    }
}
