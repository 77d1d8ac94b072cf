//! Runs the queries that measure how the local server sorts text. Each poll starts those that
//! [`surus_pure::cluster::sort_order::watch`] finds due.
use std::rc::Rc;
use std::time::Duration;

use crate::node::standby_cluster::remote_choice::source_of;
use crate::node::task::detach;
use crate::node::{NodeContext, source};
use crate::os::clock;
use crate::postgres::Connection;
use crate::postgres::client::collations::Collations;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::sort_order::Orders;
use surus_pure::cluster::sort_order::watch::{Duties, Found, Work};
use surus_pure::cluster::standby_cluster::remote::RemoteRelation;
use surus_pure::flow::node::State;
use surus_pure::problem::Problem;

/// The timeout is long because the backend of an abandoned login keeps waiting for its lock.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(60);
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before each search, which spreads a new leader's logins to all databases.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);
const WAIT_INTERVAL: Duration = Duration::from_millis(5);

/// Starts the queries that are due after a poll with this result. For a standby that has just
/// started, also waits a bounded time for its order.
pub(super) async fn review(context: &Rc<NodeContext>, sql: &SqlFacts) {
    if context.view().cluster.safe_defaults.is_none() {
        return;
    }
    let server = sql.postmaster_start_time.clone();
    context.sort_order.borrow_mut().follow(&server, clock::now());
    log_change(context);
    if next_work(context, &server).is_some()
        && !std::mem::replace(&mut context.sort_order.borrow_mut().is_busy, true)
    {
        detach(run_queries(context.clone(), server));
    }
    while sql.in_recovery && context.sort_order.borrow().watch.is_awaited(clock::now()) {
        tokio::time::sleep(WAIT_INTERVAL).await;
    }
}

/// Runs queries until none is due, or until `server` has been replaced.
async fn run_queries(context: Rc<NodeContext>, server: String) {
    while let Some(work) = next_work(&context, &server) {
        let result = perform(&context, &work).await;
        let mut state = context.sort_order.borrow_mut();
        if state.server == server
            && state.watch.finish(clock::now(), &work, result.as_ref().ok().cloned())
            && let Err(problem) = result
        {
            tracing::warn!("could not {}: {problem}", subject(&work));
        }
    }
    let mut state = context.sort_order.borrow_mut();
    state.is_busy &= state.server != server;
}

/// Updates the watch of `server`, and returns its next query.
fn next_work(context: &NodeContext, server: &str) -> Option<Work> {
    let (view, none) = (context.view(), Orders::new());
    let recorded = view.cluster.sort_order.as_ref().map_or(&none, |it| &it.collations);
    let leads = view.cluster.leader() == Some(view.own_name.as_str());
    let duties = Duties { recorded, leads, has_source: leads && source_primary(context).is_some() };
    let is_up = context.seen.borrow().server.postmaster_alive && !context.is_isolated();
    let mut state = context.sort_order.borrow_mut();
    if state.server != server || !is_up {
        return None;
    }
    state.watch.update(duties);
    // The logins of a search would compete with the promotion, for which the clients are waiting.
    let is_promoting = context.seen.borrow().node_state == Some(State::Promoting);
    let is_postponed = |work: &Work| is_promoting && matches!(work, Work::List | Work::Search(_));
    state.watch.next(clock::now()).filter(|work| !is_postponed(work))
}

async fn perform(context: &NodeContext, work: &Work) -> Result<Found, Problem> {
    let server = context.server()?;
    match work {
        Work::List => server.database_writes().await.map(Found::Databases),
        Work::Search(database) => {
            tokio::time::sleep(SEARCH_PAUSE).await;
            let session = Collations::open(&server.connection, database, LOCAL_TIMEOUT).await?;
            session.in_use().await.map(Found::Collations)
        }
        Work::Measure { collation, database, on_source } => {
            let (to, timeout) = match on_source {
                true => (source_primary(context).ok_or("it has no primary")?, SOURCE_TIMEOUT),
                false => (server.connection.clone(), LOCAL_TIMEOUT),
            };
            Collations::open(&to, database, timeout)
                .await?
                .measure(collation)
                .await
                .map(Found::Hash)
        }
    }
}

fn subject(work: &Work) -> String {
    match work {
        Work::List => "list the databases to compare their sort order".into(),
        Work::Search(database) => format!("find the collations of database \"{database}\""),
        Work::Measure { collation, database, on_source } => {
            let site = if *on_source { " of the other site" } else { "" };
            format!("measure the sort order of {collation} in database \"{database}\"{site}")
        }
    }
}

/// Returns the superuser's connection to the primary that this standby leader has last polled.
fn source_primary(context: &NodeContext) -> Option<Connection> {
    let dynamic = context.dynamic();
    let section = dynamic.standby_cluster.as_ref()?;
    let poll = context.seen.borrow().remote.clone().filter(|it| it.accepts_writes == Some(true))?;
    if poll.relation(context.view().cluster.system_identifier()) != RemoteRelation::Same {
        return None;
    }
    let at = source_of(section, &poll);
    let host = at.host.split(',').next()?.trim().to_owned();
    Some(Connection { host, ..source::superuser_at(&context.postgresql().ok()?, &at) })
}

/// Logs that the member's last report shows a difference, or no longer shows one.
fn log_change(context: &NodeContext) {
    let view = context.view();
    let own = view.facts.get(&context.id).map(|it| &*it.facts);
    let Some(own) = own.filter(|it| it.sort_order.is_some()) else { return };
    let notice = view.cluster.sort_order_notice(own);
    if std::mem::replace(&mut context.sort_order.borrow_mut().notice, notice.clone()) != notice {
        match notice {
            Some(notice) => tracing::error!("this member {notice}; run `surus doctor`"),
            None => tracing::info!("this member sorts text like the cluster's indexes again"),
        }
    }
}
