//! Records the system calls with which the copier changes or flushes files.
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use surus_pure::postgres::delta::protocol::Request;

use super::copier::Copier;
use super::lab::Node;

const CALLS: &str = "--trace=/^(p?writev?(64)?|ftruncate|fallocate|f(data)?sync|syncfs|\
                     (unlink|rename|mkdir|symlink)(at2?)?|rmdir)$";

#[derive(Clone, Debug)]
pub struct Call {
    pub name: String,
    /// The first file that the call's arguments name.
    pub path: PathBuf,
    /// The position among the thread's calls with this name and path, starting at 1. This is how
    /// strace counts when it injects a fault.
    pub number: u32,
}

/// Runs a copy that must succeed, and returns its calls that concern files in `root`.
pub fn record(target: &Node, request: &Request, root: &Path) -> Vec<Call> {
    Copier::start_under_strace(target, request, &["-y", "-s0", CALLS]).finish().success();
    let trace = fs::read_to_string(target.home.join("trace")).expect("read the trace");
    let mut counts = BTreeMap::new();
    let calls = trace.lines().filter_map(|line| {
        let (thread, call) = line.split_once(' ')?;
        let (name, arguments) = call.trim_start().split_once('(')?;
        let path =
            arguments.split(['<', '>', '"']).find(|part| Path::new(part).starts_with(root))?;
        let number = counts.entry((thread, name, path)).or_insert(0);
        *number += 1;
        Some(Call { name: name.into(), path: path.into(), number: *number })
    });
    calls.collect()
}
