//! Inspects the data directory, a running postmaster, and processes left by an earlier daemon run.
//!
//! Postcondition: the data is unchanged. An error means that something could not be read. It proves
//! neither that PostgreSQL is running nor that it is stopped.
use std::rc::Rc;
use std::time::Duration;

use crate::config::bin_dir::{data_version, find_bin_dir_of};
use crate::node::{NodeContext, takeover};
use crate::operations::guard;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::cluster::facts::{DataDirectory, Facts};
use surus_pure::node::start::new_data::NewData;
use surus_pure::operation::{Inspection, Report};
use surus_pure::problem::Problem;

/// Maximum time by which the search for the end of the WAL delays the start of a standby.
const WAL_SEARCH_MAX: Duration = Duration::from_secs(1);

/// Inspects the node. `numbered` is true only for a copy ID recorded in this state directory.
///
/// # Errors
/// Returns an error if something could not be read.
pub async fn inspect(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let report = inspect_after_build(context).await?;
    let Report::Inspected(mut inspection) = report else { return Ok(report) };
    let server = context.server()?;
    inspection.numbered = server.knows_copy(server.copy_id().await?).await?;
    Ok(Report::Inspected(inspection))
}

/// Inspects the node while no build runs. Data on which a server has run is marked as finished.
///
/// # Errors
/// Returns an error if something could not be read.
pub async fn inspect_after_build(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    guard::find_guard(context).await;
    let server = context.server()?;
    server.accept_manual_backup().await?;
    let marked = server.clone();
    let is_marked = blocking(move || marked.data().unfinished()).await??.is_some();
    if is_marked && matches!(server.inspect().await?.data, DataDirectory::Present { .. }) {
        let again = server.clone();
        server.held.changing(move || again.data().mark_finished()).await??;
    }
    inspect_and_record(context).await
}

/// Finds the guard and terminates processes that an earlier daemon run left, then inspects the node
/// and records the result in the node's state. `numbered` is true for any copy ID.
///
/// The guard is found first, because its deadline is not extended until it is known. Any slow or
/// failing step here would otherwise get a healthy primary fenced.
///
/// # Errors
/// Returns an error if something could not be read.
pub async fn inspect_and_record(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    guard::find_guard(context).await;
    let server = context.server()?;
    let killed = server.kill_orphaned_commands().await?;
    if killed > 0 {
        tracing::warn!(killed, "terminated orphaned processes of a previous daemon run");
    }
    server.unmark_unchanged_rewind().await?;
    if server.forget_initdb()? {
        tracing::warn!("adopting the data that was put in place of an interrupted initdb");
    }
    let mut found = server.inspect().await?;
    if let Some(major) = found.major
        && select_binaries(context, major).await?
    {
        found = context.server()?.inspect().await?;
    }
    let restored =
        server.data().bootstrap_marker()?.is_some_and(|marker| marker.is_worth_keeping());
    let restored = restored || is_restored_by_operator(context, &server, &found.data)?;
    let copy = server.copy_id().await?;
    let unmanaged = found.postmaster.is_some() && !found.started_by_us;
    // A server that Surus does not know is adopted only if it responds on the configured port.
    let is_known = server.knows_copy(copy).await?;
    let port = found.pid_file.as_ref().and_then(|file| file.port).filter(|_| is_known);
    // The arbiter must not learn of the data before it learns of an obstacle to its adoption.
    takeover::survey(context, &found.data, found.postmaster.is_some()).await;
    let inspection = Inspection {
        data: found.data.clone(),
        postmaster_alive: found.postmaster.is_some(),
        running_as_primary: found.running_as_primary,
        unmanaged,
        numbered: copy != 0,
        replayed: context.flows.borrow().retries.replayed(),
    };
    if is_known && found.postmaster.is_none() {
        add_received_wal(context, &server, &mut found.data).await;
    }
    {
        let mut seen = context.seen.borrow_mut();
        (seen.server.data, seen.server.data_is_gone, seen.local_copy.id) =
            (found.data, false, copy);
        seen.server.data_is_back = false;
        seen.creation.is_finished = restored;
        seen.server.postmaster_alive = found.postmaster.is_some();
        if !seen.server.postmaster_alive {
            seen.server.sql = None;
        }
    }
    context.listening_at(port)?;
    context.wake.postmaster.notify_one();
    context.wake.poll.notify_one();
    Ok(Report::Inspected(inspection))
}

