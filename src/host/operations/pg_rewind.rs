//! Runs pg_rewind from a source, including all preparatory steps.
//!
//! This module only classifies an attempt's error. [`surus_pure::cluster::rewind`] decides between
//! another attempt, for which the report remains `Diverged`, and a new copy.
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::diverged_wal::{self, Before};
use super::rewind::{ensure_loss_reported, other_site, timeline_collision};
use crate::log::warn_once::OrUnknown;
use crate::node::archive::pending_wal;
use crate::node::provision::{file_access, free_space};
use crate::node::source;
use crate::node::standby_cluster::remote_choice::{POLL_TIMEOUT, choose, narrowed};
use crate::node::standby_cluster::remote_monitor;
use crate::node::{NodeContext, config_files};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::size::bytes_in;
use crate::postgres::process::command::Program;
use crate::postgres::provision::basebackup::Remote;
use crate::progress::TRANSFER_STANDSTILL;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::failover::data_loss::divergence_point;
use surus_pure::cluster::rewind::{Attempt, Setback, SetbackResponse, is_source_lost};
use surus_pure::config::{CommandOption, HostPort, Postgresql};
use surus_pure::node::rejoin::rewind_source::{
    RewindSource, can_rewind_from_standby, choose_source,
};
use surus_pure::node::standby::catch_up::fork_segment;
use surus_pure::operation::{Report, Source};
use surus_pure::postgres::conninfo::user_conninfo;
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::timeline_history::Lineage;
use surus_pure::problem::{Problem, problem};

/// Timeout for one run of restore_command.
const RESTORE_MAX: Duration = Duration::from_secs(120);
/// The delays between attempts on a crashed standby. The flow schedules all other attempts.
const DELAYS: Limits = Limits::up_to_a_minute(5_000);
/// Interval between checks during such a delay.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs pg_rewind. Precondition: PostgreSQL is stopped. Pending WAL is archived first.
/// Postcondition: the data has a new copy ID, or the report requests another comparison.
///
/// # Errors
/// Returns an error if the member needs a new copy.
pub async fn rewind(context: &Rc<NodeContext>, source: Source) -> Result<Report, Problem> {
    let Err(setback) = Box::pin(try_rewind(context, source)).await else { return Ok(Report::Done) };
    match decide(context, setback).await {
        SetbackResponse::Copy(problem) => Err(problem),
        SetbackResponse::Retry(problem) => {
            let because = format!("the rewind is postponed: {problem}");
            Ok(Report::Diverged { yes: true, because })
        }
    }
}

async fn decide(context: &NodeContext, setback: Setback) -> SetbackResponse {
    let bytes = match (&setback, context.server()) {
        (Setback::Failed(_), Ok(server)) => {
            blocking(move || bytes_in(server.files(), &server.data_dir)).await.unwrap_or(0)
        }
        _ => 0,
    };
    let (epoch, copy) = (context.view().cluster.epoch, context.seen.borrow().local_copy.id);
    let in_cutover = context.flows.borrow().cutover().is_some();
    let attempt = Attempt { now: clock::now(), epoch, copy, bytes, in_cutover };
    context.seen.borrow_mut().rewind_retries.decide(setback, attempt)
}

/// Waits until the next attempt on a crashed standby is due. Returns false if there must be none.
async fn await_retry(context: &NodeContext, problem: Problem, shared: &Cell<Backoff>) -> bool {
    let SetbackResponse::Retry(problem) = decide(context, Setback::Failed(problem)).await else {
        return false;
    };
    tracing::warn!("the rewind is postponed: {problem}");
    let mut backoff = shared.get();
    backoff.record_failure(clock::now(), DELAYS, 0);
    while !backoff.is_due(clock::now(), context.backoff_conditions()) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    shared.set(backoff);
    true
}

