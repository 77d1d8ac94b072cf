//! Section `postgresql` as values: this node's server, and the part that all nodes may share.
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::Serialize;
use serde_json::{Map, Value};

use crate::config::{CommandOption, HostPort, RoleSettings, Secret, StandbyCluster, redact};

/// Names by which the processes of PostgreSQL's server are known.
pub const SERVER_NAMES: [&str; 3] = ["postgres", "postmaster", "edb-postgres"];

/// True for one of these names, as the kernel has it. The guard asks as well: nothing is allocated.
pub fn is_server_name(name: &[u8]) -> bool {
    SERVER_NAMES.iter().any(|known| known.as_bytes() == name)
}

/// Names of PostgreSQL's programs where they are not the usual ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(transparent)]
pub struct BinNames(pub BTreeMap<String, String>);

impl BinNames {
    /// The name of the file that this program is.
    pub fn of<'a>(&'a self, program: &'a str) -> &'a str {
        self.0.get(program).map_or(program, String::as_str)
    }
}

/// Section `postgresql`: this node's server.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Postgresql {
    /// Addresses for listen_addresses, `*` allowed.
    pub listen_addresses: String,
    /// The port that it listens on.
    pub port: u16,
    /// The address at which clients and other members reach it.
    pub connect_address: HostPort,
    /// The address of a connection pool beside it, for tools that ask where to connect; `None`: there
    /// is none.
    pub proxy_address: Option<HostPort>,
    /// The data directory; absolute.
    pub data_dir: PathBuf,
    /// Directory of PostgreSQL's programs; `None`: PATH, then the distributions' usual places.
    pub bin_dir: Option<PathBuf>,
    /// The programs that have other names there.
    pub bin_names: BinNames,
    /// Directory of the configuration files; `None`: the data directory.
    pub config_dir: Option<PathBuf>,
    /// Name of postgresql.conf without its ending; `postgresql` unless the operator has another.
    pub config_base_name: String,
    /// The database that Surus connects to.
    pub database: String,
    /// The password file that Surus writes for PostgreSQL's programs.
    pub pgpass: PathBuf,
    /// The account of Surus itself.
    pub superuser: PgUser,
    /// The account of standbys and of pg_basebackup.
    pub replication: PgUser,
    /// The account of pg_rewind; `None`: the superuser.
    pub rewind: Option<PgUser>,
    /// The local file's own keys that merge over the dynamic `postgresql` section: parameters,
    /// pg_hba, pg_ident, use_pg_rewind, remove_data_directory_*, callbacks, recovery_conf …
    pub settings: PostgresSettings,
    /// Surus connects by the server's Unix socket rather than by TCP.
    pub use_unix_socket: bool,
    /// File to include in postgresql.conf; `None`: `postgresql.base.conf`.
    pub custom_conf: Option<PathBuf>,
    /// Further options of pg_basebackup.
    pub basebackup: Vec<CommandOption>,
    /// Further options of pg_rewind.
    pub rewind_options: Vec<CommandOption>,
    /// The methods to make a replica, in the order in which they are tried; never empty.
    pub create_replica_methods: Vec<ReplicaMethod>,
    /// Sections that describe a method and are not listed: a standby cluster may name them.
    pub spare_methods: Vec<ReplicaMethod>,
}

impl Postgresql {
    /// The methods for a copy, in order. A standby cluster has a list of its own for all nodes, of
    /// names whose sections are in each node's file; without one it is `basebackup`.
    pub fn methods(&self, standby: Option<&StandbyCluster>) -> Vec<ReplicaMethod> {
        let Some(standby) = standby else { return self.create_replica_methods.clone() };
        let names = standby.create_replica_methods.iter();
        let listed: Vec<_> = names.map(|name| self.method(name)).collect();
        if listed.is_empty() { vec![self.method("basebackup")] } else { listed }
    }

