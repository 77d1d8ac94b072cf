//! Defines the typed `postgresql` section: this node's server settings and the settings that all
//! nodes may share.
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::Serialize;
use serde_json::{Map, Value};

use crate::config::{CommandOption, HostPort, RoleSettings, Secret, StandbyCluster, redact};
use crate::postgres::default_tls::MemberCertificates;

/// The name of the built-in delta method in `create_replica_methods`, and of its section.
pub const DELTA: &str = "delta";

/// Process names that identify a PostgreSQL server.
pub const SERVER_NAMES: [&str; 3] = ["postgres", "postmaster", "edb-postgres"];

/// Returns true if this process name, as reported by the kernel, is a server name. Does not
/// allocate, because the guard calls it too.
pub fn is_server_name(name: &[u8]) -> bool {
    SERVER_NAMES.iter().any(|known| known.as_bytes() == name)
}

/// Custom file names of PostgreSQL binaries.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(transparent)]
pub struct BinNames(pub BTreeMap<String, String>);

impl BinNames {
    /// Returns the file name of this binary.
    pub fn of<'a>(&'a self, program: &'a str) -> &'a str {
        self.0.get(program).map_or(program, String::as_str)
    }
}

/// Section `postgresql`: this node's server.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Postgresql {
    /// Addresses for listen_addresses, `*` allowed.
    pub listen_addresses: String,
    /// The port that the server listens on.
    pub port: u16,
    /// The address at which clients and other members reach the server.
    pub connect_address: HostPort,
    /// The address of this server's connection pooler, if any, for tools that ask where to connect.
    pub proxy_address: Option<HostPort>,
    /// Absolute path of the data directory.
    pub data_dir: PathBuf,
    /// Directory of the PostgreSQL binaries. If `None`, PATH is searched, followed by the usual
    /// locations of the distributions.
    pub bin_dir: Option<PathBuf>,
    /// The binaries that have custom names.
    pub bin_names: BinNames,
    /// Directory of the configuration files. Defaults to the data directory.
    pub config_dir: Option<PathBuf>,
    /// Name of postgresql.conf without its extension. Defaults to `postgresql`.
    pub config_base_name: String,
    /// The database that Surus connects to.
    pub database: String,
    /// The password file that Surus writes for PostgreSQL's client programs.
    pub pgpass: PathBuf,
    /// The account that Surus itself uses.
    pub superuser: PgUser,
    /// The account that standbys and pg_basebackup use.
    pub replication: PgUser,
    /// The account that pg_rewind uses. Defaults to the superuser.
    pub rewind: Option<PgUser>,
    /// The local settings that override the dynamic `postgresql` section, such as parameters,
    /// pg_hba, pg_ident, use_pg_rewind, remove_data_directory_*, callbacks and recovery_conf.
    pub settings: PostgresSettings,
    /// Whether Surus connects over the server's Unix socket instead of TCP.
    pub use_unix_socket: bool,
    /// File to include in postgresql.conf. Defaults to `postgresql.base.conf`.
    pub custom_conf: Option<PathBuf>,
    /// Additional pg_basebackup options.
    pub basebackup: Vec<CommandOption>,
    /// Additional pg_rewind options.
    pub rewind_options: Vec<CommandOption>,
    /// The replica creation methods in the order in which they are tried. Never empty.
    pub create_replica_methods: Vec<ReplicaMethod>,
    /// Methods that are defined but not listed. A standby cluster may refer to them.
    pub spare_methods: Vec<ReplicaMethod>,
    /// The time limit of `on_cutover`, and of collecting statistics after a major upgrade.
    pub cutover_task_timeout_s: u64,
    /// The certificates by which the accounts verify other members. The daemon fills them in.
    #[serde(skip)]
    pub member_certificates: MemberCertificates,
}

impl Postgresql {
    /// The default of `cutover_task_timeout`. It suffices for the full backup of a large database.
    pub const CUTOVER_TASK_TIMEOUT_S: u64 = 12 * 3600;

    /// Returns the replica creation methods in order. A standby cluster can have its own
    /// cluster-wide list of methods that are defined in each node's file.
    pub fn methods(&self, standby: Option<&StandbyCluster>) -> Vec<ReplicaMethod> {
        let names = standby.iter().flat_map(|standby| &standby.create_replica_methods);
        let listed: Vec<_> = names.map(|name| self.method(name)).collect();
        if listed.is_empty() { self.create_replica_methods.clone() } else { listed }
    }

