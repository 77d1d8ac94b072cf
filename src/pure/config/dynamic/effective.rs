//! Computes the effective PostgreSQL settings by merging the node's local file over the dynamic
//! configuration.
use serde_json::{Map, Value};

use crate::config::section::by_role::override_parameters;
use crate::config::{Callbacks, Dynamic, PgUser, PostgresSettings, Postgresql};
use crate::postgres::guc::managed::is_owned;

/// Merges the settings key by key. The local file takes precedence, except for `use_slots` and the
/// parameters that must be equal on all nodes, which come only from the dynamic configuration.
pub fn effective(config: &Postgresql, dynamic: &Dynamic) -> PostgresSettings {
    let (local, all) = (&config.settings, &dynamic.postgresql);
    PostgresSettings {
        parameters: without_default_auth_files(
            config,
            parameters(&local.parameters, &all.parameters),
        ),
        pg_hba: local_or_dynamic(&local.pg_hba, &all.pg_hba),
        pg_ident: local_or_dynamic(&local.pg_ident, &all.pg_ident),
        for_primary: local.for_primary.merged_over(&all.for_primary),
        for_replica: local.for_replica.merged_over(&all.for_replica),
        for_standby_leader: local.for_standby_leader.merged_over(&all.for_standby_leader),
        recovery_conf: maps(&local.recovery_conf, &all.recovery_conf),
        use_pg_rewind: local.use_pg_rewind.or(all.use_pg_rewind),
        use_slots: all.use_slots,
        remove_data_directory_on_rewind_failure: local
            .remove_data_directory_on_rewind_failure
            .or(all.remove_data_directory_on_rewind_failure),
        remove_data_directory_on_diverged_timelines: local
            .remove_data_directory_on_diverged_timelines
            .or(all.remove_data_directory_on_diverged_timelines),
        callbacks: callbacks(&local.callbacks, &all.callbacks),
        callbacks_wait: local.callbacks_wait.or(all.callbacks_wait),
        pre_promote: local_or_dynamic(&local.pre_promote, &all.pre_promote),
        before_stop: local_or_dynamic(&local.before_stop, &all.before_stop),
        pg_ctl_timeout: local.pg_ctl_timeout.or(all.pg_ctl_timeout),
    }
}

/// Returns the settings of a node whose own file overrides nothing in the dynamic configuration.
/// The other local parameters are kept, because dynamic values can depend on them.
pub fn dynamic_first(config: &Postgresql, dynamic: &Dynamic) -> PostgresSettings {
    let mut settings = dynamic.postgresql.clone();
    let mut names = settings.parameter_names();
    for (name, value) in effective(config, &Dynamic::default()).parameters {
        if names.insert(name.to_ascii_lowercase()) {
            settings.parameters.insert(name, value);
        }
    }
    settings
}

impl Postgresql {
    /// Returns the account for pg_rewind's queries: the rewind user if set, else the superuser.
    pub fn rewind_user(&self) -> &PgUser {
        self.rewind.as_ref().unwrap_or(&self.superuser)
    }
}

fn local_or_dynamic<T: Clone>(local: &Option<T>, all: &Option<T>) -> Option<T> {
    local.clone().or_else(|| all.clone())
}

fn maps(local: &Map<String, Value>, all: &Map<String, Value>) -> Map<String, Value> {
    let mut merged = all.clone();
    merged.extend(local.clone());
    merged
}

/// Merges parameters. Names are case-insensitive, so a local parameter replaces every spelling.
fn parameters(local: &Map<String, Value>, all: &Map<String, Value>) -> Map<String, Value> {
    let local = local.iter().filter(|(name, _)| !is_owned(name));
    let mut merged = all.clone();
    override_parameters(&mut merged, local);
    merged
}

/// Removes `hba_file` and `ident_file` if they are empty or name the files that Surus writes
/// anyway. A distribution's postgresql.conf sets them, so they are often copied into the parameters
/// without referring to a file that the operator manages. A relative path is resolved against the
/// configuration directory, as in Patroni.
fn without_default_auth_files(
    config: &Postgresql,
    mut all: Map<String, Value>,
) -> Map<String, Value> {
    let dir = config.config_dir.as_ref().unwrap_or(&config.data_dir);
    for (name, file) in [("hba_file", "pg_hba.conf"), ("ident_file", "pg_ident.conf")] {
        all.retain(|other, value| {
            let named = value.as_str().filter(|_| other.eq_ignore_ascii_case(name));
            let Some(named) = named.map(str::trim) else { return true };
            let (path, is_empty) = (dir.join(named), named.is_empty());
            *value = path.display().to_string().into();
            !is_empty && path != dir.join(file)
        });
    }
    all
}

