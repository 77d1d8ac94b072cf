//! Classifies the reasons why a session could not be opened or used.
use surus_pure::problem::{Problem, problem};
use tokio_postgres::error::SqlState;

use crate::tls::limits;

/// The reason why there is no usable connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No server is listening, or the server is starting or stopping.
    NotThere(Problem),
    /// The server is up but refuses the login (role, password, pg_hba.conf, TLS, connection limit).
    Denied(Problem),
    /// The server is up, but was too busy to complete the login, or returned an error after it.
    Failed(Problem),
}

impl Refusal {
    /// Returns true if the server is up but refuses the login.
    pub fn is_denied(&self) -> bool {
        matches!(self, Refusal::Denied(_))
    }

    /// Returns true if the same login may succeed later, because the server is not responding or
    /// has no free connection slot.
    pub fn is_transient(&self) -> bool {
        match self {
            Refusal::NotThere(_) | Refusal::Failed(_) => true,
            Refusal::Denied(problem) => problem.is_of_class(&["53"]),
        }
    }

    /// Returns true if the cause is the server's host: a lack of disk space or memory, an I/O error,
    /// or damaged data. The connection limit (53300) is not such a cause.
    pub(crate) fn is_fault_of_host(&self) -> bool {
        Problem::from(self.clone()).is_of_class(&["530", "531", "532", "58", "XX"])
    }

    /// Returns true if the server may have accepted the login and then refused the session, as a
    /// login event trigger does. That is the case if the cause is neither authorization (SQLSTATE
    /// class 28) nor a resource limit (class 53).
    pub fn is_after_login(&self) -> bool {
        let Refusal::Denied(problem) = self else { return false };
        problem.sqlstate().is_some() && !problem.is_of_class(&["28", "53"])
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        let (Refusal::NotThere(problem) | Refusal::Denied(problem) | Refusal::Failed(problem)) =
            refusal;
        problem
    }
}

pub(crate) fn refusal(address: &str, error: &tokio_postgres::Error) -> Refusal {
    let message = describe_error(error);
    let code = error.code().map(SqlState::code).unwrap_or_default();
    // A starting, stopping or recovering server reports 57P0x. Any other code, as for a refused
    // login, a connection limit or a database that accepts no connections, means that it is up. It
    // is also up if the client gives up because it has no password or GSSAPI was requested.
    let up = !code.is_empty() && !code.starts_with("57P0");
    let gave_up = ["password missing", "authentication error"];
    let auth_requested =
        error.code().is_none() && gave_up.iter().any(|phrase| message.contains(phrase));
    // A failed TLS negotiation also means that the server is up.
    let tls_failed = error.code().is_none() && message.contains("TLS");
    let problem = problem!("{address}: {message}").with_sqlstate(code);
    if up || auth_requested || tls_failed {
        Refusal::Denied(problem)
    } else {
        Refusal::NotThere(problem)
    }
}

/// Separates errors that the server will report again from a lost connection (SQLSTATE class 08 or
/// none), a cancelled statement or a shutdown (class 57).
pub(crate) fn classify(problem: Problem) -> Refusal {
    match problem.sqlstate().is_none() || problem.is_of_class(&["08", "57"]) {
        true => Refusal::Failed(problem),
        false => Refusal::Denied(problem),
    }
}

/// Converts the error of a statement, and keeps its SQLSTATE.
pub(crate) fn statement_error(error: &tokio_postgres::Error) -> Problem {
    Problem::new(describe_error(error)).with_sqlstate(error.code().map_or("", SqlState::code))
}

/// Returns the server's error message, or else the complete chain of causes.
pub(crate) fn describe_error(error: &tokio_postgres::Error) -> String {
    if let Some(db) = error.as_db_error() {
        return format!("{}: {} (SQLSTATE {})", db.severity(), db.message(), db.code().code());
    }
    let mut text = error.to_string();
    if let Some(cause) = limits::tls_error_in(error) {
        return format!("{text}: {}", limits::describe(cause));
    }
    let mut cause = std::error::Error::source(error);
    while let Some(inner) = cause {
        let more = inner.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::postgres::testing::fatal;

    /// Otherwise the server would be reported as serving clients and only refusing this login.
    #[tokio::test]
    async fn closed_connection_means_server_is_unavailable() {
        let (near, far) = tokio::io::duplex(64);
        drop(far);
        let config = tokio_postgres::Config::new();
        let error =
            config.connect_raw(near, tokio_postgres::NoTls).await.err().expect("no response");
        let refused = refusal("the host TLS-1", &error);
        assert!(matches!(refused, Refusal::NotThere(_)), "{refused:?}");
    }

    /// Otherwise Surus would keep waiting for a server that will never accept this login.
    #[tokio::test]
    async fn gssapi_request_means_server_is_up() {
        let (near, mut far) = tokio::io::duplex(1024);
        let request_gssapi = async {
            assert!(far.read(&mut [0; 1024]).await.expect("the client sends a startup packet") > 0);
            let gssapi = b"R\0\0\0\x08\0\0\0\x07";
            far.write_all(gssapi).await.expect("the client waits for the reply");
        };
        let mut config = tokio_postgres::Config::new();
        config.user("boss");
        let (opened, ()) =
            tokio::join!(config.connect_raw(near, tokio_postgres::NoTls), request_gssapi);
        let refused = refusal("here", &opened.err().expect("the client gives up"));
        assert!(refused.is_denied() && !refused.is_transient(), "{refused:?}");
    }

    /// A misclassification would report a stopping server as up, or retry a full server
    /// unnecessarily. If a full or unavailable source were treated as a permanent failure, a node
    /// that needs a rewind would lose its data.
    #[tokio::test]
    async fn sqlstate_determines_whether_server_is_up() {
        for (code, is_up, is_after_login, is_transient) in [
            ("28P01", true, false, false),
            ("53300", true, false, true),
            ("25006", true, true, false),
            ("57P01", false, false, true),
            ("57P03", false, false, true),
        ] {
            let (near, mut far) = tokio::io::duplex(1024);
            let refuse = async {
                assert!(
                    far.read(&mut [0; 1024]).await.expect("the client sends a startup packet") > 0
                );
                far.write_all(&fatal(code)).await.expect("the client waits for the reply");
            };
            let mut config = tokio_postgres::Config::new();
            config.user("boss");
            let (opened, ()) =
                tokio::join!(config.connect_raw(near, tokio_postgres::NoTls), refuse);
            let refused = refusal("here", &opened.err().expect("the login is refused"));
            let actual = (refused.is_denied(), refused.is_after_login(), refused.is_transient());
            assert_eq!(actual, (is_up, is_after_login, is_transient), "{code}");
        }
    }
}
