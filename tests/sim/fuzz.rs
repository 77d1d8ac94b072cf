//! Runs the fuzz targets on the stable toolchain with every corpus input, random bytes, and mutated
//! corpus inputs. Inputs that once caused a failure stay in the corpus.
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::sample::Index;

type Target = fn(&[u8]);
/// Corpus inputs with their file names.
type Corpus = Vec<(String, Vec<u8>)>;

fn targets() -> Vec<(&'static str, Target)> {
    let mut all: Vec<(&str, Target)> = surus_sim::fuzz::TARGETS.to_vec();
    all.extend(surus_host::fuzz::TARGETS);
    all.sort_by_key(|(name, _)| *name);
    all
}

fn fuzz_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz")
}

/// Returns the checked-in corpus of a target, sorted by file name.
fn corpus(target: &str) -> Corpus {
    let entries =
        fs::read_dir(fuzz_dir().join("corpus").join(target)).into_iter().flatten().flatten();
    let mut all: Corpus = entries
        .filter_map(|entry| {
            Some((entry.path().display().to_string(), fs::read(entry.path()).ok()?))
        })
        .collect();
    all.sort();
    all
}

#[derive(Clone, Debug)]
enum Change {
    Set(Index, u8),
    Remove(Index, u8),
    Repeat(Index, u8),
    Insert(Index, Vec<u8>),
    Truncate(Index),
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        (any::<Index>(), any::<u8>()).prop_map(|(at, byte)| Change::Set(at, byte)),
        (any::<Index>(), 0..20u8).prop_map(|(at, count)| Change::Remove(at, count)),
        (any::<Index>(), 0..20u8).prop_map(|(at, count)| Change::Repeat(at, count)),
        (any::<Index>(), prop::collection::vec(any::<u8>(), 1..8))
            .prop_map(|(at, bytes)| Change::Insert(at, bytes)),
        any::<Index>().prop_map(Change::Truncate),
    ]
}

fn changed(mut bytes: Vec<u8>, changes: &[Change]) -> Vec<u8> {
    for change in changes {
        let length = bytes.len() + 1;
        let range = |at: &Index, count: &u8| {
            let from = at.index(length);
            from..(from + usize::from(*count)).min(length - 1)
        };
        match change {
            Change::Set(at, byte) => {
                let at = at.index(length);
                bytes.splice(at..(at + 1).min(length - 1), [*byte]);
            }
            Change::Remove(at, count) => drop(bytes.drain(range(at, count))),
            Change::Repeat(at, count) => {
                let part = bytes[range(at, count)].to_vec();
                let from = at.index(length);
                bytes.splice(from..from, part);
            }
            Change::Insert(at, new) => {
                let at = at.index(length);
                bytes.splice(at..at, new.iter().copied());
            }
            Change::Truncate(at) => bytes.truncate(at.index(length)),
        }
    }
    bytes
}

/// Spec: SEC-45.
#[test]
fn corpus_inputs_do_not_panic() {
    for (name, target) in targets() {
        let inputs = corpus(name);
        assert!(!inputs.is_empty(), "fuzz/corpus/{name} is empty; add a seed input");
        for (file, bytes) in inputs {
            let result = std::panic::catch_unwind(|| target(&bytes));
            assert!(result.is_ok(), "{file} makes the target {name} panic");
        }
    }
}

/// A target without a fuzzer binary is never fuzzed, and a target that no test calls is forgotten.
#[test]
fn every_target_has_fuzzer_binary() {
    let read = |file| fs::read_to_string(fuzz_dir().join(file)).expect("the manifest exists");
    let manifests = read("Cargo.toml") + &read("host/Cargo.toml");
    let mut binaries: Vec<&str> = manifests
        .lines()
        .filter_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"'))
        .filter(|name| !name.starts_with("surus-fuzz"))
        .collect();
    binaries.sort_unstable();
    let names: Vec<&str> = targets().iter().map(|(name, _)| *name).collect();
    assert_eq!(binaries, names);
    for name in names {
        let file = fuzz_dir().join(format!("fuzz_targets/{name}.rs"));
        let text = fs::read_to_string(&file).unwrap_or_default();
        assert!(text.contains("fuzz::"), "{} calls no target", file.display());
    }
}

/// Every target with its corpus, read once.
static ALL: LazyLock<Vec<(Target, Corpus)>> =
    LazyLock::new(|| targets().into_iter().map(|(name, target)| (target, corpus(name))).collect());

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        for (_, target) in targets() {
            target(&bytes);
        }
    }

    #[test]
    fn mutated_corpus_inputs_do_not_panic(
        which in any::<Index>(),
        changes in prop::collection::vec(change(), 1..5),
    ) {
        for (target, inputs) in ALL.iter() {
            target(&changed(which.get(inputs).1.clone(), &changes));
        }
    }
}
