use super::*;
use crate::node::archive::retained_wal::RetainedWal;
use crate::node::task::Task;
use crate::node::testing::FakeNode;
use crate::operations::execute;
use crate::postgres::testing::{Process, control_data, server_with_row, write_segment};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::operation::{Operation, Source, StartAs, WipePermission};

#[test]
fn archive_mode_is_parsed_like_postgres() {
    assert!(["on", "ALWAYS", "true", "1"].iter().all(|mode| is_on(mode.to_string())));
    assert!(!["off", "false", "0", ""].iter().any(|mode| is_on(mode.to_string())));
}

/// Creates a segment that is ready to be archived.
fn segment(server: &Server) -> &'static str {
    let (wal, name) = (server.data_dir.join("pg_wal"), "000000010000000000000001");
    std::fs::write(wal.join(name), "").expect("written");
    std::fs::write(wal.join(format!("archive_status/{name}.ready")), "").expect("written");
    name
}

#[actix::test]
async fn retained_wal_is_removed_once_archived() {
    let archive = "archive_mode: 'on', archive_command: 'test -e DIR/mended'";
    let node = FakeNode::new(&format!("  parameters: {{{archive}}}\n"));
    let server = node.context.server().expect("the node has a server");
    let (name, mut task) = (segment(&server), RetainedWal::default());
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is retained");
    let refused = task.run(&node.context).await.expect_err("the archive is still failing");
    assert_eq!(task.run(&node.context).await, Ok(()), "the next attempt is not due yet");
    assert!(refused.says("1 files in"), "{refused}");
    assert_eq!(server.preserved_files(), Ok(vec![name.to_owned()]));
    std::fs::write(node.dir.path().join("mended"), "").expect("written");
    assert_eq!(task.archive(&node.context, &server).await, Ok(()));
    segment(&server);
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is archived");
    let left = (server.preserved_files(), server.wal().waiting_for_archive());
    assert_eq!(left, (Ok(Vec::new()), Ok(Vec::new())));
}

/// PostgreSQL does not flush its archive status files, so a leader's power failure would leave a
/// permanent gap in the archive.
#[actix::test]
async fn former_primary_archives_wal_without_status_file() {
    for (state, is_archived) in [("in production", true), ("in archive recovery", false)] {
        let archive = "archive_mode: 'on', archive_command: 'touch DIR/%f'";
        let node = FakeNode::new(&format!("  parameters: {{{archive}}}\n"));
        node.install_programs();
        node.install("pg_controldata", &control_data(state));
        let server = node.context.server().expect("the node has a server");
        std::fs::write(server.data_dir.join("PG_VERSION"), "16\n").expect("written");
        let names = [1, 2, 3].map(|number| write_segment(&server, number));
        let first = format!("pg_wal/archive_status/{}.done", names[0]);
        std::fs::write(server.data_dir.join(first), "").expect("written");
        archive_pending(&node.context, &server, ARCHIVE_TIMEOUT)
            .await
            .expect("the WAL is archived");
        let archived = names.map(|name| node.dir.path().join(name).exists());
        assert_eq!(
            archived,
            [false, is_archived, false],
            "{state}: the last segment is incomplete"
        );
    }
}

/// No command can archive the WAL in place of the library.
#[actix::test]
async fn wal_for_archive_library_is_retained() {
    for (library, kept) in [("basic_archive", 1), ("", 0)] {
        let archive = "archive_mode: 'on', archive_command: 'true', archive_library";
        let node = FakeNode::new(&format!("  parameters: {{{archive}: '{library}'}}\n"));
        let server = node.context.server().expect("the node has a server");
        segment(&server);
        archive_pending(&node.context, &server, ARCHIVE_TIMEOUT)
            .await
            .expect("the WAL is archived or retained");
        assert_eq!(server.preserved_files().map(|kept| kept.len()), Ok(kept), "{library}");
    }
}

/// Otherwise a leader's power failure would leave a permanent gap in the archive.
#[actix::test]
async fn wal_retained_for_library_is_archived_once_member_leads() {
    let archive = "archive_mode: 'on', archive_library: 'basic_archive'";
    let node = FakeNode::new(&format!("  parameters: {{{archive}}}\n"));
    node.runs_at(server_with_row(|_| vec!["000000020000000000000005".into()]).await);
    let server = node.context.server().expect("the node has a server");
    let name = segment(&server);
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is retained");
    let wal = server.data_dir.join("pg_wal").join(name);
    std::fs::remove_file(&wal).expect("the segment exists"); // as a checkpoint would
    let takes =
        format!("cd pg_wal/archive_status; test -e ../{name} && mv {name}.ready {name}.done");
    let script = format!("trap '({takes})' HUP\nwhile :; do sleep 0.01; done");
    let _running = Process::start(&server, "postgres", &script);
    let mut task = RetainedWal::default();
    assert!(task.archive(&node.context, &server).await.is_err(), "a standby archives nothing");
    node.lease(1);
    node.set_sql_facts(SqlFacts::default());
    assert_eq!(task.archive(&node.context, &server).await, Ok(()));
    assert_eq!((server.preserved_files(), wal.exists()), (Ok(Vec::new()), true));
}

/// PostgreSQL retries the file repeatedly and archives nothing else in the meantime.
#[actix::test]
async fn library_rejection_causes_backoff() {
    let archive = "archive_mode: 'on', archive_library: 'basic_archive'";
    let node = FakeNode::new(&format!("  parameters: {{{archive}}}\n"));
    node.runs_at(server_with_row(|_| vec!["000000010000000000000001".into()]).await);
    let server = node.context.server().expect("the node has a server");
    segment(&server);
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is retained");
    node.lease(1);
    node.set_sql_facts(SqlFacts::default());
    let mut task = RetainedWal::default();
    let refused = task.run(&node.context).await.expect_err("the segment is still being written");
    assert!(refused.says("not part of the WAL"), "{refused}");
    assert_eq!(
        task.run(&node.context).await,
        Ok(()),
        "the library is not called during the backoff"
    );
    assert_eq!(server.preserved_files().map(|kept| kept.len()), Ok(1));
}

