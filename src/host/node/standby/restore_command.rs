//! A restore_command that hangs while a standby starts. PostgreSQL asks the archive first, also for WAL that lies
//! in pg_wal or that the leader would send, and accepts no connection meanwhile: such a standby neither follows nor
//! can be chosen to lead. Nor can one whose restore_command is ended by a signal, as by `timeout -s KILL`: PostgreSQL
//! ends with it, at each start.
use std::rc::Rc;
use std::time::Duration;

use crate::node::standby::streaming_check::{may_leave_archive, streams};
use crate::node::{NodeContext, config_files};
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use crate::postgres::postmaster::start::Ready;
use surus_pure::cluster::facts::Phase;
use surus_pure::config::FAST_STOP_MS_MAX;
use surus_pure::operation::{Source, StopMode};
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::version::Feature;
use surus_pure::problem::Problem;

/// Limit for a server to replay its WAL before it accepts connections.
pub const RECOVERY_MAX: Duration = Duration::from_secs(24 * 3600);
/// Longest run of restore_command where there is an upstream.
const RESTORE_MAX: Duration = Duration::from_secs(20);
/// The same without a leader, or after a restart that was ordered because it hung.
const URGENT_RESTORE_MAX: Duration = Duration::from_secs(5);
/// Time without the archive in which nothing is replayed; a standby that does not stream by then may need what only
/// the archive has.
const WITHOUT_MAX: Duration = Duration::from_secs(60);
/// Pause between two looks whether it streams.
const STEP: Duration = Duration::from_millis(500);

/// Starts PostgreSQL with these files, and waits until it is `ready`. `standby`: `None` for a primary, else the
/// upstream, if there is one. A standby whose restore_command hangs, or may have ended PostgreSQL, is started again
/// without, and the housekeeping gives the command back later. True when the files are in force as they are.
///
/// # Errors
/// PostgreSQL ended, or could not be stopped.
pub async fn start(
    context: &Rc<NodeContext>,
    server: &Server,
    files: &ConfFiles,
    (standby, ready): (Option<&Option<Source>>, Ready),
) -> Result<bool, Problem> {
    let patience = match standby {
        Some(upstream) => patience(context, server, files, upstream.is_some()).await?,
        None => None,
    };
    let Some(patience) = patience else {
        return server.start(files, RECOVERY_MAX, ready).await.map(|_| true);
    };
    tokio::select! {
        begun = server.start(files, RECOVERY_MAX, ready) => {
            let Err(problem) = begun else { return Ok(true) };
            if !server.ended_in_archive_recovery().await.unwrap_or(false) {
                return Err(problem);
            }
            tracing::warn!(
                %problem,
                "PostgreSQL ended while it started, as it does where a signal ends restore_command: it is \
                 started again without that"
            );
        }
        child = server.restore_command_hangs(patience) => tracing::warn!(
            child,
            "the start waits for a restore_command that does not come back: PostgreSQL is started again without it"
        ),
    }
    server.stop(StopMode::Fast, Some(Duration::from_millis(FAST_STOP_MS_MAX))).await?;
    let mut without = files.clone();
    without.postgresql_conf.get_or_insert_default().push_str("restore_command = ''\n");
    go_without(context);
    server.start(&without, RECOVERY_MAX, ready).await.map(|_| false)
}

/// Notes that the server which is started now has no restore_command, and sees to it that it gets it back.
fn go_without(context: &Rc<NodeContext>) {
    let giving_back = actix::spawn(give_back(context.clone()));
    let mut seen = context.seen.borrow_mut();
    // Else the next change of the upstream, or the housekeeping, would give it back at once.
    seen.settings.lacks_archive = true;
    seen.versions.applied = seen.versions.dynamic;
    seen.settings.giving_back = Some(giving_back.abort_handle());
}

/// The server that went without its restore_command has ended: the next one is started with it, and nothing is given
/// back to that before its own time.
pub fn forget(context: &NodeContext) {
    let mut seen = context.seen.borrow_mut();
    seen.settings.lacks_archive = false;
    let giving_back = seen.settings.giving_back.take();
    drop(seen);
    giving_back.into_iter().for_each(|task| task.abort());
}