/// Raises the LSN of a crashed standby to the end of its WAL, unless a primary is running. After a
/// power failure of all hosts, the primary compares its WAL with this report, and does not wait for
/// the standby's recovery. If the search fails, the LSN remains a lower bound.
async fn add_received_wal(context: &NodeContext, server: &Server, data: &mut DataDirectory) {
    let has_primary = context.reports(&context.view()).all().any(Facts::is_writable);
    if let DataDirectory::Present { timeline, lsn, was_primary: false, clean: false, .. } = data
        && !has_primary
    {
        let search = server.stored_position();
        let found = tokio::time::timeout(WAL_SEARCH_MAX, search).await;
        match found.unwrap_or_else(|_| Err(Problem::from("the search timed out"))) {
            Ok(end) => (*timeline, *lsn) = end.max((*timeline, *lsn)),
            Err(problem) => tracing::warn!(
                "could not find the end of the received WAL, so this member reports the position \
                 in the control file until PostgreSQL has started: {problem}"
            ),
        }
    }
}

/// Returns true if the operator has restored a backup from which the cluster can be created. A
/// backup with standby.signal may be meant to follow a primary that is running elsewhere.
fn is_restored_by_operator(
    context: &NodeContext,
    server: &Server,
    data: &DataDirectory,
) -> Result<bool, Problem> {
    let is_new = context.view().cluster.system_identifier().is_none();
    if !is_new || !matches!(data, DataDirectory::Present { was_primary: false, .. }) {
        return Ok(false);
    }
    let Some(NewData::Restored { is_standby }) = server.data().new_data()? else {
        return Ok(false);
    };
    if is_standby && context.dynamic().standby_cluster.is_none() {
        context.report_restored_backup(String::from(
            "the data directory is a restored backup with standby.signal; to create the cluster \
             from it, rename that file to recovery.signal and restart the daemon",
        ));
    }
    Ok(!is_standby)
}

/// Selects the PostgreSQL binaries again if their version differs from that of the data or of the
/// source to be copied. The data disk may have been mounted after the daemon started, and a new
/// node does not know its cluster's version at first. Returns false if the binaries are unchanged.
///
/// # Errors
/// Returns an error if this node has no PostgreSQL.
pub async fn select_binaries(context: &NodeContext, major: u32) -> Result<bool, Problem> {
    let (server, own) = (context.server()?, context.postgresql()?);
    if server.version_mismatch(major).await.is_none() {
        return Ok(false);
    }
    let choosing = blocking(move || find_bin_dir_of(&own, major));
    let Ok(bin_dir) = choosing.await? else { return Ok(false) };
    let is_another = bin_dir != server.bin_dir;
    if let Some(server) = &mut *context.server.borrow_mut() {
        server.bin_dir = bin_dir;
    }
    Ok(is_another)
}

