//! Checks that pg_rewind can use the files of both servers, before a rewind and for `doctor`.
use crate::node::{NodeContext, source};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::error::classify;
use crate::postgres::client::session::Session;
use crate::postgres::datadir::access::Side;
use crate::postgres::provision::needs::{Reader, has_entry, unreadable_entries};
use crate::progress::TRANSFER_STANDSTILL;
use surus_pure::cluster::rewind::Setback;
use surus_pure::doctor::Finding;
use surus_pure::doctor::next_start::files::{self, BadFile, Defect, check_rewind};
use surus_pure::doctor::next_start::unchecked;
use surus_pure::operation::Source;
use surus_pure::postgres::version::REWIND_READS_EMPTY_FILES;
use surus_pure::problem::{Problem, problem};

/// Reports the local files on which the next rewind or base backup would fail.
pub(super) async fn findings(context: &NodeContext, server: &Server) -> Vec<Finding> {
    let rewinds = context.settings().use_pg_rewind == Some(true);
    let check = async {
        let local = server.clone();
        let mut bad = blocking(move || local.data().scan_access(Side::Either)).await??.bad;
        bad.retain(|file| rewinds || file.fails_base_backup());
        if !bad.is_empty() && !server.version().await?.has(REWIND_READS_EMPTY_FILES) {
            bad.retain(|file| file.defect != Defect::Special);
        }
        Ok::<_, Problem>(files::findings(&bad))
    };
    check.await.unwrap_or_else(|problem| vec![unchecked("the data directory", problem)])
}

/// Fails if pg_rewind would fail on a file, which it notices only after it has changed the data.
pub(crate) async fn for_rewind(
    context: &NodeContext,
    server: &Server,
    source: &Source,
) -> Result<(), Setback> {
    let local = server.clone();
    let scan = move || {
        local.postmaster().refuse_running()?;
        local.data().remove_stale_sockets()?;
        local.data().scan_access(Side::Target)
    };
    let ours = server.held.changing(scan).await??.bad;
    let reads_empty_files = server.version().await?.has(REWIND_READS_EMPTY_FILES);
    let own = context.postgresql()?;
    let query = async {
        let session = source::rewind_session(&own, source).await?;
        compare(&session, Reader::Rewind { reads_empty_files }, ours).await.map_err(classify)
    };
    let name = &source.member;
    // A statement timeout does not interrupt a backend that opens a FIFO.
    let Ok(queried) = tokio::time::timeout(TRANSFER_STANDSTILL, query).await else {
        return Err(Setback::Failed(problem!("timed out opening the files of {name}")));
    };
    match queried {
        Ok((theirs, ours)) => {
            check_rewind(name, &theirs, BadFile::fails_every_copy)?;
            check_rewind(&context.config().name, &ours, |_| false)
        }
        Err(refusal) if refusal.is_transient() => Err(Setback::Blocked(refusal.into())),
        // pg_rewind needs the same login and functions, and fails before its first change.
        Err(refusal) => {
            tracing::warn!("could not check the files of {name}: {}", Problem::from(refusal));
            Ok(())
        }
    }
}

/// Returns the bad files of the source, and those of `ours` that pg_rewind cannot simply remove.
async fn compare(
    session: &Session,
    reader: Reader,
    ours: Vec<BadFile>,
) -> Result<(Vec<BadFile>, Vec<BadFile>), Problem> {
    session.run("SET statement_timeout = '10min'").await?;
    let (theirs, mut remaining) = (unreadable_entries(session, reader).await?, Vec::new());
    for file in ours.into_iter().filter(|_| theirs.is_empty()) {
        if file.defect == Defect::Unwritable || has_entry(session, &file.path).await? {
            remaining.push(file);
        }
    }
    Ok((theirs, remaining))
}
