//! Tests the advice that `scripts/demo` gives when a prerequisite is missing.
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use super::root;

/// Root has a different home directory, so it does not find the user's cargo. Advice to install
/// Rust would be misleading on its own.
#[test]
fn demo_under_sudo_without_cargo_suggests_omitting_sudo() {
    let bin = tempfile::tempdir().expect("a temporary directory");
    for name in ["dirname", "readlink"] {
        let mut candidates = ["/usr/bin", "/bin"].iter().map(|dir| Path::new(dir).join(name));
        let program = candidates.find(|path| path.exists()).expect("coreutils is installed");
        symlink(program, bin.path().join(name)).expect("the directory is writable");
    }
    let mut demo = Command::new("/bin/bash");
    demo.arg(root().join("scripts/demo")).env_clear().env("SUDO_USER", "joe");
    let output = demo.env("PATH", bin.path()).env("HOME", bin.path()).output().expect("bash runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("if joe has it, run this without sudo"), "{stderr}");
}