/// The WAL must not be passed to a command that archives nothing and then removed, nor be retained
/// merely because only a primary has the command. Source: apecloud/kubeblocks#10106.
#[actix::test]
async fn wal_is_archived_with_primary_archive_command() {
    let asked = "touch DIR/asked";
    let (role, system) = (format!("archive_command: '{asked}'"), "archive_command = 'false'\n");
    for (more, auto_conf, is_archived) in
        [(role.as_str(), "", true), (role.as_str(), system, false), ("", system, false)]
    {
        let all = "  parameters: {archive_mode: 'on', archive_command: 'true'}\n";
        let node = FakeNode::new(&format!("{all}  parameters_primary: {{{more}}}\n"));
        let server = node.context.server().expect("the node has a server");
        let name = segment(&server);
        let file = server.data_dir.join("postgresql.auto.conf");
        std::fs::write(file, auto_conf).expect("written");
        archive_pending(&node.context, &server, ARCHIVE_TIMEOUT)
            .await
            .expect("the WAL is archived or retained");
        let kept = if is_archived { Vec::new() } else { vec![name.to_owned()] };
        assert_eq!(server.preserved_files(), Ok(kept), "{more} {auto_conf}");
        assert_eq!(node.dir.path().join("asked").exists(), is_archived);
    }
}

#[actix::test]
async fn wal_is_retained_with_mixed_case_settings() {
    let node = FakeNode::new("  parameters: {Archive_Mode: 'on', ARCHIVE_COMMAND: 'false'}\n");
    let server = node.context.server().expect("the node has a server");
    let name = segment(&server);
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is retained");
    assert_eq!(server.preserved_files(), Ok(vec![name.to_owned()]));
}

/// A running PostgreSQL archives its own WAL and may be writing to that same file.
#[actix::test]
async fn wal_of_running_server_is_left_to_its_archiver() {
    let node = FakeNode::new("  parameters: {archive_mode: 'on', archive_command: 'true'}\n");
    let server = node.context.server().expect("the node has a server");
    let waiting = Ok(vec![segment(&server).to_owned()]);
    let running = Process::start(&server, "postgres", "");
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("nothing is done");
    assert_eq!(server.wal().waiting_for_archive(), waiting);
    drop(running);
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is archived");
    assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
}

/// The server may have an archive, and no other node has this WAL.
#[actix::test]
async fn wal_is_retained_if_settings_are_unreadable() {
    let node = FakeNode::new("");
    node.install("postgres", "exit 1");
    let server = node.context.server().expect("the node has a server");
    let name = segment(&server);
    archive_pending(&node.context, &server, ARCHIVE_TIMEOUT).await.expect("the WAL is retained");
    assert_eq!(server.preserved_files(), Ok(vec![name.to_owned()]));
}

/// That WAL exists nowhere else, so recovery from every earlier backup would end there (P4).
#[actix::test]
async fn data_is_kept_if_wal_cannot_be_archived_or_retained() {
    let more = "  parameters: {archive_mode: 'on', archive_command: 'echo > DIR/asked; false'}\n  \
        create_replica_methods: [delta]\n  delta: {command: DIR/bin/delta, keep_data: true}\n";
    let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
    let start_as = StartAs::Standby { source: Some(source.clone()) };
    for operation in [
        Operation::StartPostgres { start_as },
        Operation::Rewind { source },
        Operation::CopyCluster { method: "delta".into(), source: None, keep_data: true },
        Operation::ClearDataDirectory { permission: WipePermission::OwnLeftovers },
    ] {
        let node = FakeNode::new(more);
        node.install_programs();
        node.install("psql", "echo '7000000000000000007|1|0/3000060|'");
        node.install("delta", "echo > $0.ran");
        let server = node.context.server().expect("the node has a server");
        segment(&server);
        std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
        server.data().mark_unfinished("basebackup").expect("marked");
        std::fs::write(server.wal().unarchived_dir(), "in the way").expect("written");
        let shown = format!("{operation:?}");
        execute(node.context.clone(), operation).await.ok();
        let is_there = |path: &str| node.dir.path().join(path).exists();
        let seen = ["asked", "data/PG_VERSION", "data/postgresql.conf", "bin/delta.ran"];
        assert_eq!(seen.map(is_there), [true, true, false, false], "{shown}");
    }
}

/// pgBackRest's asynchronous archiver rejects a segment without a `.ready` file.
#[actix::test]
async fn last_segment_is_archived_once_or_else_retained_and_reported() {
    let asynchronous = "test -e pg_wal/archive_status/%f.ready && mkdir DIR/%f";
    for (command, is_archived) in [(asynchronous, true), ("false", false)] {
        let settings = format!("archive_mode: 'on', archive_command: '{command}'");
        let node = FakeNode::new(&format!("  parameters: {{{settings}}}\n"));
        let (context, name) = (&node.context, "000000010000000000000007");
        let server = context.server().expect("the node has a server");
        std::fs::write(server.data_dir.join("pg_wal").join(name), "").expect("written");
        assert_eq!(archive_last_segment(context, &server, name).await.is_ok(), is_archived);
        assert_eq!(archive_last_segment(context, &server, name).await, Ok(()), "after a resume");
        assert_eq!(node.dir.path().join(name).exists(), is_archived);
        assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
        let retained = (!is_archived).then(|| (name.to_owned(), 1));
        assert_eq!(context.own_facts().unarchived_wal, retained);
    }
}
