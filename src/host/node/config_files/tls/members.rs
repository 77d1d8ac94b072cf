//! Stores the certificates that the members publish, by which this node verifies their servers.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::FILE_ACCESS;
use crate::node::NodeContext;
use crate::os::procfs::blocking_serialized;
use crate::postgres::Connection;
use crate::postgres::client::libpq_defaults::with_home_files;
use crate::tls::libpq::keyword;
use surus_pure::operation::Source;
use surus_pure::postgres::default_tls::MemberCertificates;
use surus_pure::problem::Problem;
use surus_pure::view::View;

/// The longest time for which a copy waits until its source has enabled TLS.
const SOURCE_WAIT_MAX: Duration = Duration::from_secs(10);

/// Returns the certificates in the members' last reports, by the names of their files.
pub(super) fn published(view: &View) -> BTreeMap<String, String> {
    let members = view.cluster.members.iter();
    let mut reports: Vec<_> =
        members.filter_map(|(id, it)| Some((it, view.facts.get(id)?))).collect();
    // A node that has returned under a new ID shares its name with its former ID.
    reports.sort_by_key(|(_, report)| report.heard_at);
    let certificates = reports.into_iter().filter_map(|(member, report)| {
        let text = report.facts.server_certificates()?;
        Some((MemberCertificates::file_name(&member.name), text.to_owned()))
    });
    certificates.collect()
}

/// Brings the files up to date. If that fails, a member whose file is outdated is not verified,
/// because replication must not depend on these files.
pub(super) async fn store(context: &NodeContext) {
    let (view, Ok(server)) = (context.view(), context.server()) else { return };
    if view.cluster.enables_tls() != Some(true) {
        return;
    }
    let wanted = published(&view);
    let given = wanted.clone();
    let work = move || -> Result<_, Problem> {
        let defaults = with_home_files(server.run_as.as_ref(), Connection::default()).options;
        Ok((server.store_member_certificates(&given)?, keyword(&defaults, "sslcert").is_some()))
    };
    match blocking_serialized(&FILE_ACCESS, work).await.and_then(|stored| stored) {
        Ok(stored) => {
            let state = &mut *context.tls.borrow_mut();
            (state.members, state.has_client_certificate) = stored;
        }
        Err(problem) => {
            context.warn_once(&format!("could not store the members' certificates: {problem}"));
            let members = &mut context.tls.borrow_mut().members;
            members.retain(|file, text| wanted.get(file).is_none_or(|it| *it == *text));
        }
    }
}

/// Stores the certificates before a primary_conninfo is written, and records its `upstream`.
pub(in crate::node::config_files) async fn prepare_upstream(
    context: &NodeContext,
    upstream: Option<&Source>,
) {
    if upstream.is_some() {
        store(context).await;
    }
    let known = context.member_certificates();
    context.tls.borrow_mut().upstream =
        upstream.map(|it| (it.member.clone(), known.has(&it.member)));
}

/// Returns true if the last primary_conninfo must begin or cease to verify its member.
pub(super) fn is_upstream_outdated(context: &NodeContext) -> bool {
    let upstream = context.tls.borrow().upstream.clone();
    upstream
        .is_some_and(|(member, was_known)| context.member_certificates().has(&member) != was_known)
}

/// Waits briefly while `source` is about to enable TLS, so that a copy from it is encrypted.
pub(crate) async fn await_tls_of(context: &NodeContext, source: &Source) {
    let deadline = Instant::now() + SOURCE_WAIT_MAX;
    let is_pending = || {
        let view = context.view();
        context
            .reports(&view)
            .named(&source.member)
            .is_some_and(|it| view.cluster.is_tls_pending(it))
    };
    while is_pending() && Instant::now() < deadline {
        context.until_view_changes(deadline.saturating_duration_since(Instant::now())).await;
    }
    store(context).await;
}
