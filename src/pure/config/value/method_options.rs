//! Separates the keys of a replica method that Surus interprets from the options of its command.
use crate::config::{Postgresql, ReplicaMethod, StandbyCluster};

/// The current and the older name of one key. A command receives the name that the file uses,
/// because an older script knows only the older name.
pub(crate) const NO_LEADER: [&str; 2] = ["no_leader", "no_master"];
pub(crate) const KEEP_RECOVERY_CONF: &str = "keep_existing_recovery_conf";

/// Returns the keys and values that the method's command receives, in file order.
pub fn passed_options(method: &ReplicaMethod) -> Vec<(String, String)> {
    let is_switch =
        |key: &str| ["no_params", "keep_data"].contains(&key) || NO_LEADER.contains(&key);
    let is_internal = |key: &str| {
        ["command", KEEP_RECOVERY_CONF].contains(&key) || method.no_params && is_switch(key)
    };
    method.extra.iter().filter(|(key, _)| !is_internal(key)).cloned().collect()
}

/// Returns the stored text that identifies a method: its name and its program, on separate lines.
pub fn restore_origin(method: &ReplicaMethod) -> String {
    format!("{}\n{}", method.name, method.command.split_whitespace().next().unwrap_or_default())
}

/// Returns true if the restore_command that the method `origin` wrote still applies. `origin` is a
/// [`restore_origin`], or only a name. A command that no method wrote always applies.
pub fn keeps_restore_command(
    own: &Postgresql,
    standby: Option<&StandbyCluster>,
    origin: &str,
) -> bool {
    let listed = own.methods(standby);
    let explicit = own.spare_methods.iter().filter(|it| it.keep_existing_recovery_conf);
    let mut all = listed.iter().chain(&own.create_replica_methods).chain(explicit);
    ["", "basebackup"].contains(&origin)
        || all.any(|it| {
            (it.name == origin || restore_origin(it) == origin) && !declines_restore_command(it)
        })
}

/// Returns true if the method sets `keep_existing_recovery_conf` to false, instead of omitting it.
pub fn declines_restore_command(method: &ReplicaMethod) -> bool {
    !method.keep_existing_recovery_conf && method.extra.iter().any(|it| it.0 == KEEP_RECOVERY_CONF)
}
