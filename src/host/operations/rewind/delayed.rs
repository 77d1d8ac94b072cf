//! Takes the precautions of [`surus_pure::node::rejoin::delayed_replay`] for a delayed replica.
use crate::node::NodeContext;
use crate::node::standby::repair;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::provision::basebackup::Remote;
use surus_pure::node::rejoin::delayed_replay::{self, Precaution, has_passed_only_in_memory};
use surus_pure::node::standby::repair::Symptom;
use surus_pure::postgres::wal::local::LocalWal;
use surus_pure::postgres::wal::timeline_history::Lineage;
use surus_pure::problem::{Problem, ResultExt};

/// Makes the next start of a delayed replica leave its timeline where the source did.
///
/// Returns true if replay has passed that fork only in memory, because PostgreSQL delays nothing
/// but commits. An immediate shutdown then returns the replica to a point before the fork.
pub(super) async fn keep_delay(
    context: &NodeContext,
    server: &Server,
    (remote, source): (&Remote, &Lineage),
    local: &LocalWal,
    has_diverged: bool,
) -> Result<bool, Problem> {
    let is_running = context.seen.borrow().server.postmaster_alive;
    let precaution = delayed_replay::precaution(local, source, has_diverged, is_running);
    let Some(precaution) = precaution else { return Ok(false) };
    if !is_delayed(context, server).await {
        return Ok(false);
    }
    let fork = match precaution {
        Precaution::Divert(fork) => fork,
        Precaution::ExamineStoredWal => {
            let stored = server.local_wal(source, None).await?;
            return Ok(has_passed_only_in_memory(&stored, source));
        }
        Precaution::ReportLostDelay => {
            context.warn_once(
                "this delayed replica has applied changes that the leader lacks; its repair \
                 applies all commits up to the present, regardless of recovery_min_apply_delay",
            );
            return Ok(false);
        }
    };
    let diverting = async {
        if server.would_pass(fork).await? {
            server.copy_histories(remote, fork.switch.timeline + 1..=source.timeline).await?;
            server.begin_timeline(fork).await?;
            repair::report(context, Symptom::AbandonedWal);
        }
        Ok::<_, Problem>(false)
    };
    diverting.await.context("could not keep this delayed replica from replaying abandoned WAL")
}

async fn is_delayed(context: &NodeContext, server: &Server) -> bool {
    let server = server.clone();
    let settings = blocking(move || server.settings_in_files(None)).await.and_then(|read| read);
    delayed_replay::is_delayed(settings.as_deref().ok(), context.seen.borrow().server.sql.as_ref())
}
