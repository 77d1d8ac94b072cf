//! Reads the examples of the manual, and substitutes what a reader would adapt.
use std::fs;
use std::path::Path;

use serde_json::Value;

/// Returns the text of a file below `docs/`.
pub fn page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(name);
    fs::read_to_string(path).expect("the page exists")
}

/// Returns the first code block of a page that contains `marker`, without its indentation.
pub fn block(name: &str, marker: &str) -> String {
    let text = page(name);
    let block = text.split("```").skip(1).step_by(2).find(|it| it.contains(marker)).expect(marker);
    let indentation = block.rsplit('\n').next().unwrap_or_default();
    let lines = block.split_inclusive('\n').skip(1);
    lines.map(|line| line.strip_prefix(indentation).unwrap_or(line)).collect()
}

/// Parses an example after replacing each text, which must occur in it.
#[track_caller]
pub fn adapt(example: &str, substitutions: &[(&str, String)]) -> Value {
    let mut text = example.to_owned();
    for (from, to) in substitutions {
        assert!(text.contains(from), "the example has no `{from}`");
        text = text.replace(from, to);
    }
    surus_pure::config::yaml_value(&text).expect("the example is valid YAML")
}

pub fn text(path: impl AsRef<Path>) -> String {
    path.as_ref().display().to_string()
}
