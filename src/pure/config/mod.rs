//! Defines the typed configuration that Surus reads from a Patroni-style file.
//!
//! This module contains only the types. [`parse`] reads the YAML, applies the environment and
//! reports validation errors with their line numbers.
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub mod dynamic;
pub mod hba_check;
pub mod initdb;
pub(crate) mod keys;
pub mod parse;
pub mod public;
pub mod redact;
pub mod reload_diff;
pub mod section;
pub mod value;

pub use dynamic::effective::effective;
pub use dynamic::ignore_slots::IgnoredSlot;
pub use dynamic::model::{
    Decoding, Dynamic, FAST_STOP_MS_MAX, HISTORY_MAX, POLL_MS_MAX, PermanentSlot, StandbyCluster,
    SynchronousMode,
};
pub use dynamic::overridden::overridden;
pub use dynamic::safe_defaults::SafeDefaults;
pub use parse::diagnostics::Fault;
pub use parse::load::{Reading, load, named_password_files, read_for_client, read_parts, whole};
pub use parse::yaml::{repair_indentation, value as yaml_value};
pub use section::bootstrap::{Bootstrap, CreateMethod, CustomMethod};
pub use section::by_role::RoleSettings;
pub use section::daemon::{REST_PORT, overlap};
pub use section::delta::DeltaSettings;
pub use section::log_format::{LogField, LogFormat};
pub(crate) use section::pgbouncer::PROBE_DATABASE;
pub use section::pgbouncer::Pgbouncer;
pub use section::postgresql::{
    BinNames, Callbacks, DELTA, PgUser, PostgresSettings, Postgresql, ReplicaMethod, SERVER_NAMES,
    is_server_name,
};
pub use section::postgresql_parse::DEFAULT_SUPERUSER;
pub use section::raft_access::PeerAccess;
pub use section::raft_tls::RaftTls;
pub use section::rest_tls::{ClientTls, ServerTls, VerifyClient, fingerprint};
pub use section::rest_users::{RestRole, RestUser};
pub use section::restore::RestoreSettings;
pub use section::site::CrossSite;
pub use section::tags::Tags;
pub use value::host_port::{HostPort, NotAnAddress, is_loopback};
pub use value::join_token::JoinToken;
pub use value::shell_words::split as command_words;

/// Returns the keys of the section at `path`, for tests that cover every key.
#[cfg(feature = "testing")]
pub fn key_names(path: &str) -> Vec<&'static str> {
    keys::names_in(path).collect()
}

/// libpq keywords that an account in `postgresql.authentication` may set besides name and password.
pub const LIBPQ_KEYWORDS: [&str; 10] = [
    "sslmode",
    "sslkey",
    "sslpassword",
    "sslcert",
    "sslrootcert",
    "sslcrl",
    "sslcrldir",
    "gssencmode",
    "channel_binding",
    "sslnegotiation",
];

/// A node's local configuration, with environment overrides applied. Secrets cannot be printed.
#[derive(Clone, Debug, Serialize)]
pub struct Config {
    /// Path of the configuration file, for messages.
    pub path: PathBuf,
    /// Name of the cluster.
    pub scope: String,
    /// Patroni's DCS key prefix. In Surus it only distinguishes clusters with the same scope.
    pub namespace: String,
    /// Name of this node, unique in the cluster.
    pub name: String,
    pub log: Log,
    pub restapi: RestApi,
    pub ctl: Ctl,
    pub raft: Raft,
    /// Section `bootstrap`. A node without it never creates a cluster.
    pub bootstrap: Option<Bootstrap>,
    /// Section `postgresql`. A node without it is a witness.
    pub postgresql: Option<Postgresql>,
    /// Section `restore`. It is empty on a witness.
    #[serde(flatten)]
    pub restore: RestoreSettings,
    /// Section `pgbouncer`. A node without it drives no pooler.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgbouncer: Option<Pgbouncer>,
    pub tags: Tags,
    pub watchdog: Watchdog,
    /// True if `security.remote_commands` is `refuse`, so that the dynamic configuration cannot run
    /// commands or load libraries on this node.
    pub refuses_commands: bool,
    /// Warning messages, for example about unknown keys or the sections of other DCS types.
    pub warnings: Vec<String>,
}

impl Config {
    /// Returns `NAMESPACE/SCOPE`. Nodes with different values reject each other's connections.
    pub fn qualified_scope(&self) -> String {
        format!("{}/{}", self.namespace.trim_matches('/'), self.scope)
    }

    /// Returns the prefix of the URI that identifies a node of this cluster in a certificate. The
    /// node's name follows the prefix.
    pub fn uri_prefix(&self) -> String {
        let scope = self.qualified_scope();
        format!("surus:{}/", scope.strip_prefix("service/").unwrap_or(&scope))
    }
}

/// A string that must never appear in a log, a command line or a dump.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

impl Serialize for Secret {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str("<secret>")
    }
}

/// Section `log`: the daemon's log output.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Log {
    /// The lowest severity that is logged: DEBUG, INFO, WARNING, ERROR or CRITICAL.
    pub level: String,
    /// `plain` or `json`.
    pub kind: String,
    /// Directory of `surus.log`. `None` logs to standard error.
    pub dir: Option<PathBuf>,
    /// Size in bytes at which the file is rotated to `surus.log.1`.
    pub file_size_bytes: usize,
    /// Number of rotated files to keep. May be 0.
    pub file_num: usize,
    /// Permission bits of new files. `None` uses the umask.
    pub mode: Option<u32>,
    /// Line template, used if `kind` is `plain`.
    pub format: LogFormat,
    /// JSON keys and the fields that they contain, used if `kind` is `json`.
    pub json: Vec<(String, LogField)>,
    /// Constant keys and values added to each JSON line.
    pub static_fields: Map<String, Value>,
    /// Time format in strftime(3) notation. The default looks like `2026-01-31 07:05:00,123`.
    pub dateformat: Option<String>,
}

