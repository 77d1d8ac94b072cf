//! The node that a fault targets, identified by its number or by its role when the fault starts.
use serde::{Deserialize, Serialize};

use crate::engine::rng::Rng;
use surus_pure::problem::{Problem, problem};

/// The node that a fault targets. Scenario files write `leader`, `arbiter` or a name such as `n0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Target {
    /// The node with this number.
    Node(usize),
    /// The lease holder at that moment.
    Holder,
    /// The Raft leader at that moment.
    Arbiter,
}

impl Target {
    /// Returns a random target among `nodes` nodes, favoring the leader and the arbiter.
    pub fn random(rng: &mut Rng, nodes: usize) -> Target {
        match rng.below(5) {
            0 | 1 => Target::Holder,
            2 => Target::Arbiter,
            _ => Target::Node(rng.below(nodes)),
        }
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Target::Node(node) => write!(f, "n{node}"),
            Target::Holder => f.write_str("the leader"),
            Target::Arbiter => f.write_str("the arbiter"),
        }
    }
}

impl TryFrom<String> for Target {
    type Error = Problem;

    fn try_from(text: String) -> Result<Target, Problem> {
        let number = |digits: &str| digits.parse().ok();
        match text.as_str() {
            "leader" => Ok(Target::Holder),
            "arbiter" => Ok(Target::Arbiter),
            node => node.strip_prefix('n').and_then(number).map(Target::Node).ok_or_else(|| {
                problem!(
                    "`{text}` is not a valid target; use leader, arbiter, or a node name such as \
                     n0, n1, …"
                )
            }),
        }
    }
}

impl From<Target> for String {
    fn from(target: Target) -> String {
        match target {
            Target::Node(node) => format!("n{node}"),
            Target::Holder => String::from("leader"),
            Target::Arbiter => String::from("arbiter"),
        }
    }
}

/// The members to which a step's fault or an expected state applies. A role is looked up at each
/// use, because the member that will initialize the cluster is not known in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Members {
    Any,
    One(Target),
}

impl std::fmt::Display for Members {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Members::Any => f.write_str("any member"),
            Members::One(target) => write!(f, "{target}"),
        }
    }
}

impl TryFrom<String> for Members {
    type Error = Problem;

    fn try_from(text: String) -> Result<Members, Problem> {
        if text == "any" {
            return Ok(Members::Any);
        }
        Target::try_from(text.clone()).map(Members::One).map_err(|_| {
            problem!(
                "`{text}` is not a valid target; use any, leader, arbiter, or a node name such as \
                 n0, n1, …"
            )
        })
    }
}

impl From<Members> for String {
    fn from(members: Members) -> String {
        match members {
            Members::Any => String::from("any"),
            Members::One(target) => target.into(),
        }
    }
}
