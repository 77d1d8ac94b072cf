//! Checks the purpose, license and source of every dependency.
use std::process::Command;

use serde_json::Value;

use super::{read, root};

/// Licenses that require only attribution.
const LICENSES: &[&str] = &[
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Zlib",
];

/// Returns the dependencies that are neither inherited from the workspace nor have a comment on
/// their line or the previous one.
fn uncommented(manifest: &str) -> Vec<&str> {
    let (mut in_dependencies, mut previous, mut names) = (false, "", Vec::new());
    for line in manifest.lines() {
        if line.starts_with('[') {
            in_dependencies = line.ends_with("dependencies]");
        } else if let Some((name, rest)) = line.split_once(" = ").filter(|_| in_dependencies) {
            let has_comment = rest.contains(" # ") || previous.starts_with("# ");
            names.extend((!has_comment && !line.contains("workspace = true")).then_some(name));
        }
        previous = line;
    }
    names
}

/// Returns true if the SPDX expression can be satisfied with `LICENSES` alone.
fn is_permissive(license: &str) -> bool {
    let license = license.replace(" / ", " OR ").replace('/', " OR ");
    license.split(" AND ").all(|part| {
        part.trim_matches(['(', ')']).split(" OR ").any(|choice| LICENSES.contains(&choice))
    })
}

/// Spec: SEC-37.
#[test]
fn every_dependency_has_comment() {
    let example = "[dependencies]\n# why\na = 1\nb = 1 # why\nc = 1\n[lib]\nd = 1\n";
    assert_eq!(uncommented(example), ["c"]);
    for package in [".", "src/host", "src/pure", "src/sim", "src/statechart"] {
        let manifest = read(&format!("{package}/Cargo.toml"));
        assert_eq!(uncommented(&manifest), [""; 0], "{package}: state each dependency's purpose");
    }
}

/// Spec: SEC-37.
#[test]
fn dependencies_are_permissively_licensed_and_from_one_registry() {
    assert!(
        ["(MIT OR Apache-2.0) AND Unicode-3.0", "Unlicense/MIT"].map(is_permissive) == [true; 2]
    );
    assert!(["GPL-3.0", "MIT AND GPL-3.0", ""].map(is_permissive) == [false; 3]);
    let lock = read("Cargo.lock");
    let sources: Vec<&str> = lock.lines().filter(|line| line.starts_with("source = ")).collect();
    assert!(sources.iter().all(|source| *source == sources[0] && source.contains("registry+")));
    let platform = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--locked", "--format-version", "1", "--filter-platform", &platform])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let packages = metadata["packages"].as_array().expect("a list of packages");
    assert!(packages.len() > 100);
    for package in packages {
        let license = package["license"].as_str().unwrap_or_default();
        assert!(is_permissive(license), "{} has the license {license:?}", package["name"]);
    }
}

/// The compiler and clippy keep clocks and I/O out of the pure crates. This test checks that they
/// are still configured to do so.
/// Spec: HA-5.
#[test]
fn pure_crates_cannot_use_clocks_or_runtimes() {
    for package in ["src/pure", "src/statechart"] {
        let manifest = read(&format!("{package}/Cargo.toml"));
        for name in ["actix", "libc", "rand", "rustix", "sled", "tokio", "tracing"] {
            assert!(!manifest.contains(&format!("\n{name}")), "{package} depends on {name}");
        }
        assert!(manifest.contains("[lints]\nworkspace = true"), "{package} ignores the lints");
        let config = read(&format!("{package}/clippy.toml"));
        for clock in ["std::time::Instant", "std::time::SystemTime", "jiff::Timestamp::now"] {
            assert!(config.contains(&format!("\"{clock}\"")), "{package} allows {clock}");
        }
    }
}
