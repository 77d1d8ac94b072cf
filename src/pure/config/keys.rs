//! Declares every configuration key that Surus reads.
//!
//! The check for unknown keys, the reload comparison, the validation of `PATCH /config` and the
//! units in `patroni.dynamic.json` derive from these tables. A test compares them with the manual.
use super::{
    Config, Ctl, Log, PostgresSettings, Postgresql, Raft, RestApi, RestoreSettings, Watchdog,
};
use Kind::*;

/// The type of a value in the dynamic configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Only the parser checks the value.
    Any,
    Flag,
    /// A duration, in seconds unless it has a unit.
    Seconds {
        min: i64,
        default: i64,
    },
    Bytes {
        min: i64,
    },
    Count {
        min: i64,
    },
    Object,
    ObjectOrFalse,
    Strings,
    HbaRules,
    CallbacksMode,
    CrossSite,
    SynchronousMode,
    Slots,
    SlotsCopy,
    IgnoreSlots,
}

/// A key, followed by its aliases or by other keys that set the same value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    pub(crate) names: &'static [&'static str],
    pub(crate) kind: Kind,
}

/// What a reload does with a changed value. See [`super::reload_diff::Effect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reload {
    Now,
    RestartPostgresql,
    /// The value is reset to the old one.
    RestartSurus,
    AtCreation,
    /// The value is compared separately.
    Separately,
}

/// Returns its first argument, so that an optional macro argument can override a default.
macro_rules! first {
    ($first:expr $(, $default:expr)?) => {
        $first
    };
}

/// Declares the top-level keys of the dynamic configuration, as `names => kind;`.
macro_rules! dynamic {
    ($($($name:literal)|+ => $kind:expr;)*) => {
        pub(crate) const DYNAMIC_NAMES: &[&str] = &[$($($name,)+)*];
        const DYNAMIC: &[Key] = &[$(Key { names: &[$($name),+], kind: $kind },)*];
    };
}

/// Declares the keys of a section of the file, and a function that compares two of its values.
///
/// A row has the form `fields: reload names [as label] [=> kind];`. A reload reports a change under
/// the label, which defaults to the path of the first name. A field of the type that is neither in
/// a row nor after `except` is a compile error.
macro_rules! section {
    (
        $keys:ident, $compare:ident($type:ident $(except $($other:ident)+)?), $prefix:literal;
        $(
            $($field:ident)+: $reload:ident $name:literal $(| $alias:literal)*
            $(as $label:literal)? $(=> $kind:expr)?;
        )*
    ) => {
        const $keys: &[Key] =
            &[$(Key { names: &[$name $(, $alias)*], kind: first!($($kind,)? Any) },)*];

        pub(crate) fn $compare(old: &$type, new: &mut $type) -> Vec<(&'static str, Reload)> {
            let $type { $($($other: _,)+)? $($($field: _,)+)* } = old;
            let mut changed = Vec::new();
            $(if $(old.$field != new.$field)||+ {
                changed.push((first!($($label,)? concat!($prefix, $name)), Reload::$reload));
                if Reload::$reload == Reload::RestartSurus {
                    $(new.$field.clone_from(&old.$field);)+
                }
            })*
            changed
        }
    };
}

dynamic! {
    // A new cluster stores a longer default; see `dynamic::default_ttl`.
    "ttl" => Seconds { min: 2, default: 5 };
    "loop_wait" => Seconds { min: 1, default: 2 };
    "retry_timeout" => Seconds { min: 1, default: 2 };
    "maximum_lag_on_failover" => Bytes { min: 0 };
    "maximum_lag_on_syncnode" => Bytes { min: i64::MIN };
    "check_timeline" => Flag;
    "max_timelines_history" => Count { min: 0 };
    "primary_start_timeout" | "master_start_timeout" => Seconds { min: 0, default: 300 };
    "primary_stop_timeout" | "master_stop_timeout" => Seconds { min: 0, default: 0 };
    "primary_race_backoff" => Seconds { min: 0, default: 0 };
    "synchronous_mode" => SynchronousMode;
    "synchronous_mode_strict" => Flag;
    "synchronous_node_count" => Count { min: 1 };
    "synchronous_cross_site" => CrossSite;
    "failsafe_mode" => Flag;
    "pause" => Flag;
    "member_slots_ttl" => Seconds { min: 0, default: 1800 };
    "voters_max" => Count { min: 1 };
    "dead_voter_timeout" => Seconds { min: 0, default: 120 };
    "join_requires_token" => Flag;
    "rekey_after" => Seconds { min: 0, default: 0 };
    "pooler_drain_timeout" => Seconds { min: 1, default: 2 };
    "pooler_hold_max" => Seconds { min: 1, default: 30 };
    "slots" | "permanent_slots" | "permanent_replication_slots" => Slots;
    "slots_copy" => SlotsCopy;
    "ignore_slots" => IgnoreSlots;
    "standby_cluster" => Object;
    "postgresql" => Object;
    "peer_cluster" => ObjectOrFalse;
    "primary_suspend_timeout" => Seconds { min: 0, default: 30 };
}

