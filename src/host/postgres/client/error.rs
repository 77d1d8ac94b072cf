//! Reasons for which a session could not be opened or used.
use surus_pure::problem::{Problem, problem};
use tokio_postgres::error::SqlState;

/// Stands before the code of an error in its text.
const CODE: &str = "(SQLSTATE ";

/// The reason for which there is no usable connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No server listens, or it is starting or stopping.
    NotThere(Problem),
    /// The server is up and refuses the login: role, password, pg_hba.conf, TLS or no free
    /// connection.
    Denied(Problem),
    /// The server accepted the login, then answered with an error.
    Failed(Problem),
}

impl Refusal {
    /// True when the server is up and refuses the login.
    pub fn is_denied(&self) -> bool {
        matches!(self, Refusal::Denied(_))
    }

    /// True when the same login may be accepted later: no server answers, or it has no connection free.
    pub fn is_transient(&self) -> bool {
        match self {
            Refusal::NotThere(_) | Refusal::Failed(_) => true,
            Refusal::Denied(problem) => is_of_class(&problem.to_string(), "53"),
        }
    }

    /// True when the server may have accepted the login and refused the session after that, as a login
    /// event trigger does: neither its rules (class 28) nor its limits (53) are the reason.
    pub fn is_after_login(&self) -> bool {
        let Refusal::Denied(problem) = self else { return false };
        let text = problem.to_string();
        sqlstate(&text).is_some() && !is_of_class(&text, "28") && !is_of_class(&text, "53")
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        let (Refusal::NotThere(problem) | Refusal::Denied(problem) | Refusal::Failed(problem)) =
            refusal;
        problem
    }
}

pub(crate) fn refusal(place: &str, error: &tokio_postgres::Error) -> Refusal {
    let said = told(error);
    let code = error.code().map(SqlState::code).unwrap_or_default();
    // A server that starts, stops or recovers says so by 57P0x; every other answer comes from one
    // that is up, be it a refused login, a full server or a database that admits nobody.
    // Without a password where one is asked for, or asked for GSSAPI, the client itself gives up: up as well.
    let up = !code.is_empty() && !code.starts_with("57P0");
    let gave_up = ["password missing", "authentication error"];
    let asked = error.code().is_none() && gave_up.iter().any(|words| said.contains(words));
    // So is a server with which TLS cannot be agreed on.
    let encrypted = error.code().is_none() && said.contains("TLS");
    let problem = problem!("{place}: {said}");
    if up || asked || encrypted { Refusal::Denied(problem) } else { Refusal::NotThere(problem) }
}

/// The SQLSTATE at the end of a server's error; `None`: the text is no such error. Names of roles and slots stand
/// before it, and may look like one.
pub fn sqlstate(text: &str) -> Option<&str> {
    text.strip_suffix(')')?.rsplit_once(CODE).map(|(_, code)| code)
}

fn is_of_class(text: &str, class: &str) -> bool {
    sqlstate(text).is_some_and(|code| code.starts_with(class))
}

/// The server's own message, else the whole chain of causes.
pub(crate) fn told(error: &tokio_postgres::Error) -> String {
    if let Some(db) = error.as_db_error() {
        return format!("{}: {} {CODE}{})", db.severity(), db.message(), db.code().code());
    }
    let mut text = error.to_string();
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

    /// It would be shown as one that serves clients and only refuses our login.
    #[tokio::test]
    async fn a_server_that_hangs_up_is_not_there() {
        let (near, far) = tokio::io::duplex(64);
        drop(far);
        let config = tokio_postgres::Config::new();
        let error = config.connect_raw(near, tokio_postgres::NoTls).await.err().expect("no answer");
        let refused = refusal("the host TLS-1", &error);
        assert!(matches!(refused, Refusal::NotThere(_)), "{refused:?}");
    }

    /// A role, a database or a slot may be called anything.
    #[test]
    fn the_code_of_an_error_is_the_one_that_the_server_gave() {
        let denied = |code: &str| {
            let text = format!("here: FATAL: no role \"a (SQLSTATE 25006)\" (SQLSTATE {code})");
            Refusal::Denied(text.into())
        };
        assert!(denied("25006").is_after_login() && !denied("28000").is_after_login());
        let ours = Refusal::Denied("the file \"(SQLSTATE 25006)\" is not there".into());
        assert!(!ours.is_after_login(), "no server was asked");
    }

    /// It would be waited for, and never accept this login.
    #[tokio::test]
    async fn a_server_that_asks_for_more_than_a_password_is_up() {
        let (near, mut far) = tokio::io::duplex(1024);
        let ask = async {
            assert!(far.read(&mut [0; 1024]).await.expect("it asks") > 0);
            let gssapi = b"R\0\0\0\x08\0\0\0\x07";
            far.write_all(gssapi).await.expect("it waits for that");
        };
        let mut config = tokio_postgres::Config::new();
        config.user("boss");
        let (opened, ()) = tokio::join!(config.connect_raw(near, tokio_postgres::NoTls), ask);
        let refused = refusal("here", &opened.err().expect("it gives up"));
        assert!(refused.is_denied() && !refused.is_transient(), "{refused:?}");
    }

    /// One that stops would count as up, and a full one be asked twice. One that is full or gone would cost the data of
    /// a node that is to be rewound.
    #[tokio::test]
    async fn the_code_of_an_answer_tells_whether_a_server_is_up() {
        for (code, is_up, is_after_login, is_transient) in [
            ("28P01", true, false, false),
            ("53300", true, false, true),
            ("25006", true, true, false),
            ("57P01", false, false, true),
            ("57P03", false, false, true),
        ] {
            let (near, mut far) = tokio::io::duplex(1024);
            let refuse = async {
                assert!(far.read(&mut [0; 1024]).await.expect("it asks") > 0);
                far.write_all(&fatal(code)).await.expect("it waits for that");
            };
            let mut config = tokio_postgres::Config::new();
            config.user("boss");
            let (opened, ()) =
                tokio::join!(config.connect_raw(near, tokio_postgres::NoTls), refuse);
            let refused = refusal("here", &opened.err().expect("it is refused"));
            let seen = (refused.is_denied(), refused.is_after_login(), refused.is_transient());
            assert_eq!(seen, (is_up, is_after_login, is_transient), "{code}");
        }
    }
}