/// Limit for one run of restore_command; `None`: there is none, or it is waited for, as it may have WAL that no
/// member has.
async fn patience(
    context: &NodeContext,
    server: &Server,
    files: &ConfFiles,
    has_upstream: bool,
) -> Result<Option<Duration>, Problem> {
    let conf = files.postgresql_conf.as_deref().unwrap_or_default();
    // Where ours says nothing of it, a file that it includes may set one.
    let has_none = setting_in(conf, "restore_command").is_some_and(|command| command.is_empty());
    // A copy that was made without a leader may have been restored from there.
    let is_restored = !has_upstream && context.seen.borrow().phase() == Phase::Building;
    if has_none || is_restored || !may_leave_archive(context) {
        return Ok(None);
    }
    if config_files::needs_left_archive(context, server).await? {
        return Ok(None);
    }
    if !has_upstream {
        return Ok(Some(URGENT_RESTORE_MAX));
    }
    if !server.version().await?.has(Feature::RESTORE_COMMAND_BY_RELOAD) {
        return Ok(None);
    }
    let is_urgent = context.seen.borrow().upkeep.leaves_archive;
    Ok(Some(if is_urgent { URGENT_RESTORE_MAX } else { RESTORE_MAX }))
}

/// Has the housekeeping write the usual files once this standby follows and streams, or after a while.
async fn give_back(context: Rc<NodeContext>) {
    let mut stand_still = StandStill::default();
    while context.seen.borrow().phase() != Phase::Following || !streams(&context) {
        tokio::time::sleep(STEP).await;
        if stand_still.is_over(replays(&context).await) {
            break;
        }
    }
    context.seen.borrow_mut().settings.lacks_archive = false;
    context.seen.borrow_mut().versions.applied = None;
    context.wake.housekeeping.set(true);
    context.wake.cycle.notify_one();
}

/// The activity of recovery by itself; `None`: it is not seen, or the upstream sends what is replayed.
async fn replays(context: &NodeContext) -> Option<String> {
    let server = context.server().ok().filter(|_| !streams(context))?;
    server.startup_doing().await
}

/// The time in which recovery begins no other segment. PostgreSQL may start for minutes with what lies in pg_wal: it
/// would have the command back before it asks the upstream, and wait for it again.
#[derive(Default)]
struct StandStill {
    /// The activity of recovery at the last poll.
    doing: Option<String>,
    /// Polls since it changed.
    polls: u32,
}

