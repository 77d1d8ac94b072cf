//! Decides which configuration file a command reads.
//!
//! `docs/reference/cli.md` documents the search order.
use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use clap::Args;

use super::{Outcome, Stop};
pub(crate) use surus_host::config::environment_describes_node;

/// The file that is read if neither the command line nor the environment names another.
const SYSTEM_FILE: &str = "/etc/surus/surus.yml";
const FILE_VARIABLE: &str = "PATRONICTL_CONFIG_FILE";
const CONTENT_VARIABLE: &str = "PATRONI_CONFIGURATION";
/// The exit code for invalid usage.
const USAGE: i32 = 2;

/// The `-c` option of the commands that work on one node.
#[derive(Args, Debug)]
pub(crate) struct ConfigOption {
    /// The node's configuration file or directory; default: /etc/surus/surus.yml, unless the
    /// environment specifies a configuration
    #[arg(short = 'c', long, value_name = "FILE", global = true)]
    config_file: Option<PathBuf>,
}

impl ConfigOption {
    /// Returns the configuration of the node that the command administers. An empty path means
    /// the environment.
    pub(crate) fn find(&self) -> Outcome<PathBuf> {
        let search = Search::of_process();
        search.named(self.config_file.as_deref()).map_or_else(|| search.node_default(), Ok)
    }
}

/// The arguments of the commands that read the configuration exactly as the daemon does.
#[derive(Args, Debug)]
pub(crate) struct DaemonConfig {
    /// Same as -c FILE
    #[arg(id = "config_path", value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    option: ConfigOption,
}

impl DaemonConfig {
    /// Like [`ConfigOption::find`], but ignores `PATRONICTL_CONFIG_FILE`. That variable may name
    /// another node's file, with which a daemon must never start by accident.
    pub(crate) fn find(&self) -> Outcome<PathBuf> {
        match (&self.file, &self.option.config_file) {
            (Some(_), Some(_)) => Err(usage_error("specify either FILE or -c FILE, not both")),
            (Some(path), None) | (None, Some(path)) => Ok(path.clone()),
            (None, None) => Search::of_process().node_default(),
        }
    }
}

/// Returns an environment variable. An empty value is treated as unset, as in patronictl.
pub(super) fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// The places where a configuration can be found, apart from the command line.
#[derive(Default)]
pub(super) struct Search {
    /// The value of `PATRONICTL_CONFIG_FILE`.
    from_variable: Option<PathBuf>,
    /// The path of patronictl's default file, which need not exist.
    user_file: Option<PathBuf>,
    /// Whether `PATRONI_CONFIGURATION` is set.
    has_content: bool,
    /// Whether the environment can replace a missing system file.
    has_variables: bool,
    system_file: PathBuf,
}

impl Search {
    pub(super) fn of_process() -> Search {
        Search {
            from_variable: variable(FILE_VARIABLE).map(PathBuf::from),
            user_file: user_file(variable),
            has_content: variable(CONTENT_VARIABLE).is_some(),
            has_variables: environment_describes_node(),
            system_file: SYSTEM_FILE.into(),
        }
    }

    fn named(&self, option: Option<&Path>) -> Option<PathBuf> {
        option.or(self.from_variable.as_deref()).map(Path::to_owned)
    }

    /// Returns the file that patronictl would read.
    pub(super) fn patronictl_file(&self, option: Option<&Path>) -> Option<PathBuf> {
        self.named(option).or_else(|| self.user_file.clone().filter(|path| path.is_file()))
    }

    /// Returns the file for a client that has found no cluster address anywhere else.
    pub(super) fn client_default(&self) -> Outcome<Option<PathBuf>> {
        if self.has_content {
            return Ok(None);
        }
        // An inaccessible patronictl.yaml may describe a different cluster than the system file.
        if let Some(path) = &self.user_file {
            readable(path)?;
        }
        readable(&self.system_file)
    }

    /// Returns the system file of this host's node, if this OS user can read it.
    pub(super) fn node_file(&self) -> Option<PathBuf> {
        readable(&self.system_file).ok()?
    }

