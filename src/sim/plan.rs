//! The plan of a run: the cluster's size and settings, its link quality, and the scheduled faults.
pub mod archive;
pub mod config_changes;
pub(crate) mod correlated;
pub mod cutover;
pub mod environment;
pub mod long_steps;
pub(crate) mod mutate;
pub mod other_site;
pub(crate) mod random;
pub mod revert;
pub mod scenario;
pub(crate) mod sites;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::engine::rng::Rng;
use super::fault::Fault;
use super::model::link::{FAIR, LinkProfile};
use cutover::Scheduled;
use environment::Environment;
use long_steps::LongStep;
use revert::Revert;
use surus_pure::cluster::Millis;
use surus_pure::config::{Dynamic, SafeDefaults, SynchronousMode};
use surus_pure::flow::any::Creation;
use surus_pure::flow::bootstrap::Limits;

/// Constraints on a generated plan: its fault kinds and its number of nodes.
#[derive(Clone, Debug, Default)]
pub struct PlanConstraints {
    /// The number of members, or `None` to derive it from the seed.
    pub nodes: Option<usize>,
    /// Fault kinds by their names in scenario files; empty for all kinds.
    pub kinds: Vec<String>,
    /// Whether to generate a few faults within seconds instead of spreading them over a minute.
    pub clustered: bool,
    /// Scenarios from which every plan is derived. If empty, plans are generated from scratch.
    pub stories: Vec<Plan>,
}

/// The data directories that Surus finds at its first start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Adopts {
    #[default]
    Nothing,
    /// A stopped primary on n0.
    Stopped,
    /// A running primary on n0, to which clients write.
    Running,
    /// A running primary on n0 and its running standby on n1.
    RunningWithStandby,
}

/// Everything that a seed or a scenario file determines before a run starts. The serialized fields
/// are the key `cluster` of a scenario file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Plan {
    /// The seed of all further randomness.
    pub seed: u64,
    /// The number of members, at least 1.
    pub nodes: usize,
    /// The lease duration in ms, taken from `config` ([`Plan::read_config`]).
    #[serde(skip)]
    pub ttl_ms: Millis,
    /// The interval between HA loop iterations in ms, taken from `config`.
    #[serde(skip)]
    pub loop_wait_ms: Millis,
    /// The initial dynamic configuration, `bootstrap.dcs`.
    pub config: Value,
    /// The bootstrap methods, in the order in which they are tried.
    pub methods: Vec<String>,
    /// Whether a script runs after the cluster is created.
    pub has_script: bool,
    /// Whether commits wait for a synchronous standby, taken from `config`.
    #[serde(skip)]
    pub synchronous: bool,
    /// Whether the cluster follows another site. It takes over once all faults have ended.
    #[serde(skip)]
    pub standby: bool,
    pub use_pg_rewind: bool,
    /// Whether a script runs before every promotion. It fails at the same rate as operations.
    pub pre_promote: bool,
    /// Whether another replica method is tried before `pg_basebackup`.
    pub has_tool: bool,
    /// Whether every host has a watchdog device. The device is used if `ttl` is long enough.
    pub watchdog: bool,
    /// Whether every member drives a pooler.
    pub poolers: bool,
    /// Whether the permanent logical slots have consumers. Otherwise no server has such slots.
    pub has_consumer: bool,
    /// Whether the state and data directories share one disk. If that disk is stuck, commits wait
    /// and the node reports it, as the daemon does.
    pub one_disk: bool,
    /// Whether a host that loses power sends no FIN or RST, so that its peers stay connected.
    pub silent_power_cuts: bool,
    /// The number of witnesses, which vote but have no PostgreSQL. They are the last nodes.
    pub witnesses: usize,
    /// The site of each node. Nodes without an entry have no site.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<String>,
    /// The maximum number of Raft voters.
    pub voters_max: usize,
    /// The data directories that Surus finds at its first start.
    pub adopts: Adopts,
    /// The maximum duration of a PostgreSQL poll in ms. A poll reports the state as of its start.
    pub look_ms_max: Millis,
    /// The maximum time in ms from a reload until commits wait for standbys.
    pub reload_ms_max: Millis,
    /// The maximum duration in ms of an operation that has no specific duration.
    #[serde(alias = "deed_ms_max")]
    pub operation_ms_max: Millis,
    /// The maximum duration of a WAL flush on the primary, in ms.
    pub wal_flush_ms_max: Millis,
    /// The drift of each node's clock, in parts per million.
    pub ppm: Vec<i64>,
    #[serde(alias = "weather")]
    pub link_profile: LinkProfile,
    /// The number of operations per thousand that fail randomly.
    #[serde(alias = "deeds_fail")]
    pub operations_fail: u64,
    /// The maximum duration of a Raft log write, in ms.
    pub flush_ms_max: Millis,
    /// The maximum startup time of PostgreSQL, in ms.
    pub start_ms_max: Millis,
    /// The maximum duration of a base backup, in ms.
    pub copy_ms_max: Millis,
    /// The maximum interval between two messages of a replication stream, in ms.
    pub stream_ms_max: Millis,
    /// The maximum interval between two client writes, in ms.
    pub write_ms_max: Millis,
    /// The node names. Missing names default to n0, n1, …
    #[serde(skip)]
    pub names: Vec<String>,
    /// The faults, with their start in ms of real time. Scenario files list them under `story`.
    #[serde(skip)]
    pub faults: Vec<(Millis, Fault)>,
    /// The real time at which all faults end, in ms.
    pub heal_at: Millis,
    /// The operator's requests for restores and major upgrades.
    #[serde(skip)]
    pub cutovers: Vec<Scheduled>,
    #[serde(skip)]
    pub long_steps: Vec<LongStep>,
    #[serde(skip)]
    pub environment: Environment,
    #[serde(skip)]
    pub revert: Option<Revert>,
    /// The real time in ms just after the last expectation of a story, or 0 if there is none.
    #[serde(skip)]
    pub expects_until: Millis,
}

