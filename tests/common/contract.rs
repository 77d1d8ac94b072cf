//! The contract of a node's operations: their preconditions and effects. Both the simulated and the
//! real operations must satisfy it, because no simulation can detect a difference between them.
use surus_pure::cluster::cutover::{Job, Restore, Upgrade};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::operation::{
    Assignment, CutoverWork, Inspection, Operation, Part, Report, StartAs, StartFault, StopMode,
    WipePermission,
};
use surus_pure::problem::Problem;

/// One node without flows that holds the lease. Its data directory is initially empty.
pub trait Site {
    /// Runs one operation to completion.
    async fn execute(&mut self, operation: Operation) -> Result<Report, Problem>;

    /// Returns the epoch of the lease.
    fn epoch(&self) -> u64;
}

async fn execute_ok(node: &mut impl Site, operation: Operation) -> Report {
    let name = format!("{operation:?}");
    node.execute(operation).await.unwrap_or_else(|problem| panic!("{name}: {problem}"))
}

async fn assert_refused(node: &mut impl Site, operation: Operation, reason: &str) {
    let name = format!("{operation:?}");
    let result = node.execute(operation).await;
    assert!(result.is_err(), "{name} must be refused ({reason}): {result:?}");
}

async fn inspect(node: &mut impl Site) -> Inspection {
    match execute_ok(node, Operation::InspectNode).await {
        Report::Inspected(inspection) => inspection,
        other => panic!("InspectNode returned {other:?}"),
    }
}

async fn examine_copy(node: &mut impl Site) -> StartFault {
    match execute_ok(node, Operation::ExamineCopy).await {
        Report::Examined(fault) => fault,
        other => panic!("ExamineCopy returned {other:?}"),
    }
}

async fn position(node: &mut impl Site, operation: Operation) -> (u32, u64) {
    match execute_ok(node, operation).await {
        Report::At { timeline, lsn } => (timeline, lsn.0),
        other => panic!("expected a WAL position, got {other:?}"),
    }
}

