//! Keeps data that is not the cluster's from becoming a second primary, and keeps the reserve apart
//! from the history that the cluster uses.
use std::time::Duration;

use surus_pure::cluster::cutover::Cutover;
use surus_pure::cluster::cutover::reserve::{self, SETTINGS, Unused};
use surus_pure::operation::Part;
use surus_pure::operation::Report;
use surus_pure::postgres::format::slot_state;
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::Problem;

use crate::node::archive::pending_wal;
use crate::node::slots::logical;
use crate::node::state::context::NodeContext;
use crate::os::procfs::blocking;
use crate::os::pulse;
use crate::postgres::Server;
use crate::postgres::datadir::remove::remove;

const SIGNAL: &str = "standby.signal";
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The data is unprotected meanwhile. WAL that takes longer is retained and archived later.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn park(context: &NodeContext, part: Part) -> Result<Report, Problem> {
    let (server, view) = (context.server()?, context.view());
    if !is_parkable(context, &server).await? {
        return Ok(Report::Done);
    }
    if !exists(&server, SIGNAL).await? {
        // With the signal file, nothing shows that a primary wrote this WAL and had these slots.
        if let Err(problem) = pending_wal::archive_pending(context, &server, ARCHIVE_TIMEOUT).await
        {
            tracing::warn!("could not archive the WAL of the former primary: {problem}");
        }
        logical::park_slots(context, &server).await;
        let writer = server.clone();
        server
            .held
            .changing(move || writer.files().write(&writer.data_dir.join(SIGNAL), ""))
            .await??;
    }
    let Some(record) = view.cluster.cutover().filter(|it| it.is_reserve(&view.own_name)).cloned()
    else {
        return Ok(Report::Done);
    };
    let control = server.control_summary().await?;
    let own = control.timeline.max(control.min_recovery_timeline);
    let leader = view.cluster.leader().and_then(|name| context.reports(&view).named(name));
    let in_use: Option<Vec<String>> = leader.and_then(|facts| facts.sql.as_ref()).map(|sql| {
        sql.slots.iter().filter(|slot| !slot.physical).map(|slot| slot.name.clone()).collect()
    });
    let writer = server.clone();
    let separate = move || {
        isolate(&writer)?;
        remove_foreign_histories(&writer, &record, own)?;
        // After the release, the leader stops and no longer reports its slots.
        drop_slots(&writer, |name| {
            part == Part::Release && record.invalidates_slot(&view.cluster, in_use.as_deref(), name)
        })
    };
    server.held.changing(separate).await?.map(|()| Report::Done)
}

pub(super) async fn watch(context: &NodeContext) -> Result<Report, Problem> {
    loop {
        pulse::wait(WATCH_INTERVAL).await;
        let server = context.server()?;
        if !exists(&server, SIGNAL).await? && is_parkable(context, &server).await? {
            tracing::warn!(
                "{SIGNAL} was removed from data that must not accept writes; stopping any server \
                 on it, and writing the file again"
            );
            return Ok(Report::Done);
        }
    }
}

async fn is_parkable(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    let has_cluster = exists(server, "global/pg_control").await?;
    let data = if !has_cluster || server.data().is_unaccepted_restore()? {
        Unused::Harmless
    } else if server.knows_copy(server.copy_id().await?).await? {
        Unused::Known
    } else {
        Unused::Unknown
    };
    let view = context.view();
    Ok(reserve::is_parkable(&view.cluster, &view.own_name, data))
}

async fn exists(server: &Server, name: &'static str) -> Result<bool, Problem> {
    let server = server.clone();
    blocking(move || server.files().exists(&server.data_dir.join(name))).await?
}

/// This call blocks.
fn isolate(server: &Server) -> Result<(), Problem> {
    let (files, path) = (server.files(), server.conf().conf_file());
    match files.read(&path)? {
        Some(text) if !text.ends_with(SETTINGS) => files.write(&path, &(text + SETTINGS)),
        _ => Ok(()),
    }
}

/// This call blocks.
fn remove_foreign_histories(server: &Server, record: &Cutover, own: u32) -> Result<(), Problem> {
    let (files, dir) = (server.files(), server.wal().wal_dir());
    for path in files.entries(&dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let number = timeline_history::file_number(&name);
        if number.is_some_and(|number| record.is_foreign_to_reserve(own, number)) {
            for status in ["ready", "done"] {
                files.remove(&dir.join(format!("archive_status/{name}.{status}")))?;
            }
            files.remove_durably(&path)?;
            tracing::info!(file = %name, "removed a history file of the data after the switch");
        }
    }
    Ok(())
}

