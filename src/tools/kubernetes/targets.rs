//! Decides how the Service's selector and the pod's label follow the member's role.
use serde_json::{Value, json};

use super::api::Object;
use super::health::{Leadership, Member};
use surus_pure::problem::Problem;

/// The label with which a StatefulSet identifies each of its pods.
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// Matches no pod, because a pod's name ends with a number. A Service without any selector would
/// keep its last endpoints.
const NO_POD: &str = "none";
/// The label that the replicas' Service selects.
const ROLE: &str = "surus/role";

pub(super) struct Change {
    /// A JSON merge patch.
    pub patch: Value,
    /// The predicate of the log message, whose subject is the object.
    pub result: String,
}

/// An object in Kubernetes that depends on the member's role.
pub(super) trait Target {
    type Role: Copy + PartialEq;

    fn object(&self) -> &Object;

    fn role(member: &Member) -> Result<Self::Role, Problem>;

    /// Returns the change that the object needs, if any.
    fn change(&self, role: Self::Role, current: &Value) -> Option<Change>;
}

/// The selector of the primary's Service. It names one pod, so it never selects two.
pub(super) struct Selector {
    pub service: Object,
    pub pod: String,
}

impl Target for Selector {
    type Role = Leadership;

    fn object(&self) -> &Object {
        &self.service
    }

    fn role(member: &Member) -> Result<Leadership, Problem> {
        member.leadership()
    }

    fn change(&self, role: Leadership, current: &Value) -> Option<Change> {
        let is_selected = current["spec"]["selector"][POD_NAME] == self.pod.as_str();
        // An interrupted leader keeps the Service. It may resume while the API server is down.
        let (pod, shown) = match (role, is_selected) {
            (Leadership::Leads, false) => (self.pod.as_str(), self.pod.as_str()),
            (Leadership::Follows, true) => (NO_POD, "no pod"),
            _ => return None,
        };
        let patch = json!({"spec": {"selector": {POD_NAME: pod}}});
        Some(Change { patch, result: format!("now selects {shown}") })
    }
}

pub(super) struct ReplicaLabel {
    pub pod: Object,
}

impl Target for ReplicaLabel {
    type Role = bool;

    fn object(&self) -> &Object {
        &self.pod
    }

    fn role(member: &Member) -> Result<bool, Problem> {
        member.is_replica()
    }

    fn change(&self, is_replica: bool, current: &Value) -> Option<Change> {
        let value = is_replica.then_some("replica");
        (current["metadata"]["labels"][ROLE].as_str() != value).then(|| {
            let has = if is_replica { "now has" } else { "no longer has" };
            let patch = json!({"metadata": {"labels": {ROLE: value}}});
            Change { patch, result: format!("{has} the label {ROLE}=replica") }
        })
    }
}