    /// Returns the method with this name. If it has no section, the name itself is the command, as
    /// in Patroni.
    pub fn method(&self, name: &str) -> ReplicaMethod {
        let mut known = self.create_replica_methods.iter().chain(&self.spare_methods);
        let found = known.find(|method| method.name == name).cloned();
        let command = if ["basebackup", DELTA].contains(&name) { "" } else { name }.to_owned();
        found.unwrap_or(ReplicaMethod { name: name.into(), command, ..ReplicaMethod::default() })
    }
}

/// The part of `postgresql` that may also appear in the dynamic configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct PostgresSettings {
    /// Settings of postgresql.conf, by name.
    pub parameters: Map<String, Value>,
    /// Lines of pg_hba.conf. If `None`, the file is left unchanged.
    pub pg_hba: Option<Vec<String>>,
    /// Lines of pg_ident.conf. If `None`, the file is left unchanged.
    pub pg_ident: Option<Vec<String>>,
    /// Settings that apply only to a primary.
    pub for_primary: RoleSettings,
    /// Settings that apply only to a replica.
    pub for_replica: RoleSettings,
    /// Settings that apply only to the leader of a standby cluster.
    pub for_standby_leader: RoleSettings,
    /// Recovery settings of standbys, by name.
    pub recovery_conf: Map<String, Value>,
    /// Whether diverged members are rewound instead of rebuilt. Defaults to false.
    pub use_pg_rewind: Option<bool>,
    /// Whether replication slots are maintained for members. Defaults to true.
    pub use_slots: Option<bool>,
    /// Whether a data directory may be removed after pg_rewind has failed. Defaults to false.
    pub remove_data_directory_on_rewind_failure: Option<bool>,
    /// Whether a diverged data directory may be removed without pg_rewind. Defaults to false.
    pub remove_data_directory_on_diverged_timelines: Option<bool>,
    /// Commands that are called when this server's state changes.
    pub callbacks: Callbacks,
    /// True if `callbacks_mode` is `queue`, so that a callback waits for earlier callbacks. By
    /// default it terminates the running callback, as in Patroni.
    pub callbacks_wait: Option<bool>,
    /// Command that must succeed before a promotion, if any.
    pub pre_promote: Option<String>,
    /// Command that runs before a requested stop, if any. Its failure does not prevent the stop.
    pub before_stop: Option<String>,
    /// Seconds to wait for a start before responding to a client that requested a restart without a
    /// timeout. The start itself continues. Defaults to `primary_start_timeout`.
    pub pg_ctl_timeout: Option<u64>,
}

/// Patroni's callbacks: optional commands that receive the action, role and scope as arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Callbacks {
    pub on_start: Option<String>,
    pub on_stop: Option<String>,
    pub on_restart: Option<String>,
    pub on_reload: Option<String>,
    /// After a start in another role, a promotion, or the loss of leadership.
    pub on_role_change: Option<String>,
    /// After a restore, a major upgrade or an undo. Patroni does not have this callback.
    pub on_cutover: Option<String>,
}

/// A PostgreSQL account, with the settings that libpq needs to log in.
#[derive(Clone, Default, PartialEq, Eq, Serialize)]
pub struct PgUser {
    /// Name of the role.
    pub username: String,
    /// The password. `None` if the server requires none or the account uses a certificate.
    pub password: Option<Secret>,
    /// libpq keywords for connection strings, such as sslmode and sslcert.
    #[serde(serialize_with = "redact::serialize_pairs")]
    pub options: Vec<(String, String)>,
}

impl PgUser {
    /// Returns true if the account is configured with a client certificate.
    pub fn has_certificate(&self) -> bool {
        self.options.iter().any(|(keyword, _)| keyword == "sslcert")
    }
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

/// An entry of create_replica_methods; `basebackup` and `delta` are built in.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct ReplicaMethod {
    /// Name of the method's section, or `basebackup`.
    pub name: String,
    /// The command line. Empty for a built-in method.
    pub command: String,
    /// Whether the existing contents of the data directory are kept for the method to use.
    pub keep_data: bool,
    /// Whether the arguments that describe the cluster are omitted.
    pub no_params: bool,
    /// Whether the method can run while there is no leader.
    pub no_leader: bool,
    /// Whether to keep the restore_command that the method's tool writes.
    pub keep_existing_recovery_conf: bool,
    /// All keys except `command` and a true `keep_existing_recovery_conf`, in file order, formatted
    /// as Patroni formats them.
    pub extra: Vec<(String, String)>,
}

impl ReplicaMethod {
    /// Returns true for the built-in `delta`. A section of that name with a `command` replaces it.
    pub fn is_delta(&self) -> bool {
        self.name == DELTA && self.command.is_empty()
    }
}
