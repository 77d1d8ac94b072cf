//! Checks that configuration files for an earlier release are still valid, and their keys read.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Map, Value, json};

use super::Release;
use crate::harness::cluster::{Cluster, Node, Spec, merge};
use crate::release::{Ended, run};

/// Phrases in the warnings about keys that are not read.
const UNREAD: [&str; 4] = ["no effect", "unknown", "unused", "did you"];

fn validate(program: &Path, file: &Path) -> Ended {
    run(program, Path::new("/"), &["validate", "-i", &file.display().to_string()])
}

#[test]
fn keys_are_still_accepted_and_read() {
    let Some(release) = Release::from_environment() else { return };
    let Some(cluster) = Cluster::plan(Spec::default()) else { return };
    let (node, mut breaks, mut compared) = (&cluster.nodes[0], BTreeSet::new(), 0);
    let mut base: Value =
        serde_json::from_slice(&fs::read(node.config()).expect("read")).expect("JSON");
    let rules = base["bootstrap"].as_object_mut().and_then(|section| section.remove("pg_hba"));
    base["bootstrap"]["dcs"]["postgresql"]["pg_hba"] = json!(rules);
    let keys = include_str!("keys.yml").replace("NODE_DIR", &node.dir.display().to_string());
    for (key, value) in serde_saphyr::from_str::<Map<String, Value>>(&keys).expect("valid YAML") {
        let mut file = base.clone();
        merge(&mut file, &key.rsplit('.').fold(value, |inner, name| json!({ name: inner })));
        fs::write(node.config(), file.to_string()).expect("written");
        let [before, now] =
            [&release.program, &node.program].map(|it| validate(it, &node.config()));
        let is_unread =
            |line: &str| line.contains(&key) && UNREAD.iter().any(|it| line.contains(it));
        let was_read = !before.lines().any(|line| line.contains(&key));
        compared += usize::from(before.code == Some(0));
        if before.code == Some(0) && (now.code != Some(0) || was_read && now.lines().any(is_unread))
        {
            eprintln!("{key}: {now:?}");
            breaks.insert(key);
        }
    }
    assert!(compared > 60, "the release accepted only {compared} keys");
    assert!(breaks.is_empty(), "no longer accepted or read: {breaks:#?}");
}

/// Returns the keys that `validate` reports errors for.
fn faulty_keys(program: &Path, file: &Path) -> BTreeSet<String> {
    let (ended, name) = (validate(program, file), file.display().to_string());
    let errors = ended.lines().filter(|line| ended.code != Some(0) && !line.starts_with("warning"));
    let key = |line: &str| {
        let line = line.replace(&name, "");
        let mut words = line.split(|c: char| !c.is_alphanumeric() && !"._".contains(c));
        words.find(|word| word.trim_matches('.').contains('.')).unwrap_or(&line).to_owned()
    };
    errors.map(key).collect()
}

/// The examples are for other hosts, so they may have errors here, but must not get new ones.
#[test]
fn examples_of_the_manual_get_no_new_errors() {
    let Some(release) = Release::from_environment() else { return };
    let read = |file: &String| fs::read_to_string(file).expect("the file is readable");
    let mut examples: Vec<String> =
        release.files("docs/recipes", ".yml").iter().map(read).collect();
    let directories = [".", "docs", "docs/reference"].into_iter();
    let directories = directories.filter(|directory| release.source.join(directory).exists());
    for page in directories.flat_map(|directory| release.files(directory, ".md")) {
        let text = read(&page);
        let blocks = text.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
        examples.extend(blocks.filter(|block| block.starts_with("scope:")).map(String::from));
    }
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("surus.yml");
    for example in examples {
        fs::write(&file, &example).expect("written");
        let [before, now] = [&release.program, &Node::program()].map(|it| faulty_keys(it, &file));
        assert!(now.is_subset(&before), "{before:?} became {now:?} in:\n{example}");
    }
}
