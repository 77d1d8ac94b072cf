//! Simulates `InspectNode`, which reports the data directory, the running server and any leftovers
//! from an earlier run of the daemon.
use crate::model::daemon::Progress;
use crate::model::host::Host;
use surus_pure::operation::{Inspection, Report};

pub fn inspect(host: &mut Host) -> Progress {
    let postgres = &mut host.postgres;
    postgres.unproven &= !postgres.runs();
    (postgres.on_trial, postgres.is_put_back) = (false, false);
    // A leftover guard is unnecessary if no server is running.
    let is_left_over = host.guard.process.as_ref().is_some_and(|guard| guard.stray);
    if is_left_over && !postgres.runs() {
        host.guard.process = None;
    }
    Progress::Done(Report::Inspected(Inspection {
        data: postgres.data_directory(),
        postmaster_alive: postgres.runs(),
        running_as_primary: postgres.runs_as_primary(),
        unmanaged: postgres.server.as_ref().is_some_and(|server| server.unmanaged),
        numbered: postgres.cluster().is_some_and(|cluster| cluster.copy != 0),
        replayed: host.daemon.as_ref().map(|it| it.retries.replayed()).unwrap_or_default(),
    }))
}
