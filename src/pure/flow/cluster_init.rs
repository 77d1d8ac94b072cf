//! Implements the guards, actions and activities of `statecharts/cluster_init.json`.
//!
//! The flow runs under a lease granted for this purpose, so a node that dies during initialization
//! does not block the cluster. Its lease expires, its guard stops any server it started, and
//! another node may try.
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::cluster::state::command::Command;
use crate::machine::any::Occurrence;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::operation::{
    BUILT_IN_DELTA, FlowInput, Operation, ReinitOptions, Remote, Report, StartAs, StopMode,
    WipePermission,
};

include!(concat!(env!("OUT_DIR"), "/cluster_init.rs"));

/// Effectively no timeout, as a restore is unbounded. The bootstrap flow enforces the timeouts.
const NO_LIMIT_MS: Millis = 2 * 365 * 24 * 3_600_000;
/// The most characters of an error message written to the Raft log, which every node stores.
const REASON_CHARS_MAX: usize = 2000;

/// The knowledge of the cluster initialization flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterInit {
    /// The epoch of the lease under which the cluster is created.
    pub epoch: u64,
    /// This node's name.
    pub node: String,
    /// Whether the data directory already contains data, which is then adopted instead of created.
    pub has_data: bool,
    /// Whether a server that Surus did not start runs on the data. It is adopted without a restart.
    #[serde(default)]
    pub runs: bool,
    /// The remote server that initializes a standby cluster, or `None` for a primary cluster.
    pub remote: Option<Remote>,
    /// The number of this node's earlier attempts to create the cluster.
    #[serde(default)]
    pub earlier_attempts: u32,
    /// The initial dynamic configuration: `bootstrap.dcs`, or that of the adopted data.
    pub config: Value,
    /// The system identifier of the new cluster, or empty until it has been read.
    pub system_identifier: String,
    /// The last error message, or empty if there was none.
    pub problem: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    ConfigChanged { config: Value },
}

impl Implementation<Names, Input<ClusterInit>> for ClusterInit {
    fn allows(&self, guard: Guard, _input: &Input<Self>) -> bool {
        match guard {
            Guard::HasData => self.has_data,
            Guard::HasRemote => self.remote.is_some(),
            Guard::IsForeign => self.runs,
            Guard::StartsPrimary => !self.runs && self.remote.is_none(),
            Guard::NothingToCopy => self.remote.as_ref().is_some_and(|remote| {
                remote.source.is_none() && !remote.methods.iter().any(|m| m.no_leader)
            }),
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        match (action, input) {
            (
                Action::NoteIdentity,
                Input::Done { report: Report::Identified { system_identifier }, .. },
            ) => self.system_identifier = system_identifier.clone(),
            (Action::NoteProblem, Input::Failed { problem, .. }) => {
                self.problem = problem.to_string()
            }
            (Action::NoteProblem, Input::Elapsed { delay, .. }) => {
                let awaited = match delay {
                    Delay::GuardTimeout => "the guard or the system identifier",
                    Delay::StartTimeout => "PostgreSQL",
                    Delay::CreateTimeout => "the initial data",
                    Delay::PublishTimeout => "the Raft log entry that creates the cluster",
                };
                self.problem = format!("timed out waiting for {awaited}");
            }
            (Action::NameMissingMethod, _) => {
                self.problem = String::from(
                    "standby_cluster has no host to copy from, and none of its \
                     create_replica_methods has no_leader; specify a host or add such a method",
                );
            }
            (Action::TakeConfig, Input::Event(Event::ConfigChanged { config })) => {
                self.config.clone_from(config);
            }
            (Action::NoteIdentity | Action::NoteProblem | Action::TakeConfig, _) => {}
        }
    }
}

impl Flow for ClusterInit {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "cluster_init";

    fn name(event: &Event) -> EventName {
        match event {
            Event::ConfigChanged { .. } => EventName::ConfigChanged,
        }
    }