/// Section `restapi`: the Patroni-compatible REST API.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RestApi {
    /// The listen address. The host may be `*`.
    pub listen: HostPort,
    /// The address at which other nodes and `ctl` reach the API.
    pub connect_address: HostPort,
    /// TLS settings. If `None`, the API serves plain HTTP, and TLS with a self-signed certificate.
    pub tls: Option<ServerTls>,
    /// Whether other hosts may send changes and passwords over plain HTTP. If not, it is read-only.
    pub plain_changes: bool,
    /// Credentials required for requests that change something, if any.
    pub authentication: Option<Credentials>,
    /// Additional users, each with a password or certificate and a role.
    pub users: Vec<RestUser>,
    /// Headers added to every response, by name. With TLS, includes `https_extra_headers`.
    pub http_extra_headers: Map<String, Value>,
    /// CIDRs and host names that may make changes. If empty, every client may, unless
    /// `allowlist_include_members` is set.
    pub allowlist: Vec<String>,
    /// Whether cluster members may also make changes. With an empty `allowlist`, only members may.
    pub allowlist_include_members: bool,
    /// Content of the `Server` header: `original`, `minimal` or `productonly`.
    pub server_tokens: String,
}

/// Section `ctl`: settings for `surus ctl`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ctl {
    /// Credentials for the REST API. Defaults to the credentials in `restapi`.
    pub authentication: Option<Credentials>,
    /// Settings for REST APIs that use TLS.
    pub tls: ClientTls,
}

/// Also serializes `tls.insecure` as `insecure`, as a dump's schema version never loses keys.
impl Serialize for Ctl {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct;
        let Ctl { authentication, tls } = self;
        let mut fields = serializer.serialize_struct("Ctl", 3)?;
        fields.serialize_field("authentication", authentication)?;
        fields.serialize_field("insecure", &tls.insecure)?;
        fields.serialize_field("tls", tls)?;
        fields.end()
    }
}

/// A user name and password for HTTP basic authentication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Credentials {
    /// The user name, which is never empty.
    pub username: String,
    /// The password. In a loaded configuration it is `None` only for a user with a certificate.
    pub password: Option<Secret>,
}

impl Credentials {
    /// Returns true if both the user name and the password are non-empty.
    pub fn are_complete(&self) -> bool {
        let has_password = self.password.as_ref().is_some_and(|password| !password.0.is_empty());
        has_password && !self.username.is_empty()
    }
}

/// Section `raft`: this node's consensus settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Raft {
    /// The state directory, which holds the Raft log, the journal and this node's identity.
    pub data_dir: PathBuf,
    /// The address at which the other nodes reach this one.
    pub self_addr: HostPort,
    /// The listen address. Defaults to `self_addr`.
    pub bind_addr: HostPort,
    /// Addresses of other nodes to contact first. The actual membership is stored in the Raft log.
    pub partner_addrs: Vec<HostPort>,
    /// Whether a new cluster forms only while every partner responds.
    pub requires_all_partners: bool,
    /// Whether the other members may dial this node at the address from which it connects.
    pub has_dynamic_address: bool,
    /// The secret shared by all nodes. See [`PeerAccess`] for the behavior without it.
    pub password: Option<Secret>,
    /// The previous secret, which is also accepted during a rolling change to `password`.
    pub password_previous: Option<Secret>,
    /// The token with which this node joins an existing cluster instead of using a password. `None`
    /// if there is none or it is in `token_file`.
    pub token: Option<JoinToken>,
    /// The file that holds the token.
    pub token_file: Option<PathBuf>,
    /// Whether to admit any peer if no password is set. Every start and member list warns of this.
    pub insecure: bool,
    /// Maximum number of voters, at least 1. Further members remain learners. Default 5.
    pub voters_max: usize,
    /// Peer certificates, used in addition to node keys. If `None`, none is presented or requested.
    pub tls: Option<RaftTls>,
}

/// `--name` or `--name=value`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CommandOption {
    /// The long name, without dashes.
    pub name: String,
    /// The value, or `None` for a flag.
    pub value: Option<String>,
}

impl CommandOption {
    pub fn argument(&self) -> String {
        match &self.value {
            None => format!("--{}", self.name),
            Some(value) => format!("--{}={}", self.name, value),
        }
    }

    /// Returns the options as command-line arguments, in order.
    pub fn arguments(options: &[CommandOption]) -> Vec<String> {
        options.iter().map(CommandOption::argument).collect()
    }
}

/// Section `watchdog`: the device that resets an unresponsive machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Watchdog {
    /// `off`, `automatic`, `required`.
    pub mode: String,
    /// The driver. For acceptance tests, `testing` writes the timeout as text to a pipe.
    pub driver: String,
    /// Path of the device; default `/dev/watchdog`.
    pub device: PathBuf,
    /// Number of seconds before the end of the ttl at which the machine is reset. A value of -1
    /// means half the ttl. The default is 5, or a third of the ttl if that is less.
    pub safety_margin_s: Option<i64>,
}
