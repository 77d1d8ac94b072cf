//! Tests of configuration directories, and of the limits on the size of a configuration.
use std::fs;

use surus_host::config::{examine, load_file};
use surus_pure::config::yaml_value;

use super::*;

#[test]
fn directory_entries_without_configuration_are_skipped() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, text) in [("a.yml", WITNESS), ("b.yml", ""), ("c.yaml", "---\n# nothing\n")] {
        fs::write(dir.path().join(name), text).expect("the file is written");
    }
    fs::create_dir(dir.path().join("d.yml")).expect("a subdirectory");
    std::os::unix::fs::symlink("absent", dir.path().join(".#a.yml")).expect("a link");
    assert_eq!(load_file(dir.path()).expect("valid").warnings.len(), 3);
}

/// Otherwise the node would run initdb where Patroni waits for a leader.
#[test]
fn null_in_later_file_removes_the_key() {
    let first = format!("{WITNESS}bootstrap: {{dcs: {{}}}}\n");
    let parts = [("a".to_owned(), first), ("b".to_owned(), "bootstrap:\n".to_owned())];
    let config = read_parts(Path::new("dir"), &parts, &BTreeMap::new()).config.expect("valid");
    assert!(config.bootstrap.is_none() && config.warnings.len() == 1, "{config:?}");
}

#[test]
fn empty_configuration_is_one_error() {
    for text in ["", "# nothing\n", "{}"] {
        let found = faults(text);
        assert!(found.len() == 1 && found[0].contains("is empty"), "{found:?}");
    }
}

#[test]
fn oversized_file_directory_and_device_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, bytes) in [("a.yml", 9 << 20), ("b.yml", 9 << 20), ("huge", 3 << 30)] {
        let file = fs::File::create(dir.path().join(name)).expect("a file");
        file.set_len(bytes).expect("a sparse file");
    }
    for path in [dir.path(), &dir.path().join("huge"), Path::new("/dev/zero")] {
        let message = &examine(path).faults[0].message;
        assert!(message.contains("too large: the limit is 16 MiB"), "{message}");
    }
}

#[test]
fn aliases_are_limited_only_by_their_expansion() {
    let uses: String = (0..500).map(|n| format!("s{n}: *a\nt{n}: {{<<: *a}}\n")).collect();
    assert_eq!(yaml_value(&format!("a: &a {{k: v}}\n{uses}")).expect("valid")["t499"]["k"], "v");
    let level = |n: usize| format!("a{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(9));
    let bomb = format!("a0: &a0 x\n{}", (1..12).map(level).collect::<String>());
    assert!(faults(&bomb)[0].contains("is too large"), "{:?}", faults(&bomb));
}

#[test]
fn deep_nesting_is_refused_with_the_limit() {
    for depth in [70, 5000] {
        let text = format!("a: {}{}", "[".repeat(depth), "]".repeat(depth));
        // Unoptimized, the parser needs the stack size of the main thread, on which Surus runs it.
        let thread = std::thread::Builder::new().stack_size(8 << 20).spawn(move || faults(&text));
        let found = thread.expect("a thread").join().expect("no panic");
        assert!(found[0].contains("the limit is 64 levels"), "{found:?}");
    }
}
