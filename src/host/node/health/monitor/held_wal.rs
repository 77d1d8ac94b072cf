//! Completes the WAL position in the facts, as [`surus_pure::postgres::wal::position`] defines it.
//!
//! Until a standby streams, PostgreSQL reports only the replayed part of its WAL. Streaming may
//! start long after a power failure, or never without a leader, so the rest is searched in pg_wal.
//! The position of a last primary that is down is found there too.
//!
//! Invariant: a standby's facts are not published before the end of its WAL is known, unless they
//! state that it is unknown.
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::node::NodeContext;
use crate::node::state::local::HeldWal;
use crate::node::task::{Schedule, Scope, Task, detach};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::failover::wal_end;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::position::Reported;
use surus_pure::problem::{Problem, problem};

/// Maximum time that a poll waits for the end of WAL. An election needs the facts even without it,
/// and scanning large segments on a slow disk takes time.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Publishes the end of the WAL by the rule in [`wal_end`].
#[derive(Default)]
pub(crate) struct WalEndSearch {
    /// Whether a postmaster was running, and may have written, during the last search.
    was_alive: bool,
}

impl Task for WalEndSearch {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(Duration::from_secs(1))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let is_wanted = || {
            let has_position = context.seen.borrow().server.sql.is_some();
            !has_position && wal_end::is_wanted(&context.view().cluster, &context.own_facts())
        };
        if !is_wanted() {
            context.seen.borrow_mut().server.wal_end = None;
            return Ok(());
        }
        let is_alive = context.seen.borrow().server.postmaster_alive;
        let has_exited = std::mem::replace(&mut self.was_alive, is_alive) && !is_alive;
        if context.seen.borrow().server.wal_end.is_some() && !has_exited {
            return Ok(());
        }
        let found = context.server()?.stored_position().await;
        if is_wanted() {
            context.seen.borrow_mut().server.wal_end = found.as_ref().ok().copied();
            found
                .map_err(|it| problem!("could not determine the end of this member's WAL: {it}"))?;
            context.wake.poll.notify_one();
        }
        Ok(())
    }
}

/// Adds the standby's unreplayed WAL to `sql`. The search runs once after each start of recovery
/// and is retried at the next poll if it fails.
pub(super) async fn add_unreplayed_wal(context: &Rc<NodeContext>, sql: &mut SqlFacts) {
    add_unreplayed_wal_within(context, sql, WAIT_MAX).await;
}

/// Reduces the flush or receive LSN in `sql` to the member's position. If that cannot be
/// determined, a primary reports too much and a standby too little, so that no loss is hidden.
pub(super) async fn reduce_to_position(context: &NodeContext, sql: &mut SqlFacts) {
    let replayed = sql.in_recovery.then_some(sql.replay_lsn);
    let reported = Reported { end: sql.position(), replayed, switch: sql.left.map(|it| it.at) };
    if reported.is_exact() {
        return;
    }
    match read_position(context, sql, reported).await {
        Ok(position) if sql.in_recovery => sql.receive_lsn = position,
        Ok(position) => sql.flush_lsn = position,
        Err(problem) => {
            context.warn_once(&format!("could not determine the WAL position: {problem}"));
            if sql.in_recovery {
                (sql.receive_lsn, sql.end_is_unknown) = (sql.replay_lsn, true);
            }
        }
    }
}

async fn read_position(
    context: &NodeContext,
    sql: &SqlFacts,
    reported: Reported,
) -> Result<Lsn, Problem> {
    let (server, started) = (context.server()?, &sql.postmaster_start_time);
    let known = context.seen.borrow().server.segment_bytes.clone().filter(|(of, _)| of == started);
    let segment_bytes = match known {
        Some((_, bytes)) => bytes,
        None => server.segment_bytes().await?.ok_or("pg_wal contains no WAL segment")?,
    };
    context.seen.borrow_mut().server.segment_bytes = Some((started.clone(), segment_bytes));
    server.read_wal((sql.timeline, segment_bytes), move |wal| wal.position(reported)).await
}

