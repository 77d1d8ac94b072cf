//! Connection credentials for `query`.
use std::env;

use crate::ctl::args::Query;
use crate::ctl::{Outcome, prompt};
use surus_host::postgres::Connection;
use surus_host::postgres::client::libpq_defaults::with_home_files;
use surus_pure::api::bodies::cluster::Row;
use surus_pure::config::{HostPort, Secret};

/// User, password, database and SSL mode, resolved by libpq's rules: command-line options, then
/// PGUSER and related variables, then ~/.pgpass. Empty values are treated as unset.
pub struct Login {
    pub user: String,
    /// The password. If `None`, it is looked up in ~/.pgpass.
    pub password: Option<String>,
    pub database: String,
    /// The SSL mode. If `None`, the connection is encrypted when the server supports it.
    pub sslmode: Option<String>,
}

impl Login {
    /// Resolves the credentials for this command, prompting for the password if requested.
    pub fn of(task: &Query) -> Outcome<Login> {
        let non_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let first = |names: &[&str]| names.iter().find_map(|name| non_empty(env::var(name).ok()));
        let user =
            non_empty(task.username.clone()).or_else(|| first(&["PGUSER", "USER", "LOGNAME"]));
        let user = user.unwrap_or_else(|| "postgres".into());
        let database = non_empty(task.dbname.clone()).or_else(|| first(&["PGDATABASE"]));
        let database = database.unwrap_or_else(|| user.clone());
        let password = match task.password {
            true => Some(prompt::ask_secret("Password")?),
            false => first(&["PGPASSWORD"]),
        };
        Ok(Login { user, password, database, sslmode: first(&["PGSSLMODE"]) })
    }

    /// Returns the connection parameters for a `/cluster` row, or `None` if its address is unknown.
    pub fn at(&self, row: &Row) -> Option<Connection> {
        let HostPort { host, port } = row.address()?;
        let sslmode = self.sslmode.iter().map(|mode| (String::from("sslmode"), mode.clone()));
        Some(with_home_files(
            None,
            Connection {
                host,
                port,
                user: self.user.clone(),
                password: self.password.clone().map(Secret),
                database: self.database.clone(),
                options: sslmode.collect(),
                ..Connection::default()
            },
        ))
    }
}