/// The maximum duration of an operation when nothing is slow, in ms.
pub const OPERATION_MS_MAX: Millis = 25;

/// The permanent slot through which the other site follows this one.
pub(crate) const PEER_SLOT: &str = "other_site";

impl Default for Plan {
    fn default() -> Plan {
        let mut plan = Plan::quiet(1, 3);
        plan.use_default_mode();
        plan
    }
}

impl Plan {
    /// Returns the plan of an asynchronous cluster without faults.
    pub fn quiet(seed: u64, nodes: usize) -> Plan {
        Plan {
            seed,
            nodes,
            ttl_ms: 3000,
            loop_wait_ms: 1000,
            config: json!({"ttl": 3, "loop_wait": 1, "retry_timeout": 1, "synchronous_mode": false}),
            methods: vec![String::from("initdb")],
            has_script: true,
            synchronous: false,
            standby: false,
            use_pg_rewind: true,
            pre_promote: false,
            has_tool: false,
            watchdog: false,
            poolers: false,
            has_consumer: false,
            one_disk: false,
            silent_power_cuts: false,
            witnesses: 0,
            sites: Vec::new(),
            voters_max: 5,
            adopts: Adopts::Nothing,
            look_ms_max: 0,
            reload_ms_max: 0,
            operation_ms_max: OPERATION_MS_MAX,
            wal_flush_ms_max: 0,
            ppm: vec![0; nodes],
            link_profile: FAIR,
            operations_fail: 0,
            flush_ms_max: 8,
            start_ms_max: 800,
            copy_ms_max: 1500,
            stream_ms_max: 40,
            write_ms_max: 120,
            names: Vec::new(),
            faults: Vec::new(),
            heal_at: 60_000,
            cutovers: Vec::new(),
            long_steps: Vec::new(),
            environment: Environment::default(),
            revert: None,
            expects_until: 0,
        }
    }

