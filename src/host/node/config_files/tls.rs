//! Applies the cluster's decision on TLS to this member's server, by the rules in
//! [`surus_pure::postgres::default_tls`], and publishes the generated certificate.
//!
//! Invariant: a member that others verify publishes a certificate before its server presents it. A
//! running server's first certificate is published only when the server presents it, because the
//! other members then require TLS.
mod members;
mod survey;
mod upkeep;

use std::time::Duration;

use tokio::sync::Mutex;

use crate::node::NodeContext;
use crate::os::clock;
use crate::os::procfs::blocking_serialized;
use crate::postgres::Server;
use crate::tls::self_signed::Pair;
use surus_pure::postgres::default_tls::Supply;
use surus_pure::postgres::guc::inherited::Setting;
use surus_pure::problem::Problem;

pub(crate) use members::await_tls_of;
pub(super) use members::prepare_upstream;
pub(crate) use survey::assess;
pub(crate) use upkeep::watch_tls;

/// The time that the other members get to store a certificate before a running server presents it.
const NOTICE: Duration = Duration::from_secs(1);

/// Held while a thread accesses the files, so that they are written in the order of the requests.
static FILE_ACCESS: Mutex<()> = Mutex::const_new(());

/// Writes the files that the server needs for TLS, and returns the line of postgresql.conf that
/// includes them. `files` are the operator's settings, if they are readable. A failure never
/// prevents a start.
pub(super) async fn prepare(
    context: &NodeContext,
    server: &Server,
    files: Option<&[Setting]>,
) -> String {
    if !is_enabled(context).await {
        context.tls.borrow_mut().supply = None;
        return String::new();
    }
    let is_running = server.held.alive().is_some();
    let written = match survey::supply(context, server, files).await {
        Ok(supply) => write(context, server, supply, is_running).await,
        Err(problem) => {
            context.warn_once(&format!("could not check PostgreSQL's TLS settings: {problem}"));
            // The operator's settings override these in any case.
            let earlier = context.tls.borrow().supply;
            write(context, server, earlier.unwrap_or(Supply::Everything), is_running).await
        }
    };
    let Err(problem) = written else { return server.tls_include() };
    if is_running {
        context.warn_once(&format!("could not update PostgreSQL's TLS files: {problem}"));
        return server.tls_include();
    }
    context.warn_once(&format!(
        "could not write PostgreSQL's TLS files: {problem}; its connections are not encrypted \
         until they can be written"
    ));
    context.tls.borrow_mut().supply = Some(Supply::Nothing);
    publish(context, String::new());
    String::new()
}

async fn is_enabled(context: &NodeContext) -> bool {
    let view = context.view();
    if !view.cluster.anticipates_tls(&context.reports(&view).others()) {
        return view.cluster.enables_tls() == Some(true);
    }
    assess(context).await;
    context.tls.borrow().report.may_enable == Some(true)
}

async fn write(
    context: &NodeContext,
    server: &Server,
    supply: Supply,
    is_running: bool,
) -> Result<(), Problem> {
    let (successor, is_same) = {
        let state = context.tls.borrow();
        let due = state.successor.as_ref().filter(|(_, at)| !is_running || at.elapsed() >= NOTICE);
        (due.map(|(pair, _)| pair.clone()), state.supply == Some(supply))
    };
    // A running server keeps its certificate in memory, even if a reload finds no usable files.
    let keeps_certificate = is_running && is_same && successor.is_none();
    let writer = server.clone();
    let work = move || -> Result<Option<String>, Problem> {
        let is_needed = supply.has_certificate() && !keeps_certificate;
        let certificate = is_needed.then(|| ensure_certificate(&writer, successor)).transpose()?;
        writer.write_tls_settings(supply).map(|()| certificate)
    };
    let certificate = blocking_serialized(&FILE_ACCESS, work).await??;
    if keeps_certificate {
        return Ok(());
    }
    let published = {
        let mut state = context.tls.borrow_mut();
        (state.supply, state.successor, state.is_confirmed) = (Some(supply), None, false);
        state.certificate.clone_from(&certificate);
        state.report.certificates.clone().unwrap_or_default()
    };
    match certificate.filter(|_| supply == Supply::Everything) {
        None => publish(context, String::new()),
        Some(own) if !is_running => publish(context, own),
        Some(own) if published.is_empty() || published.contains(&own) => {}
        Some(own) => publish(context, published + &own),
    }
    Ok(())
}

/// Returns the certificate in the files, after replacing it if necessary. This call blocks.
fn ensure_certificate(server: &Server, successor: Option<Pair>) -> Result<String, Problem> {
    let pair = match (successor, server.usable_certificate(clock::epoch_s())) {
        (Some(pair), _) => pair,
        (None, Some(usable)) => return Ok(usable),
        (None, None) => server.generate_certificate(clock::epoch_s())?,
    };
    server.write_certificate(&pair)?;
    tracing::info!("generated a new certificate for PostgreSQL in {}", server.tls_dir().display());
    Ok(pair.certificate)
}

/// Reports the certificates that the other members must accept for this server.
fn publish(context: &NodeContext, certificates: String) {
    let mut state = context.tls.borrow_mut();
    if state.report.certificates.as_ref() != Some(&certificates) {
        state.report.certificates = Some(certificates);
        context.wake.poll.notify_one();
    }
}

#[cfg(test)]
mod tests;