async fn try_rewind(context: &Rc<NodeContext>, mut source: Source) -> Result<(), Setback> {
    let (server, own) = (context.server()?, context.postgresql()?);
    let _doing = context.override_state(PgState::Starting);
    if source.is_remote() {
        let facts = remote_monitor::must_be_same_cluster(context).await?;
        if !other_site::may_repair_from(context, &server, &facts).await? {
            return Err(Setback::Blocked("the remote does not accept writes".into()));
        }
        if facts.accepts_writes != Some(true) && !can_rewind_from_standby(server.major().await?) {
            return Err(Setback::Final(
                "pg_rewind of PostgreSQL 13 cannot read from a demoted site".into(),
            ));
        }
        source = narrowed(source, &facts);
    } else if let Some(primary) = substitute_for_standby(context, &server, &source).await? {
        source = primary;
    }
    let was_leader = context.view().cluster.leader() == Some(source.member.as_str());
    prepare(context, &server, &source).await?;
    let program = program(&server, &own, &source).await.map_err(|problem| {
        let is_missing = server.tool("pg_rewind").missing().is_some();
        if is_missing { Setback::Final(problem) } else { Setback::Blocked(problem) }
    })?;
    let is_lost = |has_changed: bool| {
        was_leader && is_source_lost(&source.member, context.view().cluster.leader(), has_changed)
    };
    let backoff = Cell::new(Backoff::new(context.backoff_conditions()));
    let may_retry = |problem| await_retry(context, problem, &backoff);
    if let Err(failure) = server.rewind(program, RESTORE_MAX, is_lost, may_retry).await {
        let gone = source::transient_refusal(&own, &source).await;
        let found = server.inspect().await?;
        return Err(match gone {
            _ if found.unfinished.is_some() => {
                tracing::error!(
                    %failure,
                    "pg_rewind failed and left the data directory unusable; the replica must be \
                     rebuilt; the directory is moved aside first, unless a \
                     remove_data_directory_on_* setting or `surus ctl reinit` permits its removal"
                );
                Setback::Final(failure)
            }
            Some(gone) => Setback::Blocked(gone),
            None if found.backup_label.is_some() => Setback::Final(failure),
            None => Setback::Failed(failure),
        });
    }
    // If writing the copy ID fails, the next start assigns one. The data is already rewound.
    let id = server.assign_copy_id().await?;
    let copy = &mut context.seen.borrow_mut().local_copy;
    (copy.id, copy.is_flushed) = (id, true);
    Ok(())
}

/// Returns the other site's primary if `member` of a standby cluster is on that primary's timeline,
/// and pg_rewind cannot read from a standby. That is the case on PostgreSQL 13.
async fn substitute_for_standby(
    context: &NodeContext,
    server: &Server,
    member: &Source,
) -> Result<Option<Source>, Problem> {
    let Some(section) = context.dynamic().standby_cluster.clone() else { return Ok(None) };
    let Some(hosts) = section.host.as_deref() else { return Ok(None) };
    if can_rewind_from_standby(server.major().await?) {
        return Ok(None);
    }
    let (facts, view) = (choose(context, &section, POLL_TIMEOUT).await?.facts, context.view());
    let followed = context.reports(&view).named(&member.member).and_then(|it| it.sql.as_ref());
    match choose_source(&facts, view.cluster.system_identifier(), followed) {
        RewindSource::RemotePrimary => {
            let remote = Source::remote(hosts, section.port.unwrap_or(5432), None);
            Ok(Some(narrowed(remote, &facts)))
        }
        RewindSource::Member => Ok(None),
        RewindSource::UnreadableMember => {
            tracing::warn!(
                "pg_rewind of PostgreSQL 13 cannot read from the standby {}, and \
                 standby_cluster.host names no reachable primary on that standby's timeline",
                member.member
            );
            Ok(None)
        }
    }
}