    /// The method of this name; without a section the name itself is the command, as in Patroni.
    pub fn method(&self, name: &str) -> ReplicaMethod {
        let mut known = self.create_replica_methods.iter().chain(&self.spare_methods);
        let found = known.find(|method| method.name == name).cloned();
        let command = if name == "basebackup" { "" } else { name }.to_owned();
        found.unwrap_or(ReplicaMethod { name: name.into(), command, ..ReplicaMethod::default() })
    }
}

/// The part of `postgresql` that may also stand in the dynamic configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct PostgresSettings {
    /// Settings of postgresql.conf: name → value.
    pub parameters: Map<String, Value>,
    /// Lines of pg_hba.conf; `None`: the file stays as it is.
    pub pg_hba: Option<Vec<String>>,
    /// Lines of pg_ident.conf; `None`: the file stays as it is.
    pub pg_ident: Option<Vec<String>>,
    /// What only counts on a primary.
    pub for_primary: RoleSettings,
    /// What only counts on a replica.
    pub for_replica: RoleSettings,
    /// What only counts on the leader of a standby cluster.
    pub for_standby_leader: RoleSettings,
    /// Recovery settings of standbys: name → value.
    pub recovery_conf: Map<String, Value>,
    /// Diverged members are rewound rather than copied anew; `None` counts as false.
    pub use_pg_rewind: Option<bool>,
    /// Replication slots are kept for members; `None` counts as true.
    pub use_slots: Option<bool>,
    /// A data directory that pg_rewind could not repair may be removed; `None` counts as false.
    pub remove_data_directory_on_rewind_failure: Option<bool>,
    /// A diverged data directory may be removed without pg_rewind; `None` counts as false.
    pub remove_data_directory_on_diverged_timelines: Option<bool>,
    /// Commands that are called when this server's state changes.
    pub callbacks: Callbacks,
    /// `callbacks_mode` is `queue`: a callback waits for those before it; else it ends the one that
    /// runs, as in Patroni. `None` counts as false.
    pub callbacks_wait: Option<bool>,
    /// Command that must succeed before a promotion; `None`: none.
    pub pre_promote: Option<String>,
    /// Command that runs before a stop that was ordered; its failure does not prevent the stop.
    /// `None`: none.
    pub before_stop: Option<String>,
    /// Seconds that a start may take before a client who asked for a restart without a timeout gets an
    /// answer; the start itself goes on. `None`: `primary_start_timeout`.
    pub pg_ctl_timeout: Option<u64>,
}

/// Patroni's callbacks: command lines that get the action, the role and the scope; `None`: none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Callbacks {
    /// After a start.
    pub on_start: Option<String>,
    /// After a stop.
    pub on_stop: Option<String>,
    /// After a restart.
    pub on_restart: Option<String>,
    /// After a reload.
    pub on_reload: Option<String>,
    /// After a start in another role, a promotion, or the loss of the lead.
    pub on_role_change: Option<String>,
}

/// An account of PostgreSQL's, with what libpq needs to log in.
#[derive(Clone, Default, PartialEq, Eq, Serialize)]
pub struct PgUser {
    /// Name of the role.
    pub username: String,
    /// `None`: the server asks for none, or a certificate proves the account.
    pub password: Option<Secret>,
    /// libpq keywords that go into connection strings: sslmode, sslcert, …
    #[serde(serialize_with = "redact::serialize_pairs")]
    pub options: Vec<(String, String)>,
}

impl fmt::Debug for PgUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PgUser")
            .field("username", &self.username)
            .field("password", &self.password)
            .field("options", &redact::pairs(&self.options))
            .finish()
    }
}

/// An entry of create_replica_methods; `basebackup` is built in.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ReplicaMethod {
    /// Name of its section, or `basebackup`.
    pub name: String,
    /// Empty for `basebackup`.
    pub command: String,
    /// The data directory is not emptied before: the method uses what is there.
    pub keep_data: bool,
    /// The command gets no arguments about the cluster.
    pub no_params: bool,
    /// The method can run while there is no leader.
    pub no_leader: bool,
    /// The restore_command that the method's tool writes is kept.
    pub keep_existing_recovery_conf: bool,
    /// All keys but `command` and the one above, in file order, rendered as Patroni renders them.
    pub extra: Vec<(String, String)>,
}