section! { TOP, compare_top(Config except path warnings), "";
    scope: RestartSurus "scope";
    namespace: RestartSurus "namespace";
    name: RestartSurus "name";
    log: Separately "log";
    restapi: Separately "restapi";
    ctl: Separately "ctl";
    raft: Separately "raft";
    bootstrap: AtCreation "bootstrap";
    postgresql: Separately "postgresql";
    restore: Separately "restore";
    pgbouncer: Now "pgbouncer";
    tags: Now "tags" | "site";
    watchdog: Separately "watchdog";
    refuses_commands: RestartSurus "security" as "security.remote_commands";
}

section! { LOG, compare_log(Log), "log.";
    level: Now "level";
    kind: Now "type";
    dir: Now "dir";
    file_size_bytes: Now "file_size";
    file_num: Now "file_num";
    mode: Now "mode";
    format json: Now "format";
    static_fields: Now "static_fields";
    dateformat: Now "dateformat";
}

section! { RESTAPI, compare_restapi(RestApi), "restapi.";
    listen: Now "listen";
    connect_address: Now "connect_address";
    tls: Now "verify_client" | "certfile" | "keyfile" | "keyfile_password" | "cafile" | "ciphers"
        as "restapi (TLS)";
    plain_changes: Now "plain";
    authentication: Now "authentication";
    users: Now "users";
    http_extra_headers: Now "http_extra_headers" | "https_extra_headers";
    allowlist: Now "allowlist";
    allowlist_include_members: Now "allowlist_include_members";
    server_tokens: Now "server_tokens";
}

section! { CTL, compare_ctl(Ctl), "ctl.";
    authentication: Now "authentication";
    tls: Now "certfile" | "insecure" | "cacert" | "keyfile" | "keyfile_password";
}

section! { RAFT, compare_raft(Raft), "raft.";
    data_dir: RestartSurus "data_dir";
    self_addr: RestartSurus "self_addr";
    bind_addr: RestartSurus "bind_addr";
    partner_addrs: RestartSurus "partner_addrs";
    requires_all_partners: RestartSurus "require_all_partners";
    has_dynamic_address: RestartSurus "dynamic_address";
    password: Separately "password";
    password_previous: Separately "password_previous";
    token: Now "token";
    token_file: Now "token_file";
    voters_max: RestartSurus "voters_max";
    insecure: RestartSurus "insecure";
    tls: Now "tls";
}

section! {
    POSTGRESQL, compare_postgresql(Postgresql except member_certificates settings), "postgresql.";
    listen_addresses port: RestartPostgresql "listen";
    connect_address: Now "connect_address";
    proxy_address: Now "proxy_address";
    data_dir: RestartSurus "data_dir";
    bin_dir: Separately "bin_dir";
    bin_names: RestartSurus "bin_name";
    config_dir: RestartSurus "config_dir";
    config_base_name: RestartSurus "config_base_name";
    database: Now "database";
    pgpass: Now "pgpass";
    superuser: Now "authentication" as "postgresql.authentication.superuser";
    replication: Now "authentication" as "postgresql.authentication.replication";
    rewind: Now "authentication" as "postgresql.authentication.rewind";
    use_unix_socket: Now "use_unix_socket";
    custom_conf: Now "custom_conf";
    basebackup: Now "basebackup";
    rewind_options: Now "rewind";
    create_replica_methods: Now "create_replica_methods" | "create_replica_method";
    spare_methods: Now "delta" as "postgresql (replica methods)";
    cutover_task_timeout_s: Now "cutover_task_timeout";
}

// These keys of `postgresql` are also valid in the dynamic configuration.
section! { SETTINGS, compare_settings(PostgresSettings), "postgresql.";
    parameters: Now "parameters" => Object;
    pg_hba: Now "pg_hba" => HbaRules;
    pg_ident: Now "pg_ident" => Strings;
    for_primary: Now "parameters_primary" | "pg_hba_primary" | "pg_ident_primary"
        as "postgresql (settings of a primary)";
    for_replica: Now "parameters_replica" | "pg_hba_replica" | "pg_ident_replica"
        as "postgresql (settings of a replica)";
    for_standby_leader: Now "parameters_standby_leader" | "pg_hba_standby_leader"
        | "pg_ident_standby_leader" as "postgresql (settings of a standby leader)";
    recovery_conf: Now "recovery_conf" => Object;
    use_pg_rewind: Now "use_pg_rewind" => Flag;
    use_slots: Now "use_slots" => Flag;
    remove_data_directory_on_rewind_failure: Now "remove_data_directory_on_rewind_failure" => Flag;
    remove_data_directory_on_diverged_timelines: Now "remove_data_directory_on_diverged_timelines"
        => Flag;
    callbacks: Now "callbacks" => Object;
    callbacks_wait: Now "callbacks_mode" => CallbacksMode;
    pre_promote: Now "pre_promote";
    before_stop: Now "before_stop";
    pg_ctl_timeout: Now "pg_ctl_timeout";
}

