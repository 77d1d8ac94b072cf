//! The configuration as values: what a Patroni-shaped file means to Surus.
//!
//! Loading (YAML, environment, faults with their lines) is in `load`; this file is only the shape.
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub mod dynamic;
pub mod hba_check;
pub mod parse;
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
pub use parse::diagnostics::Fault;
pub use parse::load::{
    Reading, find_place, load, named_password_files, read_for_client, read_parts, whole,
};
pub use parse::yaml::value as yaml_value;
pub use section::bootstrap::{Bootstrap, CreateMethod, CustomMethod};
pub use section::by_role::RoleSettings;
pub use section::daemon::{REST_PORT, overlap};
pub use section::log_format::{LogField, LogFormat};
pub use section::postgresql::{
    BinNames, Callbacks, PgUser, PostgresSettings, Postgresql, ReplicaMethod, SERVER_NAMES,
    is_server_name,
};
pub use section::raft_access::PeerAccess;
pub use section::raft_tls::RaftTls;
pub use section::rest_tls::{ClientTls, ServerTls, VerifyClient, fingerprint};
pub use section::rest_users::{RestRole, RestUser};
pub use section::tags::Tags;
pub use value::host_port::{HostPort, NotAnAddress, is_loopback};
pub use value::join_token::JoinToken;
pub use value::shell_words::split as command_words;

/// libpq keywords that a user of `postgresql.authentication` may carry, besides name and password.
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

/// One node's own file, environment applied. Secrets cannot be printed.
#[derive(Clone, Debug, Serialize)]
pub struct Config {
    /// The file it came from, for messages.
    pub path: PathBuf,
    /// Name of the cluster.
    pub scope: String,
    /// Patroni's prefix of its keys; here it only separates clusters of the same scope.
    pub namespace: String,
    /// Name of this node, unique in the cluster.
    pub name: String,
    /// Section `log`.
    pub log: Log,
    /// Section `restapi`.
    pub restapi: RestApi,
    /// Section `ctl`.
    pub ctl: Ctl,
    /// Section `raft`.
    pub raft: Raft,
    /// Section `bootstrap`; `None`: this node never creates a cluster.
    pub bootstrap: Option<Bootstrap>,
    /// Section `postgresql`; `None`: a witness.
    pub postgresql: Option<Postgresql>,
    /// Section `tags`.
    pub tags: Tags,
    /// Section `watchdog`.
    pub watchdog: Watchdog,
    /// `security.remote_commands` is `refuse`: the dynamic configuration runs and loads nothing on this
    /// node.
    pub refuses_commands: bool,
    /// Things worth a warning (unknown keys, sections of other stores), one sentence each.
    pub warnings: Vec<String>,
}

impl Config {
    /// `NAMESPACE/SCOPE`: nodes of different ones refuse each other.
    pub fn whole_scope(&self) -> String {
        format!("{}/{}", self.namespace.trim_matches('/'), self.scope)
    }

    /// Beginning of the URI by which a certificate names a node of this cluster; the node's name follows.
    pub fn uri_prefix(&self) -> String {
        let scope = self.whole_scope();
        format!("surus:{}/", scope.strip_prefix("service/").unwrap_or(&scope))
    }
}

/// Text that never reaches a log, an argv or a dump.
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

/// Section `log`: the daemon's own lines.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Log {
    /// The least severe level that is written: DEBUG, INFO, WARNING, ERROR or CRITICAL.
    pub level: String,
    /// `plain` or `json`.
    pub kind: String,
    /// Directory of `surus.log`; `None`: standard error.
    pub dir: Option<PathBuf>,
    /// Size in bytes at which the file becomes `surus.log.1` and a new one begins.
    pub file_size_bytes: usize,
    /// Number of old files that are kept; 0: none.
    pub file_num: usize,
    /// Permission bits of new files; `None`: by the umask.
    pub mode: Option<u32>,
    /// Template of a line, where `kind` is `plain`.
    pub format: LogFormat,
    /// Keys of a line and what they show, where `kind` is `json`.
    pub json: Vec<(String, LogField)>,
    /// Further keys of each such line, with their values.
    pub static_fields: Map<String, Value>,
    /// Notation of the time, as strftime(3) has it; `None`: `2026-01-31 07:05:00,123`.
    pub dateformat: Option<String>,
}

