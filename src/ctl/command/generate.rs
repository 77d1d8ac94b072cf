//! `patroni --generate-config`: generates a configuration from a running, unmanaged server.
use std::env;
use std::path::Path;

use serde_json::{Value, json};

use crate::ctl::render::table::yaml;
use surus_host::postgres::Connection;
use surus_host::postgres::client::libpq_defaults::with_home_files;
use surus_host::postgres::client::session::Session;
use surus_pure::config::Secret;
use surus_pure::postgres::conninfo::parse_conninfo;
use surus_pure::postgres::guc::managed::is_from_local;
use surus_pure::postgres::hba::login::{Login, Origin, refusal};
use surus_pure::problem::{Problem, ResultExt};

const SERVER_QUERY: &str = "SELECT json_build_object(
    'cluster_name', current_setting('cluster_name'), 'port', current_setting('port')::int,
    'data_dir', current_setting('data_directory'), 'config_file', current_setting('config_file'),
    'bin_dir', (SELECT setting FROM pg_catalog.pg_config WHERE name = 'BINDIR'),
    'pg_hba', pg_catalog.pg_read_file(current_setting('hba_file')),
    'parameters', (SELECT coalesce(json_object_agg(name, current_setting(name) ORDER BY name), '{}')
        FROM pg_catalog.pg_settings
        WHERE source IN ('configuration file', 'command line') AND setting IS DISTINCT FROM boot_val))";

/// Parameters that describe one node's file locations and are therefore not cluster-wide.
const NODE_LOCAL_PARAMETERS: [&str; 6] = [
    "config_file",
    "data_directory",
    "external_pid_file",
    "hba_file",
    "ident_file",
    "unix_socket_directories",
];

/// Generates a configuration file from the server at `dsn` (libpq's defaults if it is empty).
///
/// # Errors
/// Returns an error if the server does not respond or the user is not a superuser.
pub fn generate(dsn: &str) -> Result<String, Problem> {
    let to = connection(dsn)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let response = runtime.context("could not start the async runtime")?.block_on(async {
        // The settings of Surus's internal sessions would mask the configuration files' values.
        let session = Session::open_for_user(&to, "Surus configuration").await?;
        session.run("SET search_path = pg_catalog, pg_temp").await?;
        session.value(SERVER_QUERY).await
    });
    let response = response.context("could not query the server as a superuser (check --dsn)")?;
    let server = serde_json::from_str(&response.unwrap_or_default())
        .context("could not parse the server's response")?;
    Ok(format!("# Replace what is called FIXME_...\n{}\n", yaml(&configuration(&server, &to))))
}

fn connection(dsn: &str) -> Result<Connection, Problem> {
    let options = parse_conninfo(dsn)?;
    let option = |key: &str, variable: &str| {
        let given = options.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone());
        given.or_else(|| env::var(variable).ok())
    };
    Ok(with_home_files(
        None,
        Connection {
            host: option("host", "PGHOST").unwrap_or_else(|| "/var/run/postgresql".into()),
            port: option("port", "PGPORT").map_or(Ok(5432), |port| port.parse()).context("port")?,
            password: option("password", "PGPASSWORD").map(Secret),
            database: option("dbname", "PGDATABASE").unwrap_or_else(|| "postgres".into()),
            user: option("user", "PGUSER").unwrap_or_else(|| "postgres".into()),
            options,
            ..Connection::default()
        },
    ))
}