/// Drops the logical slots for which `is_invalid` holds. This call blocks.
fn drop_slots(server: &Server, is_invalid: impl Fn(&str) -> bool) -> Result<(), Problem> {
    let (files, dir) = (server.files(), server.data_dir.join("pg_replslot"));
    for slot in files.entries(&dir)? {
        let name = slot.file_name().unwrap_or_default().to_string_lossy();
        if !is_invalid(&name) {
            continue;
        }
        let state = files.read_bytes(&slot.join("state"))?.unwrap_or_default();
        if slot_state::parse(&state).is_ok_and(|state| state.logical) {
            // PostgreSQL does not start with a partly removed slot, but deletes a `.tmp` directory.
            let dropped = dir.join(format!("{name}.tmp"));
            remove(files, &dropped)?;
            let renamed = files.below(&dir, || std::fs::rename(&slot, &dropped));
            renamed.map_err(|error| format!("could not drop the slot {name}: {error}"))?;
            files.sync_dir(&dir)?;
            tracing::warn!(%name, "dropped a logical slot for the undo; its consumer must resynchronize");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::{control_data, write_slot};
    use surus_pure::cluster::cutover::{Job, Restore};
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::{Slot, SqlFacts};
    use surus_pure::postgres::wal::lsn::Lsn;
    use surus_pure::postgres::wal::timeline_history::Switch;

    /// Returns the reserve during the undo of a restore. The leader n2 is on timeline 3.
    fn reserve_during_undo() -> (FakeNode, Server) {
        let node = FakeNode::new("");
        node.install_programs();
        node.lease(2);
        let cutover = json!({
            "id": 1, "version": 1, "job": Job::Restore(Restore::default()), "member": "n2",
            "stage": "switching", "started_at": 0, "timeline": 3, "switches": 1,
            "reserve": {"member": "n1", "system_identifier": "7"},
            "needs_follow_up": false, "is_catching_up": false, "outdated": [],
        });
        node.update_view(|view| {
            view.cluster.timelines.record(3, &[Switch { timeline: 1, at: Lsn(7) }]);
            view.cluster.cutover = serde_json::from_value(cutover).expect("a valid cutover");
        });
        let server = node.context.server().expect("the node has a server");
        std::fs::create_dir(server.data_dir.join("global")).expect("mkdir");
        for name in ["global/pg_control", SIGNAL] {
            std::fs::write(server.data_dir.join(name), "").expect("written");
        }
        (node, server)
    }

    #[actix::test]
    async fn undo_drops_only_logical_slots_that_leader_may_have() {
        let (node, server) = reserve_during_undo();
        let dirs = [("used", true), ("unused", true), ("physical", false)]
            .map(|(name, is_logical)| write_slot(&server, name, is_logical, Lsn(7)));
        let slots = vec![Slot { name: "used".into(), ..Slot::default() }];
        let sql = Some(SqlFacts { slots, ..SqlFacts::default() });
        node.receive_facts(Facts { raft_id: 2, name: "n2".into(), sql, ..Facts::default() });
        let remaining = async |part: Part| {
            park(&node.context, part).await.expect("the data is parked");
            dirs.each_ref().map(|dir| dir.exists())
        };
        assert_eq!(remaining(Part::Keep).await, [true; 3]);
        assert_eq!(remaining(Part::Release).await, [false, true, true]);
        node.expire_reports();
        assert_eq!(remaining(Part::Release).await, [false, false, true]);
    }

    #[actix::test]
    async fn history_file_is_removed_unless_reserve_has_reached_its_timeline() {
        // Each case sets at most one field of the control file to timeline 3.
        for (field, is_kept) in [("", false), ("TimeLineID: 1", true), ("timeline: 0", true)] {
            let (node, server) = reserve_during_undo();
            let on_timeline_3 = field.replace(['0', '1'], "3");
            node.install(
                "pg_controldata",
                &control_data("shut down").replace(field, &on_timeline_3),
            );
            let history = server.data_dir.join("pg_wal/00000003.history");
            std::fs::write(&history, "").expect("written");
            park(&node.context, Part::Keep).await.expect("the data is parked");
            assert_eq!(history.exists(), is_kept, "{on_timeline_3}");
        }
    }
}
