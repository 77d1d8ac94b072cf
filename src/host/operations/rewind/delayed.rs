//! Keeps a delayed replica from replaying WAL that a failover has abandoned. It would need a rewind
//! afterwards, and PostgreSQL ignores the delay until the rewound data has reached the present.
use crate::node::NodeContext;
use crate::node::standby::repair;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::provision::basebackup::Remote;
use surus_pure::node::repair::Symptom;
use surus_pure::node::torn_record::next_fork;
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
    let fork = next_fork(local, source);
    if fork.is_none() && !has_diverged || !is_delayed(context, server).await {
        return Ok(false);
    }
    if has_diverged && context.seen.borrow().server.postmaster_alive {
        return Ok(next_fork(&server.local_wal(source, None).await?, source).is_some());
    }
    let Some(fork) = fork.filter(|_| !has_diverged) else {
        context.warn_once(
            "this delayed replica has applied changes that the leader lacks; its repair applies \
             all commits up to the present, regardless of recovery_min_apply_delay",
        );
        return Ok(false);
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

/// Also returns true if the configuration cannot be read, because the precautions harm no replica.
async fn is_delayed(context: &NodeContext, server: &Server) -> bool {
    let server = server.clone();
    let Ok(Ok(settings)) = blocking(move || server.settings_in_files(None)).await else {
        return true;
    };
    let delay = settings.iter().rfind(|it| it.name == "recovery_min_apply_delay");
    delay.is_some_and(|it| it.value.contains(|digit| ('1'..='9').contains(&digit)))
        || context.seen.borrow().server.sql.as_ref().is_some_and(|sql| sql.apply_delay_ms > 0)
}
