//! Locates keys and rules in the texts of a configuration, for the checks that follow its parsing.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::diagnostics::{Place, Report};
use super::tree::Node;
use super::yaml;

/// The parsed texts. A text with a syntax error has no places.
pub struct Places {
    trees: Vec<Node>,
    /// The numbers of the lines, by their source and by their text without list syntax.
    lines: BTreeMap<(Arc<str>, String), BTreeSet<usize>>,
}

impl Places {
    /// Parses the named texts of a configuration.
    pub fn new(parts: &[(String, String)]) -> Places {
        let mut places = Places { trees: Vec::new(), lines: BTreeMap::new() };
        for (name, text) in parts {
            let source = Arc::from(name.as_str());
            places.trees.extend(yaml::parse(&source, text, &Report::default()).ok());
            for (line, number) in text.lines().zip(1..) {
                let bare = line.trim_matches([' ', '-', '"', '\'']).to_owned();
                places.lines.entry((source.clone(), bare)).or_default().insert(number);
            }
        }
        places
    }

    /// Returns the location of the dotted path `key`, or of its section if it is absent.
    pub fn of_key(&self, key: &str) -> Option<Place> {
        let parts: Vec<&str> = key.split('.').collect();
        let mut best: Option<(usize, &Place)> = None;
        for mut node in &self.trees {
            for depth in 0..parts.len() {
                // The name of an extension's parameter contains dots.
                let whole = node.get(&parts[depth..].join("."));
                let Some(next) = whole.or_else(|| node.get(parts[depth])) else { break };
                node = next;
                if best.is_none_or(|(deepest, _)| depth >= deepest) {
                    best = Some((depth, &node.place));
                }
            }
        }
        best.map(|(_, place)| place.clone())
    }

    /// Returns the line of a rule in the list that starts at `list`, if it is written literally.
    pub fn line_of_rule(&self, list: &Place, rule: &str) -> Option<usize> {
        let key = (list.source.clone(), rule.lines().next()?.trim().to_owned());
        self.lines.get(&key)?.range(list.line?..).next().copied()
    }
}