fn callbacks(local: &Callbacks, all: &Callbacks) -> Callbacks {
    Callbacks {
        on_start: local_or_dynamic(&local.on_start, &all.on_start),
        on_stop: local_or_dynamic(&local.on_stop, &all.on_stop),
        on_restart: local_or_dynamic(&local.on_restart, &all.on_restart),
        on_reload: local_or_dynamic(&local.on_reload, &all.on_reload),
        on_role_change: local_or_dynamic(&local.on_role_change, &all.on_role_change),
        on_cutover: local_or_dynamic(&local.on_cutover, &all.on_cutover),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn map(value: Value) -> Map<String, Value> {
        value.as_object().cloned().expect("a map")
    }

    #[test]
    fn local_parameters_win_except_cluster_wide_ones() {
        let local = map(json!({"Work_Mem": "2MB", "max_connections": 7, "MAX_WAL_SENDERS": 1}));
        let all = map(json!({"work_mem": "1MB", "max_connections": 200, "a.b": 1}));
        let expected = map(json!({"max_connections": 200, "a.b": 1, "Work_Mem": "2MB"}));
        assert_eq!(parameters(&local, &all), expected);
    }

    /// Confusing two adjacent keys could remove data.
    #[test]
    fn each_local_key_overrides_same_dynamic_key() {
        let file = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            postgresql: {listen: 'h:3', data_dir: /p, authentication: {superuser: {username: a}, \
            replication: {username: b}}, pre_promote: own, pg_ctl_timeout: 7, use_slots: true, \
            remove_data_directory_on_rewind_failure: true, use_pg_rewind: true, pg_hba: [local all all trust], \
            pg_hba_replica: [local all all trust], recovery_conf: {restore_command: own}, callbacks_mode: queue}\n";
        let config = crate::config::load("f".as_ref(), file, &Default::default());
        let all = json!({"postgresql": {"use_slots": false, "pre_promote": "all", "before_stop": "all",
            "pg_ctl_timeout": 60, "use_pg_rewind": false, "pg_hba": ["local all all reject"],
            "pg_hba_replica": ["local all all reject"], "recovery_conf": {"restore_command": "all"},
            "callbacks_mode": "kill", "remove_data_directory_on_diverged_timelines": false}});
        let own = config.expect("the file is valid").postgresql.expect("the section");
        let merged = effective(&own, &Dynamic::from_value(Some(&all)));
        assert_eq!(merged.pre_promote.as_deref(), Some("own"));
        assert_eq!(merged.before_stop.as_deref(), Some("all"));
        assert_eq!((merged.pg_ctl_timeout, merged.use_slots), (Some(7), Some(false)));
        assert_eq!(merged.use_pg_rewind, Some(true));
        assert_eq!(merged.remove_data_directory_on_rewind_failure, Some(true));
        assert_eq!(merged.remove_data_directory_on_diverged_timelines, Some(false));
        let rules = Some(vec![String::from("local all all trust")]);
        assert_eq!((&merged.pg_hba, &merged.for_replica.pg_hba), (&rules, &rules));
        assert_eq!(merged.recovery_conf["restore_command"], "own");
        assert_eq!(merged.callbacks_wait, Some(true));
    }

    /// Otherwise `bootstrap.pg_hba` would be ignored and no standby could connect.
    #[test]
    fn hba_file_naming_default_file_is_ignored() {
        let left = |place: &str, hba_file: &str| {
            let file = format!(
                "scope: s\nname: n\nrestapi: {{listen: 'h:1'}}\nraft: {{data_dir: /d, self_addr: 'h:2'}}\n\
                 postgresql: {{listen: 'h:3', data_dir: /p, {place} pg_hba: [local all all trust], authentication: {{superuser: \
                 {{username: a}}, replication: {{username: b}}}}, parameters: {{Hba_File: {hba_file}}}}}\n"
            );
            let config = crate::config::load("f".as_ref(), &file, &Default::default());
            let config = config.expect("the file is valid");
            let has_warning =
                config.warnings.iter().any(|warning| warning.contains("names another file"));
            let own = config.postgresql.expect("the section");
            let is_left = effective(&own, &Dynamic::default()).parameter("hba_file").is_some();
            assert_eq!(
                has_warning, is_left,
                "the warning appears exactly when pg_hba has no effect"
            );
            is_left
        };
        let etc = "config_dir: /etc/pg/,";
        assert!(!left(etc, "/etc/pg/pg_hba.conf") && !left("", "/p/pg_hba.conf"));
        // PostgreSQL does not start with an empty value. Source: patroni/patroni#2505.
        assert!(!left("", "''"));
        assert!(left(etc, "/etc/pg/other.conf") && left("", "/etc/pg/pg_hba.conf"));
    }

    /// Otherwise PostgreSQL would look for the file in the root directory and fail to start.
    #[test]
    fn relative_file_path_is_resolved_against_config_dir() {
        let file = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            postgresql: {listen: 'h:3', data_dir: /p, config_dir: /etc/pg, authentication: {superuser: \
            {username: a}, replication: {username: b}}, parameters: {hba_file: own.conf, ident_file: pg_ident.conf}}\n";
        let config = crate::config::load("f".as_ref(), file, &Default::default());
        let own = config.expect("the file is valid").postgresql.expect("the section");
        let settings = effective(&own, &Dynamic::default());
        assert_eq!(settings.parameter("hba_file"), Some(&json!("/etc/pg/own.conf")));
        assert_eq!(settings.parameter("ident_file"), None, "the path names the default file");
    }

    #[test]
    fn callbacks_are_merged_individually() {
        let local = Callbacks { on_start: Some("a".into()), ..Callbacks::default() };
        let all = Callbacks {
            on_start: Some("b".into()),
            on_stop: Some("c".into()),
            ..Callbacks::default()
        };
        let merged = callbacks(&local, &all);
        assert_eq!((merged.on_start.as_deref(), merged.on_stop.as_deref()), (Some("a"), Some("c")));
    }
}
