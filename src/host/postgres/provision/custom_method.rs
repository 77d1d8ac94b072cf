//! Builds the command line of a configured replica creation method.
use std::path::Path;

use surus_pure::config::ReplicaMethod;
use surus_pure::config::value::method_options::passed_options;

/// Cluster arguments that every method receives, unless it sets `no_params`.
#[derive(Clone, Debug)]
pub struct MethodCall<'a> {
    /// The cluster's name.
    pub scope: &'a str,
    /// The data directory that the method populates.
    pub data_dir: &'a Path,
    /// libpq keyword/value connection string without a password. Empty if there is no source.
    pub connstring: &'a str,
}

/// Returns the method's `command`, or its name if no command is configured.
pub fn command(method: &ReplicaMethod) -> &str {
    if method.command.is_empty() { &method.name } else { &method.command }
}

/// Returns `--key=value` for every key in file order, followed by the four cluster arguments. A key
/// named like a cluster argument keeps its position, but its value is overridden.
pub fn arguments(method: &ReplicaMethod, call: &MethodCall<'_>) -> Vec<String> {
    let mut pairs = passed_options(method);
    if !method.no_params {
        let cluster = [
            ("scope", call.scope.to_owned()),
            ("role", "replica".to_owned()),
            ("datadir", call.data_dir.display().to_string()),
            ("connstring", call.connstring.to_owned()),
        ];
        for (key, value) in cluster {
            match pairs.iter_mut().find(|(present, _)| present == key) {
                Some(pair) => pair.1 = value,
                None => pairs.push((key.to_owned(), value)),
            }
        }
    }
    pairs.into_iter().map(|(key, value)| format!("--{key}={value}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn method(no_params: bool) -> ReplicaMethod {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let flag = if no_params { "True" } else { "False" };
        ReplicaMethod {
            name: "restore".into(),
            no_params,
            extra: vec![
                pair("keep_data", "True"),
                pair("no_master", "1"),
                pair("keep_existing_recovery_conf", "False"),
                pair("datadir", "/mine"),
                pair("stanza", "demo"),
                pair("no_params", flag),
            ],
            ..ReplicaMethod::default()
        }
    }

    fn call() -> MethodCall<'static> {
        MethodCall { scope: "batman", data_dir: Path::new("/data"), connstring: "user=r" }
    }

    /// Spec: M-10, M-11, M-12.
    #[test]
    fn cluster_arguments_override_configured_keys_in_place() {
        let expected = [
            "--keep_data=True",
            "--no_master=1",
            "--datadir=/data",
            "--stanza=demo",
            "--no_params=False",
            "--scope=batman",
            "--role=replica",
            "--connstring=user=r",
        ];
        assert_eq!(arguments(&method(false), &call()), expected);
    }

    /// Spec: M-6, M-11.
    #[test]
    fn no_params_passes_only_user_defined_keys() {
        assert_eq!(arguments(&method(true), &call()), ["--datadir=/mine", "--stanza=demo"]);
        assert_eq!(command(&method(true)), "restore");
    }
}
