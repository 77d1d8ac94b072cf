//! The login of `query`.
use std::env;

use serde_json::Value;

use crate::ctl::args::Query;
use crate::ctl::{Outcome, prompt};
use surus_host::postgres::Connection;
use surus_host::postgres::client::libpq_defaults::with_home_files;
use surus_pure::config::Secret;

/// User, password, database and encryption by libpq's rules: options, then PGUSER and the like, then ~/.pgpass. What is
/// empty counts as not given.
pub struct Login {
    /// The role.
    pub user: String,
    /// `None`: that of ~/.pgpass, if it has one.
    pub password: Option<String>,
    /// The database.
    pub database: String,
    /// `None`: encrypted where the server can.
    pub sslmode: Option<String>,
}

impl Login {
    /// That of this command; asks for the password where that is wanted.
    pub fn of(task: &Query) -> Outcome<Login> {
        let some = |text: Option<String>| text.filter(|text| !text.is_empty());
        let first = |names: &[&str]| names.iter().find_map(|name| some(env::var(name).ok()));
        let user = some(task.username.clone()).or_else(|| first(&["PGUSER", "USER", "LOGNAME"]));
        let user = user.unwrap_or_else(|| "postgres".into());
        let database = some(task.dbname.clone()).or_else(|| first(&["PGDATABASE"]));
        let database = database.unwrap_or_else(|| user.clone());
        let password = match task.password {
            true => Some(prompt::ask_secret("Password")?),
            false => first(&["PGPASSWORD"]),
        };
        Ok(Login { user, password, database, sslmode: first(&["PGSSLMODE"]) })
    }

    /// The connection to this member, a row of `/cluster`; `None`: its address is not known.
    pub fn at(&self, row: &Value) -> Option<Connection> {
        let host = row["host"].as_str()?.to_owned();
        let port = u16::try_from(row["port"].as_u64()?).ok()?;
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
