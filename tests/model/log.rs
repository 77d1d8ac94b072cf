//! The replicated log of a model: abstract entries, and the cluster state after each entry.
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex};

use surus_pure::cluster::state::ClusterState;
use surus_pure::cluster::state::command::{Command, Outcome};

/// A model log. Histories with the same entries share their states, which makes logs cheap to store
/// and compare.
#[derive(Clone, Debug)]
pub struct Log<E> {
    entries: Arc<Vec<E>>,
    states: Arc<Vec<Arc<ClusterState>>>,
    cache: Arc<Mutex<StateCache<E>>>,
}

/// Cache of the state after each sequence of entries; `None` if the last entry is rejected.
type StateCache<E> = HashMap<Vec<E>, Option<Arc<ClusterState>>>;

impl<E: Clone + Eq + Hash> Log<E> {
    pub fn new(first: ClusterState) -> Log<E> {
        let states = Arc::new(vec![Arc::new(first)]);
        Log { entries: Arc::default(), states, cache: Arc::default() }
    }

    /// Returns the state after all entries.
    pub fn head(&self) -> &Arc<ClusterState> {
        self.states.last().expect("the initial state exists")
    }

    /// Returns the state after `applied` entries, or `None` if the log is shorter.
    pub fn after(&self, applied: usize) -> Option<&Arc<ClusterState>> {
        self.states.get(applied)
    }

    /// Returns the number of entries that match the predicate.
    pub fn count(&self, is_wanted: &dyn Fn(&E) -> bool) -> usize {
        self.entries.iter().filter(|entry| is_wanted(entry)).count()
    }

    /// Commits an entry. Returns false, without appending it, if the entry is rejected.
    pub fn commit(&mut self, entry: E, command: Command) -> bool {
        let mut entries = Vec::clone(&self.entries);
        entries.push(entry);
        let mut cache = self.cache.lock().expect("no checker thread panicked");
        let after = cache.get(&entries).cloned().unwrap_or_else(|| {
            let after = applied(self.head(), command);
            cache.insert(entries.clone(), after.clone());
            after
        });
        let Some(state) = after else { return false };
        self.entries = Arc::new(entries);
        Arc::make_mut(&mut self.states).push(state);
        true
    }
}

fn applied(before: &ClusterState, command: Command) -> Option<Arc<ClusterState>> {
    let mut state = before.clone();
    let done = state.apply(state.applied + 1, command) == Outcome::Done;
    done.then(|| Arc::new(state))
}

impl<E: Hash> Hash for Log<E> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.entries.hash(hasher);
    }
}

impl<E: PartialEq> PartialEq for Log<E> {
    fn eq(&self, other: &Log<E>) -> bool {
        self.entries == other.entries
    }
}