    fn operation(&self, activity: Activity) -> Operation {
        let epoch = self.epoch;
        match activity {
            Activity::ArmGuard => Operation::ArmGuard { epoch },
            Activity::StartAdopted => Operation::StartPostgres { start_as: self.adopted_as() },
            Activity::RunReplicaBuildFlow => Operation::Run(FlowInput::ReplicaBuild {
                permission: WipePermission::OwnLeftovers,
                methods: self.remote.clone().unwrap_or_default().methods,
                reinit: ReinitOptions::default(),
                creates: true,
                earlier_attempts: self.earlier_attempts,
            }),
            Activity::RunBootstrapFlow => Operation::Run(FlowInput::Bootstrap { epoch }),
            Activity::ReadIdentity => Operation::VerifyCopy { system_identifier: None },
            Activity::Publish => Operation::Propose {
                command: Command::Initialised {
                    epoch,
                    system_identifier: self.system_identifier.clone(),
                    config: self.config.clone(),
                    defaults: None,
                    copy: 0,
                },
            },
            Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Immediate },
            Activity::SetAside => self.cleanup_operation(),
            Activity::ReportFailure => Operation::Propose {
                command: Command::InitialiseFailed {
                    epoch,
                    node: self.node.clone(),
                    reason: self.problem.chars().take(REASON_CHARS_MAX).collect(),
                    at: String::new(),
                },
            },
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::GuardTimeout => 30_000,
            Delay::StartTimeout => 600_000,
            Delay::PublishTimeout => 60_000,
            Delay::CreateTimeout => NO_LIMIT_MS,
        }
    }
}

impl ClusterInit {
    /// Returns how to start adopted data. A standby cluster's server must never accept writes.
    fn adopted_as(&self) -> StartAs {
        match &self.remote {
            Some(remote) => StartAs::Standby { source: remote.source.clone() },
            None => StartAs::Primary { epoch: self.epoch },
        }
    }

    /// Returns the operation that cleans up after a failure. A partial copy of a remote cluster is
    /// useless and would take the space needed for the next attempt, so it is deleted. Data used by
    /// a method with keep_data may belong to the operator and is moved aside instead.
    fn cleanup_operation(&self) -> Operation {
        let is_copy = |remote: &Remote| !remote.methods.iter().any(|method| method.keep_data);
        if self.remote.as_ref().is_some_and(is_copy) {
            let permission = WipePermission::OwnLeftovers;
            let mut methods = self.remote.iter().flat_map(|remote| &remote.methods);
            // A delta copy continues with its files, whichever member creates the cluster.
            return match methods.any(|method| method.name == BUILT_IN_DELTA) {
                true => Operation::ReuseDataDirectory { permission },
                false => Operation::ClearDataDirectory { permission },
            };
        }
        Operation::MoveDataDirectoryAside { suffix: String::from("failed") }
    }
}