section! { RESTORE, compare_restore(RestoreSettings), "restore.";
    method: Now "method";
    args: Now "args";
    check: Now "check";
    list: Now "list";
}

section! { WATCHDOG, compare_watchdog(Watchdog), "watchdog.";
    mode: Now "mode";
    driver: Now "driver";
    device: Now "device";
    safety_margin_s: Now "safety_margin";
}

const SECTIONS: [(&str, &[Key]); 9] = [
    ("", TOP),
    ("log", LOG),
    ("restapi", RESTAPI),
    ("ctl", CTL),
    ("raft", RAFT),
    ("postgresql", POSTGRESQL),
    ("postgresql", SETTINGS),
    ("restore", RESTORE),
    ("watchdog", WATCHDOG),
];

/// The keys that are read as part of another key's value, by the path of their section.
const NESTED: [(&str, &str); 12] = [
    (
        "bootstrap",
        "dcs initdb method methods pg_hba post_bootstrap post_init users method_timeout \
         recovery_timeout post_bootstrap_timeout",
    ),
    ("ctl.authentication", "username password"),
    ("peer_cluster", "host port"),
    ("pgbouncer", "admin password file databases"),
    ("postgresql", "krbsrvname name"),
    ("postgresql.authentication", "superuser replication rewind"),
    (
        "postgresql.bin_name",
        "pg_ctl initdb pg_controldata pg_basebackup postgres pg_isready pg_rewind",
    ),
    ("postgresql.callbacks", "on_start on_stop on_restart on_reload on_role_change on_cutover"),
    ("raft.tls", "certfile keyfile keyfile_password cafile"),
    ("restapi.authentication", "username password"),
    ("security", "remote_commands"),
    (
        "standby_cluster",
        "host port primary_slot_name create_replica_methods restore_command \
         archive_cleanup_command recovery_min_apply_delay application_name",
    ),
];

/// Returns the keys of the section at `path`. A section without keys accepts any key.
pub(crate) fn names_in(path: &str) -> impl Iterator<Item = &'static str> {
    let keys = SECTIONS.iter().filter(move |(at, _)| *at == path).flat_map(|(_, keys)| *keys);
    let nested = NESTED.iter().filter(move |(at, _)| *at == path);
    let is_account = path.starts_with("postgresql.authentication.");
    let account = ["username", "password"].into_iter().chain(super::LIBPQ_KEYWORDS);
    keys.flat_map(|key| key.names.iter().copied())
        .chain(nested.flat_map(|(_, names)| names.split_whitespace()))
        .chain(account.filter(move |_| is_account))
}

/// Returns the path of every section for which [`names_in`] has keys. A path may be repeated.
pub(crate) fn section_paths() -> impl Iterator<Item = &'static str> {
    let accounts = ["postgresql.authentication.superuser", "postgresql.authentication.replication"];
    let paths = SECTIONS.iter().map(|(path, _)| *path).chain(NESTED.iter().map(|(path, _)| *path));
    paths.chain(accounts)
}

/// Returns the top-level key of the dynamic configuration that has this name or alias.
pub(crate) fn dynamic(name: &str) -> Option<&'static Key> {
    DYNAMIC.iter().find(|key| key.names.contains(&name))
}

/// Returns this key of `postgresql`, if it is valid in the dynamic configuration.
pub(crate) fn dynamic_setting(name: &str) -> Option<&'static Key> {
    SETTINGS.iter().find(|key| key.names.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::section::by_role::without_role;

    #[test]
    fn manual_names_every_key() {
        let manual = [
            include_str!("../../../docs/reference/configuration.md"),
            include_str!("../../../docs/reference/patroni-keys.md"),
        ];
        let is_word = |c: char| c.is_alphanumeric() || c == '_';
        let words: Vec<&str> = manual.iter().flat_map(|page| page.split(|c| !is_word(c))).collect();
        let paths = section_paths().filter(|path| !path.starts_with("postgresql.authentication."));
        let names = paths.flat_map(names_in).chain(DYNAMIC_NAMES.iter().copied());
        let missing: Vec<&str> = names.filter(|it| !words.contains(&without_role(it))).collect();
        assert_eq!(missing, [""; 0], "add these keys to docs/reference/configuration.md");
    }
}
