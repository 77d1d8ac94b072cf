//! Tests whether the credentials of a PostgreSQL account work, for a reload and for `doctor`.
use std::time::Duration;

use crate::config::local_member;
use crate::node::{NodeContext, source};
use crate::postgres::client::libpq_defaults::with_home_files;
use crate::postgres::client::session::Session;
use crate::postgres::replication::roles::missing_rewind_grants;
use crate::postgres::{Connection, Server};
use surus_pure::config::reload_diff::credentials::{Account, Rotation, Trial};
use surus_pure::config::{HostPort, Postgresql};
use surus_pure::operation::Source;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::{Problem, problem};

/// The limit of one test. A reload waits for up to two tests of each account.
const TIMEOUT: Duration = Duration::from_secs(4);
const APPLICATION: &str = "Surus login check";

/// A server at which an account is tested.
pub(super) enum Place {
    /// The local server, reached as the daemon's own sessions reach it.
    Local,
    Network(Source),
}

/// Returns the servers whose answer counts for `account`, the most important one first.
pub(super) fn places(context: &NodeContext, own: &Postgresql, account: Account) -> Vec<Place> {
    let upstream = context.flows.borrow().upstream_in_use().flatten();
    let upstream = upstream.filter(|it| !context.is_known_down(&it.member));
    let first = match account {
        Account::Superuser => Some(Place::Local),
        _ if upstream.is_some() => None,
        // A primary's own roles are the most recent, but its rules may not admit its own address.
        _ => Some(network(&context.config().name, own.connect_address.clone())),
    };
    let other = upstream.map(Place::Network).or_else(|| running_member(context));
    first.into_iter().chain(other).collect()
}

fn network(member: &str, HostPort { host, port }: HostPort) -> Place {
    Place::Network(Source { member: member.to_owned(), host, port, slot: None })
}

fn running_member(context: &NodeContext) -> Option<Place> {
    let view = context.view();
    let reports = context.reports(&view).running(view.raft.disconnected());
    let facts = reports.into_iter().find(|it| it.state == PgState::Running)?;
    Some(network(&facts.name, view.cluster.member_named(&facts.name)?.1.host_port()?))
}

/// Tries both credentials of `rotation` at each server, until one server accepts only one of them.
pub(super) async fn compare(context: &NodeContext, own: &Postgresql, rotation: &mut Rotation) {
    let (account, mut trials) = (rotation.account, Vec::new());
    let [previous, new] =
        [&rotation.previous, &rotation.new].map(|user| account.with(own, user.as_ref()));
    for place in places(context, own, account) {
        let (previous, new) = tokio::join!(
            test(context, &previous, account, &place),
            test(context, &new, account, &place)
        );
        let trial = Trial { previous: previous.is_ok(), new: new.is_ok() };
        trials.push(trial);
        if trial.is_decisive() {
            break;
        }
    }
    rotation.record(&trials);
}

/// Logs in with the credentials that `own` has for `account`, and checks the role's privileges.
pub(super) async fn test(
    context: &NodeContext,
    own: &Postgresql,
    account: Account,
    place: &Place,
) -> Result<(), Problem> {
    let login = Box::pin(async {
        let server = context.server()?;
        let to = match (place, account) {
            (Place::Local, _) if context.is_isolated() => {
                return Err(problem!("the local server is not a server of the cluster"));
            }
            (Place::Local, _) => local_login(&server, own),
            (Place::Network(at), Account::Superuser) => source::superuser_at(own, at),
            (Place::Network(at), Account::Replication) => {
                let remote = source::replication_login(own, &server, at).await?;
                return server.try_login(&remote, own.replication.password.as_ref()).await;
            }
            (Place::Network(at), Account::Rewind) => {
                let session = source::rewind_session(own, at).await?;
                let missing = missing_rewind_grants(&session, &own.rewind_user().username).await?;
                return require(
                    missing.is_empty(),
                    "the role lacks privileges that pg_rewind needs",
                );
            }
        };
        let session = Session::open_within(&to, APPLICATION, TIMEOUT).await?;
        let is_superuser = session.value("SHOW is_superuser").await?;
        require(is_superuser.as_deref() == Some("on"), "the role is not a superuser")
    });
    tokio::time::timeout(TIMEOUT, login).await.map_err(|_| problem!("the login timed out"))?
}

fn require(condition: bool, fault: &str) -> Result<(), Problem> {
    if condition { Ok(()) } else { Err(problem!("{fault}")) }
}

/// Returns the connection to the running local server as the superuser of `own`.
pub(super) fn local_login(server: &Server, own: &Postgresql) -> Connection {
    let account = server.run_as.as_ref();
    let Connection { host, port, .. } = server.connection.clone();
    Connection { host, port, ..with_home_files(account, local_member::connection(own, account)) }
}
