//! Builds this node's member description and PostgreSQL server from the local configuration file.
use std::path::Path;

use super::bin_dir::{successor_bin_dir, unknown_security_setting};
use super::directories;
use crate::config;
use crate::os::account::Account;
use crate::postgres::client::connect::Socket;
use crate::postgres::client::libpq_defaults::with_home_files;
use crate::postgres::process::pidfd::PostmasterTracker;
use crate::postgres::{Connection, Server};
use crate::state_files;
use surus_pure::cluster::state::Member;
pub use surus_pure::config::hba_check::local_host;
use surus_pure::config::{Config, Postgresql};
use surus_pure::postgres::connection_security::refused_in_own_sessions;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Returns the member that this node's configuration file describes. It has no key.
pub fn member_of(config: &Config) -> Member {
    let postgres = config.postgresql.as_ref();
    let database = postgres.map_or("postgres", |p| p.database.as_str());
    Member {
        name: config.name.clone(),
        raft_addr: config.raft.self_addr.to_string(),
        api_url: format!("{}{}/patroni", scheme(config), config.restapi.connect_address),
        conn_url: postgres
            .map(|p| format!("postgres://{}/{database}", p.connect_address))
            .unwrap_or_default(),
        version: env!("CARGO_PKG_VERSION").to_string(),
        tags: config.tags.clone(),
        witness: postgres.is_none(),
        left: false,
        key: None,
    }
}

/// Returns the URL of the connection pooler in front of this PostgreSQL server.
pub fn proxy_url(config: &Postgresql) -> Option<String> {
    let address = config.proxy_address.as_ref()?;
    Some(format!("postgres://{address}/{}", config.database))
}

/// Returns the REST API's URL scheme, which is also assumed for similarly configured nodes.
pub fn scheme(config: &Config) -> &'static str {
    if config.restapi.tls.is_some() { "https://" } else { "http://" }
}

/// Returns the server that this configuration describes.
///
/// # Errors
/// Returns an error if the binaries or an OS user to run them are missing, if Surus's directory for
/// PostgreSQL cannot be created or is inside the data directory, or if a connection security
/// setting cannot take effect.
pub fn server_of(config: &Postgresql, state_dir: &Path) -> Result<Server, Problem> {
    directories::refuse_overlap(&config.data_dir, state_dir).context("postgresql.data_dir")?;
    let run_as = Account::for_data_dir(&config.data_dir)?;
    let own = state_dir.join(state_files::SERVER);
    directories::make_state_subdir(&own, run_as.as_ref()).context(own.display())?;
    let bin_dir = config::find_bin_dir(config)?;
    if let Some((key, reason)) = unknown_security_setting(config, &bin_dir) {
        return Err(problem!("{key}: {reason}"));
    }
    let connection = with_home_files(run_as.as_ref(), connection(config, run_as.as_ref()));
    if let Some(unusable) = refused_in_own_sessions(&connection.options) {
        return Err(problem!("a libpq environment variable (PG*) cannot be used: {unusable}"));
    }
    Ok(Server {
        data_dir: config.data_dir.clone(),
        bin_dir,
        bin_names: config.bin_names.clone(),
        config_dir: config.config_dir.clone(),
        conf_name: config.config_base_name.clone(),
        pgpass: config.pgpass.clone(),
        connection,
        run_as,
        state_dir: own,
        held: PostmasterTracker::with_state_dir(state_dir),
    })
}

/// Like [`server_of`], but accepts newer binaries if those of the data's version are missing. The
/// inspection reports that they cannot start the data, and selects the right ones once these exist.
pub(crate) fn server_at_start(config: &Postgresql, state_dir: &Path) -> Result<Server, Problem> {
    let Some(dir) = successor_bin_dir(config) else { return server_of(config, state_dir) };
    tracing::warn!(
        "the binaries of the data's version are not installed; those in {} can replace the data \
         after a major upgrade, but cannot start it",
        dir.display()
    );
    server_of(&Postgresql { bin_dir: Some(dir), ..config.clone() }, state_dir)
}

