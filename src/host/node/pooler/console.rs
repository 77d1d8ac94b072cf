//! Runs commands in PgBouncer's admin console, which accepts only simple queries.
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join, try_join_all};
use tokio_postgres::{SimpleQueryMessage, SimpleQueryRow};

use crate::postgres::Connection;
use crate::postgres::client::session::Session;
use surus_pure::cluster::pooler::pgbouncer::{self, CONSOLE, Inspection, Row};
use surus_pure::config::Pgbouncer;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Timeout for a login, and for every command except `PAUSE`.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between checks whether a server login is in progress.
const LOGIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The admin consoles of all processes of the pooler.
pub struct Console(Vec<Process>);

impl Console {
    pub async fn open(settings: &Pgbouncer) -> Result<Console, Problem> {
        let hosts = settings.admin.host.split(',');
        try_join_all(hosts.map(|host| Process::open(settings, host))).await.map(Console)
    }

    pub fn is_closed(&self) -> bool {
        self.0.iter().any(|process| process.0.is_closed())
    }

    /// Pauses every process, see [`Process::pause`]. Returns false if all were already paused.
    pub async fn pause(self, login_timeout: Duration) -> Result<bool, Problem> {
        let paused = try_join_all(self.0.into_iter().map(|it| it.pause(login_timeout))).await?;
        Ok(paused.contains(&true))
    }

    /// Runs a command. Returns false if the pause state of a process made it inapplicable there.
    pub async fn run(&self, command: &str) -> Result<bool, Problem> {
        let results = join_all(self.0.iter().map(|process| process.run(command))).await;
        results.into_iter().try_fold(true, |all, applied| Ok(applied? && all))
    }

    /// Returns the rows of all processes.
    pub async fn show(&self, what: &str) -> Result<Vec<Row>, Problem> {
        Ok(try_join_all(self.0.iter().map(|process| process.show(what))).await?.concat())
    }

    pub async fn inspect(&self) -> Result<Vec<Inspection>, Problem> {
        try_join_all(self.0.iter().map(Process::inspect)).await
    }
}

/// A session in the admin console of one process.
struct Process(Session);

impl Process {
    async fn open(settings: &Pgbouncer, host: &str) -> Result<Process, Problem> {
        let to = Connection {
            host: host.into(),
            port: settings.admin.port,
            user: settings.user.clone(),
            password: settings.password.clone(),
            database: CONSOLE.into(),
            ..Connection::default()
        };
        let session = Session::open_within(&to, "surus", TIMEOUT).await.map_err(Problem::from);
        session.map(Process).context("could not connect to PgBouncer")
    }

    /// Runs `PAUSE`, which returns when no transaction is open. Returns false if the pooler was
    /// already paused.
    ///
    /// `PAUSE` closes the server connections that are still logging in. PgBouncer counts them as
    /// failed logins and rejects clients after `RESUME`. This function therefore stops the pools
    /// from growing, and waits up to `login_timeout` for the logins in progress. If it fails or is
    /// canceled, the caller must restore the pool sizes with `RELOAD`.
    async fn pause(self, login_timeout: Duration) -> Result<bool, Problem> {
        let (config, pools) = try_join(self.show("CONFIG"), self.show("POOLS")).await?;
        let limits = pgbouncer::growth_limits(&config, &pools);
        try_join_all(limits.iter().map(|(key, _)| self.set(key, 1))).await?;
        let started = Instant::now();
        while pgbouncer::has_server_login(&self.show("POOLS").await?)
            && started.elapsed() < login_timeout
        {
            tokio::time::sleep(LOGIN_POLL_INTERVAL).await;
        }
        // These commands are sent in one write. PgBouncer executes all of them before it opens
        // another connection.
        let restore = try_join_all(limits.iter().map(|(key, value)| self.set(key, *value)));
        let (_, paused) = try_join(restore, self.query("PAUSE")).await?;
        Ok(paused.is_some())
    }

    async fn set(&self, key: &str, value: u64) -> Result<(), Problem> {
        self.run(&format!("SET {key} = {value}")).await.map(drop)
    }

    /// Runs a command. Returns false if the pooler's pause state made it inapplicable.
    async fn run(&self, command: &str) -> Result<bool, Problem> {
        Ok(self.query_in_time(command).await?.is_some())
    }

    async fn show(&self, what: &str) -> Result<Vec<Row>, Problem> {
        Ok(self.query_in_time(&format!("SHOW {what}")).await?.unwrap_or_default())
    }

    async fn inspect(&self) -> Result<Inspection, Problem> {
        Ok(Inspection {
            databases: self.show("DATABASES").await?,
            pools: self.show("POOLS").await?,
            config: self.show("CONFIG").await?,
        })
    }

    async fn query_in_time(&self, command: &str) -> Result<Option<Vec<Row>>, Problem> {
        let answered = tokio::time::timeout(TIMEOUT, self.query(command)).await;
        answered.map_err(|_| problem!("PgBouncer did not respond to {command} in time"))?
    }

    async fn query(&self, command: &str) -> Result<Option<Vec<Row>>, Problem> {
        // PgBouncer uses one SQLSTATE for all errors.
        const INAPPLICABLE: [&str; 3] = ["already suspended", "not paused", "no such database"];
        let error = match self.0.client().simple_query(command).await {
            Ok(messages) => return Ok(Some(messages.iter().filter_map(row).collect())),
            Err(error) => error,
        };
        let why = error.as_db_error().map_or_else(|| error.to_string(), |it| it.message().into());
        match INAPPLICABLE.iter().any(|text| why.contains(text)) {
            true => Ok(None),
            false => Err(problem!("could not run {command} in PgBouncer: {why}")),
        }
    }
}

fn row(message: &SimpleQueryMessage) -> Option<Row> {
    let SimpleQueryMessage::Row(row) = message else { return None };
    let cell = |row: &SimpleQueryRow, at: usize| Some(row.try_get(at).ok()??.to_owned());
    let columns = row.columns().iter().enumerate();
    Some(columns.filter_map(|(at, it)| Some((it.name().to_owned(), cell(row, at)?))).collect())
}
