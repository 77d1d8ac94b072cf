//! Leaves a running standby with the primary_conninfo that Patroni would write.
//!
//! Patroni rewrites the setting when it takes over, and any change of its text restarts the WAL
//! receiver. A primary whose Patroni sees that gap replaces its synchronous standby or disables
//! synchronous replication. The standby therefore reconnects before Patroni starts.
use crate::node::NodeContext;
use surus_pure::postgres::conninfo::as_written_by_patroni;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::settings::quoted;
use surus_pure::problem::Problem;

/// Changes the setting if the cluster is paused and PostgreSQL is running. Everything else in the
/// file is kept, because the operator may have edited it during the pause.
pub(crate) async fn leave_conninfo_for_patroni(context: &NodeContext) -> Result<(), Problem> {
    let server = context.server()?;
    if !context.view().cluster.is_paused() || server.postmaster_handle().await?.is_none() {
        return Ok(());
    }
    let (version, writer) = (server.version().await?, server.clone());
    let certificates = context.member_certificates();
    let rewrite = move || {
        let text = writer.conf_text()?.unwrap_or_default();
        let own = setting_in(&text, "primary_conninfo").unwrap_or_default();
        // Patroni ends the TLS that Surus has enabled, so the standby must not require it.
        let unverified = certificates.removed_from(&own);
        let Some(theirs) = as_written_by_patroni(&unverified, version) else { return Ok(false) };
        writer.held.record_conf_generation(writer.held.next_conf_generation());
        writer.held.written.lock().clear();
        let text = text.replace(&quoted(&own), &quoted(&theirs));
        writer.files().write_if_changed(&writer.conf().conf_file(), &text)
    };
    match server.held.changing(rewrite).await?? {
        true => server.reload().await,
        false => Ok(()),
    }
}
