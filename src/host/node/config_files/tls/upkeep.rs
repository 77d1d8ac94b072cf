//! Follows the changes that concern TLS while the daemon runs: the members' certificates, the
//! operator's settings, and the expiry or loss of the generated certificate.
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::time::timeout;

use super::{FILE_ACCESS, NOTICE, members, publish, survey, write};
use crate::node::NodeContext;
use crate::node::config_files::request_rewrite;
use crate::os::procfs::blocking_serialized;
use crate::os::{clock, pulse};
use crate::postgres::client::served_certificate;
use crate::postgres::{Connection, Server};
use surus_pure::postgres::default_tls::Supply;
use surus_pure::problem::Problem;

/// The interval at which the files are inspected if nothing has changed.
const INTERVAL: Duration = Duration::from_secs(10);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs until the consensus has stopped.
pub(crate) async fn watch_tls(context: Rc<NodeContext>) {
    // The inspection of this server can take seconds, and must not delay another's certificate.
    tokio::select! {
        () = on_change(&context, published, follow_members) => {}
        () = on_change(&context, loaded, follow_server) => {}
    }
}

/// Runs `work` whenever a new view changes the result of `input`, and at each [`INTERVAL`].
async fn on_change<T: PartialEq>(
    context: &NodeContext,
    input: fn(&NodeContext) -> T,
    work: impl AsyncFn(&NodeContext),
) {
    let mut view = context.view.clone();
    while context.view().cluster.enables_tls() != Some(false) {
        let before = input(context);
        work(context).await;
        let due = tokio::time::Instant::now() + pulse::remaining(INTERVAL);
        while input(context) == before {
            match tokio::time::timeout_at(due, view.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return,
                Err(_) => break,
            }
        }
    }
}

fn published(context: &NodeContext) -> (Option<bool>, bool, BTreeMap<String, String>) {
    let view = context.view();
    (view.cluster.enables_tls(), is_running(context), members::published(&view))
}

/// Returns the versions of the configuration, and the time at which the server has loaded it.
fn loaded(context: &NodeContext) -> (Option<u64>, u64, Option<String>) {
    let seen = context.seen.borrow();
    let load_time = seen.server.sql.as_ref().map(|sql| sql.conf_load_time.clone());
    (seen.versions.dynamic, seen.reloads, load_time)
}

fn is_running(context: &NodeContext) -> bool {
    context.seen.borrow().server.postmaster_alive && !context.is_isolated()
}

async fn follow_members(context: &NodeContext) {
    members::store(context).await;
    if is_running(context) && members::is_upstream_outdated(context) {
        request_rewrite(context);
    }
}

async fn follow_server(context: &NodeContext) {
    survey::assess(context).await;
    let checked = match context.view().cluster.enables_tls() {
        Some(true) if is_running(context) => inspect(context).await,
        Some(true) => repair_stopped(context).await,
        _ => Ok(()),
    };
    if let Err(problem) = checked {
        context.warn_of_failed_query(&format!("could not check PostgreSQL's TLS files: {problem}"));
    }
}

/// Keeps the files of a stopped server usable, because the operator may start it during a pause.
async fn repair_stopped(context: &NodeContext) -> Result<(), Problem> {
    let (server, supply) = (context.server()?, context.tls.borrow().supply);
    match supply.filter(|it| it.has_certificate() && server.held.alive().is_none()) {
        Some(supply) if context.view().cluster.is_paused() => {
            write(context, &server, supply, false).await
        }
        _ => Ok(()),
    }
}

/// Requests new files if those of the running server are outdated.
pub(super) async fn inspect(context: &NodeContext) -> Result<(), Problem> {
    let server = context.server()?;
    let files = survey::operator_files(context, &server).await?;
    let supply = survey::supply(context, &server, Some(&files)).await?;
    if supply == Supply::Everything {
        confirm(context, &server).await;
    } else {
        // The operator's setting may be in effect already, so do not wait for the new files.
        context.tls.borrow_mut().is_confirmed = false;
        publish(context, String::new());
    }
    let keeps_local_tls =
        supply != Supply::Everything || survey::has_tls_rules(context, &server, &files).await?;
    context.tls.borrow_mut().keeps_local_tls = keeps_local_tls;
    let reader = server.clone();
    let read =
        move || (reader.has_tls_settings(supply), reader.usable_certificate(clock::epoch_s()));
    let (has_settings, usable) = blocking_serialized(&FILE_ACCESS, read).await?;
    // Housekeeping writes the first files of a daemon in any case.
    let Some(written) = context.tls.borrow().supply else { return Ok(()) };
    if written != supply || !has_settings {
        request_rewrite(context);
    }
    if written == supply && supply.has_certificate() && usable != context.tls.borrow().certificate {
        announce_successor(context, &server)?;
        tokio::time::sleep(NOTICE).await;
        request_rewrite(context);
    }
    Ok(())
}

/// Generates the next certificate, and publishes it in addition to the current one.
fn announce_successor(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    if context.tls.borrow().successor.is_some() {
        return Ok(());
    }
    let pair = server.generate_certificate(clock::epoch_s())?;
    let published = context.tls.borrow().report.certificates.clone().unwrap_or_default();
    if !published.is_empty() {
        publish(context, published + &pair.certificate);
    }
    context.tls.borrow_mut().successor = Some((pair, Instant::now()));
    Ok(())
}

/// Publishes only the written certificate once the server presents it. Withdraws the published
/// certificates if the server presents none of them.
async fn confirm(context: &NodeContext, server: &Server) {
    let expected = || {
        let state = context.tls.borrow();
        let is_due = state.supply == Some(Supply::Everything) && state.successor.is_none();
        state.certificate.clone().filter(|_| is_due && !state.is_confirmed)
    };
    let Some(own) = expected() else { return };
    let Connection { host, port, .. } = &server.connection;
    let fetched = timeout(HANDSHAKE_TIMEOUT, served_certificate::fetch(host, *port)).await;
    let Ok(Ok(served)) = fetched else { return };
    if expected().as_ref() != Some(&own) {
        return;
    }
    let is_in = |text: &str| {
        let mut all = CertificateDer::pem_slice_iter(text.as_bytes()).flatten();
        all.any(|it| Some(&it) == served.as_ref())
    };
    let published = context.tls.borrow().report.certificates.clone();
    if is_in(&own) {
        context.tls.borrow_mut().is_confirmed = true;
        publish(context, own);
    } else if published.is_some_and(|text| !is_in(&text)) {
        publish(context, String::new());
    }
}
