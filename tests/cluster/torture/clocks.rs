//! Time namespaces that give every node a CLOCK_BOOTTIME and CLOCK_MONOTONIC that differ from the
//! other nodes' by days.
//!
//! An offset can be set only before the first process enters a namespace. Clock jumps under running
//! processes therefore cannot be simulated, but reboots with different clocks can.
use std::fs::File;
use std::path::{Path, PathBuf};

use super::disk::{run, text};
use crate::prerequisite::require;

const DAY_S: usize = 86_400;

/// One time namespace per node, each kept alive by a file until this value is dropped.
pub struct Clocks {
    files: Vec<PathBuf>,
}

impl Clocks {
    /// Creates the namespaces. Returns `None` if the test is skipped.
    pub fn make(nodes: usize, dir: &Path) -> Option<Clocks> {
        let files: Vec<_> = (0..nodes).map(|k| dir.join(format!("clock{k}"))).collect();
        let made = files.iter().enumerate().try_for_each(|(k, file)| make(file, k));
        let clocks = Clocks { files };
        require("namespaces", made.map(|()| clocks))
    }

    /// Returns the arguments that precede a node's daemon command.
    pub fn prefix(&self, k: usize) -> Vec<String> {
        let enter =
            |file: &PathBuf| vec![String::from("nsenter"), format!("--time={}", file.display())];
        self.files.get(k).map(enter).unwrap_or_default()
    }
}

fn make(file: &Path, k: usize) -> Result<(), String> {
    File::create(file).map_err(|error| error.to_string())?;
    let (boottime, monotonic) = (((2 * k + 1) * DAY_S).to_string(), (k * DAY_S).to_string());
    let keep = format!("--time={}", text(file));
    run("unshare", &[&keep, "--boottime", &boottime, "--monotonic", &monotonic, "true"]).map(|_| ())
}

impl Drop for Clocks {
    fn drop(&mut self) {
        for file in &self.files {
            run("umount", &[text(file)]).ok();
            std::fs::remove_file(file).ok();
        }
    }
}
