//! The files of one host, and the script that installs them.
use surus_pure::quoting::shell_word;

/// The path of a member's configuration file.
pub const NODE_FILE: &str = "/etc/surus/surus.yml";
/// The beginning of the script, which defines the functions that the rest calls.
const SCRIPT_START: &str = include_str!("install.sh");

/// Determines the owner and the mode of an installed file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Public,
    /// Only root and the group `postgres` can read the file.
    Secret,
    /// The file belongs to `postgres`, and changes after the installation.
    Initial,
}

#[derive(Clone)]
pub struct File {
    /// The absolute path on the host.
    pub path: String,
    pub text: String,
    pub access: Access,
}

/// Files, and the commands of the script that precede and follow their installation.
#[derive(Clone, Default)]
pub struct Bundle {
    pub files: Vec<File>,
    checks: Vec<String>,
    steps: Vec<String>,
}

impl Bundle {
    pub fn file(mut self, path: &str, text: impl Into<String>, access: Access) -> Bundle {
        self.files.push(File { path: path.to_owned(), text: text.into(), access });
        self
    }

    /// Adds a command that must succeed before anything is installed.
    pub fn check(mut self, words: &[&str]) -> Bundle {
        self.checks.push(command(words));
        self
    }

    /// Adds a command that runs after the files are installed.
    pub fn step(mut self, words: &[&str]) -> Bundle {
        self.steps.push(command(words));
        self
    }

    pub fn and(mut self, other: &Bundle) -> Bundle {
        self.files.extend_from_slice(&other.files);
        self.checks.extend_from_slice(&other.checks);
        self.steps.extend_from_slice(&other.steps);
        self
    }

    /// Returns the text of the script `install` for the host `name`.
    pub fn script(&self, name: &str) -> String {
        // The node's file is installed by a step, because its validation needs the other files.
        let files = self.files.iter().filter(|file| file.path != NODE_FILE);
        let files = files.map(|file| match file.access {
            Access::Public => command(&["put", "root", "root", "644", &file.path]),
            Access::Secret => command(&["put", "root", "postgres", "640", &file.path]),
            Access::Initial => command(&["put_initial", &file.path]),
        });
        let mut lines = self.checks.clone();
        lines.extend(files);
        lines.push("systemctl daemon-reload".into());
        lines.extend_from_slice(&self.steps);
        lines.push(command(&["echo", &format!("Installed the files of {name}.")]));
        format!("{SCRIPT_START}\n{}\n", lines.join("\n"))
    }
}

fn command(words: &[&str]) -> String {
    Vec::from_iter(words.iter().map(|word| shell_word(word))).join(" ")
}
