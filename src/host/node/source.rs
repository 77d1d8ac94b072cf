//! Connects to other servers: connection strings, password files and superuser connections.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::account::Account;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::libpq_defaults::with_home_files;
use crate::postgres::client::session::Session;
use crate::postgres::provision::basebackup::Remote;
use crate::postgres::{Connection, Server};
use surus_pure::config::{HostPort, PgUser, Postgresql};
use surus_pure::operation::Source;
use surus_pure::postgres::conninfo::{pgpass, user_conninfo};
use surus_pure::postgres::default_tls::MemberCertificates;
use surus_pure::problem::Problem;

/// Login timeout for the source of a pg_rewind, which has no timeout of its own. The source may
/// have to query an LDAP server first.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the passfile lines for streaming from and rewinding against `source`.
pub fn passfile(config: &Postgresql, source: &Source) -> String {
    let address = HostPort { host: source.host.clone(), port: source.port };
    let password = superuser_at(config, source).password;
    let superuser = PgUser { password, ..config.superuser.clone() };
    let rewind = config.rewind.as_ref().unwrap_or(&superuser);
    [&config.replication, rewind, &superuser].map(|user| pgpass(user, &address)).concat()
}

/// Returns the connection to `source` as the replication user, with the passfile lines of all
/// users.
///
/// # Errors
/// Returns an error on a witness, or if the version of the binaries cannot be read.
pub async fn replication_remote(
    context: &Rc<NodeContext>,
    source: &Source,
) -> Result<Remote, Problem> {
    replication_login(&context.postgresql()?, &context.server()?, source).await
}

pub(crate) async fn replication_login(
    own: &Postgresql,
    server: &Server,
    source: &Source,
) -> Result<Remote, Problem> {
    let version = server.version().await?;
    let address = HostPort { host: source.host.clone(), port: source.port };
    let user = account_at(own, &own.replication, source);
    Ok(Remote {
        conninfo: user_conninfo(&user, &address, Some(&own.database), version),
        passfile: passfile(own, source),
        tablespaces: Vec::new(),
    })
}

/// Returns a superuser connection to another member. Values that the configuration omits come from
/// the home directory of PostgreSQL's OS user.
pub fn superuser_at(own: &Postgresql, source: &Source) -> Connection {
    login_at(own, &own.superuser, source)
}

/// Returns `user` with the options by which PostgreSQL's programs verify the server of `source`.
pub(crate) fn account_at(own: &Postgresql, user: &PgUser, source: &Source) -> PgUser {
    certificates(own).account_at(user, &source.member)
}

/// Returns the members' certificates, unless the operator has set a mode in the environment.
fn certificates(own: &Postgresql) -> MemberCertificates {
    match std::env::var_os("PGSSLMODE").filter(|mode| !mode.is_empty()) {
        Some(_) => MemberCertificates::default(),
        None => own.member_certificates.clone(),
    }
}

fn login_at(own: &Postgresql, user: &PgUser, source: &Source) -> Connection {
    let account = Account::for_data_dir(&own.data_dir).ok().flatten();
    let connection = Connection {
        host: source.host.clone(),
        port: source.port,
        user: user.username.clone(),
        password: user.password.clone(),
        database: own.database.clone(),
        options: certificates(own).session_account_at(user, &source.member).options,
        ..Connection::default()
    };
    with_home_files(account.as_ref(), connection)
}

/// Returns the reason why pg_rewind temporarily could not connect to the source, which is down or
/// out of connections. A permanently rejected login returns `None`.
pub async fn transient_refusal(own: &Postgresql, source: &Source) -> Option<Problem> {
    let opened = rewind_session(own, source).await;
    opened.err().filter(Refusal::is_transient).map(Problem::from)
}

/// Connects to the source as the user that pg_rewind uses.
pub(crate) async fn rewind_session(own: &Postgresql, source: &Source) -> Result<Session, Refusal> {
    let user = own.rewind.as_ref().unwrap_or(&own.superuser);
    let login = login_at(own, user, source);
    Session::open_within(&login, "Surus rewind", LOGIN_TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::client::session::CONNECT_TIMEOUT;
    use crate::postgres::testing::listening;
    use surus_pure::config::Secret;

    #[actix::test]
    async fn passfile_has_line_for_each_user() {
        let user = |name: &str| PgUser {
            username: name.into(),
            password: Some(Secret(format!("{name}'s"))),
            ..PgUser::default()
        };
        let mut own = FakeNode::new("").context.postgresql().expect("the section");
        (own.superuser, own.replication) = (user("boss"), user("rep"));
        let source = Source { host: "h".into(), port: 5433, ..Source::default() };
        let line = |name: &str| format!("h:5433:*:{name}:{name}'s\n");
        assert_eq!(passfile(&own, &source), ["rep", "boss", "boss"].map(line).concat());
        own.rewind = Some(user("rewinder"));
        assert_eq!(passfile(&own, &source), ["rep", "rewinder", "boss"].map(line).concat());
    }

    /// Otherwise the rewind would be postponed every time, and this node would never follow again.
    #[actix::test]
    async fn slow_login_is_not_transient_refusal() {
        let (listener, to) = listening().await;
        let admits = async {
            let (mut client, _) = listener.accept().await.expect("a client");
            let length =
                client.read(&mut [0; 4096]).await.expect("the client sends a startup packet");
            tokio::time::sleep(CONNECT_TIMEOUT + CONNECT_TIMEOUT / 4).await;
            client.write_all(b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I").await.ok();
            length
        };
        let mut own = FakeNode::new("").context.postgresql().expect("the section");
        (own.superuser.username, own.superuser.options) = (to.user, to.options);
        let source = Source { host: to.host, port: to.port, ..Source::default() };
        let (reason, length) = tokio::join!(transient_refusal(&own, &source), admits);
        assert!(length > 0 && reason.is_none(), "{reason:?}");
    }
}
