//! A SQL connection to the local server, with timeouts on everything that could hang.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio_postgres::types::Type;
use tokio_postgres::{Client, Config, SimpleQueryMessage, SimpleQueryRow};

use super::error::Refusal;
use super::link::{Access, Link, OnDrop};
use super::{connect, spare};
use crate::postgres::Connection;
use surus_pure::postgres::guc::session_options::{
    LATER_TIMEOUTS, NO_EVENT_TRIGGERS, STATEMENT_MS, session_options,
};
use surus_pure::problem::{Problem, problem};
pub use surus_pure::quoting::{identifier, literal};

/// Timeout for a connection attempt, including authentication.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Margin by which the client-side statement timeout exceeds `statement_timeout`.
const CLIENT_TIMEOUT_MARGIN: Duration = Duration::from_secs(1);
/// Number of attempts of [`Session::open_with_retries`], which take 30 seconds in total.
const ATTEMPTS_MAX: u32 = 15;

/// An open connection. It is closed on drop, unless the daemon keeps it for other tasks.
pub struct Session {
    pub(super) link: Arc<Link>,
    /// Client-side timeout for a statement, if any.
    limit: Option<Duration>,
    /// For a shared connection: the kind of access, and the `statement_timeout` in ms.
    shared: Option<(Access, u32)>,
}

/// The result of a statement.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub names: Vec<String>,
    /// Column types, or empty if they are unknown.
    pub types: Vec<Type>,
    /// The values of each row in PostgreSQL's text format, with `None` for NULL.
    pub rows: Vec<Vec<Option<String>>>,
}

impl Session {
    /// Opens a session with a short `statement_timeout` that `pg_stat_statements` does not track.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the server is unavailable or refuses the login.
    pub async fn open(to: &Connection, application_name: &str) -> Result<Session, Refusal> {
        let statement_ms = to.statement_ms.unwrap_or(STATEMENT_MS);
        let limits = (CONNECT_TIMEOUT, client_timeout(statement_ms));
        Self::connect(to, application_name, statement_ms, limits).await
    }

    /// Opens a session for several tasks, with this `timeout` for the login.
    pub(super) async fn open_shared(
        to: &Connection,
        name: &str,
        timeout: Duration,
    ) -> Result<Session, Refusal> {
        let session = Self::log_in(to, name, STATEMENT_MS, (timeout, Some(timeout))).await?;
        Ok(session.share(Access::Short, STATEMENT_MS))
    }

    /// Returns another handle of a shared session. A `statement_ms` of 0 means no timeout.
    pub(super) fn share(&self, access: Access, statement_ms: u32) -> Session {
        let (link, limit) = (self.link.clone(), client_timeout(statement_ms));
        Session { link, limit, shared: Some((access, statement_ms)) }
    }

    /// Returns another handle of a shared session, with the statement timeout of `to`.
    pub(crate) fn with_timeout_of(&self, to: &Connection) -> Session {
        self.share(Access::Short, to.statement_ms.unwrap_or(STATEMENT_MS))
    }

    /// Like [`Session::open`], with one `timeout` for the login and for each statement.
    pub(crate) async fn open_patiently(
        to: &Connection,
        name: &str,
        timeout: Duration,
    ) -> Result<Session, Refusal> {
        Self::connect(to, name, 0, (timeout, Some(timeout))).await
    }

    /// Opens a session without a statement timeout, as needed for a checkpoint. Dropping the session
    /// cancels its running statement, because a busy backend does not notice a closed connection.
    ///
    /// # Errors
    /// See [`Session::open`].
    pub async fn open_without_timeout(to: &Connection, name: &str) -> Result<Session, Refusal> {
        Self::connect(to, name, 0, (CONNECT_TIMEOUT, None)).await
    }

    /// Like [`Session::open_without_timeout`], for a step that must not fail because the server is
    /// busy. Retries if the server is up but does not complete the login within
    /// [`CONNECT_TIMEOUT`].
    ///
    /// # Errors
    /// See [`Session::open`].
    pub async fn open_with_retries(to: &Connection, name: &str) -> Result<Session, Refusal> {
        let mut attempts = 1;
        loop {
            match Session::open_without_timeout(to, name).await {
                Err(Refusal::Failed(_)) if attempts < ATTEMPTS_MAX => attempts += 1,
                opened => return opened,
            }
        }
    }