    fn node_default(&self) -> Outcome<PathBuf> {
        if self.has_content {
            return Ok(PathBuf::new());
        }
        readable(&self.system_file)?.or_else(|| self.has_variables.then(PathBuf::new)).ok_or_else(
            || {
                usage_error(&format!(
                    "{} does not exist; specify the configuration file with -c FILE, or create one \
                 with `surus init`",
                    self.system_file.display()
                ))
            },
        )
    }
}

/// Returns the path of a default file, or `None` if the file certainly does not exist.
fn readable(path: &Path) -> Outcome<Option<PathBuf>> {
    match File::open(path) {
        Ok(_) => Ok(Some(path.to_owned())),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(unreadable(path, &error)),
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Stop {
    let sudo = match error.kind() {
        ErrorKind::PermissionDenied => "run the command with sudo, or ",
        _ => "",
    };
    Stop::Error(format!(
        "could not read {}: {error}; {sudo}specify another configuration file with -c FILE",
        path.display()
    ))
}

fn usage_error(text: &str) -> Stop {
    eprintln!("Error: {text}");
    Stop::Code(USAGE)
}

/// Returns patronictl's default configuration path for the given environment.
fn user_file(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let own = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let configurations = own.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")))?;
    Some(configurations.join("patroni/patronictl.yaml"))
}

#[cfg(test)]
impl Search {
    /// Returns a search in an empty environment.
    pub(super) fn with_system_file(path: &Path) -> Search {
        Search { system_file: path.to_owned(), ..Search::default() }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn default_config_path_matches_patronictl() {
        let path = |set: &[(&str, &str)]| {
            let found = user_file(|name| {
                let (_, value) = set.iter().find(|(variable, _)| *variable == name)?;
                Some(OsString::from(value))
            });
            found.map(|path| path.display().to_string())
        };
        let home = ("HOME", "/home/a");
        let file = "/home/a/.config/patroni/patronictl.yaml";
        assert_eq!(path(&[home]).as_deref(), Some(file));
        let file = "/etc/xdg/patroni/patronictl.yaml";
        assert_eq!(path(&[home, ("XDG_CONFIG_HOME", "/etc/xdg")]).as_deref(), Some(file));
        assert_eq!(path(&[]), None);
    }

    #[test]
    fn system_file_is_the_last_default() {
        let dir = tempfile::tempdir().expect("a directory");
        let (system, user) = (dir.path().join("surus.yml"), dir.path().join("patronictl.yaml"));
        let mut search =
            Search { user_file: Some(user.clone()), ..Search::with_system_file(&system) };
        assert_eq!(search.client_default(), Ok(None));
        assert_eq!(search.node_default(), Err(Stop::Code(USAGE)));

        fs::write(&system, "").expect("the file is written");
        assert_eq!(search.patronictl_file(None), None);
        assert_eq!(search.client_default(), Ok(Some(system.clone())));
        assert_eq!(search.node_default(), Ok(system));

        search.has_content = true;
        assert_eq!(search.client_default(), Ok(None));
        assert_eq!(search.node_default(), Ok(PathBuf::new()));

        fs::write(&user, "").expect("the file is written");
        assert_eq!(search.patronictl_file(None), Some(user));
        search.from_variable = Some("variable.yml".into());
        assert_eq!(search.patronictl_file(None), Some("variable.yml".into()));
        assert_eq!(search.patronictl_file(Some("c.yml".as_ref())), Some("c.yml".into()));
    }

    /// A symlink loop is unreadable even for root.
    #[test]
    fn unreadable_default_is_not_treated_as_absent() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("loop.yml");
        std::os::unix::fs::symlink(&path, &path).expect("a symlink loop");
        let system = Search::with_system_file(&path);
        let user = Search { user_file: Some(path.clone()), ..Search::default() };
        let errors = [
            system.node_default().err(),
            system.client_default().err(),
            user.client_default().err(),
        ];
        for error in errors {
            assert!(matches!(&error, Some(Stop::Error(text)) if text.contains("loop.yml")));
        }
        let denied = unreadable(&path, &ErrorKind::PermissionDenied.into());
        assert!(matches!(denied, Stop::Error(text) if text.contains("with sudo")));
    }
}
