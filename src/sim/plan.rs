//! The plan of a run: the cluster's size and settings, the quality of its links, and the faults to come.
pub mod config_changes;
pub(crate) mod correlated;
pub(crate) mod mutate;
pub(crate) mod random;
pub mod scenario;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::engine::rng::Rng;
use super::fault::Fault;
use super::model::link::{FAIR, LinkProfile};
use surus_pure::cluster::Millis;
use surus_pure::config::{Dynamic, SynchronousMode};
use surus_pure::flow::any::Creation;
use surus_pure::flow::bootstrap::Limits;

/// The faults of which a drawn plan is made, and the number of nodes.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// Members of the cluster; `None` leaves it to the seed.
    pub nodes: Option<usize>,
    /// Kinds as scenario files name them; empty for every kind.
    pub kinds: Vec<String>,
    /// A few faults within seconds, instead of some over a minute.
    pub clustered: bool,
    /// Stories of which every plan is a variation; empty: it is drawn.
    pub stories: Vec<Plan>,
}

/// The data directories that Surus finds when it first starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Adopts {
    /// None.
    #[default]
    Nothing,
    /// A primary that was stopped, on n0.
    Stopped,
    /// A primary that runs, on n0; clients write.
    Running,
    /// The same, and its standby on n1, running too.
    RunningWithStandby,
}

/// Everything that a seed decides before a run begins.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Plan {
    /// The seed of all further randomness.
    pub seed: u64,
    /// Members of the cluster, from 1.
    pub nodes: usize,
    /// The lease's time in ms, as `config` has it ([`Plan::read_config`]).
    #[serde(skip)]
    pub ttl_ms: Millis,
    /// The time between two HA cycles in ms, as `config` has it.
    #[serde(skip)]
    pub loop_wait_ms: Millis,
    /// The dynamic configuration that the founder writes, `bootstrap.dcs`.
    pub config: Value,
    /// The bootstrap methods, in the order of trying.
    pub methods: Vec<String>,
    /// A script runs when the cluster has been created.
    pub has_script: bool,
    /// Commits wait for a synchronous standby, as `config` has it.
    #[serde(skip)]
    pub synchronous: bool,
    /// The cluster follows another site until all faults have ended, and takes over then.
    #[serde(skip)]
    pub standby: bool,
    /// `use_pg_rewind`.
    pub use_pg_rewind: bool,
    /// A script is asked before every promotion; it refuses as often as operations fail.
    pub pre_promote: bool,
    /// Another replica method is tried before `pg_basebackup`.
    pub has_tool: bool,
    /// Every host has a watchdog device, which is used where the ttl leaves time for it.
    pub watchdog: bool,
    /// The permanent logical slots have consumers; without them no server has such slots.
    pub has_consumer: bool,
    /// State and data are on one disk: where that is stuck, commits wait, and the node says so as the daemon does.
    pub one_disk: bool,
    /// A host that loses power sends no FIN or RST, so its peers keep their connections open.
    pub silent_power_cuts: bool,
    /// Nodes without PostgreSQL, which only vote: the last ones.
    pub witnesses: usize,
    /// Members that vote in Raft, at most.
    pub voters_max: usize,
    /// The data directories that Surus finds when it first starts.
    pub adopts: Adopts,
    /// The longest poll of PostgreSQL, in ms; it shows the state at its beginning.
    pub look_ms_max: Millis,
    /// The longest time between a reload and the moment when commits wait, in ms.
    pub reload_ms_max: Millis,
    /// The longest operation, in ms, unless it has a time of its own.
    #[serde(alias = "deed_ms_max")]
    pub operation_ms_max: Millis,
    /// The longest flush of the primary's WAL, in ms.
    pub wal_flush_ms_max: Millis,
    /// The drift of each node's clock, in parts per million.
    pub ppm: Vec<i64>,
    /// The quality of the links between hosts.
    #[serde(alias = "weather")]
    pub link_profile: LinkProfile,
    /// Operations in a thousand that fail by chance.
    #[serde(alias = "deeds_fail")]
    pub operations_fail: u64,
    /// The longest write of the Raft log, in ms.
    pub flush_ms_max: Millis,
    /// The longest start of PostgreSQL, in ms.
    pub start_ms_max: Millis,
    /// The longest copy of a data directory, in ms.
    pub copy_ms_max: Millis,
    /// The longest time between two messages of a replication stream, in ms.
    pub stream_ms_max: Millis,
    /// The longest time between two writes of the clients, in ms.
    pub write_ms_max: Millis,
    /// The nodes' names; those that are missing are n0, n1, …
    #[serde(skip)]
    pub names: Vec<String>,
    /// The faults, and the real time at which each begins, in ms; a scenario's story has them.
    #[serde(skip)]
    pub faults: Vec<(Millis, Fault)>,
    /// The real time at which all faults end, in ms.
    pub heal_at: Millis,
}

/// The longest operation where nothing is slow, in ms.
pub const OPERATION_MS_MAX: Millis = 25;

impl Default for Plan {
    fn default() -> Plan {
        Plan::quiet(1, 3)
    }
}

impl Plan {
    /// A quiet cluster: nothing goes wrong by itself.
    pub fn quiet(seed: u64, nodes: usize) -> Plan {
        Plan {
            seed,
            nodes,
            ttl_ms: 3000,
            loop_wait_ms: 1000,
            config: json!({"ttl": 3, "loop_wait": 1, "retry_timeout": 1}),
            methods: vec![String::from("initdb")],
            has_script: true,
            synchronous: false,
            standby: false,
            use_pg_rewind: true,
            pre_promote: false,
            has_tool: false,
            watchdog: false,
            has_consumer: false,
            one_disk: false,
            silent_power_cuts: false,
            witnesses: 0,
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
        }
    }

    /// The name of a node.
    pub fn name_of(&self, node: usize) -> String {
        self.names.get(node).cloned().unwrap_or_else(|| format!("n{node}"))
    }

    /// True of a node without PostgreSQL.
    pub fn is_witness(&self, node: usize) -> bool {
        node + self.witnesses >= self.nodes
    }

    /// The part of every node's file that is about the cluster's creation.
    pub fn creation(&self) -> Creation {
        let (dcs, methods) = (self.config.clone(), self.methods.clone());
        Creation { dcs, methods, has_script: self.has_script, limits: Limits::default() }
    }

    /// Takes over what the dynamic configuration says about the cluster.
    pub fn read_config(&mut self) {
        let dynamic = Dynamic::from_value(Some(&self.config));
        (self.ttl_ms, self.loop_wait_ms) = (dynamic.ttl_ms, dynamic.loop_wait_ms);
        self.synchronous = dynamic.synchronous_mode != SynchronousMode::Off;
        self.standby = dynamic.standby_cluster.is_some();
    }

    /// Lets operations take their time in two of five seeds, so that something else can happen
    /// meanwhile; with randomness of its own.
    pub fn slow_operations_down(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x510D_EED5);
        self.operation_ms_max =
            [OPERATION_MS_MAX, OPERATION_MS_MAX, OPERATION_MS_MAX, 300, 2500][rng.below(5)];
    }
}

/// The dynamic configuration, as far as it differs from cluster to cluster.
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

/// `standby_cluster` as the operator writes it.
pub fn standby_section() -> Value {
    json!({"host": "elsewhere", "port": 5432})
}