    /// Opens a session for a user's statements, with the default settings of the role and database
    /// and without a statement timeout.
    ///
    /// # Errors
    /// See [`Session::open`].
    pub async fn open_for_user(to: &Connection, name: &str) -> Result<Session, Refusal> {
        Self::open_within(to, name, CONNECT_TIMEOUT).await
    }

    /// Like [`Session::open_for_user`], with a custom connection timeout.
    ///
    /// # Errors
    /// See [`Session::open`].
    pub async fn open_within(
        to: &Connection,
        name: &str,
        timeout: Duration,
    ) -> Result<Session, Refusal> {
        Self::begin(to, config(to, name), (timeout, None), OnDrop::Disconnect).await
    }

    async fn connect(
        to: &Connection,
        name: &str,
        statement_ms: u32,
        limits: (Duration, Option<Duration>),
    ) -> Result<Session, Refusal> {
        let check = spare::before_login(to).await?;
        let session = Box::pin(Self::log_in(to, name, statement_ms, limits)).await?;
        if check == spare::Check::Postponed {
            spare::after_login(&session.link).await?;
        }
        Ok(session)
    }

    async fn log_in(
        to: &Connection,
        application_name: &str,
        statement_timeout_ms: u32,
        limits: (Duration, Option<Duration>),
    ) -> Result<Session, Refusal> {
        let mut config = config(to, application_name);
        let options = session_options(statement_timeout_ms);
        config.options(options.as_str());
        let on_drop = if statement_timeout_ms == 0 { OnDrop::Cancel } else { OnDrop::Await };
        let mut session = match Self::begin(to, config.clone(), limits, on_drop).await {
            Err(refused) if refused.is_after_login() => {
                config.options(format!("{options} {NO_EVENT_TRIGGERS}"));
                Self::begin(to, config, limits, on_drop).await.map_err(|_| refused)?
            }
            opened => opened?,
        };
        // The first statement reads further catalogs, which may be locked.
        session.limit = limits.1.or(client_timeout(STATEMENT_MS));
        session.run(LATER_TIMEOUTS).await.map_err(Refusal::Failed)?;
        Ok(Session { limit: limits.1, ..session })
    }

    async fn begin(
        to: &Connection,
        config: Config,
        (timeout, limit): (Duration, Option<Duration>),
        on_drop: OnDrop,
    ) -> Result<Session, Refusal> {
        let connecting = tokio::time::timeout(timeout, connect::connect(to, config));
        let open = connecting.await.map_err(|_| login_timeout(to))??;
        Ok(Session { link: Arc::new(Link::new(open, to, on_drop)), limit, shared: None })
    }

    /// Returns the driver's client, for statements with parameters or binary results.
    pub(crate) fn client(&self) -> &Client {
        &self.link.client
    }

    pub fn is_closed(&self) -> bool {
        self.link.client.is_closed()
    }

    /// Runs one or more statements and returns their rows, with every value as text.
    pub async fn rows(&self, sql: &str) -> Result<Vec<SimpleQueryRow>, Problem> {
        let messages = self.messages(sql).await?;
        Ok(messages
            .into_iter()
            .filter_map(|message| match message {
                SimpleQueryMessage::Row(row) => Some(row),
                _ => None,
            })
            .collect())
    }

