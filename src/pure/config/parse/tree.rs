//! Represents a configuration as a tree in which every value records its source location.
//!
//! Files are parsed by `yaml`. The dynamic configuration, which is JSON, is converted to the same
//! tree.
use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Map, Value};

use super::diagnostics::Place;
use super::entries::Entries;

/// A value and its source location.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// The file and line, or the environment variable, that the value came from.
    pub place: Place,
    pub kind: Kind,
}

/// The content of a node.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// Null, boolean, number or string.
    Scalar(Value),
    List(Vec<Node>),
    Map(Entries<Node>),
}

impl Node {
    /// Builds a tree from JSON, without line numbers.
    pub fn from_value(value: &Value, source: &Arc<str>) -> Node {
        let kind = match value {
            Value::Array(items) => {
                Kind::List(items.iter().map(|v| Node::from_value(v, source)).collect())
            }
            Value::Object(map) => Kind::Map(
                map.iter().map(|(k, v)| (k.clone(), Node::from_value(v, source))).collect(),
            ),
            scalar => Kind::Scalar(scalar.clone()),
        };
        Node { place: Place::new(source, None), kind }
    }

    /// Returns the value without locations.
    pub fn value(&self) -> Value {
        match &self.kind {
            Kind::Scalar(value) => value.clone(),
            Kind::List(items) => Value::Array(items.iter().map(Node::value).collect()),
            Kind::Map(entries) => {
                let pairs = entries.iter().map(|(k, node)| (k.clone(), node.value()));
                Value::Object(pairs.collect::<Map<_, _>>())
            }
        }
    }

    /// Returns true for null, which Patroni treats like an absent key.
    pub fn is_null(&self) -> bool {
        self.kind == Kind::Scalar(Value::Null)
    }

    /// Returns true for an empty string, list or map.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.kind {
            Kind::Scalar(value) => value.as_str() == Some(""),
            Kind::List(items) => items.is_empty(),
            Kind::Map(entries) => entries.is_empty(),
        }
    }

    /// Returns the entry `key` of a map, or `None` if the entry is null or this node is not a map.
    pub fn get(&self, key: &str) -> Option<&Node> {
        let Kind::Map(entries) = &self.kind else { return None };
        entries.find(key).filter(|n| !n.is_null())
    }

    /// Like [`Node::get`], but returns a mutable reference.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        let Kind::Map(entries) = &mut self.kind else { return None };
        entries.find_mut(key).filter(|n| !n.is_null())
    }

    /// Removes the entry `key` of a map, and returns it unless it is null.
    pub(crate) fn take(&mut self, key: &str) -> Option<Node> {
        let Kind::Map(entries) = &mut self.kind else { return None };
        entries.remove(key).filter(|node| !node.is_null())
    }

    /// Stores `node` at a path of keys, creating intermediate maps as needed.
    pub fn set(&mut self, path: &[&str], node: Node) {
        let Some((first, rest)) = path.split_first() else {
            *self = node;
            return;
        };
        if !matches!(self.kind, Kind::Map(_)) {
            self.kind = Kind::Map(Entries::default());
        }
        let Kind::Map(entries) = &mut self.kind else { return };
        match entries.find_mut(first) {
            Some(child) => child.set(rest, node),
            None => {
                let kind = Kind::Map(Entries::default());
                let mut child = Node { place: node.place.clone(), kind };
                child.set(rest, node);
                entries.insert(first.to_string(), child);
            }
        }
    }

    /// Merges `other` into this tree. Maps are merged recursively, and any other value is replaced.
    /// As in Patroni, null removes an existing key.
    pub fn merge(&mut self, other: Node) {
        match (&mut self.kind, other.kind) {
            (Kind::Map(mine), Kind::Map(theirs)) => {
                let mut removed = BTreeSet::new();
                for (key, node) in theirs {
                    match mine.find_mut(&key) {
                        Some(_) if node.is_null() => _ = removed.insert(key),
                        Some(old) => old.merge(node),
                        None => mine.insert(key, node),
                    }
                }
                if !removed.is_empty() {
                    let all = std::mem::take(mine).into_iter();
                    *mine = all.filter(|(key, _)| !removed.contains(key)).collect();
                }
            }
            (kind, other_kind) => {
                *kind = other_kind;
                self.place = other.place;
            }
        }
    }
}

/// Returns `path.key`, or only `key` if `path` is empty.
pub fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_string() } else { format!("{path}.{key}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn tree(value: Value) -> Node {
        Node::from_value(&value, &Arc::from("f"))
    }

    #[test]
    fn merge_replaces_scalars_and_joins_maps() {
        let mut node = tree(json!({"a": {"b": 1, "c": 2}, "d": [1]}));
        node.merge(tree(json!({"a": {"c": 3}, "d": [2]})));
        assert_eq!(node.value(), json!({"a": {"b": 1, "c": 3}, "d": [2]}));
    }

    #[test]
    fn set_creates_intermediate_maps() {
        let mut node = tree(json!({"a": 1}));
        node.set(&["a", "b"], tree(json!(2)));
        assert_eq!(node.value(), json!({"a": {"b": 2}}));
    }
}
