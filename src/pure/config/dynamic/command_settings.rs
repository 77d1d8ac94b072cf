//! Removes the settings that run a command or load a library from the dynamic configuration, on a
//! node with `security.remote_commands: refuse`. Write access to the Raft log then does not allow
//! running code on that node (SEC-33).
use serde_json::{Map, Value};

use crate::config::{Callbacks, Dynamic, PermanentSlot};

/// PostgreSQL parameters that load or run code, besides `*_command` and `*_preload_libraries`.
const CODE_LOADING_PARAMETERS: [&str; 7] = [
    "archive_library",
    "dynamic_library_path",
    "extension_control_path",
    "jit_provider",
    "oauth_validator_libraries",
    "plperl.on_init",
    "plperl.on_plperlu_init",
];

impl Dynamic {
    /// Removes all settings that run or load code, and adds a warning that lists their keys.
    pub fn refuse_commands(&mut self) {
        let mut refused = Vec::new();
        let all = &mut self.postgresql;
        for (at, settings) in [
            ("parameters", &mut all.parameters),
            ("parameters_primary", &mut all.for_primary.parameters),
            ("parameters_replica", &mut all.for_replica.parameters),
            ("parameters_standby_leader", &mut all.for_standby_leader.parameters),
            ("recovery_conf", &mut all.recovery_conf),
        ] {
            refused.extend(
                remove_code_settings(settings).map(|name| format!("postgresql.{at}.{name}")),
            );
        }
        let slots = std::mem::take(&mut self.permanent_slots).into_iter();
        let (out, left): (Vec<_>, Vec<_>) = slots.partition(loads_a_file);
        self.permanent_slots = left;
        refused.extend(out.iter().map(|slot| format!("slots.{}", slot.name)));
        let mut record = |had: bool, key: &str| refused.extend(had.then(|| key.to_owned()));
        let callbacks = std::mem::take(&mut all.callbacks);
        record(callbacks != Callbacks::default(), "postgresql.callbacks");
        record(all.pre_promote.take().is_some(), "postgresql.pre_promote");
        record(all.before_stop.take().is_some(), "postgresql.before_stop");
        if let Some(remote) = &mut self.standby_cluster {
            let methods = std::mem::take(&mut remote.create_replica_methods);
            record(!methods.is_empty(), "standby_cluster.create_replica_methods");
            record(remote.restore_command.take().is_some(), "standby_cluster.restore_command");
            let cleanup = remote.archive_cleanup_command.take();
            record(cleanup.is_some(), "standby_cluster.archive_cleanup_command");
        }
        if !refused.is_empty() {
            let keys = refused.join(", ");
            self.warnings
                .push(format!("ignored on this node because of security.remote_commands: {keys}"));
        }
    }
}

fn remove_code_settings(settings: &mut Map<String, Value>) -> impl Iterator<Item = String> {
    let all = std::mem::take(settings).into_iter();
    let (out, left): (Map<_, _>, Map<_, _>) = all.partition(|(name, _)| runs_code(name));
    *settings = left;
    out.into_iter().map(|(name, _)| name)
}

fn runs_code(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.ends_with("_command")
        || name.ends_with("_preload_libraries")
        || CODE_LOADING_PARAMETERS.contains(&name.as_str())
}

/// Returns true if the slot's plugin is a path. A plain name can only select an installed library.
fn loads_a_file(slot: &PermanentSlot) -> bool {
    slot.logical.as_ref().is_some_and(|of| of.plugin.contains('/'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Spec: SEC-33.
    #[test]
    fn refusing_commands_keeps_all_other_settings() {
        let slot = |plugin: &str| json!({"type": "logical", "database": "db", "plugin": plugin});
        let config = json!({"ttl": 20, "slots": {"a": slot("/x"), "b": slot("x")}, "postgresql": {
            "parameters": {"work_mem": "4MB", "Archive_Command": "x", "shared_preload_libraries": "x",
                "oauth_validator_libraries": "x", "plperl.on_init": "x", "plperl.on_plperlu_init": "x"},
            "parameters_replica": {"jit_provider": "x", "jit": "on"},
            "parameters_primary": {"archive_command": "x"},
            "parameters_standby_leader": {"archive_command": "x"},
            "recovery_conf": {"restore_command": "x", "recovery_target_timeline": "latest"},
            "callbacks": {"on_reload": "x"}, "pre_promote": "x", "before_stop": "x"},
            "standby_cluster": {"host": "a", "restore_command": "x", "archive_cleanup_command": "x",
                "create_replica_methods": ["x"]}});
        let mut dynamic = Dynamic::from_value(Some(&config));
        let before = dynamic.warnings.len();
        dynamic.refuse_commands();
        let warning = &dynamic.warnings[before];
        let refused = warning.split_once(": ").map_or(0, |(_, keys)| keys.split(", ").count());
        assert_eq!((dynamic.warnings.len(), refused), (before + 1, 16), "{warning}");
        assert!(warning.contains("postgresql.parameters_replica.jit_provider"), "{warning}");
        let left = json!({"ttl": 20, "slots": {"b": slot("x")}, "postgresql": {
            "parameters": {"work_mem": "4MB"}, "parameters_replica": {"jit": "on"},
            "recovery_conf": {"recovery_target_timeline": "latest"}}, "standby_cluster": {"host": "a"}});
        dynamic.warnings.truncate(before);
        assert_eq!(dynamic, Dynamic::from_value(Some(&left)));
        dynamic.refuse_commands();
        assert_eq!(dynamic.warnings.len(), before, "there is nothing to refuse");
    }
}