/// Returns the connection to the local server, derived from the configuration file only.
pub(crate) fn connection(config: &Postgresql, run_as: Option<&Account>) -> Connection {
    let user = &config.superuser;
    // Without credentials, only `peer` admits the superuser under the rules of a new cluster.
    let may_need_peer = user.password.is_none() && !user.has_certificate();
    let is_fallback = !config.use_unix_socket;
    let socket = Socket { is_fallback, ..Socket::of(&config.data_dir, run_as) };
    Connection {
        host: local_host(config),
        port: config.port,
        user: config.superuser.username.clone(),
        password: config.superuser.password.clone(),
        database: config.database.clone(),
        options: config.superuser.options.clone(),
        socket: (config.use_unix_socket || may_need_peer).then_some(socket),
        public_host: Some(config.connect_address.host.clone()),
        statement_ms: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::config::load;

    /// Other nodes connect to a member at its published addresses and evaluate it by its tags.
    #[test]
    fn member_publishes_connect_addresses_and_tags() {
        let text = "scope: s\nname: n\ntags: {nofailover: true}\nrestapi: {listen: '0.0.0.0:1', \
            connect_address: 'h:8', certfile: /c}\nraft: {data_dir: /d, self_addr: 'h:2', bind_addr: '0.0.0.0:3'}\n\
            postgresql: {listen: '*:5', connect_address: 'h:6', data_dir: /p, authentication: \
            {superuser: {username: a}, replication: {username: b}}}\n";
        let config =
            load(Path::new("f"), text, &Default::default()).expect("the configuration is valid");
        let member = member_of(&config);
        assert_eq!(
            (member.raft_addr.as_str(), member.api_url.as_str()),
            ("h:2", "https://h:8/patroni")
        );
        assert_eq!(member.conn_url, "postgres://h:6/postgres");
        assert!(member.tags.nofailover() && !member.witness);
        let own = connection(&config.postgresql.expect("the section"), None);
        assert_eq!((own.host.as_str(), own.public_host.as_deref()), ("127.0.0.1", Some("h")));
    }

    /// The configured paths look valid, but a new base backup would delete this node's Raft vote.
    #[test]
    fn state_dir_symlinked_into_data_dir_is_rejected() {
        let home = tempfile::tempdir().expect("a directory");
        let [data, state] = ["data", "state"].map(|name| home.path().join(name));
        std::fs::create_dir_all(data.join("surus")).expect("mkdir");
        std::os::unix::fs::symlink(data.join("surus"), &state).expect("a link");
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: HOME/state, \
            self_addr: 'h:2'}\npostgresql: {listen: 'h:3', data_dir: HOME/data, authentication: \
            {superuser: {username: a}, replication: {username: b}}}\n";
        let text = text.replace("HOME", &home.path().display().to_string());
        let file =
            load(Path::new("f"), &text, &Default::default()).expect("the configuration is valid");
        let own = file.postgresql.as_ref().expect("the section");
        let refused = server_of(own, &state).expect_err("the daemon does not start");
        assert!(refused.says("contains raft.data_dir"), "{refused}");
        let faults = config::check_host(&file);
        assert!(faults.iter().any(|fault| fault.message.contains("contains raft.data_dir")));
    }

    #[test]
    fn local_host_prefers_loopback_address() {
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: /d, self_addr: 'h:2'}\n\
            postgresql: {listen: 'h:3', data_dir: /p, authentication: {superuser: {username: a}, \
            replication: {username: b}}}\n";
        let mut config = load(Path::new("f"), text, &Default::default())
            .expect("the configuration is valid")
            .postgresql
            .expect("the section");
        for (listen_addresses, expected_host) in [
            ("*", "127.0.0.1"),
            ("10.0.0.1,127.0.0.1", "127.0.0.1"),
            ("10.0.0.1, localhost", "localhost"),
            ("10.0.0.1,::", "::1"),
            ("fd00::1", "fd00::1"),
            ("10.0.0.1,10.0.0.2", "10.0.0.1"),
        ] {
            config.listen_addresses = listen_addresses.to_owned();
            assert_eq!(local_host(&config), expected_host, "{listen_addresses}");
        }
    }

    #[test]
    fn security_setting_unknown_to_binaries_is_rejected() {
        use std::os::unix::fs::PermissionsExt;
        let home = tempfile::tempdir().expect("a directory");
        let executable = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(home.path(), executable.clone()).expect("chmod");
        for name in crate::config::bin_dir::PROGRAMS {
            let path = home.path().join(name);
            std::fs::write(&path, "#!/bin/sh\necho 'postgres (PostgreSQL) 13.9'\n")
                .expect("written");
            std::fs::set_permissions(&path, executable.clone()).expect("chmod");
        }
        let text = "scope: s\nname: n\nrestapi: {listen: 'h:1'}\nraft: {data_dir: HOME/state, \
            self_addr: 'h:2'}\npostgresql: {listen: 'h:3', data_dir: HOME/data, bin_dir: HOME, \
            authentication: {superuser: {username: a}, replication: {username: b, sslcrldir: /l}}}\n";
        let text = text.replace("HOME", &home.path().display().to_string());
        let file =
            load(Path::new("f"), &text, &Default::default()).expect("the configuration is valid");
        let expected = "replication.sslcrldir: PostgreSQL 13 does not have";
        let faults = config::check_host(&file);
        assert!(faults.iter().any(|fault| fault.to_string().contains(expected)), "{faults:?}");
        let own = file.postgresql.as_ref().expect("the section");
        let refused = server_of(own, home.path()).expect_err("the daemon does not start");
        assert!(refused.says(expected), "{refused}");
    }
}