/// Archives pending WAL, writes a standby's configuration files, prepares the source and saves the
/// diverged WAL.
async fn prepare(
    context: &Rc<NodeContext>,
    server: &Server,
    source: &Source,
) -> Result<(), Setback> {
    server.unmark_unchanged_rewind().await?;
    if let Some(major) = server.inspect().await?.major
        && let Some(unfit) = server.version_mismatch(major).await
    {
        return Err(Setback::Blocked(unfit));
    }
    let own = context.postgresql()?;
    let remote = source::replication_remote(context, source).await?;
    let lineage = server.lineage(&remote).await?;
    // pg_rewind relies on timeline IDs and WAL file names.
    if let Some(because) = timeline_collision(context, server, (source, &lineage)).await? {
        return Err(Setback::Final(problem!(
            "pg_rewind would mix two different timeline histories: {because}"
        )));
    }
    ensure_loss_reported(context, server, (source, &lineage)).await?;
    server.ensure_exclusive().await?;
    pending_wal::archive_pending(context, server, pending_wal::ARCHIVE_TIMEOUT).await?;
    free_space::for_wal(context, server, (source, &lineage)).await?;
    config_files::write_standby_files(context, server, source).await?;
    // Check before the checkpoint, so that a leader that is out of connections is not burdened with
    // a checkpoint on every attempt.
    if let Some(problem) = source::transient_refusal(&own, source).await {
        return Err(Setback::Blocked(problem));
    }
    file_access::for_rewind(context, server, source).await?;
    checkpoint_source(server, &own, (source, lineage.timeline)).await;
    // Check after the checkpoint, which recycles the source's old WAL files.
    check_fork_segment(server, &remote, (source, &lineage)).await?;
    diverged_wal::save(context, server, Before::Rewind(source, &lineage)).await?;
    free_space::for_rewind_from(context, server, (source, &lineage)).await?;
    source::transient_refusal(&own, source).await.map(Setback::Blocked).map_or(Ok(()), Err)
}

/// Checks that the source or the archive has the first WAL segment that the rewound server needs.
/// pg_rewind itself does not check this.
async fn check_fork_segment(
    server: &Server,
    remote: &Remote,
    (source, lineage): (&Source, &Lineage),
) -> Result<(), Setback> {
    let control = server.control().await?;
    let timeline = control.position().0;
    let ours = server.own_history(timeline)?;
    let Some(fork) = divergence_point(timeline, ours.as_deref(), lineage, false) else {
        return Ok(());
    };
    let segment = fork_segment(lineage, fork.at, control.wal_segment_bytes.max(1));
    // Without an answer, the rewind is still the only way to keep the data.
    let is_removed = server.has_removed(remote, &segment).await;
    if is_removed.or_unknown("check whether the source has the WAL for a rewind") != Some(true) {
        return Ok(());
    }
    let missing = problem!(
        "the rewound server could not catch up: {} does not have WAL segment {segment}, and \
         no restore_command provides it",
        source.member
    );
    let Some(command) = server.restore_command_in_files().await? else {
        return Err(Setback::Final(missing));
    };
    // The exit codes for a missing file and for an unreachable archive can be the same.
    match server.restore_error(&command, &segment, RESTORE_MAX).await? {
        Some(error) => Err(Setback::Failed(problem!("{missing}: {error}"))),
        None => Ok(()),
    }
}

/// Requests a checkpoint on the source. Its control file must contain the new timeline, or
/// pg_rewind finds nothing to do.
async fn checkpoint_source(server: &Server, own: &Postgresql, (source, timeline): (&Source, u32)) {
    let connection = source::superuser_at(own, source);
    let remote_server = Server { connection, ..server.clone() };
    if let Err(problem) = remote_server.checkpoint_on(timeline).await {
        tracing::warn!(%problem, "could not request a checkpoint on the leader");
    }
}