/// Checks every clause over the lifecycle of one data directory: created, written, stopped,
/// promoted, replaced by a restore, and moved aside.
pub async fn check_contract(node: &mut impl Site) {
    check_empty_directory(node).await;
    check_cluster_creation(node).await;
    check_guarded_primary(node).await;
    check_standby_promotion(node).await;
    check_canceled_restore(node).await;
    check_failed_upgrade(node).await;
    check_data_is_kept(node).await;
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

async fn check_empty_directory(node: &mut impl Site) {
    let epoch = node.epoch();
    let found = inspect(node).await;
    assert_eq!((&found.data, found.postmaster_alive), (&DataDirectory::Empty, false));
    execute_ok(node, Operation::DisarmGuard).await;
    assert_refused(node, primary(epoch), "without a guard").await;
    execute_ok(node, Operation::ArmGuard { epoch }).await;
    execute_ok(node, Operation::ArmGuard { epoch }).await;
    assert_refused(node, primary(epoch), "without data").await;
    assert_refused(node, standby(), "without data").await;
    assert_refused(node, Operation::Checkpoint, "without a server").await;
    assert_refused(node, Operation::StopStreaming, "without a server").await;
    execute_ok(node, clear()).await;
}

async fn check_cluster_creation(node: &mut impl Site) {
    let epoch = node.epoch();
    execute_ok(node, Operation::CreateCluster { method: "initdb".into() }).await;
    assert_eq!(
        inspect(node).await.data,
        DataDirectory::Incomplete,
        "the cluster is not sealed yet"
    );
    let first = position(node, primary(epoch)).await;
    let again = position(node, primary(epoch)).await;
    assert_eq!((first.0, again.0), (1, 1), "a start is idempotent");
    execute_ok(node, Operation::CreateRoles).await;
    execute_ok(node, Operation::SealCluster).await;
    let found = inspect(node).await;
    assert!(matches!(found.data, DataDirectory::Present { .. }), "{:?}", found.data);
    assert!(found.postmaster_alive && found.running_as_primary && !found.unmanaged);
}

async fn check_guarded_primary(node: &mut impl Site) {
    let epoch = node.epoch();
    assert_refused(node, Operation::DisarmGuard, "while a primary is running").await;
    assert_refused(node, Operation::StopStreaming, "the server is not a standby").await;
    assert_refused(node, clear(), "while a server is running").await;
    assert_refused(node, move_aside(), "while a server is running").await;
    assert!(!cutover(node, CutoverWork::SetAside, restore()).await, "a server is running");
    execute_ok(node, Operation::WatchReplay).await; // a primary has nothing to wait for
    let report = execute_ok(node, Operation::Checkpoint).await;
    assert!(matches!(report, Report::At { timeline: 1.., .. }), "{report:?}");
    let (timeline, end) = position(node, stop(StopMode::Fast)).await;
    assert!(timeline == 1 && end > 0);
    execute_ok(node, stop(StopMode::Fast)).await;
    let found = inspect(node).await;
    let is_clean =
        matches!(found.data, DataDirectory::Present { was_primary: true, clean: true, .. });
    assert!(is_clean && !found.postmaster_alive, "{found:?}");
    execute_ok(node, Operation::DisarmGuard).await;
    execute_ok(node, Operation::LeaveSynchronousSet).await; // no commit waits for this node
    assert_refused(node, primary(epoch), "the guard was disarmed").await;
}

async fn check_standby_promotion(node: &mut impl Site) {
    let epoch = node.epoch();
    execute_ok(node, standby()).await;
    let found = inspect(node).await;
    assert!(found.postmaster_alive && !found.running_as_primary, "{found:?}");
    execute_ok(node, Operation::StopStreaming).await; // the standby has no upstream
    assert_refused(node, Operation::Promote { timeline: 0 }, "without a guard").await;
    execute_ok(node, Operation::DisarmGuard).await;
    execute_ok(node, Operation::ArmGuard { epoch }).await;
    assert_refused(node, primary(epoch), "a standby is running").await;
    let again = execute_ok(node, Operation::Promote { timeline: 1 }).await;
    assert_eq!(again, Report::HasLed, "the reserved timeline has already started");
    let promoted = execute_ok(node, Operation::Promote { timeline: 4 }).await;
    let Report::Promoted { timeline, way: history } = &promoted else { panic!("{promoted:?}") };
    assert_eq!(*timeline, 4, "the promotion uses the reserved timeline");
    assert_eq!(history.last().map(|switch| switch.timeline), Some(1));
    assert_refused(node, Operation::DisarmGuard, "while a primary is running").await;
    let report = execute_ok(node, stop(StopMode::Immediate)).await;
    assert_eq!(report, Report::Done, "no shutdown checkpoint was written");
    let found = inspect(node).await;
    let crashed =
        matches!(found.data, DataDirectory::Present { was_primary: true, clean: false, .. });
    assert!(crashed && !found.postmaster_alive, "{found:?}");
    assert_eq!(examine_copy(node).await, StartFault::Unclear, "the server had read the data");
    assert_eq!(
        examine_copy(node).await,
        StartFault::Elsewhere,
        "each server exit is evaluated once"
    );
}

fn restore() -> Job {
    Job::Restore(Restore::default())
}

/// Runs a step of a cutover whose data has another system identifier. Returns true on success.
async fn cutover(node: &mut impl Site, step: CutoverWork, job: Job) -> bool {
    let part = Assignment {
        part: Part::Restore,
        version: 7,
        id: 7,
        job,
        timeline: 9,
        system_identifier: "1".into(),
        reserve: None,
        drain: None,
        methods: Vec::new(),
    };
    let result = node.execute(Operation::Cutover { step, assignment: Box::new(part) }).await;
    result.inspect_err(|problem| eprintln!("{step:?}: {problem}")).is_ok()
}

async fn check_canceled_restore(node: &mut impl Site) {
    use CutoverWork::{Announce, CheckRestore, MoveBack, Release, SetAside, StartIsolated};
    let own = inspect(node).await.data;
    let unknown = Restore { method: Some("unknown".into()), ..Restore::default() };
    assert!(!cutover(node, CheckRestore, Job::Restore(unknown)).await);
    let overwrite = Restore { overwrite: true, ..Restore::default() };
    assert!(!cutover(node, SetAside, Job::Restore(overwrite)).await, "no other member leads (P4)");
    assert!(!cutover(node, Release, restore()).await, "the data is not the expected one");
    assert!(!cutover(node, Announce, restore()).await, "no isolated server is running");
    assert!(cutover(node, MoveBack, restore()).await);
    assert_eq!(inspect(node).await.data, own, "the restore has not replaced this data");
    for _ in 0..2 {
        assert!(cutover(node, SetAside, restore()).await);
        assert_eq!(inspect(node).await.data, DataDirectory::Empty);
    }
    assert!(!cutover(node, StartIsolated, restore()).await, "there is no data");
    // The result of initdb has the same marker as a restored backup.
    execute_ok(node, Operation::CreateCluster { method: "initdb".into() }).await;
    assert!(cutover(node, SetAside, restore()).await);
    assert_eq!(inspect(node).await.data, DataDirectory::Incomplete, "the restored data stays");
    for _ in 0..2 {
        assert!(cutover(node, MoveBack, restore()).await);
        assert_eq!(inspect(node).await.data, own);
    }
}

async fn check_failed_upgrade(node: &mut impl Site) {
    let (own, upgrade) = (inspect(node).await.data, || Job::Upgrade(Upgrade::default()));
    assert!(!cutover(node, CutoverWork::Convert, upgrade()).await, "it cannot be upgraded");
    assert!(cutover(node, CutoverWork::MoveBack, upgrade()).await);
    assert_eq!(inspect(node).await.data, own);
    // The Raft log has no upgrade, so only the effect on the files is specified.
    cutover(node, CutoverWork::Install, upgrade()).await;
    assert_eq!(inspect(node).await.data, own, "the old data stays if there is no upgraded data");
}

async fn check_data_is_kept(node: &mut impl Site) {
    assert_refused(node, clear(), "a complete cluster is never removed as stale files (P4)").await;
    let reuse = Operation::ReuseDataDirectory { permission: WipePermission::OwnLeftovers };
    assert_refused(node, reuse, "a complete cluster is never overwritten as stale files").await;
    execute_ok(node, move_aside()).await;
    assert_eq!(inspect(node).await.data, DataDirectory::Empty);
    assert_eq!(examine_copy(node).await, StartFault::Copy, "the data directory is empty");
    execute_ok(node, move_aside()).await;
    assert_refused(node, Operation::VerifyCopy { system_identifier: None }, "without data").await;
    execute_ok(node, Operation::DisarmGuard).await;
}
