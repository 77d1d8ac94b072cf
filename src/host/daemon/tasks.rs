//! Lists and starts the background tasks.
use std::rc::Rc;

use actix::Addr;

use crate::node::NodeContext;
use crate::node::archive::{backlog, history_files, listing, progress, retained_wal};
use crate::node::config_files;
use crate::node::diagnostics::certificate_expiry;
use crate::node::flow_actor::FlowActor;
use crate::node::ha_loop::{self, guard_report, second_primaries, status_log};
use crate::node::health::{
    disk_probe, disk_space, edited_files, log_probe, login_probe, monitor, postmaster_probe,
    restored_data, shutdown_watch, tablespace_probe,
};
use crate::node::maintenance::cutover;
use crate::node::maintenance::{daily_snapshot, file_upkeep, wal_bounds};
use crate::node::slots::{logical, physical};
use crate::node::standby::{observer, stale_connection};
use crate::node::standby_cluster::{peer_monitor, remote_monitor};
use crate::node::task::{Task, detach, repeat};
use crate::operations::guard;

/// Starts the tasks of every node, including a witness.
pub(super) fn start_for_member(context: &Rc<NodeContext>) {
    start::<certificate_expiry::CertificateExpiry>(context);
    start::<daily_snapshot::DailySnapshot>(context);
    start::<disk_space::FreeSpace>(context);
    start::<wal_bounds::WalBounds>(context);
    // This loop waits for events instead of a schedule.
    detach(status_log::log_changes(context.clone()));
}

/// Starts the tasks of a node with PostgreSQL, after its first inspection.
pub fn start_for_server(context: &Rc<NodeContext>, node: Addr<FlowActor>) {
    start::<backlog::ArchiveBacklog>(context);
    start::<cutover::CutoverDuties>(context);
    start::<cutover::follow_up::FollowUp>(context);
    start::<disk_probe::DiskProbe>(context);
    start::<edited_files::EditedFiles>(context);
    start::<file_upkeep::FileUpkeep>(context);
    start::<guard_report::GuardReport>(context);
    start::<history_files::HistoryArchiver>(context);
    start::<listing::BackupListing>(context);
    start::<log_probe::LogProbe>(context);
    start::<logical::LogicalSlots>(context);
    start::<login_probe::LoginProbe>(context);
    start::<monitor::crash::CrashCheck>(context);
    start::<monitor::WalEndSearch>(context);
    start::<observer::StandbyObserver>(context);
    start::<peer_monitor::PeerMonitor>(context);
    start::<retained_wal::RetainedWal>(context);
    start::<physical::WalRelease>(context);
    start::<postmaster_probe::PostmasterProbe>(context);
    start::<progress::ArchiveProgress>(context);
    start::<restored_data::SuppliedData>(context);
    start::<second_primaries::SecondPrimaries>(context);
    start::<shutdown_watch::ShutdownWatch>(context);
    start::<stale_connection::ConnectionCheck>(context);
    start::<tablespace_probe::TablespaceProbe>(context);
    // These loops wait for events instead of a schedule.
    detach(monitor::watch_postmaster(context.clone(), node.clone().recipient()));
    detach(config_files::watch_tls(context.clone()));
    detach(guard::watch_guard(context.clone()));
    detach(remote_monitor::watch_remote(context.clone()));
    detach(ha_loop::run_cycles(context.clone(), node));
}

fn start<T: Task + 'static>(context: &Rc<NodeContext>) {
    detach(repeat::<T>(context.clone()));
}
