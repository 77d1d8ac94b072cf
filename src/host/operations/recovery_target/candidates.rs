//! Moves the recovery of `--before-drop` from one candidate commit to the next.
use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::client::relations;
use crate::postgres::conf::files::ConfFiles;
use surus_pure::cluster::cutover::purpose::{BeforeDrop, Stop};
use surus_pure::postgres::guc::recovery_target::PARAMETERS;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// The arguments of a server that pauses. It needs the primary's number of workers, so it must never
/// accept writes: a subscription or a scheduled job would run. PostgreSQL skips the pause if it
/// accepts no sessions yet, and exits if recovery_end_command has such a status.
const PAUSING: [&str; 3] = [
    "--hot_standby=on",
    "--recovery_target_action=pause",
    "--recovery_end_command=echo 'recovery could not pause before the commit; restore with \
     --to-lsn and --exclusive' >&2; exit 126",
];

/// Makes the recovery of an isolated server end or pause at `stop`.
pub(crate) fn aim(wanted: &BeforeDrop, stop: Stop, files: &mut ConfFiles) {
    let Some(commit) = wanted.commit_at(stop) else { return };
    // PostgreSQL rejects the empty targets in its files once the command line has set a target.
    files.arguments.extend(PARAMETERS.map(|name| format!("--{name}=")));
    files.arguments.push(format!("--recovery_target_lsn={}", commit.lsn));
    if wanted.pauses_at(stop) {
        files.arguments.retain(|argument| argument != "--max_worker_processes=0");
        files.arguments.extend(PAUSING.map(String::from));
    }
}

/// Examines a recovery that is paused after `replayed`. Returns true if it has reached a candidate,
/// and must be restarted for its next stop.
pub(super) async fn move_on(
    context: &NodeContext,
    server: &Server,
    replayed: Lsn,
) -> Result<bool, Problem> {
    let Some((job, _)) = context.restore() else { return Ok(false) };
    let Some(wanted) = job.before_drop() else { return Ok(false) };
    let Some(mut record) = server.data().restore_record()? else { return Ok(false) };
    let Some(commit) = wanted.reached(record.stop, replayed) else { return Ok(false) };
    let shared = relations::session(server, &server.connection.database).await?;
    let is_match = match relations::databases(&shared).await?.get(&commit.database) {
        Some(name) => {
            let session = relations::session(server, name).await?;
            let catalog = relations::read(&session, commit.relations()).await?;
            commit.victim(&catalog, &wanted.table).is_some()
        }
        None => false,
    };
    tracing::info!(
        "transaction {} (candidate {} of {}) {} the wanted table",
        commit.xid,
        record.stop.candidate + 1,
        wanted.candidates.len(),
        if is_match { "dropped or truncated" } else { "did not affect" }
    );
    record.stop = record.stop.after_pause(is_match);
    server.write_restore_record(&record).await.map(|()| true)
}