impl StandStill {
    /// Takes account of a poll; true once nothing has changed for [`WITHOUT_MAX`].
    fn is_over(&mut self, doing: Option<String>) -> bool {
        if doing != self.doing {
            *self = StandStill { doing, polls: 0 };
        }
        self.polls += 1;
        STEP * self.polls > WITHOUT_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::node::standby::streaming_check::ADVISED_LIMIT_S;
    use crate::node::testing::MadeUp;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::State;

    /// A standby cluster may have its newest WAL there alone; so may a copy that was made without a leader.
    #[actix::test]
    async fn an_archive_is_left_only_where_the_members_have_all_wal() {
        let node = MadeUp::new("");
        node.install_programs();
        let server = node.context.server().expect("it has one");
        let limit = async |command: &str, has_upstream: bool| {
            let postgresql_conf = Some(format!("restore_command = '{command}'\n"));
            let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
            patience(&node.context, &server, &files, has_upstream).await.expect("it can be seen")
        };
        assert_eq!(limit("", true).await, None);
        assert_eq!(limit("fetch %f %p", true).await, Some(RESTORE_MAX));
        let included = patience(&node.context, &server, &ConfFiles::default(), true).await;
        assert_eq!(included, Ok(Some(RESTORE_MAX)), "a distribution's file may have one");
        assert_eq!(limit("fetch %f %p", false).await, Some(URGENT_RESTORE_MAX));
        node.context.seen.borrow_mut().upkeep.leaves_archive = true;
        assert_eq!(limit("fetch %f %p", true).await, Some(URGENT_RESTORE_MAX));
        node.context.seen.borrow_mut().node_state = Some(State::Building);
        assert_eq!(limit("fetch %f %p", false).await, None);
        assert_eq!(limit("fetch %f %p", true).await, Some(URGENT_RESTORE_MAX));
        node.configure(&json!({"standby_cluster": {"host": "10.1.0.1"}}));
        assert_eq!(limit("fetch %f %p", true).await, None);
        node.configure(&json!({}));
        node.see(|view| view.cluster.binds_from = 2);
        let conf = server.data_dir.join("postgresql.conf");
        std::fs::write(conf, "restore_command = 'fetch %f %p'\n").expect("written");
        assert_eq!(limit("fetch %f %p", true).await, None, "the site that it followed has some");
    }

    /// An operator who follows the advice is spared the restarts. It named 60 s once, and they came after 30.
    #[test]
    fn the_advised_limit_ends_a_restore_command_before_a_restart() {
        assert!(Duration::from_secs(ADVISED_LIMIT_S) < RESTORE_MAX);
        let page =
            Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join("docs/configuration.md");
        let page = std::fs::read_to_string(page).expect("it is there");
        assert!(page.contains(&format!("`timeout {ADVISED_LIMIT_S}`")));
    }

    /// It would have the command back only with the next start, and may need it before.
    #[actix::test]
    async fn an_archive_is_not_left_where_no_reload_gives_it_back() {
        let node = MadeUp::new("");
        node.install("postgres", "echo 'postgres (PostgreSQL) 13.22'");
        let server = node.context.server().expect("it has one");
        let postgresql_conf = Some(String::from("restore_command = 'fetch'\n"));
        let files = ConfFiles { postgresql_conf, ..ConfFiles::default() };
        assert_eq!(patience(&node.context, &server, &files, true).await, Ok(None));
        let alone = patience(&node.context, &server, &files, false).await;
        assert_eq!(alone, Ok(Some(URGENT_RESTORE_MAX)), "no member could lead");
    }

    /// The next server may wait for the archive as well, and would have the command back before it streams.
    #[actix::test]
    async fn the_command_does_not_come_back_to_the_next_server() {
        let node = MadeUp::new("");
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let replication_state = Some(String::from("streaming"));
        node.answer(SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() });
        let comes_back = async |has_ended: bool| {
            go_without(&node.context);
            assert!(node.context.seen.borrow().settings.lacks_archive);
            if has_ended {
                forget(&node.context);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
            assert!(!node.context.seen.borrow().settings.lacks_archive);
            node.context.wake.housekeeping.take()
        };
        assert!(!comes_back(true).await && comes_back(false).await);
    }

    /// A start that took longer than a minute had the command back before it was over.
    #[test]
    fn the_time_without_an_archive_begins_after_the_last_replay() {
        let polls = WITHOUT_MAX.as_millis() as u32 / STEP.as_millis() as u32;
        let mut stand_still = StandStill::default();
        for segment in 1..4 {
            let doing = Some(format!("recovering {segment}"));
            assert!(!(0..polls).any(|_| stand_still.is_over(doing.clone())), "{segment}");
        }
        assert!(stand_still.is_over(Some(String::from("recovering 3"))), "it lacks the next one");
    }

    #[actix::test]
    async fn the_command_comes_back_once_the_standby_streams() {
        let node = MadeUp::new("");
        node.context.seen.borrow_mut().versions.applied = Some(3);
        node.context.seen.borrow_mut().settings.lacks_archive = true;
        node.context.seen.borrow_mut().node_state = Some(State::Following);
        let early = tokio::time::timeout(2 * STEP, give_back(node.context.clone())).await;
        assert!(early.is_err() && node.context.seen.borrow().versions.applied == Some(3));
        assert!(node.context.seen.borrow().settings.lacks_archive);
        let replication_state = Some(String::from("streaming"));
        node.answer(SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() });
        give_back(node.context.clone()).await;
        assert_eq!(node.context.seen.borrow().versions.applied, None);
        assert!(!node.context.seen.borrow().settings.lacks_archive);
        assert!(node.context.wake.housekeeping.get());
    }
}