fn configuration(server: &Value, to: &Connection) -> Value {
    let name = server["cluster_name"].as_str().filter(|name| !name.is_empty());
    let mut parameters = server["parameters"].as_object().cloned().unwrap_or_default();
    parameters
        .retain(|name, _| !is_from_local(name) && !NODE_LOCAL_PARAMETERS.contains(&name.as_str()));
    let port = &server["port"];
    let rules = rules(server["pg_hba"].as_str().unwrap_or_default());
    let login = |user: &str| json!({"username": user, "password": "FIXME_PASSWORD"});
    let mut generated = json!({
        "scope": name.unwrap_or("main"),
        "name": "FIXME_NAME",
        "restapi": {"listen": "0.0.0.0:8008", "connect_address": "FIXME_ADDRESS:8008"},
        "raft": {
            "data_dir": "/var/lib/surus/raft",
            "self_addr": "FIXME_ADDRESS:2380",
            "partner_addrs": ["FIXME_PARTNER:2380"],
            "password": "FIXME_PASSWORD",
        },
        "bootstrap": {"dcs": {"postgresql": {"use_pg_rewind": true, "parameters": parameters}}},
        "postgresql": {
            "listen": format!("0.0.0.0:{port}"),
            "connect_address": format!("FIXME_ADDRESS:{port}"),
            "data_dir": server["data_dir"],
            "bin_dir": server["bin_dir"],
            "pg_hba": rules,
            "authentication": {"superuser": login(&to.user), "replication": login("replicator")},
        },
    });
    if admits_socket_only(&rules, &to.user) {
        generated["postgresql"]["use_unix_socket"] = true.into();
    }
    let path = |key: &str| server[key].as_str().map(Path::new);
    let config_dir = path("config_file").and_then(Path::parent);
    if let Some(dir) = config_dir.filter(|dir| Some(*dir) != path("data_dir")) {
        generated["postgresql"]["config_dir"] = dir.display().to_string().into();
    }
    let name =
        path("config_file").and_then(|file| file.file_name()?.to_str()?.strip_suffix(".conf"));
    if let Some(name) = name.filter(|name| *name != "postgresql") {
        generated["postgresql"]["config_base_name"] = name.into();
    }
    generated
}

/// Returns the lines of pg_hba.conf that are neither blank nor comments.
fn rules(text: &str) -> Vec<String> {
    let lines =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

/// Returns true if the rules admit `user` over the Unix socket but not TCP, Surus's default.
fn admits_socket_only(rules: &[String], user: &str) -> bool {
    let refuses =
        |way: Origin| refusal(rules, &Login { way, database: Some("postgres"), user }).is_some();
    refuses(Origin::from_host("127.0.0.1")) && !refuses(Origin::Socket)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use surus_pure::config::{Fault, read_parts};

    #[test]
    fn socket_only_login_enables_use_unix_socket() {
        let uses_socket = |rules: &str| {
            let generated = configuration(&json!({ "pg_hba": rules }), &Connection::default());
            generated["postgresql"]["use_unix_socket"] == json!(true)
        };
        assert!(uses_socket("local all all peer\nhost all all 10.0.0.0/8 scram-sha-256"));
        assert!(!uses_socket("local all all peer\nhost all all 127.0.0.1/32 scram-sha-256"));
        assert!(!uses_socket("host all app 10.0.0.0/8 md5"), "neither connection type is admitted");
    }

    /// Without `config_dir`, the pg_ident.conf that Debian keeps under /etc would no longer apply.
    #[test]
    fn external_config_directory_is_preserved() {
        let location = |file: &str| {
            let server = json!({"data_dir": "/srv/pg", "config_file": file});
            let generated = configuration(&server, &Connection::default());
            ["config_dir", "config_base_name"].map(|key| generated["postgresql"][key].clone())
        };
        assert_eq!(location("/etc/pg/15/postgresql.conf"), [json!("/etc/pg/15"), Value::Null]);
        assert_eq!(location("/srv/pg/postgresql.conf"), [Value::Null, Value::Null]);
        assert_eq!(location("/srv/pg/main.conf"), [Value::Null, json!("main")]);
    }

    /// Spec: CL-7.
    #[test]
    fn generated_config_is_valid_after_filling_placeholders() {
        let server = json!({"cluster_name": "", "port": 5433, "data_dir": "/srv/pg", "bin_dir": "/usr/bin",
            "pg_hba": "# TYPE\nlocal all all peer\n\nhost all,replication all all scram-sha-256\n",
            "parameters": {"port": "5433", "work_mem": "8MB", "hba_file": "/x", "max_connections": "50"}});
        let generated = configuration(&server, &connection("user=admin").expect("a string"));
        assert_eq!(
            generated["bootstrap"]["dcs"]["postgresql"]["parameters"],
            json!({"work_mem": "8MB", "max_connections": "50"})
        );
        assert_eq!(generated["postgresql"]["pg_hba"][0], "local all all peer");
        let text = yaml(&generated)
            .replace("FIXME_ADDRESS", "10.0.0.1")
            .replace("FIXME_PARTNER", "10.0.0.2");
        let text =
            text.replace("FIXME_PASSWORD", "a long word of your own").replace("FIXME_NAME", "a");
        let reading = read_parts(Path::new("f"), &[("f".into(), text)], &BTreeMap::new());
        let lines: Vec<String> =
            reading.faults.iter().chain(&reading.warnings).map(Fault::to_string).collect();
        assert_eq!(lines, Vec::<String>::new());
    }
}