/// Returns the server with the binaries of the version that a method has restored, if those are
/// installed. The version of a backup is not known before it is in the data directory.
pub(super) async fn server_of_copy(context: &NodeContext) -> Result<Server, Problem> {
    let dir = context.server()?.data_dir;
    if let Some(version) = blocking(move || data_version(&dir)).await? {
        select_binaries(context, version.major()).await?;
    }
    context.server()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt;
    use std::process::Command;

    use super::*;
    use crate::config::bin_dir::PROGRAMS;
    use crate::guard::deadline::lock;
    use crate::node::testing::FakeNode;
    use crate::os::procfs;
    use crate::postgres::testing::{Process, install};
    use surus_pure::cluster::facts::sql::SqlFacts;

    #[actix::test]
    async fn inspection_reports_running_server_and_ownership() {
        let node = FakeNode::new("");
        node.install("pg_controldata", "exit 1");
        let server = node.context.server().expect("the node has a server");
        let run_inspection = async || {
            node.set_sql_facts(SqlFacts::default());
            let found = match inspect_and_record(&node.context).await {
                Ok(Report::Inspected(found)) => found,
                other => panic!("{other:?}"),
            };
            let has_facts = node.context.seen.borrow().server.sql.is_some();
            (found.postmaster_alive, found.unmanaged, found.numbered, has_facts)
        };
        assert_eq!(run_inspection().await, (false, false, false, false));
        server.ensure_copy_id().await.expect("a copy ID is assigned");
        let _running = Process::start(&server, "postgres", "");
        assert_eq!(run_inspection().await, (true, true, true, true));
        let is_restored = || node.context.seen.borrow().creation.is_finished;
        assert!(!is_restored());
        server.data().mark_unfinished("bootstrap restored 0a0a0a0a pitr").expect("marked");
        run_inspection().await;
        assert!(
            is_restored(),
            "a completed restore gets this node chosen to bootstrap the cluster"
        );
        server.data().mark_finished().expect("the marker file is removed");
        run_inspection().await;
        assert!(!is_restored(), "any node may now bootstrap the cluster");
    }

    /// Otherwise an empty cluster would be created in place of that data (P4).
    #[actix::test]
    async fn data_replacing_interrupted_initdb_is_adopted() {
        let node = FakeNode::new("");
        node.has_data();
        let server = node.context.server().expect("the node has a server");
        server.data().mark_unfinished("bootstrap restoring - initdb").expect("marked");
        std::fs::create_dir(server.data_dir.join("global")).expect("mkdir");
        for name in ["global/pg_control", "postmaster.opts"] {
            std::fs::write(server.data_dir.join(name), "").expect("written");
        }
        let restarted = Server { held: Default::default(), ..server.clone() };
        *node.context.server.borrow_mut() = Some(restarted);
        inspect_and_record(&node.context).await.expect("the inspection succeeds");
        assert_eq!(server.data().unfinished(), Ok(None));
    }

    /// An unknown guard's deadline is not extended, so it would fence a healthy PostgreSQL.
    #[actix::test]
    async fn guard_is_found_before_any_fallible_step() {
        let node = FakeNode::new("");
        node.has_data();
        node.install("pg_controldata", "kill -9 $$");
        inspect_and_record(&node.context).await.expect_err("the control file is unreadable");
        assert!(lock(&node.context.guarding.deadline).knows_guard);
    }

    /// An orphaned process may still be writing to the data that is being inspected.
    #[actix::test]
    async fn orphaned_processes_are_killed_before_inspection() {
        let node = FakeNode::new("");
        node.install("pg_controldata", "exit 1");
        let state_dir = node.context.server().expect("the node has a server").state_dir;
        let mut orphan = Command::new("sleep");
        orphan.arg("600").env(procfs::OPERATION_VARIABLE, state_dir).env(procfs::RUN_ID, "1-1");
        let mut orphan = orphan.process_group(0).spawn().expect("the process starts");
        inspect_and_record(&node.context).await.expect("the inspection succeeds");
        let ended = orphan.try_wait().expect("the process is a child of the test");
        orphan.kill().and_then(|()| orphan.wait()).expect("the process exits");
        assert!(ended.is_some());
    }

    /// The newest binaries were selected while the data disk was not mounted. The data must not be
    /// treated as broken until the next start.
    #[actix::test]
    async fn late_mounted_data_gets_binaries_of_its_version() {
        let node = FakeNode::new("  bin_dir: DIR/old/bin\n");
        let old = node.dir.path().join("old");
        std::fs::create_dir(&old).expect("mkdir");
        PROGRAMS.iter().for_each(|program| install(&old, program, "exit 1"));
        node.has_data();
        node.install("postgres", "echo 'postgres (PostgreSQL) 18.1'");
        inspect_and_record(&node.context).await.expect("the inspection succeeds");
        assert_eq!(node.context.server().expect("the node has a server").bin_dir, old.join("bin"));
    }

    /// A base backup contains the copy ID of its source.
    #[actix::test]
    async fn only_locally_assigned_copy_id_is_recognized() {
        let node = FakeNode::new("");
        node.install("pg_controldata", "exit 1");
        let server = node.context.server().expect("the node has a server");
        let numbered = async || match inspect(&node.context).await {
            Ok(Report::Inspected(found)) => found.numbered,
            other => panic!("{other:?}"),
        };
        std::fs::write(server.data_dir.join("surus.copy"), "7\n").expect("written");
        assert!(!numbered().await);
        server.ensure_copy_id().await.expect("a copy ID is assigned");
        assert!(numbered().await);
    }

    /// The configured port was changed while no daemon was running. Surus must not keep connecting
    /// to the new port or direct the other members to it.
    #[actix::test]
    async fn running_server_is_reached_on_its_actual_port() {
        let node = FakeNode::new("");
        node.install("pg_controldata", "exit 1");
        let published_url = String::from("postgres://127.0.0.1:5432/postgres");
        node.update_view(|view| {
            view.cluster.members.entry(1).or_default().conn_url = published_url
        });
        let server = node.context.server().expect("the node has a server");
        let running = Process::start(&server, "postgres", "");
        let lock = format!("{}\n{}\n7\n5433\n", running.pid(), server.data_dir.display());
        std::fs::write(server.data_dir.join("postmaster.pid"), lock).expect("written");
        let port = async || {
            inspect_and_record(&node.context).await.expect("the inspection succeeds");
            node.context.server().expect("the node has a server").connection.port
        };
        assert_eq!(
            port().await,
            server.connection.port,
            "the server may belong to another installation"
        );
        server.ensure_copy_id().await.expect("a copy ID is assigned");
        assert_eq!(port().await, 5433);
        assert_eq!(node.context.member().conn_url, "postgres://127.0.0.1:5433/postgres");
    }
}
