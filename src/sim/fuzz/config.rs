//! Fuzzes the configuration file, its environment overrides and the dynamic configuration.
use std::collections::BTreeMap;

use serde_json::Value;

use surus_pure::api::admin::config;
use surus_pure::cluster::state::config_patch::merge;
use surus_pure::config::{Config, Dynamic, effective, load};
use surus_pure::postgres::guc::settings::{Server, conf_text, parameters};
use surus_pure::postgres::version::Version;

/// The input is YAML, a zero byte, and `NAME=value` lines for the environment.
pub fn file(bytes: &[u8]) {
    let text = super::text(bytes);
    let (yaml, env) = text.split_once('\0').unwrap_or((&text, ""));
    let pairs = env.lines().filter_map(|line| line.split_once('='));
    let env: BTreeMap<String, String> =
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    match load("surus.yml".as_ref(), yaml, &env) {
        Ok(config) => exercise(&config),
        Err(errors) => {
            assert!(!errors.is_empty(), "a rejected configuration has at least one error");
            errors.iter().for_each(|fault| drop(fault.to_string()));
        }
    }
}

fn exercise(config: &Config) {
    serde_json::to_value(config).expect("a configuration is serializable");
    let dynamic = Dynamic::from_value(config.bootstrap.as_ref().map(|b| &b.dcs));
    if let Some(own) = &config.postgresql {
        render(&effective(own, &dynamic));
    }
}

fn render(settings: &surus_pure::config::PostgresSettings) {
    let control = BTreeMap::from([("max_connections".to_owned(), "100".to_owned())]);
    for (version, standby) in [(90_600, false), (180_000, true)] {
        let rendered = parameters(&Server {
            scope: "batman",
            listen_addresses: "*",
            port: 5432,
            config_dir: "/etc/postgresql",
            version: Version(version),
            settings,
            control: &control,
            standby,
            synchronous_standby_names: None,
            decodes: false,
            known: None,
        });
        drop(conf_text("postgresql.base.conf", &rendered.parameters, &BTreeMap::new()));
    }
}

fn has_null(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.values().any(has_null),
        _ => false,
    }
}

/// The input is a stored dynamic configuration and a patch for it, both in JSON.
pub fn dynamic(bytes: &[u8]) {
    let text = super::text(bytes);
    let mut parts = text.splitn(2, '\0').map(|part| serde_json::from_str::<Value>(part).ok());
    let Some(stored) = parts.next().flatten() else { return };
    let read = Dynamic::from_value(Some(&stored));
    assert!(read.ttl_ms > 0 && read.loop_wait_ms > 0, "{read:?} has a zero ttl or loop_wait");
    drop((render(&read.postgresql), serde_json::to_value(&read)));
    let Some(Value::Object(patch)) = parts.next().flatten() else { return };
    if config::check(&patch).is_err() {
        return;
    }
    let patch = Value::Object(patch);
    let mut merged = config::patched(&stored, &patch);
    let once = merged.clone();
    merge(&mut merged, &patch);
    // As in Patroni, the first merge stores a null in a new object and the second deletes the key.
    assert!(merged == once || has_null(&patch), "merging the patch is not idempotent: {patch}");
    drop(Dynamic::from_value(Some(&merged)));
}