    /// Returns the result of the last statement in `sql`, or `None` if it has no result, like
    /// `CREATE TABLE`.
    pub async fn table(&self, sql: &str) -> Result<Option<Table>, Problem> {
        // Only a prepared statement reports column types. Ignore a failure: multiple statements
        // cannot be prepared together, and an invalid one reports its error when it runs.
        let prepared = self.link.client.prepare(sql).await.ok();
        let types = prepared.iter().flat_map(|statement| statement.columns());
        let types: Vec<Type> = types.map(|column| column.type_().clone()).collect();
        let mut open: Option<Table> = None;
        let mut last = None;
        for message in self.messages(sql).await? {
            match message {
                SimpleQueryMessage::RowDescription(columns) => {
                    let names = columns.iter().map(|column| column.name().to_owned()).collect();
                    open = Some(Table { names, types: types.clone(), rows: Vec::new() });
                }
                SimpleQueryMessage::Row(row) => {
                    let cells = (0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect();
                    open.get_or_insert_default().rows.push(cells);
                }
                SimpleQueryMessage::CommandComplete(_) => last = open.take(),
                _ => {}
            }
        }
        Ok(last)
    }

    async fn messages(&self, sql: &str) -> Result<Vec<SimpleQueryMessage>, Problem> {
        let query = Box::pin(async {
            let Some((access, ms)) = self.shared else { return self.link.query(sql).await };
            let sql = match ms {
                STATEMENT_MS => sql.to_owned(),
                _ => format!("SET LOCAL statement_timeout = {ms}; {sql}"),
            };
            self.link.clone().query_in_turn(sql, access).await
        });
        let messages = match self.limit {
            None => query.await,
            Some(limit) => tokio::time::timeout(limit, query).await.unwrap_or_else(|_| {
                self.link.is_overdue.store(true, Ordering::Relaxed);
                Err(problem!("PostgreSQL did not respond within {limit:?}"))
            }),
        }?;
        if let Some(column) = messages.iter().find_map(non_utf8_column) {
            return Err(problem!(
                "column `{column}` in the query result is not UTF-8; it contains text from a \
                 database with a different encoding"
            ));
        }
        Ok(messages)
    }

    /// Returns the first column of the first row.
    pub async fn value(&self, sql: &str) -> Result<Option<String>, Problem> {
        let rows = self.rows(sql).await?;
        Ok(rows.first().and_then(|row| row.get(0)).map(str::to_owned))
    }

    pub async fn run(&self, sql: &str) -> Result<(), Problem> {
        self.rows(sql).await.map(|_| ())
    }
}

fn client_timeout(statement_ms: u32) -> Option<Duration> {
    (statement_ms > 0).then(|| Duration::from_millis(statement_ms.into()) + CLIENT_TIMEOUT_MARGIN)
}

/// A starting or stopping server says so at once, so a timeout means that it is up but busy.
pub(super) fn login_timeout(to: &Connection) -> Refusal {
    Refusal::Failed(problem!("{}:{} did not respond in time", to.host, to.port))
}

/// Returns the name of a column whose value is not UTF-8. PostgreSQL does not convert names and
/// statements from a database with another encoding, and the driver panics on such a value.
fn non_utf8_column(message: &SimpleQueryMessage) -> Option<&str> {
    let SimpleQueryMessage::Row(row) = message else { return None };
    let mut columns = row.columns().iter().enumerate();
    columns.find(|(at, _)| row.try_get(*at).is_err()).map(|(_, column)| column.name())
}

fn config(to: &Connection, application_name: &str) -> Config {
    let mut config = Config::new();
    config
        .user(&to.user)
        .dbname(if to.database.is_empty() { "postgres" } else { &to.database })
        .application_name(application_name);
    if let Some(password) = &to.password {
        config.password(&password.0);
    }
    config
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
    use tokio::net::TcpStream;

    use super::*;
    use crate::postgres::testing::{fatal, listening, server_with_row};

    /// A login trigger that writes would make every standby inaccessible, so that none could lead.
    #[tokio::test]
    async fn session_refused_by_login_trigger_is_retried_without_it() {
        for (code, tried) in [("25006", vec![false, true]), ("28P01", vec![false])] {
            let (listener, to) = listening().await;
            let requests = std::cell::RefCell::new(Vec::new());
            let refuse = async {
                while requests.borrow().len() < 9 {
                    let (mut client, _) = listener.accept().await.expect("a client");
                    let mut packet = [0; 4096];
                    let length =
                        client.read(&mut packet).await.expect("the client sends a startup packet");
                    let text = String::from_utf8_lossy(&packet[..length]).into_owned();
                    requests.borrow_mut().push(text.contains(NO_EVENT_TRIGGERS));
                    client.write_all(&fatal(code)).await.expect("the client waits for the reply");
                }
            };
            let refused = tokio::select! {
                opened = Session::open(&to, "test") => opened.err().expect("the login is refused"),
                () = refuse => panic!("the client keeps retrying"),
            };
            assert!(refused.is_denied());
            assert_eq!(*requests.borrow(), tried, "{code}");
        }
    }

    /// A frozen server still accepts the connection, or accepted it before it froze.
    #[tokio::test]
    async fn unresponsive_server_times_out() {
        let (listener, to) = listening().await;
        let freeze = async {
            let (mut client, _) = listener.accept().await.expect("a client");
            let length =
                client.read(&mut [0; 4096]).await.expect("the client sends a startup packet");
            let welcome = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";
            client.write_all(welcome).await.expect("the client waits for the reply");
            std::future::pending::<()>().await;
            length
        };
        let opening = tokio::time::timeout(Duration::from_secs(30), Session::open(&to, "test"));
        let opened = tokio::select! {
            opened = opening => opened,
            _ = freeze => panic!("the frozen server never finishes"),
        };
        assert!(opened.is_ok_and(|opened| opened.is_err()));
    }

    /// Otherwise one slow login would abandon and restart a bootstrap. Promise P7.
    #[tokio::test]
    async fn slow_login_is_retried() {
        let (listener, to) = listening().await;
        let busy = server_with_row(|_| vec![String::new()]).await;
        let serves = async {
            let _unanswered = listener.accept().await.expect("a client");
            while let Ok((mut client, _)) = listener.accept().await {
                let server = TcpStream::connect((busy.host.as_str(), busy.port)).await;
                let mut server = server.expect("the server is listening");
                copy_bidirectional(&mut client, &mut server).await.ok();
            }
        };
        let opened = tokio::select! {
            opened = Session::open_with_retries(&to, "test") => opened,
            () = serves => panic!("the proxy keeps accepting clients"),
        };
        assert_eq!(opened.map(drop), Ok(()));
    }

    /// Otherwise every poll and `surus ctl query` would crash. Source: dalibo/pg_activity#149.
    #[tokio::test]
    async fn non_utf8_result_is_an_error() {
        let (listener, to) = listening().await;
        let columns = b"T\0\0\0\x1a\0\x01x\0\0\0\0\0\0\0\0\0\0\x19\xff\xff\xff\xff\xff\xff\0\0";
        let row = b"D\0\0\0\x0b\0\x01\0\0\0\x01\xfcC\0\0\0\x0dSELECT 1\0Z\0\0\0\x05I";
        let answers = async {
            let (mut client, _) = listener.accept().await.expect("a client");
            let welcome = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";
            for reply in [welcome.to_vec(), [&columns[..], row].concat()] {
                assert!(client.read(&mut [0; 4096]).await.expect("the client sends a request") > 0);
                client.write_all(&reply).await.expect("the client waits for the reply");
            }
            client
        };
        let query = async {
            let session = Session::open_for_user(&to, "test").await.expect("the login succeeds");
            session.value("SELECT datname FROM pg_database").await
        };
        let (answer, _server) = tokio::join!(query, answers);
        assert!(answer.is_err_and(|problem| problem.to_string().contains("`x`")));
    }

    /// Otherwise the client would give up on a busy server before the server's own timeout, and
    /// would cancel a checkpoint.
    #[tokio::test]
    async fn client_timeout_follows_statement_timeout() {
        let usual = server_with_row(|_| vec![String::new()]).await;
        let longer = Connection { statement_ms: Some(5_000), ..usual.clone() };
        for (to, seconds) in [(&usual, 3), (&longer, 6)] {
            let session = Session::open(to, "test").await.expect("the server responds");
            assert_eq!(session.limit, Some(Duration::from_secs(seconds)));
        }
        let unlimited =
            Session::open_without_timeout(&longer, "test").await.expect("the server responds");
        assert_eq!(unlimited.limit, None);
    }

    /// Such a server is up but busy. If it counted as starting, no problem would be reported.
    #[tokio::test]
    async fn login_timeout_is_reported_as_failure() {
        let (_silent, to) = listening().await;
        let opened = Session::open(&to, "test").await.map(drop);
        assert!(matches!(opened, Err(Refusal::Failed(_))), "{opened:?}");
    }
}
