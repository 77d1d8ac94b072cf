//! Collects the values of a dynamic configuration that do not take effect as written.
//!
//! The parser is the only source of these findings. A change over REST is refused for them, and for
//! a stored configuration they are warnings.
use std::cell::{LazyCell, RefCell};

use serde_json::Value;

use crate::config::parse::diagnostics::Fault;
use crate::config::parse::reader::Section;
use crate::config::parse::tree::{Node, join};
use crate::config::value::scalar::python_truth;

/// The consequence of a value that the parser does not understand.
pub(super) const DEFAULT_IS_USED: &str = "its default is used instead";

/// A value that is ignored or replaced.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unusable {
    /// The key, and what is wrong with its value.
    pub fault: Fault,
    /// True if the value is malformed. False if it is empty or out of range, or if only one entry
    /// of a list is affected; Patroni runs with such values, too.
    pub is_malformed: bool,
}

/// The unusable values that the parser has found so far.
#[derive(Default)]
pub(crate) struct Findings(RefCell<Vec<Unusable>>);

impl Findings {
    /// Records an unusable value that is not malformed, and warns about it in `section`.
    pub fn add(&self, section: &Section, key: &str, problem: &str, consequence: &str) {
        let Some(node) = section.entry(key) else { return };
        section.warn(key, format!("{problem}; {consequence}"));
        let fault = Fault::new(&node.place, &join(&section.path, key), problem);
        self.0.borrow_mut().push(Unusable { fault, is_malformed: false });
    }

    /// Returns all findings. `errors` are the parser's errors for `top`, which is at `path`.
    pub(super) fn finish(self, top: &Node, path: &str, errors: &[Fault]) -> Vec<Unusable> {
        let top = LazyCell::new(|| top.value());
        let errors = errors.iter().map(|fault| {
            let key = fault.key.strip_prefix(path).unwrap_or_default().trim_start_matches('.');
            let is_malformed = value_at(&top, key).is_none_or(|value| !means_unset(value));
            Unusable { fault: fault.clone(), is_malformed }
        });
        errors.chain(self.0.into_inner()).collect()
    }
}

/// Returns true for what templates write to leave a key unset, such as `[]`, `false`, 0 and -1.
fn means_unset(value: &Value) -> bool {
    !python_truth(value) || value.as_i64().is_some_and(i64::is_negative)
}

/// Returns the value at a dotted path. One of its last two parts may contain dots itself, like the
/// name of a parameter or slot. For an item of a list, returns the list.
pub(crate) fn value_at<'a>(tree: &'a Value, key: &str) -> Option<&'a Value> {
    let ends = [key.find(['.', '[']), Some(key.len()), key.rfind('['), key.rfind('.')];
    ends.into_iter().flatten().find_map(|end| {
        let value = tree.get(&key[..end])?;
        key[end..].strip_prefix('.').map_or(Some(value), |rest| value_at(value, rest))
    })
}

#[cfg(test)]
mod tests;