    /// Generates the parts that depend on the faults: the cutovers, long steps, environment and
    /// revert. `kinds` are the values of `--faults`.
    pub fn with_extras(mut self, kinds: &[String]) -> Plan {
        self.cutovers = cutover::generate(&self, kinds);
        self.long_steps = long_steps::generate(&self, kinds);
        self.environment = environment::generate(&self);
        self.revert = revert::generate(&self, kinds);
        // A reverted primary can write segments again that the archive has with other contents.
        if self.revert.is_some() {
            self.environment.archive = None;
        }
        self
    }

    pub fn name_of(&self, node: usize) -> String {
        self.names.get(node).cloned().unwrap_or_else(|| format!("n{node}"))
    }

    /// Returns true for a node without PostgreSQL.
    pub fn is_witness(&self, node: usize) -> bool {
        node + self.witnesses >= self.nodes
    }

    /// Returns true if both sites are set up and operated as the manual describes.
    pub(crate) fn has_peer(&self) -> bool {
        self.standby && (self.names_peer() || self.config["slots"][PEER_SLOT].is_object())
    }

    /// Returns true if `peer_cluster` is set. Otherwise this site must learn the other one.
    pub(crate) fn names_peer(&self) -> bool {
        self.config["peer_cluster"].is_object()
    }

    /// Declares the other site's slot. Half of the plans also name that site as the peer.
    pub(crate) fn add_peer(&mut self) {
        if self.seed.count_ones().is_multiple_of(2) {
            self.config["peer_cluster"] = standby_section();
        }
        self.config["slots"][PEER_SLOT] = json!({"type": "physical", "cluster_type": "primary"});
    }

    /// Returns the longest time in ms for one operation, its Raft log entry and the next poll.
    pub(crate) fn step_ms_max(&self) -> Millis {
        self.operation_ms_max
            + self.look_ms_max
            + 2 * (self.flush_ms_max + self.link_profile.delay_max)
    }

    /// Returns the bootstrap settings of every node's configuration file.
    pub fn creation(&self) -> Creation {
        let (dcs, methods) = (self.config.clone(), self.methods.clone());
        Creation { dcs, methods, has_script: self.has_script, limits: Limits::default() }
    }

    /// Updates the fields that are derived from the dynamic configuration.
    pub fn read_config(&mut self) {
        let dynamic = Dynamic::with_defaults(Some(&self.config), Some(SafeDefaults::FIRST));
        (self.ttl_ms, self.loop_wait_ms) = (dynamic.ttl_ms, dynamic.loop_wait_ms);
        self.synchronous = dynamic.synchronous_mode != SynchronousMode::Off;
        self.standby = dynamic.standby_cluster.is_some();
    }

    /// Removes the keys that select the replication mode.
    pub(crate) fn use_default_mode(&mut self) {
        if let Some(config) = self.config.as_object_mut() {
            config.retain(|key, _| !key.starts_with("synchronous_"));
        }
        self.synchronous = true;
    }

    /// Lets three seeds in five use the default replication mode.
    fn mostly_use_default_mode(&mut self) {
        if Rng::new(self.seed ^ 0xDEFA_0175).in_thousand(600) {
            self.use_default_mode();
        }
    }

    /// Slows operations down for two seeds in five, so that other events can happen while they run.
    /// It uses a separate random generator.
    pub fn slow_operations_down(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x510D_EED5);
        self.operation_ms_max =
            [OPERATION_MS_MAX, OPERATION_MS_MAX, OPERATION_MS_MAX, 300, 2500][rng.below(5)];
    }
}

/// Returns a dynamic configuration with the settings that vary between clusters.
pub fn config(ttl_s: u64, lag_max: u64, synchronous: bool) -> Value {
    json!({
        "ttl": ttl_s,
        "loop_wait": 1,
        "retry_timeout": 1,
        "maximum_lag_on_failover": lag_max,
        "synchronous_mode": synchronous,
        "member_slots_ttl": 20,
        "slots": {"archive": {"type": "physical"}},
    })
}

/// Returns the `standby_cluster` section as the operator writes it.
pub fn standby_section() -> Value {
    json!({"host": "elsewhere", "port": 5432})
}