async fn add_unreplayed_wal_within(
    context: &Rc<NodeContext>,
    sql: &mut SqlFacts,
    at_most: Duration,
) {
    if !sql.may_hold_more() {
        return;
    }
    let (started, recovery_pid) = (sql.postmaster_start_time.clone(), sql.recovery_pid);
    let wanted = HeldWal { started, recovery_pid, end: None };
    let known =
        || context.seen.borrow().server.held_wal.clone().filter(|it| it.is_same_recovery(&wanted));
    if known().is_none() {
        let (running, search_end) = watch::channel(());
        let server = &mut context.seen.borrow_mut().server;
        server.held_wal = Some(wanted.clone());
        server.wal_search = Some((Instant::now() + at_most, search_end));
        detach(search(context.clone(), wanted.clone(), sql.replay_lsn, running));
    }
    // Polls overlap, and the later poll is published. Each therefore waits for the same search.
    let search = context.seen.borrow().server.wal_search.clone();
    if let Some((deadline, mut search_end)) = search {
        tokio::time::timeout_at(deadline, search_end.changed()).await.ok();
    }
    match known().and_then(|held| held.end) {
        Some(end) => sql.account_for_local_wal(end),
        None => sql.end_is_unknown = true,
    }
}

/// Searches for the end of WAL, even after the polls have stopped waiting. Dropping `_running`
/// wakes the polls that still wait.
async fn search(
    context: Rc<NodeContext>,
    wanted: HeldWal,
    replayed: Lsn,
    _running: watch::Sender<()>,
) {
    let found = find(&context, replayed).await;
    if let Err(problem) = &found {
        context.warn_once(&format!("could not determine the end of this standby's WAL: {problem}"));
    }
    let mut seen = context.seen.borrow_mut();
    // Another recovery may have started in the meantime.
    if seen.server.held_wal.as_ref().is_some_and(|held| held.is_same_recovery(&wanted)) {
        seen.server.held_wal = found.ok().map(|end| HeldWal { end: Some(end), ..wanted });
    }
}

