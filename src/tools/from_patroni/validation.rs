//! Runs the checks of `surus validate` with Patroni's configuration in place of `bootstrap.dcs`.
use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::rules::Finding;
use crate::ctl::command::validate::{Checked, check};
use surus_host::config::{check_ports, whole};
use surus_pure::adoption::CACHE;
use surus_pure::config::{Config, Fault, Reading, read_parts};

const DCS: &str = "bootstrap.dcs";
const LIVE_SOURCE: &str = "Patroni's dynamic configuration";

/// Returns the errors and warnings for `reading`, the configuration at `path`, and for Patroni's
/// dynamic configuration `live`.
pub(super) fn findings(path: &Path, mut reading: Reading, live: &Value) -> Vec<Finding> {
    let mut live = live.clone();
    // An adoption does not take over the pause.
    if let Some(keys) = live.as_object_mut() {
        keys.shift_remove("pause");
    }
    // Errors in the file's own `bootstrap.dcs` still prevent a start, but its values are unused.
    let mut errors = std::mem::take(&mut reading.faults);
    reading.warnings.retain(|warning| !warning.key.starts_with(DCS));
    let parsed = parse_in_place(path, &live);
    reading.faults = parsed.faults;
    reading.warnings.extend(parsed.warnings);
    if let Some(config) = &mut reading.config {
        config.bootstrap.get_or_insert_default().dcs = live;
        errors.extend(raft_port(config));
    }
    let Checked { errors: found, warnings, unchecked, advice } = check(path, reading);
    errors.extend(found.into_iter().map(attribute));
    let errors = errors.iter().map(ToString::to_string).chain(unchecked);
    let warnings = warnings.into_iter().map(|it| attribute(it).to_string()).chain(advice);
    errors.map(Finding::Error).chain(warnings.map(Finding::Warning)).collect()
}

/// Returns what the parser would report for `live` if it were the node's `bootstrap.dcs`.
fn parse_in_place(path: &Path, live: &Value) -> Reading {
    let mut file = whole(path).filter(Value::is_object).unwrap_or_default();
    file["bootstrap"] = json!({"dcs": live});
    let parts = [(LIVE_SOURCE.to_owned(), file.to_string())];
    let mut reading = read_parts(path, &parts, &BTreeMap::new());
    // An error without a key means that the text could not be parsed at all.
    reading.faults.retain(|fault| fault.key.is_empty() || fault.key.starts_with(DCS));
    reading.warnings.retain(|warning| warning.key.starts_with(DCS));
    reading
}

/// Attributes a finding about the dynamic configuration to Patroni, where it must be corrected.
fn attribute(fault: Fault) -> Fault {
    let key = match fault.key.strip_prefix(DCS) {
        Some(key) => key.trim_start_matches('.').to_owned(),
        None if fault.source.ends_with(CACHE) => fault.key,
        None => return fault,
    };
    Fault { source: LIVE_SOURCE.to_owned(), key, line: None, message: fault.message }
}

/// Checks only the Raft port, because the REST and PostgreSQL ports are still in use. Unlike
/// `validate`, this does not advise stopping the listener, which is usually Patroni's DCS.
fn raft_port(config: &Config) -> Option<Fault> {
    let fault = check_ports(config).into_iter().find(|fault| fault.key == "raft.bind_addr")?;
    let message = format!(
        "could not listen on {}; specify an address of this host and a free port (etcd uses 2379 \
         and 2380)",
        config.raft.bind_addr
    );
    Some(Fault { message, ..fault })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use surus_host::config::examine;

    /// The node is a witness, so that no PostgreSQL is needed.
    #[test]
    fn live_configuration_and_only_raft_port_are_checked() {
        let dir = tempfile::tempdir().expect("a directory");
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [rest, raft] = listeners.each_ref().map(|it| it.local_addr().expect("an address"));
        let file = dir.path().join("surus.yml");
        let text = json!({"scope": "s", "name": "n", "restapi": {"listen": rest},
            "raft": {"data_dir": dir.path(), "self_addr": raft},
            "bootstrap": {"dcs": {"outdated_key": 1}}});
        std::fs::write(&file, text.to_string()).expect("written");
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).expect("chmod succeeds");
        let found = findings(&file, examine(&file), &json!({"pause": true, "live_key": 1}));
        let text: String = found.iter().map(|finding| format!("{finding}\n")).collect();
        assert_eq!(text.matches("error: ").count(), 1, "{text}");
        assert!(text.contains(&format!("could not listen on {raft}")), "{text}");
        assert!(text.contains("warning: Patroni's dynamic configuration: live_key: "), "{text}");
        assert!(!text.contains("outdated_key"), "{text}");
    }
}