/// Section `restapi`: Patroni's REST interface.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RestApi {
    /// The address that it listens on; the host may be `*`.
    pub listen: HostPort,
    /// The address at which the other nodes and `ctl` reach it.
    pub connect_address: HostPort,
    /// `None`: it speaks plain HTTP, and TLS by a certificate that the node makes.
    pub tls: Option<ServerTls>,
    /// Plain HTTP from other hosts is good for changes and passwords, too; else for reading alone.
    pub plain_changes: bool,
    /// Credentials that requests for a change must carry; `None`: none.
    pub authentication: Option<Credentials>,
    /// Others with a password or a certificate, each with its rights; empty: none.
    pub users: Vec<RestUser>,
    /// Headers that every answer carries, those of `https_extra_headers` included where it speaks TLS: name → value.
    pub http_extra_headers: Map<String, Value>,
    /// CIDRs and host names that may change something; empty: every client, unless the next key is
    /// set.
    pub allowlist: Vec<String>,
    /// Members may change something, too; with an empty `allowlist` only they may.
    pub allowlist_include_members: bool,
    /// The text of the header `Server`: `original`, `minimal` or `productonly`.
    pub server_tokens: String,
}

/// Section `ctl`: the operator's commands.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ctl {
    /// Credentials for the REST interface; those of `restapi` unless given here.
    pub authentication: Option<Credentials>,
    /// For interfaces that speak TLS.
    pub tls: ClientTls,
}

/// Repeats `tls.insecure` as `insecure`, because a dump never loses a key within one schema.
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

/// A name and a password for HTTP's basic authentication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Credentials {
    /// Never empty.
    pub username: String,
    /// `None` comes out of a file only for a user with a certificate.
    pub password: Option<Secret>,
}

impl Credentials {
    /// True with a name and a password.
    pub fn are_whole(&self) -> bool {
        let has_password = self.password.as_ref().is_some_and(|password| !password.0.is_empty());
        has_password && !self.username.is_empty()
    }
}

/// Section `raft`: this node's part in consensus.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Raft {
    /// The state directory: Raft's log, the journal, and this node's identity.
    pub data_dir: PathBuf,
    /// The address at which the other nodes reach this one.
    pub self_addr: HostPort,
    /// The address that it listens on; `self_addr` unless given.
    pub bind_addr: HostPort,
    /// Addresses of the other nodes, to be called first; membership is in the log.
    pub partner_addrs: Vec<HostPort>,
    /// The secret that all nodes share; `None`: see [`PeerAccess`].
    pub password: Option<Secret>,
    /// The secret of before, accepted as well while the nodes change to `password` one by one; `None`
    /// otherwise.
    pub password_previous: Option<Secret>,
    /// The token by which this node joins an existing cluster, in place of a password; `None`:
    /// none, or in `token_file`.
    pub token: Option<JoinToken>,
    /// The file that holds the token.
    pub token_file: Option<PathBuf>,
    /// Without a password any peer is let in; there is a warning at every start and in every list.
    pub insecure: bool,
    /// Largest number of voters, from 1; further members stay learners. Default 5.
    pub voters_max: usize,
    /// Certificates beside the keys of the nodes; `None`: none is shown, and none asked for.
    pub tls: Option<RaftTls>,
}

/// `--name` or `--name=value`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CommandOption {
    /// The long name, without dashes.
    pub name: String,
    /// `None`: an option without a value.
    pub value: Option<String>,
}

impl CommandOption {
    pub fn argument(&self) -> String {
        match &self.value {
            None => format!("--{}", self.name),
            Some(value) => format!("--{}={}", self.name, value),
        }
    }

    /// All of them, in their order, as a program's arguments.
    pub fn arguments(options: &[CommandOption]) -> Vec<String> {
        options.iter().map(CommandOption::argument).collect()
    }
}

/// Section `watchdog`: the device that resets a machine which stopped answering.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Watchdog {
    /// `off`, `automatic`, `required`.
    pub mode: String,
    /// `testing`: a pipe in place of the device gets the timeout as text, for acceptance tests.
    pub driver: String,
    /// Path of the device; default `/dev/watchdog`.
    pub device: PathBuf,
    /// The machine resets so many seconds before the end of the ttl; −1: half the ttl. `None`: 5,
    /// or a third of a shorter ttl.
    pub safety_margin_s: Option<i64>,
}
