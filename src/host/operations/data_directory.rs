//! Empties the data directory or moves its contents aside (P4).
use std::rc::Rc;
use std::time::Duration;

use super::diverged_wal::{self, Before};
use crate::node::NodeContext;
use crate::node::archive::pending_wal;
use crate::node::provision::{free_space, preflight};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::inspect::{CLEARING, STARTED};
use surus_pure::cluster::facts::{DataDirectory, Phase};
use surus_pure::node::wipe_check::{Clearing, LEADER_MS_MAX, is_permitted_by, must_save_wal};
use surus_pure::operation::{REINITIALIZE, ReinitOptions, Report, WipePermission};
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::ctl;

/// Suffix for the data of a failed bootstrap attempt, which no client has ever written to.
const FAILED: &str = "failed";
/// Number of failed bootstrap attempts whose data is kept.
const FAILED_ATTEMPTS_KEPT: usize = 3;
/// Number of diverged data directories that a member of a standby cluster keeps. The remote is
/// outside this cluster's control, and could make every new copy diverge.
const DIVERGED_COPIES_KEPT: usize = 3;
/// Maximum interval between checks for a writable leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Empties the data directory. Precondition: PostgreSQL is not running on it. Pending WAL is
/// archived first. The remains of a failed pg_rewind, a completed restore, and data that an
/// operator has put in place of Surus's incomplete data are moved aside instead.
///
/// # Errors
/// Returns an error if PostgreSQL is running, the permission does not cover the contents, the data
/// disk is not mounted, no other member leads any longer, or WAL could not be archived, retained
/// or saved.
pub async fn clear(
    context: &Rc<NodeContext>,
    permission: WipePermission,
) -> Result<Report, Problem> {
    let server = context.server()?;
    if permission == WipePermission::OwnLeftovers {
        server.accept_manual_backup().await?;
    }
    let found = server.inspect().await?;
    if found.postmaster.is_some() {
        return Err("could not empty the data directory: PostgreSQL is running on it".into());
    }
    match (&permission, &found.data) {
        (_, DataDirectory::Empty) => return Ok(Report::Done),
        (WipePermission::OwnLeftovers, DataDirectory::Incomplete)
            if found.unfinished.as_deref() == Some("rewind") =>
        {
            let aside = server.move_aside("rewind").await?;
            tracing::warn!(to = %aside.display(), "moved aside the data left by a failed pg_rewind");
            return Ok(Report::Done);
        }
        (WipePermission::OwnLeftovers, DataDirectory::Incomplete)
            if server
                .data()
                .bootstrap_marker()?
                .is_some_and(|marker| marker.is_worth_keeping()) =>
        {
            let aside = server.move_aside("failed_bootstrap").await?;
            tracing::warn!(to = %aside.display(), "moved aside the locally restored data, because another node has since \
                 bootstrapped the cluster");
            return Ok(Report::Done);
        }
        (WipePermission::OwnLeftovers, _) if server.has_foreign_data()? => {
            let aside = server.move_aside("unknown").await?;
            tracing::warn!(to = %aside.display(), "moved aside data that was put in place of an unfinished replica build");
            return Ok(Report::Done);
        }
        (WipePermission::OwnLeftovers, DataDirectory::Incomplete) => {}
        (WipePermission::OwnLeftovers, _) if found.unfinished.as_deref() == Some(STARTED) => {}
        (WipePermission::OwnLeftovers, found) => {
            return Err(problem!("the data directory contains {found} and will not be removed"));
        }
        (WipePermission::Operator { what }, _) if what == REINITIALIZE => {}
        (WipePermission::Operator { .. } | WipePermission::NewerCopyElsewhere { .. }, _) => {
            ensure_disk_mounted(&server).await?;
        }
    }
    // Check now, because archiving already modifies pg_wal.
    server.ensure_exclusive().await?;
    let may_remove = || ensure_replaceable(context, &server, &permission);
    await_leader(context, &permission, may_remove).await?;
    ensure_rebuild_possible(context, true).await?;
    if must_save_wal(&permission) {
        diverged_wal::save(context, &server, Before::Copy).await?;
    }
    pending_wal::archive_pending_before_removal(context, &server, may_remove).await?;
    // Check again, because archiving may take minutes and the leader may have failed meanwhile.
    may_remove()?;
    let is_requested =
        matches!(&permission, WipePermission::Operator { what } if what == REINITIALIZE);
    let level = if is_requested { tracing::Level::INFO } else { tracing::Level::WARN };
    crate::log::emit!(level, "emptying the data directory: {permission}");
    context.replace_flushed(false);
    empty(context, &server).await
}