/// Builds the pg_rewind command.
///
/// # Errors
/// Returns an error if it cannot be run now, because no process can be started or the disk with the
/// binaries hangs.
async fn program(server: &Server, own: &Postgresql, source: &Source) -> Result<Program, Problem> {
    let user = &source::account_at(own, own.rewind.as_ref().unwrap_or(&own.superuser), source);
    let version = server.version().await?;
    let address = HostPort { host: source.host.clone(), port: source.port };
    let login = user_conninfo(user, &address, Some(&own.database), version);
    // pg_rewind cannot reconnect, so its connection must outlast a network outage. libpq uses the
    // last value of a keyword, and Linux ignores the number of keepalive probes with this timeout.
    let remote = Remote {
        conninfo: format!("{login} tcp_user_timeout={}", TRANSFER_STANDSTILL.as_millis()),
        passfile: source::passfile(own, source),
        tablespaces: Vec::new(),
    };
    server.rewind_program(&remote, &CommandOption::arguments(&own.rewind_options)).await
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::path::PathBuf;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, UnixListener};

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::{fatal, listening, server_with_row};
    use surus_pure::flow::node::State;

    /// pg_rewind removes that WAL, and no other node archives it. The data must not be given up
    /// because the source is down.
    #[actix::test]
    async fn wal_is_archived_before_postponed_rewind() {
        let node = FakeNode::new("  parameters: {archive_mode: 'on', archive_command: 'true'}\n");
        node.install_programs();
        node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
        let server = node.context.server().expect("the node has a server");
        let waits = "pg_wal/archive_status/000000010000000000000001.ready";
        std::fs::write(server.data_dir.join(waits), "").expect("written");
        let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
        let report = rewind(&node.context, source).await.expect("the data is unchanged");
        assert!(matches!(report, Report::Diverged { yes: true, .. }), "{report:?}");
        assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
        let conf = server.data_dir.join("postgresql.conf");
        assert!(conf.exists(), "pg_rewind fetches WAL with the restore_command in that file");
        let signal = server.data_dir.join("standby.signal");
        assert!(!signal.exists(), "the next start must see that the server was a primary");
    }

    /// The disk is full of WAL retained by an unused slot. The node must not stay out of service
    /// until an operator frees space.
    #[actix::test]
    async fn rewind_frees_space_by_removing_wal_it_would_replace() {
        let node = FakeNode::new(LOGINS);
        node.install_programs();
        let (history, at) = ("00000002.history|1 0/4000000", "7000000000000000007|2|0/5000000|");
        let psql_script =
            format!("case \"$*\" in *TIMELINE*) echo '{history}';; *) echo '{at}';; esac");
        node.install("psql", &psql_script);
        node.context.seen.borrow_mut().node_state = Some(State::Rejoining);
        let server = node.context.server().expect("the node has a server");
        let old = server.data_dir.join("pg_wal/000000010000000000000001");
        std::fs::write(&old, "").expect("written");
        let to = server_with_row(|_| vec![u64::MAX.to_string()]).await;
        let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
        let ended = rewind(&node.context, source).await;
        assert!(!old.exists(), "{ended:?}");
    }

    /// The rewind is retried, and each checkpoint slows the leader down.
    #[actix::test]
    async fn source_without_free_connections_gets_no_checkpoint() {
        let node = FakeNode::new("");
        node.install_programs();
        node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
        let place = node.dir.path();
        let listener = UnixListener::bind(place.join(".s.PGSQL.5432")).expect("a socket");
        let received = RefCell::new(Vec::new());
        let refuse = async {
            while received.borrow().len() < 9 {
                let (mut client, _) = listener.accept().await.expect("a client");
                let mut packet = [0; 4096];
                let length =
                    client.read(&mut packet).await.expect("the client sends a startup packet");
                received.borrow_mut().push(String::from_utf8_lossy(&packet[..length]).into_owned());
                client.write_all(&fatal("53300")).await.expect("the client waits for the response");
            }
        };
        let host = place.display().to_string();
        let source = Source { member: "n2".into(), host, port: 5432, slot: None };
        let report = tokio::select! {
            report = rewind(&node.context, source) => report.expect("the data is unchanged"),
            () = refuse => panic!("the rewind keeps connecting"),
        };
        assert!(matches!(report, Report::Diverged { yes: true, .. }), "{report:?}");
        let is_login = |it: &String| it.contains("Surus rewind");
        let received = received.borrow();
        assert!(!received.is_empty() && received.iter().all(is_login), "{received:?}");
    }

    /// Acts as a source that rejects every login: permanently until the file `gone` exists, and
    /// then as a server that is shutting down. Records what it receives.
    async fn refuse(listener: TcpListener, gone: PathBuf, received: Rc<RefCell<String>>) {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut sent = [0; 1024];
            let length = client.read(&mut sent).await.expect("the client sends a startup packet");
            received.borrow_mut().push_str(&String::from_utf8_lossy(&sent[..length]));
            let code = if gone.exists() { "57P01" } else { "28P01" };
            client.write_all(&fatal(code)).await.expect("the client waits for the response");
        }
    }

    const LOGINS: &str = "  authentication: {superuser: {username: boss, sslmode: disable}, \
        replication: {username: rep}}\n";

    /// Intact data waits for its source. Data that pg_rewind has started to modify is unusable, so
    /// waiting is pointless.
    #[actix::test]
    async fn source_loss_fails_rewind_only_after_data_was_modified() {
        for (stderr, is_intact) in [("no route", true), ("need to copy 5 MB", false)] {
            let node = FakeNode::new(LOGINS);
            node.install_programs();
            node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
            let (gone, received) = (node.dir.path().join("gone"), Rc::<RefCell<String>>::default());
            let fails = format!("touch {}; echo '{stderr}' >&2; exit 1", gone.display());
            node.install("pg_rewind", &format!("test $1 = --help && exit; {fails}"));
            let (listener, to) = listening().await;
            actix::spawn(refuse(listener, gone.clone(), received.clone()));
            let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
            let report = rewind(&node.context, source).await;
            assert!(gone.exists(), "pg_rewind was tried: {report:?}");
            assert_eq!(report.is_ok(), is_intact, "{report:?}");
            // Otherwise the source's control file may still contain the old timeline, and pg_rewind
            // finds nothing to do.
            assert!(received.borrow().contains("Surus checkpoint"));
        }
    }

    /// Otherwise intact data would be moved aside, or removed if the configuration permits it.
    #[actix::test]
    async fn data_is_kept_if_pg_rewind_cannot_run() {
        let node = FakeNode::new(LOGINS);
        node.install_programs();
        node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
        node.install("pg_rewind", "kill -9 $$");
        let (listener, to) = listening().await;
        actix::spawn(refuse(listener, node.dir.path().join("gone"), Rc::default()));
        let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
        let report = rewind(&node.context, source.clone()).await;
        assert!(matches!(report, Ok(Report::Diverged { yes: true, .. })), "{report:?}");
        std::fs::remove_file(node.dir.path().join("bin/pg_rewind")).expect("the binary exists");
        rewind(&node.context, source).await.expect_err("the replica can only be rebuilt");
    }

    /// The source has removed the segment. A killed command says nothing about the archive.
    #[actix::test]
    async fn data_is_kept_if_archive_cannot_be_checked() {
        for (restore_command, expected) in [
            ("touch %p", "Ok(Done)"),
            ("exit 1", "the rewind is postponed: the rewound server could not catch up"),
            ("echo offline; exit 103", "offline"),
            ("", "Err(\"the rewound server could not catch up"),
            ("kill -9 $$", "the rewind is postponed: restore_command"),
        ] {
            let node = FakeNode::new(LOGINS);
            node.install_programs();
            let history = "*TIMELINE*) echo '00000002.history|1 0/4000000'";
            let position = "*) echo '7000000000000000007|2|0/5000000|'";
            node.install("psql", &format!("case \"$*\" in {history};; {position};; esac"));
            let setting = format!("*'-C restore_command'*) echo '{restore_command}'");
            let version = "*) echo 'postgres (PostgreSQL) 16.1'";
            node.install("postgres", &format!("case \"$*\" in {setting};; {version};; esac"));
            node.install("pg_receivewal", "echo '000000020000000000000004 removed' >&2; exit 1");
            node.install("pg_waldump", "exit 1");
            node.install("pg_rewind", "exit 0");
            let (listener, to) = listening().await;
            actix::spawn(refuse(listener, node.dir.path().join("gone"), Rc::default()));
            let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
            let report = format!("{:?}", rewind(&node.context, source).await);
            assert!(report.contains(expected), "{restore_command}: {report}");
        }
    }

    /// Otherwise PostgreSQL would flush every file again at its next start.
    #[actix::test]
    async fn rewound_data_is_marked_flushed() {
        let node = FakeNode::new(LOGINS);
        node.install_programs();
        node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
        node.install("pg_rewind", "exit 0");
        let (listener, to) = listening().await;
        actix::spawn(refuse(listener, node.dir.path().join("gone"), Rc::default()));
        let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
        assert_eq!(rewind(&node.context, source).await, Ok(Report::Done));
        assert!(node.context.seen.borrow().local_copy.is_flushed);
    }

    /// If `bin_dir` is changed before the upgrade, pg_rewind fails. Intact data must not be moved
    /// aside for that.
    #[actix::test]
    async fn data_of_other_major_version_is_kept() {
        let node = FakeNode::new("");
        node.install_programs();
        node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
        let version =
            node.context.server().expect("the node has a server").data_dir.join("PG_VERSION");
        std::fs::write(version, "15").expect("written");
        let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
        let report = rewind(&node.context, source).await.expect("the data is unchanged");
        let Report::Diverged { yes: true, because } = report else { panic!("{report:?}") };
        assert!(because.contains("bin_dir"), "{because}");
    }

    /// Promise P4.
    #[actix::test]
    async fn rewind_without_enough_disk_space_is_postponed() {
        for (bytes, fits) in [(1_u64 << 20, true), (1 << 60, false)] {
            let node = FakeNode::new(LOGINS);
            node.install_programs();
            node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
            let ran = node.dir.path().join("ran");
            node.install("pg_rewind", &format!("test $1 = --help || touch {}", ran.display()));
            let file = vec!["pg_wal/000000020000000000000009".into(), bytes.to_string()];
            let to = server_with_row(move |_| file.clone()).await;
            let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
            let report = rewind(&node.context, source).await.expect("the data is intact");
            let is_postponed = matches!(&report, Report::Diverged { because, .. }
                if because.contains("not enough disk space"));
            assert_eq!((ran.exists(), is_postponed), (fits, !fits), "{report:?}");
        }
    }

    /// The first count, during the comparison, may have timed out.
    #[actix::test]
    async fn rewind_with_unrecorded_loss_counts_it_first() {
        let node = FakeNode::new(LOGINS);
        node.install_programs();
        let (history, at) = ("00000002.history|1 0/4000000", "7000000000000000007|2|0/5000000|");
        let psql_script =
            format!("case \"$*\" in *TIMELINE*) echo '{history}';; *) echo '{at}';; esac");
        node.install("psql", &psql_script);
        let calls = node.dir.path().join("calls");
        for tool in ["pg_waldump", "pg_rewind"] {
            let script = format!("test $1 = --help && exit; echo {tool} >> {}", calls.display());
            node.install(tool, &format!("{script}; test {tool} = pg_rewind"));
        }
        let (listener, to) = listening().await;
        actix::spawn(refuse(listener, node.dir.path().join("gone"), Rc::default()));
        let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
        assert_eq!(rewind(&node.context, source).await, Ok(Report::Done));
        assert_eq!(std::fs::read_to_string(calls).expect("read"), "pg_waldump\npg_rewind\n");
    }
}
