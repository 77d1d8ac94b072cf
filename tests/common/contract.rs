//! The contract of a node's operations: the preconditions and effects of each. Both the simulated
//! and the real operations must satisfy it, because no simulation run can detect a difference
//! between the two.
use surus::pure::cluster::facts::DataDirectory;
use surus::pure::operation::{
    Inspection, Operation, Report, StartAs, StartFault, StopMode, WipePermission,
};
use surus::pure::problem::Problem;

/// One node without flows that holds the lease. Its data directory is initially empty.
pub trait Site {
    /// Runs one operation to completion.
    async fn execute(&mut self, operation: Operation) -> Result<Report, Problem>;

    /// Returns the epoch of the lease.
    fn epoch(&self) -> u64;
}

async fn done(site: &mut impl Site, operation: Operation) -> Report {
    let shown = format!("{operation:?}");
    site.execute(operation).await.unwrap_or_else(|problem| panic!("{shown}: {problem}"))
}

async fn refused(site: &mut impl Site, operation: Operation, why: &str) {
    let shown = format!("{operation:?}");
    let result = site.execute(operation).await;
    assert!(result.is_err(), "{shown} must be refused ({why}): {result:?}");
}

async fn inspected(site: &mut impl Site) -> Inspection {
    match done(site, Operation::InspectNode).await {
        Report::Inspected(inspection) => inspection,
        other => panic!("InspectNode returned {other:?}"),
    }
}

async fn examined(site: &mut impl Site) -> StartFault {
    match done(site, Operation::ExamineCopy).await {
        Report::Examined(fault) => fault,
        other => panic!("ExamineCopy returned {other:?}"),
    }
}

async fn position(site: &mut impl Site, operation: Operation) -> (u32, u64) {
    match done(site, operation).await {
        Report::At { timeline, lsn } => (timeline, lsn.0),
        other => panic!("expected a WAL position, got {other:?}"),
    }
}

/// Checks every clause over the lifecycle of one data directory: created, written, stopped,
/// promoted and moved aside.
pub async fn holds(site: &mut impl Site) {
    nothing_is_there(site).await;
    a_cluster_is_created(site).await;
    a_primary_is_guarded(site).await;
    a_standby_is_promoted(site).await;
    data_is_kept(site).await;
}

fn primary(epoch: u64) -> Operation {
    Operation::StartPostgres { start_as: StartAs::Primary { epoch } }
}

fn standby() -> Operation {
    Operation::StartPostgres { start_as: StartAs::Standby { source: None } }
}

fn stop(mode: StopMode) -> Operation {
    Operation::StopPostgres { mode }
}

fn clear() -> Operation {
    Operation::ClearDataDirectory { permission: WipePermission::OwnLeftovers }
}

fn move_aside() -> Operation {
    Operation::MoveDataDirectoryAside { suffix: "kept".into() }
}

async fn nothing_is_there(site: &mut impl Site) {
    let epoch = site.epoch();
    let found = inspected(site).await;
    assert_eq!((&found.data, found.postmaster_alive), (&DataDirectory::Empty, false));
    done(site, Operation::DisarmGuard).await;
    refused(site, primary(epoch), "without a guard").await;
    done(site, Operation::ArmGuard { epoch }).await;
    done(site, Operation::ArmGuard { epoch }).await;
    refused(site, primary(epoch), "without data").await;
    refused(site, standby(), "without data").await;
    refused(site, Operation::Checkpoint, "without a server").await;
    refused(site, Operation::StopStreaming, "without a server").await;
    done(site, clear()).await;
}

async fn a_cluster_is_created(site: &mut impl Site) {
    let epoch = site.epoch();
    done(site, Operation::CreateCluster { method: "initdb".into() }).await;
    assert_eq!(
        inspected(site).await.data,
        DataDirectory::Incomplete,
        "the cluster is not sealed yet"
    );
    let first = position(site, primary(epoch)).await;
    let again = position(site, primary(epoch)).await;
    assert_eq!((first.0, again.0), (1, 1), "a start is idempotent");
    done(site, Operation::CreateRoles).await;
    done(site, Operation::SealCluster).await;
    let found = inspected(site).await;
    assert!(matches!(found.data, DataDirectory::Present { .. }), "{:?}", found.data);
    assert!(found.postmaster_alive && found.running_as_primary && !found.unmanaged);
}

async fn a_primary_is_guarded(site: &mut impl Site) {
    let epoch = site.epoch();
    refused(site, Operation::DisarmGuard, "while a primary is running").await;
    refused(site, Operation::StopStreaming, "the server is not a standby").await;
    refused(site, clear(), "while a server is running").await;
    refused(site, move_aside(), "while a server is running").await;
    done(site, Operation::WatchReplay).await; // a primary has nothing to wait for
    let report = done(site, Operation::Checkpoint).await;
    assert!(matches!(report, Report::At { timeline: 1.., .. }), "{report:?}");
    let (timeline, end) = position(site, stop(StopMode::Fast)).await;
    assert!(timeline == 1 && end > 0);
    done(site, stop(StopMode::Fast)).await;
    let found = inspected(site).await;
    let is_clean =
        matches!(found.data, DataDirectory::Present { was_primary: true, clean: true, .. });
    assert!(is_clean && !found.postmaster_alive, "{found:?}");
    done(site, Operation::DisarmGuard).await;
    done(site, Operation::LeaveSynchronousSet).await; // no commit waits for this node
    refused(site, primary(epoch), "the guard was disarmed").await;
}

async fn a_standby_is_promoted(site: &mut impl Site) {
    let epoch = site.epoch();
    done(site, standby()).await;
    let found = inspected(site).await;
    assert!(found.postmaster_alive && !found.running_as_primary, "{found:?}");
    done(site, Operation::StopStreaming).await; // the standby has no upstream
    refused(site, Operation::Promote { timeline: 0 }, "without a guard").await;
    done(site, Operation::DisarmGuard).await;
    done(site, Operation::ArmGuard { epoch }).await;
    refused(site, primary(epoch), "a standby is running").await;
    let again = done(site, Operation::Promote { timeline: 1 }).await;
    assert_eq!(again, Report::HasLed, "the reserved timeline has already started");
    let promoted = done(site, Operation::Promote { timeline: 4 }).await;
    let Report::Promoted { timeline, way } = &promoted else { panic!("{promoted:?}") };
    assert_eq!(*timeline, 4, "the promotion uses the reserved timeline");
    assert_eq!(way.last().map(|left| left.timeline), Some(1));
    refused(site, Operation::DisarmGuard, "while a primary is running").await;
    let report = done(site, stop(StopMode::Immediate)).await;
    assert_eq!(report, Report::Done, "no shutdown checkpoint was written");
    let found = inspected(site).await;
    let crashed =
        matches!(found.data, DataDirectory::Present { was_primary: true, clean: false, .. });
    assert!(crashed && !found.postmaster_alive, "{found:?}");
    assert_eq!(examined(site).await, StartFault::Unclear, "the server had read the data");
    assert_eq!(examined(site).await, StartFault::Elsewhere, "each server exit is evaluated once");
}

async fn data_is_kept(site: &mut impl Site) {
    refused(site, clear(), "a complete cluster is never removed as stale files (P4)").await;
    done(site, move_aside()).await;
    assert_eq!(inspected(site).await.data, DataDirectory::Empty);
    assert_eq!(examined(site).await, StartFault::Copy, "the data directory is empty");
    done(site, move_aside()).await;
    refused(site, Operation::VerifyCopy { system_identifier: None }, "without data").await;
    done(site, Operation::DisarmGuard).await;
}