/// Removes the contents of the data directory. The caller has checked that this is permitted.
async fn empty(context: &NodeContext, server: &Server) -> Result<Report, Problem> {
    server.clear_data_directory().await?;
    context.record_data(DataDirectory::Empty);
    Ok(Report::Done)
}

/// Runs the preflight check for a rejoin, which `removes` the data or moves it aside before a build
/// begins. A build runs the check itself, for each method.
async fn ensure_rebuild_possible(context: &NodeContext, removes: bool) -> Result<(), Problem> {
    let rejoins = context.seen.borrow().phase() == Phase::Rejoining;
    if !rejoins || !preflight::has_usable_data(context) {
        return Ok(());
    }
    let checked =
        preflight::for_rebuild(context, &ReinitOptions::default(), removes).await.result();
    checked.map_err(|why| problem!("keeping the data, because no new copy could be made: {why}"))
}

/// Rejects a pending action if the data disk has not been mounted since a reboot. Otherwise the
/// disk would be forgotten, and the next base backup would fill the underlying file system. Only an
/// operator's reinitialize applies wherever the directory is now.
async fn ensure_disk_mounted(server: &Server) -> Result<(), Problem> {
    let server = server.clone();
    blocking(move || server.data().refuse_missing_disk()).await?
}

/// Refuses to remove a member's data while no other member leads, because the cluster may need this
/// data (P4). A started removal continues, because the remainder is no longer usable.
pub(super) fn ensure_replaceable(
    context: &NodeContext,
    server: &Server,
    permission: &WipePermission,
) -> Result<(), Problem> {
    let is_permitted = evaluate_clearing(context, permission) == Clearing::Permitted;
    if is_permitted || server.data().unfinished()?.as_deref() == Some(CLEARING) {
        return Ok(());
    }
    let dir = server.data_dir.display();
    match permission {
        WipePermission::Operator { what } if is_revoked(context, what) => {
            Err(problem!("postgresql.{what} is no longer set; keeping {dir}"))
        }
        _ => Err(problem!(
            "a newer copy of the data on another member is no longer confirmed; keeping {dir} \
             until another member is the leader"
        )),
    }
}

fn evaluate_clearing(context: &NodeContext, permission: &WipePermission) -> Clearing {
    match permission {
        WipePermission::Operator { what } if is_revoked(context, what) => Clearing::Refused,
        _ => Clearing::of(permission, &context.view(), &context.dynamic(), clock::now()),
    }
}

/// Returns true if the configuration key that permitted the removal at the start of the rejoin is
/// no longer set. A rewind can take hours, and the node may have been down for days.
fn is_revoked(context: &NodeContext, what: &str) -> bool {
    what != REINITIALIZE && !is_permitted_by(what, &context.settings(), &context.dynamic())
}

/// Like `may_remove`, but waits for a leader that is about to accept writes. A build gives up after
/// a second refusal, which would lose the operator's request.
pub(super) async fn await_leader(
    context: &NodeContext,
    permission: &WipePermission,
    may_remove: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    let is_awaited = || evaluate_clearing(context, permission) == Clearing::Awaited;
    let started = clock::now();
    while may_remove().is_err() && is_awaited() && clock::now() < started + LEADER_MS_MAX {
        context.until_view_changes(LEADER_POLL_INTERVAL).await;
    }
    may_remove()
}

