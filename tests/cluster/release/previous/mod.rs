//! Tests that run both the binary of an earlier release and the current binary.
mod command_line;
mod configuration;
mod fixture;
mod rolling;
mod stopped;

use std::path::{Path, PathBuf};

use super::run;
use crate::harness::cluster::Node;
use crate::prerequisite::require;

/// A checkout of an earlier release, which also contains its binary.
pub struct Release {
    pub source: PathBuf,
    pub program: PathBuf,
    pub version: String,
}

impl Release {
    /// Returns the release in the directory `SURUS_BEFORE`, or `None` if the test is skipped.
    pub fn from_environment() -> Option<Release> {
        let source = std::env::var_os("SURUS_BEFORE").ok_or("SURUS_BEFORE is not set");
        let source = std::path::absolute(require("previous-release", source)?).expect("a path");
        let program = source.join("surus");
        let version = |program: &Path| {
            let output = run(program, Path::new("/"), &["--version"]).stdout;
            output.split_whitespace().nth(1).expect("a version").to_owned()
        };
        assert_ne!(version(&program), version(&Node::program()));
        Some(Release { version: version(&program), source, program })
    }

    /// Returns true if this release is older than `version`. As text, 0.10.0 would precede 0.9.0.
    fn precedes(&self, version: &str) -> bool {
        let numbers = |version: &str| -> Vec<u32> {
            version.split('.').map(|part| part.parse().expect("a number")).collect()
        };
        numbers(&self.version) < numbers(version)
    }

    /// Returns the files with this extension in a directory of the checkout.
    fn files(&self, directory: &str, extension: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.source.join(directory)).expect("the directory exists");
        let paths = entries.flatten().map(|entry| entry.path().display().to_string());
        let files: Vec<String> = paths.filter(|path| path.ends_with(extension)).collect();
        assert!(!files.is_empty(), "{directory} has no file *{extension}");
        files
    }
}
