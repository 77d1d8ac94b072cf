//! Finds parameters of the dynamic configuration that another setting overrides on a node.
use std::collections::BTreeMap;

use serde_json::Value;

use crate::config::value::scalar::text_of_setting;
use crate::config::{Dynamic, Postgresql};
use crate::postgres::guc::managed::is_owned;
use crate::postgres::guc::recovery::settings_in;

/// Returns the names of the overridden parameters, each with the source of the effective value.
/// `auto_conf` is the content of postgresql.auto.conf, which PostgreSQL reads last.
pub fn overridden(own: &Postgresql, dynamic: &Dynamic, auto_conf: &str) -> Vec<String> {
    let altered = settings_in(auto_conf);
    let mut local = BTreeMap::new();
    for (name, value) in &own.settings.parameters {
        local.entry(name.to_ascii_lowercase()).or_insert(value);
    }
    let source = |name: &str, value: &Value| {
        let wanted = text_of_setting(name, value)?;
        let key = name.to_ascii_lowercase();
        let own = || text_of_setting(name, local.get(&key)?);
        match (altered.get(&key), own()) {
            (Some(other), _) => (*other != wanted).then_some("ALTER SYSTEM"),
            (None, Some(other)) => (other != wanted).then_some("the node's configuration file"),
            (None, None) => None,
        }
    };
    let all = dynamic.postgresql.parameters.iter().filter(|(name, _)| !is_owned(name));
    all.filter_map(|(name, value)| Some(format!("{name} ({})", source(name, value)?))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Source: patroni/patroni#2251, #2410, sorintlab/stolon#189.
    #[test]
    fn overridden_parameters_are_reported_with_source() {
        let file = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            postgresql: {listen: 'h:3', data_dir: /p, authentication: {superuser: {username: a}, \
            replication: {username: b}}, parameters: {Shared_Buffers: 8GB, work_mem: 1MB, jit: 'on'}}\n";
        let config = crate::config::load("f".as_ref(), file, &Default::default());
        let own = config.expect("the file is valid").postgresql.expect("the section");
        let parameters = json!({"shared_buffers": "20GB", "work_mem": "1MB", "jit": true,
            "temp_buffers": "8MB", "autovacuum": true, "max_connections": 200});
        let all = Dynamic::from_value(Some(&json!({"postgresql": {"parameters": parameters}})));
        let auto_conf = "autovacuum = 'off'\nmax_connections = '100'\nwork_mem = '1MB'\n";
        let found = overridden(&own, &all, auto_conf);
        assert_eq!(
            found,
            ["shared_buffers (the node's configuration file)", "autovacuum (ALTER SYSTEM)"]
        );
    }
}