/// Moves the data aside. Precondition: PostgreSQL is not running on it. Pending WAL is archived
/// first; WAL that can be neither archived nor retained is moved with the data. Postcondition: the
/// data directory is empty or, for the suffix `failed`, holds data that an operator has put there
/// since the last inspection.
///
/// # Errors
/// Returns an error if PostgreSQL is running, the data disk is not mounted or, for the suffix
/// `diverged`, no new copy could be made next to the old data.
pub async fn move_aside(context: &Rc<NodeContext>, suffix: &str) -> Result<Report, Problem> {
    let server = context.server()?;
    let found = server.inspect().await?;
    if matches!(found.data, DataDirectory::Empty) {
        return Ok(Report::Done);
    }
    ensure_disk_mounted(&server).await?;
    if suffix == FAILED && found.unfinished.is_none() {
        tracing::warn!(
            "leaving the data in place, because it was not created by a bootstrap attempt"
        );
        return Ok(Report::Done);
    }
    if suffix == FAILED && server.moved_aside_count(suffix) >= FAILED_ATTEMPTS_KEPT {
        tracing::warn!(
            "removing the data of this bootstrap attempt; enough failed attempts are already kept \
             for inspection"
        );
        return empty(context, &server).await;
    }
    if suffix == "diverged" {
        let kept = server.moved_aside_count(suffix);
        if kept >= DIVERGED_COPIES_KEPT && context.dynamic().standby_cluster.is_some() {
            return Err(problem!(
                "the data has diverged again, and {kept} earlier copies are kept as {}.diverged*; \
                 delete one of them, or replace the data with `{}`",
                server.data_dir.display(),
                ctl("reinit").operand(&context.config().scope).operand(&context.config().name)
            ));
        }
        free_space::for_copy_keeping_data(context, &server).await?;
        if found.unfinished.is_none() {
            ensure_rebuild_possible(context, false).await?;
        }
        // The directory keeps its WAL, but a restore reads only a save.
        let saved = Box::pin(diverged_wal::try_save(context, &server, Before::Copy)).await;
        if let Err(problem) = saved {
            tracing::warn!(%problem, "only the data that is moved aside has the diverged WAL");
        }
    }
    server.ensure_exclusive().await?;
    let archived =
        pending_wal::archive_pending(context, &server, pending_wal::ARCHIVE_TIMEOUT).await;
    let aside = server.move_aside(suffix).await?;
    if let Err(problem) = archived {
        let dir = aside.join("pg_wal");
        tracing::error!(%problem, dir = %dir.display(), "could not archive some WAL; it remains in the given directory");
    }
    tracing::warn!(to = %aside.display(), "moved the data directory aside");
    context.record_data(DataDirectory::Empty);
    Ok(Report::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;

    /// Makes n2 the leader with lease epoch 3, and sets whether it reports being in recovery.
    fn make_n2_leader(node: &FakeNode, in_recovery: bool) {
        node.lease(2);
        node.update_view(|view| view.cluster.epoch = 3);
        let sql = Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        node.receive_facts(Facts { raft_id: 2, sql, ..Facts::default() });
    }

    /// The archive may take a minute to accept or reject WAL that only this node has (P4).
    #[actix::test]
    async fn data_is_kept_if_leader_dies_during_archiving() {
        for outcome in ["false", "true"] {
            stays_until_another_leads(outcome).await;
        }
    }

    async fn stays_until_another_leads(outcome: &str) {
        let waits = "touch DIR/asked; until test -e DIR/dead; do sleep 0.01; done";
        let archive = format!("{{archive_mode: 'on', archive_command: '{waits}; {outcome}'}}");
        let node = FakeNode::new(&format!("  parameters: {archive}\n"));
        let version = node.has_data();
        let (wal, name) = (version.with_file_name("pg_wal"), "000000010000000000000001");
        std::fs::write(wal.join(name), "").expect("written");
        std::fs::write(wal.join(format!("archive_status/{name}.ready")), "").expect("written");
        make_n2_leader(&node, false);
        let permission = WipePermission::Operator { what: "reinitialize".into() };
        let dies = async {
            while !node.dir.path().join("asked").exists() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            node.update_view(|view| view.cluster.lease = None);
            std::fs::write(node.dir.path().join("dead"), "").expect("written");
        };
        let (cleared, ()) = tokio::join!(clear(&node.context, permission.clone()), dies);
        assert!(cleared.expect_err("there is no leader").says("no longer confirmed"));
        assert!(
            version.exists() && wal.join(name).exists(),
            "the node can still lead with all of its data"
        );
        make_n2_leader(&node, true);
        let promoted = async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            assert!(version.exists(), "n2 is not promoted yet");
            make_n2_leader(&node, false);
        };
        let (cleared, ()) = tokio::join!(clear(&node.context, permission), promoted);
        cleared.expect("n2 is the leader and the request still applies");
        assert!(!version.exists());
    }

    /// The leader of a later lease may lack data that this node has (P4).
    #[actix::test]
    async fn newer_copy_permission_is_valid_only_for_its_lease() {
        let node = FakeNode::new("");
        let version = node.has_data();
        make_n2_leader(&node, false);
        let clears = async |epoch: u64| {
            let permission = WipePermission::NewerCopyElsewhere { leader: "n2".into(), epoch };
            clear(&node.context, permission).await
        };
        let refused = clears(2).await.expect_err("a different lease is in effect");
        assert!(refused.says("no longer confirmed") && version.exists(), "{refused}");
        clears(3).await.expect("n2 has newer data");
        assert!(!version.exists());
        node.has_data();
        node.context
            .server()
            .expect("the node has a server")
            .data()
            .mark_unfinished(CLEARING)
            .expect("marked");
        clears(2).await.expect("the removal has already started, so the remainder is unusable");
        assert!(!version.exists());
    }

    /// Otherwise a rewind that fails hours later would remove the data under the old setting (P4).
    #[actix::test]
    async fn revoked_removal_setting_removes_nothing() {
        let node = FakeNode::new("");
        let version = node.has_data();
        make_n2_leader(&node, false);
        for key in [
            "remove_data_directory_on_rewind_failure",
            "remove_data_directory_on_diverged_timelines",
        ] {
            let permission = || WipePermission::Operator { what: key.into() };
            node.configure(&json!({"postgresql": {key: false}}));
            let refused = clear(&node.context, permission()).await.expect_err("the key is not set");
            assert!(refused.says(key) && version.exists(), "{refused}");
            node.configure(&json!({"postgresql": {key: true}}));
            clear(&node.context, permission()).await.expect("the key is set");
            assert!(!version.exists());
            node.has_data();
        }
    }

    /// Otherwise the next base backup would fill the underlying file system and later be hidden by
    /// the mount.
    #[actix::test]
    async fn data_operations_wait_for_unmounted_disk() {
        let node = FakeNode::new("");
        make_n2_leader(&node, false);
        let data = node.dir.path().join("data");
        std::fs::remove_dir_all(&data).and_then(|()| std::fs::create_dir(&data)).expect("emptied");
        // The directory is recorded as a mount point, but nothing is mounted on it.
        let (at, state_file) = (data.display(), node.dir.path().join("postgresql/locations"));
        std::fs::write(&state_file, format!("data {at}\nmount {at}\n")).expect("written");
        let permitted = |what: &str| WipePermission::Operator { what: what.into() };
        let key = permitted("remove_data_directory_on_diverged_timelines");
        for moved in [
            clear(&node.context, key).await,
            move_aside(&node.context, "diverged").await,
            move_aside(&node.context, FAILED).await,
        ] {
            let refused = moved.expect_err("the operation was started before a reboot");
            assert!(refused.says("nothing is mounted at"), "{refused}");
        }
        clear(&node.context, permitted(REINITIALIZE))
            .await
            .expect("an operator explicitly requested a reinitialize");
        let server = node.context.server().expect("the node has a server");
        assert_eq!(server.data().refuse_missing_disk(), Ok(()));
    }

    /// An operator may restore a backup between two bootstrap attempts (P4).
    #[actix::test]
    async fn data_not_created_by_bootstrap_is_left_in_place() {
        let node = FakeNode::new("");
        let kept = |name: &str| node.dir.path().join(name);
        for failed in ["data.failed", "data.failed.2", "data.failed.3"] {
            std::fs::create_dir(kept(failed)).expect("mkdir");
        }
        let version = node.has_data();
        move_aside(&node.context, FAILED).await.expect("nothing needs to be done");
        assert!(version.exists(), "the data is adopted next");
        let server = node.context.server().expect("the node has a server");
        server.data().mark_unfinished("bootstrap restoring - initdb").expect("marked");
        move_aside(&node.context, FAILED).await.expect("the data is removed");
        assert!(!version.exists() && !kept("data.failed.4").exists());
    }

    #[actix::test]
    async fn diverged_data_stays_if_no_copy_could_succeed() {
        let node =
            FakeNode::new("  create_replica_methods: [tool]\n  tool: {command: DIR/bin/tool}\n");
        let version = node.has_data();
        node.context.seen.borrow_mut().server.data = DataDirectory::Present {
            system_identifier: "7".into(),
            timeline: 1,
            lsn: Default::default(),
            was_primary: true,
            clean: true,
        };
        node.context.seen.borrow_mut().node_state = Some(surus_pure::flow::node::State::Rejoining);
        let refused = move_aside(&node.context, "diverged").await.expect_err("the tool is missing");
        assert!(refused.says("no new copy could be made") && version.exists(), "{refused}");
        node.install("tool", "true");
        move_aside(&node.context, "diverged").await.expect("a copy is possible");
    }

    /// Data that an operator restored while no daemon ran must not be removed as stale files (P4).
    #[actix::test]
    async fn data_replacing_unfinished_build_is_moved_aside() {
        let node = FakeNode::new("");
        let version = node.has_data();
        let server = node.context.server().expect("the node has a server");
        server.data().mark_unfinished("basebackup").expect("marked");
        std::fs::create_dir(server.data_dir.join("global")).expect("mkdir");
        for name in ["global/pg_control", "postmaster.opts"] {
            std::fs::write(server.data_dir.join(name), "").expect("written");
        }
        let restarted = Server { held: Default::default(), ..server.clone() };
        *node.context.server.borrow_mut() = Some(restarted);
        clear(&node.context, WipePermission::OwnLeftovers).await.expect("the data is moved aside");
        assert_eq!((version.exists(), server.moved_aside_count("unknown")), (false, 1));
    }

    #[actix::test]
    async fn started_replica_is_removed_only_by_its_build() {
        let node = FakeNode::new("");
        let version = node.has_data();
        let server = node.context.server().expect("the node has a server");
        let clears = async || clear(&node.context, WipePermission::OwnLeftovers).await;
        clears().await.expect_err("no marker identifies the data as a build's");
        assert!(version.exists());
        server.data().mark_unfinished(STARTED).expect("marked");
        node.context.seen.borrow_mut().local_copy.is_flushed = true;
        clears().await.expect("the build was unfinished");
        assert_eq!((version.exists(), server.data().unfinished()), (false, Ok(None)));
        assert!(
            !node.context.seen.borrow().local_copy.is_flushed,
            "the next build may not be flushed"
        );
    }

    /// The leader may have failed since its last report (P4).
    #[actix::test]
    async fn removal_depends_on_report_age_and_standby_cluster() {
        let node = FakeNode::new("");
        let key = "remove_data_directory_on_diverged_timelines";
        let decide = |what: &str| {
            evaluate_clearing(&node.context, &WipePermission::Operator { what: what.into() })
        };
        make_n2_leader(&node, true);
        assert_eq!(decide(REINITIALIZE), Clearing::Awaited);
        node.configure(&json!({"standby_cluster": {"host": "h"}, "postgresql": {key: true}}));
        assert_eq!(decide(REINITIALIZE), Clearing::Permitted, "n2 is a standby leader");
        assert_eq!(decide(key), Clearing::Refused, "the key does not apply to a standby cluster");
        node.expire_reports();
        assert_eq!(decide(REINITIALIZE), Clearing::Awaited);
    }
}
