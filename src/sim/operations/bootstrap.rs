//! The bootstrap operations: initdb or a restore, the script, the roles and the final seal.
use super::{data_directory, replica};
use crate::driver::long_step::prolong;
use crate::engine::context::Context;
use crate::model::daemon::Progress::{self, Again, Done};
use crate::model::daemon::Work;
use crate::model::host::Host;
use crate::plan::long_steps::Kind;
use crate::postgres::data_directory::{Cluster, Data};
use crate::postgres::wal::Wal;
use surus_pure::flow::bootstrap::INITDB;
use surus_pure::operation::Report;

/// The base of the system identifiers of created clusters; the first identifier is one higher.
const CREATED: u64 = 7_000_000;

pub fn create_cluster(host: &mut Host, work: &Work, method: &str, ctx: &mut Context) -> Progress {
    let restores = method != INITDB;
    match &host.postgres.data {
        Data::Present(cluster) if cluster.sealed => {
            return Progress::failed("the data directory already contains a cluster");
        }
        Data::Present(_) if restores => return Done(Report::Done),
        Data::Present(_) if host.postgres.runs() => {
            return Progress::failed("PostgreSQL is running in the data directory");
        }
        Data::Present(_) => {
            data_directory::move_aside(host);
        }
        Data::Empty | Data::Incomplete => {}
    }
    if work.polls == 1 {
        host.postgres.data = Data::Incomplete;
        return Again(ctx.rng.between(300, 1500));
    }
    if restores && let Some(progress) = prolong(host, work, (Kind::Restore, None), ctx) {
        return progress;
    }
    if ctx.fails() {
        return Progress::failed("initdb failed");
    }
    let system_identifier = CREATED + ctx.next_serial();
    let mut wal = Wal::default();
    wal.push(1, ctx.next_serial());
    host.postgres.data = Data::Present(Cluster {
        recovers: restores,
        scripted: false,
        sealed: false,
        ..Cluster::complete(system_identifier, wal, false)
    });
    Done(Report::Done)
}

pub fn verify_restored(host: &mut Host, ctx: &mut Context) -> Progress {
    replica::verify_copy(host, ctx)
}

pub fn await_repair(host: &Host, work: &mut Work, delay_ms: u64, ctx: &Context) -> Progress {
    let now = host.local(ctx);
    if let Some(daemon) = &host.daemon {
        let (due_at, reloads) = *work.repair_wait.get_or_insert((now + delay_ms, daemon.reloads));
        if now < due_at && reloads == daemon.reloads {
            return Again(250);
        }
    }
    match host.postgres.cluster() {
        Some(_) => Done(Report::Done),
        None => Progress::failed("the restored data was removed from the data directory"),
    }
}

/// Runs `CreateSuperuser` or `CreateRoles`, each of which is one transaction.
pub fn create_roles(host: &mut Host, ctx: &mut Context) -> Progress {
    let id = ctx.next_serial();
    if !host.postgres.accepts_writes() {
        return Progress::failed("PostgreSQL does not accept writes");
    }
    if let Some(cluster) = host.postgres.cluster_mut() {
        cluster.wal.push(cluster.wal.timeline(), id);
        cluster.scripted |= !ctx.plan.has_script;
    }
    host.postgres.flush_all();
    Done(Report::Done)
}

pub fn run_post_bootstrap(host: &mut Host, ctx: &mut Context) -> Progress {
    if ctx.fails() {
        return script_failure();
    }
    if !host.postgres.accepts_writes() {
        return Progress::failed("PostgreSQL does not accept writes");
    }
    host.postgres.cluster_mut().into_iter().for_each(|cluster| cluster.scripted = true);
    Done(Report::Ran(Default::default()))
}

pub(super) fn script_failure() -> Progress {
    Done(Report::Rejected("post_bootstrap ended with exit code 1".into()))
}

pub fn seal(host: &mut Host) -> Progress {
    host.postgres.cluster_mut().into_iter().for_each(|cluster| cluster.sealed = true);
    Done(Report::Done)
}