async fn find(context: &NodeContext, replayed: Lsn) -> Result<Lsn, Problem> {
    context.server()?.end_of_received_wal(replayed).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;

    const COMMIT: &str = "rmgr: Transaction len (rec/tot):     34/    34, tx:        727, \
        lsn: 0/03000060, prev 0/03000028, desc: COMMIT";
    const LAST: &str = "error in WAL record at 0/3000060: invalid record length";

    /// Returns a node whose last WAL segment starts at 0/3000000.
    fn node() -> FakeNode {
        let (node, mut head) = (FakeNode::new(""), [0; 40]);
        head[32..36].copy_from_slice(&(16_u32 << 20).to_ne_bytes());
        for (number, begin) in [(2, 0x200_0000_u64), (3, 0x300_0000), (4, 0x300_0000)] {
            head[8..16].copy_from_slice(&begin.to_ne_bytes());
            let name = format!("data/pg_wal/00000001000000000000000{number}");
            std::fs::write(node.dir.path().join(name), head).expect("written");
        }
        node
    }

    /// Promise P2.
    #[actix::test]
    async fn stopped_primary_reports_end_of_its_wal() {
        let node = node();
        node.install_programs();
        node.holds_crashed_primary();
        let search = async || {
            let is_ok = WalEndSearch::default().run(&node.context).await.is_ok();
            (is_ok, node.context.own_facts().wal_end)
        };
        node.install("pg_waldump", "exit 1");
        assert_eq!(search().await, (false, None));
        node.install("pg_waldump", &format!("echo '{COMMIT}'; echo '{LAST}' >&2; exit 1"));
        assert_eq!(search().await, (true, Some((1, Lsn(0x300_0088)))));
        node.set_sql_facts(SqlFacts::default());
        assert_eq!(search().await, (true, None), "the server writes again");
    }

    /// Returns the receive LSN of a standby that has replayed up to 0/3000060, and whether the end
    /// of its WAL is unknown.
    async fn reported(node: &FakeNode, started: &str, recovery_pid: u32) -> (u64, bool) {
        reported_within(node, (started, recovery_pid), Duration::from_secs(60)).await
    }

    async fn reported_within(
        node: &FakeNode,
        (started, recovery_pid): (&str, u32),
        at_most: Duration,
    ) -> (u64, bool) {
        let (replay_lsn, postmaster_start_time) = (Lsn(0x300_0060), started.to_owned());
        let sql = SqlFacts { in_recovery: true, replay_lsn, recovery_pid, ..SqlFacts::default() };
        let mut sql = SqlFacts { postmaster_start_time, ..sql };
        add_unreplayed_wal_within(&node.context, &mut sql, at_most).await;
        (sql.receive_lsn.0, sql.end_is_unknown)
    }

    /// The unreplayed WAL may contain commits that a lost leader acknowledged (P2). Killing a
    /// session makes PostgreSQL restart recovery.
    #[actix::test]
    async fn unreplayed_wal_is_searched_once_per_recovery() {
        let node = node();
        let calls = node.dir.path().join("asked");
        let scan = format!("echo $* >> {}; echo '{LAST}' >&2; exit 1", calls.display());
        let script = format!("case \"$*\" in *--quiet*) {scan};; esac; echo '{COMMIT}'");
        node.install("pg_waldump", &script);
        for (started, recovery_pid) in [("1", 7), ("1", 7), ("1", 8), ("2", 8)] {
            assert_eq!(reported(&node, started, recovery_pid).await, (0x300_0088, false));
        }
        let calls = std::fs::read_to_string(calls).expect("pg_waldump was run");
        // Otherwise a stale record in a recycled file would be accepted without its predecessor.
        let range = "--start=0/2F00000 --quiet 000000010000000000000002 000000010000000000000003";
        assert_eq!((calls.matches(range).count(), calls.lines().count()), (3, 3), "{calls}");
    }

    #[actix::test]
    async fn overlapping_polls_wait_for_same_search() {
        let node = node();
        let scan = format!("echo '{LAST}' >&2; exit 1");
        node.install(
            "pg_waldump",
            &format!("case \"$*\" in *--quiet*) {scan};; esac; echo '{COMMIT}'"),
        );
        let both = tokio::join!(reported(&node, "1", 7), reported(&node, "1", 7));
        assert_eq!(both, ((0x300_0088, false), (0x300_0088, false)));
    }

    /// A WAL switch record is followed by padding of up to a whole segment.
    #[actix::test]
    async fn wal_after_switch_record_is_included() {
        let node = node();
        let nothing = "echo 'could not find a valid record after 0/2F00000' >&2; exit 1";
        let cases = format!("*2F00000*) {nothing};; *--quiet*) echo '{LAST}' >&2; exit 1;;");
        node.install("pg_waldump", &format!("case \"$*\" in {cases} esac; echo '{COMMIT}'"));
        assert_eq!(reported(&node, "1", 7).await, (0x300_0088, false));
    }

    /// Otherwise, with 1 GB segments, a standby would miss every election until it streams.
    #[actix::test]
    async fn poll_does_not_wait_for_long_search() {
        let node = node();
        let [calls, resume_file] = ["asked", "go_on"].map(|name| node.dir.path().join(name));
        let (calls_path, until) = (calls.display(), resume_file.display());
        let waits = format!("echo $* >> {calls_path}; until test -e {until}; do sleep 0.01; done");
        node.install("pg_waldump", &format!("{waits}; exit 0"));
        let scan = async || reported_within(&node, ("1", 7), Duration::from_millis(20)).await;
        assert_eq!((scan().await, scan().await), ((0, true), (0, true)));
        std::fs::write(resume_file, "").expect("written");
        let is_found = async {
            while scan().await != (0x400_0000, false) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), is_found)
            .await
            .expect("the search continues in the background");
        let calls = std::fs::read_to_string(calls).expect("pg_waldump was run");
        assert_eq!(calls.lines().count(), 1, "only one search runs");
    }

    /// Otherwise a leader that crashed right after a segment switch would rejoin as a standby five
    /// seconds later.
    #[actix::test]
    async fn commit_search_is_skipped_past_last_segment() {
        let node = node();
        node.install("pg_waldump", "exit 1");
        let server = node.context.server().expect("the node has a server");
        let end = Lsn(0x400_0000);
        assert_eq!(server.wal_from(1, end).await, Ok((end, 0)));
        assert!(server.wal_from(1, Lsn(0x300_0000)).await.is_err(), "that segment exists");
        assert!(
            server.wal_from(2, end).await.is_err(),
            "the LSN is the end of a different timeline"
        );
    }

    /// A former primary that needs no rewind streams the next timeline while its loss is counted.
    #[actix::test]
    async fn commit_search_ignores_segments_of_later_timelines() {
        let (node, end, mut head) = (node(), Lsn(0x400_0000), [0; 40]);
        node.install("pg_waldump", "exit 1");
        head[8..16].copy_from_slice(&end.0.to_ne_bytes());
        head[32..36].copy_from_slice(&(16_u32 << 20).to_ne_bytes());
        let streamed = node.dir.path().join("data/pg_wal/000000020000000000000004");
        std::fs::write(streamed, head).expect("written");
        let server = node.context.server().expect("the node has a server");
        assert_eq!(server.wal_from(1, end).await, Ok((end, 0)));
    }

    #[actix::test]
    async fn wal_end_is_reported_unknown_until_found() {
        let node = node();
        node.install("pg_waldump", "exit 1");
        assert_eq!(reported(&node, "1", 7).await, (0, true));
        let nothing = "echo 'could not find a valid record after 0/3000060' >&2; exit 1";
        node.install("pg_waldump", nothing);
        assert_eq!(reported(&node, "1", 7).await, (0, false), "all WAL is replayed");
    }
}
