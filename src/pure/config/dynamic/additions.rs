//! The dynamic keys that the released `Dynamic` cannot get as fields.
use std::sync::Arc;

use serde_json::Value;

use super::unusable::Findings;
use super::{read_peer, seconds};
use crate::config::StandbyCluster;
use crate::config::keys::ADDED_DYNAMIC;
use crate::config::parse::diagnostics::Report;
use crate::config::parse::reader::Section;
use crate::config::parse::tree::Node;

/// The values of the keys after `added:` in `keys.rs`.
#[derive(Clone, Debug, PartialEq)]
pub struct DynamicAdditions {
    /// The address in the section `peer_cluster`.
    pub peer_cluster: Option<StandbyCluster>,
    /// The longest time for which the guard suspends the primary. 0 means that it never does.
    pub primary_suspend_timeout_ms: u64,
}

impl DynamicAdditions {
    /// Parses these keys of `ClusterState::config`, and applies their defaults and limits. The
    /// other keys are not read, so the result need not be cached.
    pub fn of(config: Option<&Value>) -> DynamicAdditions {
        let names = ADDED_DYNAMIC.iter().flat_map(|key| key.names);
        let set = names.filter_map(|&name| Some((name.to_owned(), config?.get(name)?.clone())));
        let tree =
            Node::from_value(&Value::Object(set.collect()), &Arc::from("dynamic configuration"));
        DynamicAdditions::read(&Section::at(&tree, "", &Report::default()), &Findings::default())
    }

    /// Reads the keys. The validation of the dynamic configuration reports its findings.
    pub(super) fn read(top: &Section, findings: &Findings) -> DynamicAdditions {
        DynamicAdditions {
            peer_cluster: read_peer(&top.child("peer_cluster")),
            primary_suspend_timeout_ms: seconds(top, findings, "primary_suspend_timeout"),
        }
    }
}
