//! Stores the entries of a map in file order, with an index by key.
use std::collections::BTreeMap;
use std::ops::Deref;

/// Entries with unique keys, in the order of their first insertion.
#[derive(Clone, Debug, PartialEq)]
pub struct Entries<T> {
    list: Vec<(String, T)>,
    positions: BTreeMap<String, usize>,
}

impl<T> Entries<T> {
    pub fn find(&self, key: &str) -> Option<&T> {
        self.positions.get(key).map(|at| &self.list[*at].1)
    }

    pub fn find_mut(&mut self, key: &str) -> Option<&mut T> {
        self.positions.get(key).map(|at| &mut self.list[*at].1)
    }

    /// Appends an entry, or replaces the value of an existing one in its place.
    pub fn insert(&mut self, key: String, value: T) {
        match self.find_mut(&key) {
            Some(old) => *old = value,
            None => {
                self.positions.insert(key.clone(), self.list.len());
                self.list.push((key, value));
            }
        }
    }

    /// Removes an entry in linear time. To remove many entries, build a new map instead.
    pub fn remove(&mut self, key: &str) -> Option<T> {
        let at = self.positions.remove(key)?;
        self.positions.values_mut().filter(|later| **later > at).for_each(|later| *later -= 1);
        Some(self.list.remove(at).1)
    }
}

impl<T> Default for Entries<T> {
    fn default() -> Entries<T> {
        Entries { list: Vec::new(), positions: BTreeMap::new() }
    }
}

impl<T> Deref for Entries<T> {
    type Target = [(String, T)];

    fn deref(&self) -> &[(String, T)] {
        &self.list
    }
}

impl<T> FromIterator<(String, T)> for Entries<T> {
    fn from_iter<I: IntoIterator<Item = (String, T)>>(pairs: I) -> Entries<T> {
        let mut entries = Entries::default();
        pairs.into_iter().for_each(|(key, value)| entries.insert(key, value));
        entries
    }
}

impl<T> IntoIterator for Entries<T> {
    type Item = (String, T);
    type IntoIter = std::vec::IntoIter<(String, T)>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_follows_replacement_and_removal() {
        let pairs = [("c", 1), ("a", 2), ("b", 3), ("a", 4)];
        let mut entries = Entries::from_iter(pairs.map(|(key, value)| (key.to_owned(), value)));
        assert_eq!(entries.remove("c"), Some(1));
        assert_eq!(["a", "b", "c"].map(|key| entries.find(key)), [Some(&4), Some(&3), None]);
        assert_eq!(*entries, [("a".to_owned(), 4), ("b".to_owned(), 3)]);
    }
}
