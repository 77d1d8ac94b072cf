//! Derives the facts about the configuration with which this node would create the cluster.
use std::cell::RefCell;

use serde_json::Value;

use surus_pure::config::Dynamic;
use surus_pure::config::dynamic::default_ttl::first_settings;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct BootstrapFacts {
    pub ttl_ms: u64,
    pub is_standby: bool,
}

thread_local! {
    /// The last configuration and its facts. Its validation costs more than all other facts.
    static LAST: RefCell<Option<(Value, BootstrapFacts)>> = const { RefCell::new(None) };
}

impl BootstrapFacts {
    pub(super) fn of(config: &Value) -> BootstrapFacts {
        LAST.with_borrow_mut(|last| match last {
            Some((known, facts)) if known == config => *facts,
            _ => {
                let Dynamic { ttl_ms, standby_cluster, .. } = first_settings(Some(config));
                let facts = BootstrapFacts { ttl_ms, is_standby: standby_cluster.is_some() };
                *last = Some((config.clone(), facts));
                facts
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_follow_changed_configuration() {
        let ttl_ms = |ttl: u64| BootstrapFacts::of(&serde_json::json!({ "ttl": ttl })).ttl_ms;
        assert_eq!([30, 30, 40, 30].map(ttl_ms), [30_000, 30_000, 40_000, 30_000]);
    }
}