impl FollowsSituation for ClusterInit {
    /// Adopted data has its own configuration, and a server cannot change its role at this point.
    fn event_of(&self, what: Occurrence<'_>) -> Option<Event> {
        let Occurrence::BootstrapSection { config, is_standby_cluster } = what else { return None };
        let applies = !self.has_data && self.remote.is_some() == is_standby_cluster;
        (applies && *config != self.config).then(|| Event::ConfigChanged { config: config.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;
    use crate::operation::{Method, Source};

    fn init(remote: Option<Remote>) -> ClusterInit {
        ClusterInit {
            earlier_attempts: 0,
            epoch: 4,
            node: String::from("a"),
            has_data: false,
            runs: false,
            remote,
            config: Value::Null,
            system_identifier: String::new(),
            problem: String::new(),
        }
    }

    #[test]
    fn proposals_contain_system_identifier_or_last_error() {
        let mut init = init(None);
        let report = Report::Identified { system_identifier: String::from("771") };
        init.apply(Action::NoteIdentity, &Input::Done { visit: 1, report });
        init.apply(Action::NoteProblem, &Input::Failed { visit: 2, problem: "no room".into() });
        let proposed = |activity| match init.operation(activity) {
            Operation::Propose { command } => command,
            other => panic!("{other:?}"),
        };
        let published = proposed(Activity::Publish);
        assert!(
            matches!(published, Command::Initialised { system_identifier: id, .. } if id == "771")
        );
        let failed = proposed(Activity::ReportFailure);
        assert!(matches!(failed, Command::InitialiseFailed { reason, .. } if reason == "no room"));
    }

    #[test]
    fn standby_cluster_requires_source_or_no_leader_method() {
        let has_nothing_to_copy = |source: Option<&str>, no_leader: Option<bool>| {
            let method = |no_leader| Method { name: "m".into(), keep_data: false, no_leader };
            let remote = Remote {
                source: source.map(|host| Source::remote(host, 1, None)),
                methods: no_leader.map(method).into_iter().collect(),
            };
            init(Some(remote)).allows(Guard::NothingToCopy, &Input::Start)
        };
        assert!(has_nothing_to_copy(None, None) && has_nothing_to_copy(None, Some(false)));
        assert!(!has_nothing_to_copy(None, Some(true)) && !has_nothing_to_copy(Some("r"), None));
        assert!(!init(None).allows(Guard::NothingToCopy, &Input::Start));
        let mut flow = init(None);
        flow.apply(Action::NameMissingMethod, &Input::Start);
        assert!(flow.problem.contains("no host to copy from"), "{}", flow.problem);
    }

    /// Partial copies of the remote cluster would fill the disk that the next copy needs (P7).
    #[test]
    fn failed_remote_copy_is_deleted() {
        let cleanup = |remote| init(remote).operation(Activity::SetAside);
        let copied = |keep_data| {
            let methods = vec![Method { name: "m".into(), keep_data, no_leader: true }];
            cleanup(Some(Remote { source: None, methods }))
        };
        let aside = Operation::MoveDataDirectoryAside { suffix: String::from("failed") };
        let permission = WipePermission::OwnLeftovers;
        assert_eq!(copied(false), Operation::ClearDataDirectory { permission });
        assert_eq!((copied(true), cleanup(None)), (aside.clone(), aside));
    }

    /// Otherwise the recovery of a large backup would be interrupted every ten minutes.
    #[test]
    fn slow_start_of_adopted_primary_is_awaited_again() {
        for (runs, next) in [(false, State::Adopting), (true, State::Stopping)] {
            let (mut machine, _) =
                Machine::start(ClusterInit { runs, has_data: true, ..init(None) });
            machine.handle(Input::Done { visit: machine.visit(), report: Report::Done });
            machine.handle(Input::Elapsed { visit: machine.visit(), delay: Delay::StartTimeout });
            assert_eq!(machine.state(), next, "runs: {runs}");
        }
    }

    /// A server that Surus did not start keeps serving, even if the watchdog cannot be opened.
    #[test]
    fn guard_failure_stops_only_server_started_by_surus() {
        for (runs, next) in [(true, State::GivingUp), (false, State::Stopping)] {
            let (mut machine, _) = Machine::start(ClusterInit { runs, ..init(None) });
            let visit = machine.visit();
            machine.handle(Input::Failed { visit, problem: "no guard".into() });
            assert_eq!(machine.state(), next, "runs: {runs}");
        }
    }

    #[test]
    fn reload_changes_configuration_unless_data_or_role_forbids_it() {
        let config = &serde_json::json!({"ttl": 7});
        let is_taken = |known: ClusterInit, is_standby_cluster| {
            let event = known.event_of(Occurrence::BootstrapSection { config, is_standby_cluster });
            let (mut machine, _) = crate::machine::Machine::start(known);
            event.and_then(|event| machine.handle(Input::Event(event)));
            machine.knowledge().config == *config
        };
        assert!(is_taken(init(None), false) && !is_taken(init(None), true));
        assert!(!is_taken(ClusterInit { has_data: true, ..init(None) }, false));
    }
}
