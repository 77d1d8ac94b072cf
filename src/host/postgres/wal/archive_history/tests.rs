use std::path::Path;

use super::*;
use crate::os::fs::Files;
use crate::postgres::recovery::timelines::skip;
use crate::postgres::testing::appears_before_lock_release;

fn by(command: &str) -> Archiving {
    Archiving::Command(command.to_owned())
}

/// The archive receives the leader's history for each skipped ID, while pg_wal keeps the
/// placeholder.
#[tokio::test]
async fn skipped_ids_get_history_in_archive_and_placeholder_in_pg_wal() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (wal, archive) = (server.wal().wal_dir(), dir.path().join("archive"));
    std::fs::create_dir(&archive).expect("mkdir");
    let command = format!("test ! -f {0}/%f && cp %p {0}/%f", archive.display());
    std::fs::write(file(&wal, 2), "1\t0/3000000\tled\n").expect("write");
    skip(&wal, 2, 5, Files::of(None)).expect("3 and 4 are skipped");
    let own = "1\t0/3000000\tled\n\n2\t0/5000000\tled\n";
    std::fs::write(file(&wal, 5), own).expect("write");
    let ready = wal.join("archive_status/00000005.history.ready");
    std::fs::write(&ready, "").expect("write");
    let outcome = server.archive_histories_up_to(5, &by(&command), None, None).await;
    assert_eq!(outcome, Ok(HistoryArchiving::NotYet), "the leader's history is archived first");
    std::fs::remove_file(&ready).expect("remove");
    let outcome = server.archive_histories_up_to(5, &by(&command), None, None).await;
    assert_eq!(outcome, Ok(HistoryArchiving::Whole));
    let archived = |number| {
        timeline_history::parse(&std::fs::read_to_string(file(&archive, number)).expect("archived"))
    };
    assert_eq!(archived(3), timeline_history::parse(own));
    assert_eq!(archived(4), timeline_history::parse(own));
    assert_eq!(archived(2), timeline_history::parse("1\t0/3000000\tled\n"));
    assert!(is_placeholder(&std::fs::read_to_string(file(&wal, 4)).expect("there")));
    let outcome = server.archive_histories_up_to(5, &by("false"), None, None).await;
    assert_eq!(outcome, Ok(HistoryArchiving::Whole), "an archived file is not offered again");
    for number in [3, 4] {
        let done = server.wal().status_dir().join(format!("{}.done", name(number)));
        std::fs::write(done, "").expect("write");
    }
    let outcome = server.archive_histories_up_to(5, &by("false"), None, None).await;
    assert!(matches!(outcome, Ok(HistoryArchiving::Lacks(numbers, _)) if numbers == [4, 3]));
    let outcome = server.archive_histories_up_to(5, &Archiving::Library, None, None).await;
    assert!(
        matches!(outcome, Ok(HistoryArchiving::Lacks(numbers, _)) if numbers == [4, 3]),
        "no server is running"
    );
}

/// The leader of timeline 5 failed after archiving only its own history, so a restore to `latest`
/// would always stop at timeline 2. Its daemon also left a real history under a skipped ID in
/// pg_wal, which a replica could follow to a timeline that does not exist.
#[tokio::test]
async fn next_leader_archives_histories_that_predecessor_missed() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (wal, archive) = (server.wal().wal_dir(), dir.path().join("archive"));
    std::fs::create_dir(&archive).expect("mkdir");
    let histories = ["1\t0/3\ta\n", "1\t0/3\ta\n2\t0/5\tb\n", "1\t0/3\ta\n2\t0/5\tb\n5\t0/7\tc\n"];
    for (number, history_text) in [
        (2, histories[0]),
        (3, PLACEHOLDER_HISTORY),
        (4, histories[1]),
        (5, histories[1]),
        (6, histories[2]),
    ] {
        std::fs::write(file(&wal, number), history_text).expect("write");
    }
    std::fs::write(file(&archive, 5), histories[1]).expect("write");
    let command = format!("test ! -f {0}/%f && cp %p {0}/%f", archive.display());
    assert_eq!(
        server.archive_histories_up_to(6, &by(&command), None, None).await,
        Ok(HistoryArchiving::Whole)
    );
    let text = |dir: &Path, number| std::fs::read_to_string(file(dir, number)).ok();
    let archived = [2, 3, 4].map(|number| text(&archive, number));
    assert_eq!(
        archived,
        [histories[0], histories[1], histories[1]]
            .map(|history_text| Some(history_text.to_owned()))
    );
    let placeholder = Some(PLACEHOLDER_HISTORY.to_owned());
    assert_eq!([text(&wal, 3), text(&wal, 4)], [placeholder.clone(), placeholder]);
    let again = server.archive_histories_up_to(6, &by(&command), None, None).await;
    assert_eq!(
        again,
        Ok(HistoryArchiving::Whole),
        "the archive is complete, so there is no warning"
    );
}

/// PostgreSQL archives a history only at promotion, so a restore to that timeline would fail.
/// Source: greenplum-db/gpdb#16307.
#[tokio::test]
async fn history_created_without_archiving_is_archived_later() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (own, archived) = (file(&server.wal().wal_dir(), 2), dir.path().join("00000002.history"));
    std::fs::write(own, "1\t0/3\ta\n").expect("write");
    let command = format!("test ! -f {0}/%f && cp %p {0}/%f", dir.path().display());
    let refused = server.archive_histories_up_to(2, &by("false"), None, None).await;
    assert!(matches!(refused, Ok(HistoryArchiving::Lacks(numbers, _)) if numbers == [2]));
    for _ in 0..2 {
        assert_eq!(
            server.archive_histories_up_to(2, &by(&command), None, None).await,
            Ok(HistoryArchiving::Whole)
        );
    }
    assert!(archived.exists());
}

/// PostgreSQL archives histories first, so it would archive no WAL until the operator removed the
/// status file.
#[tokio::test]
async fn archive_request_of_dead_daemon_is_withdrawn() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::write(file(&server.wal().wal_dir(), 2), "1\t0/3\ta\n").expect("write");
    let waits = server.wal().status_dir().join("00000002.history.ready");
    for (content, outcome) in [("", HistoryArchiving::NotYet), ("surus\n", HistoryArchiving::Whole)]
    {
        std::fs::write(&waits, content).expect("write");
        assert_eq!(server.archive_histories_up_to(2, &by("true"), None, None).await, Ok(outcome));
    }
    assert!(!waits.exists());
}

/// A reader would mistake one of these IDs for the newest timeline and wait for its WAL forever.
#[tokio::test]
async fn skipped_ids_are_archived_only_after_leaders_history() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::write(file(&server.wal().wal_dir(), 4), "1\t0/3\ta\n2\t0/5\tb\n").expect("write");
    let command = format!("test %f != 00000004.history && cp %p {}/%f", dir.path().display());
    let refused = server.archive_histories_up_to(4, &by(&command), None, None).await;
    assert!(matches!(refused, Ok(HistoryArchiving::Lacks(numbers, _)) if numbers == [4, 3]));
    assert!(!file(dir.path(), 2).exists() && !file(dir.path(), 3).exists());
}

/// PostgreSQL then refuses every base backup until the operator restores the file.
#[tokio::test]
async fn missing_history_of_leader_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::write(file(&server.wal().wal_dir(), 3), "1\t0/3\ta\n").expect("write");
    assert_eq!(
        server.archive_histories_up_to(4, &Archiving::Off, None, None).await,
        Ok(HistoryArchiving::Lost)
    );
    assert_eq!(
        server.archive_histories_up_to(3, &Archiving::Off, None, None).await,
        Ok(HistoryArchiving::Whole)
    );
}

/// A member that was created recently lacks the older histories, but its replicas request all of
/// them.
#[tokio::test]
async fn missing_histories_are_written_to_pg_wal() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::write(file(&server.wal().wal_dir(), 4), "1\t0/3\ta\n2\t0/5\tb\n").expect("write");
    assert_eq!(
        server.archive_histories_up_to(4, &Archiving::Off, None, None).await,
        Ok(HistoryArchiving::Whole)
    );
    assert_eq!(server.wal().history_text(2).expect("read").as_deref(), Some("1\t0/3\ta\n"));
    assert_eq!(server.wal().history_text(3).expect("read").as_deref(), Some(PLACEHOLDER_HISTORY));
}

/// A recent copy of an old cluster lacks hundreds of histories, and each is written durably.
#[tokio::test]
async fn writing_many_histories_does_not_block_other_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, off) = (Server::example(dir.path()), Archiving::Off);
    let (wal, last) = (server.wal().wal_dir(), server.wal().wal_dir().join("00000027.history"));
    std::fs::write(wal.join("00000028.history"), "39\t0/3\ta\n").expect("write");
    let path = last.clone();
    let other = server.held.changing(move || path.exists());
    let (filled, waited) =
        tokio::join!(server.archive_histories_up_to(40, &off, None, None), other);
    assert_eq!((filled, waited), (Ok(HistoryArchiving::Whole), Ok(false)));
    assert!(last.exists());
}

#[tokio::test]
async fn histories_are_written_under_the_data_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (wal, own, off) = (server.wal().wal_dir(), "1\t0/3\ta\n2\t0/5\tb\n", Archiving::Off);
    std::fs::write(file(&wal, 4), own).expect("write");
    let fills = server.archive_histories_up_to(4, &off, None, None);
    assert_eq!(
        appears_before_lock_release(&server, &file(&wal, 3), fills).await,
        (false, Ok(HistoryArchiving::Whole))
    );
    let marker = dir.path().join("asked");
    let command = by(&format!("touch {}", marker.display()));
    let archives = server.archive_history(&command, (3, false), own);
    assert_eq!(appears_before_lock_release(&server, &marker, archives).await, (false, Ok(())));
    assert!(marker.exists() && file(&wal, 3).exists());
}

/// Between two batches, the data may have been rewound and have reached that timeline through a
/// different history.
#[test]
fn histories_of_abandoned_lineage_are_not_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::write(file(&server.wal().wal_dir(), 4), "1\t0/3\ta\n").expect("write");
    server.wal().write_missing_histories(2..4, (4, "1\t0/9\tb\n")).expect("there is nothing to do");
    assert!(!file(&server.wal().wal_dir(), 2).exists());
}

/// pgBackRest with archive-async archives only the files that have a `.ready` file. A request that
/// remained after a failure would make PostgreSQL archive the placeholder.
#[tokio::test]
async fn history_has_ready_file_only_while_command_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, own) = (Server::example(dir.path()), "1\t0/3\ta\n");
    std::fs::write(file(&server.wal().wal_dir(), 3), own).expect("write");
    std::fs::write(server.wal().status_dir().join("00000003.history.done"), "").expect("write");
    let refused = server.archive_histories_up_to(3, &by("false"), None, None).await;
    assert!(matches!(refused, Ok(HistoryArchiving::Lacks(numbers, _)) if numbers == [2]));
    assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
    let archive = dir.path().display();
    let command = by(&format!("test -f pg_wal/archive_status/%f.ready && cp %p {archive}/%f"));
    assert_eq!(
        server.archive_histories_up_to(3, &command, None, None).await,
        Ok(HistoryArchiving::Whole)
    );
    assert_eq!(std::fs::read_to_string(file(dir.path(), 2)).expect("archived"), own);
    assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
}

/// The other server's WAL would be unusable with the leader's history.
#[tokio::test]
async fn foreign_history_under_skipped_id_is_not_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let (server, own, foreign) = (Server::example(dir.path()), "1\t0/9\ta\n", "1\t0/3\tb\n");
    std::fs::write(file(&server.wal().wal_dir(), 4), own).expect("write");
    std::fs::write(file(dir.path(), 2), foreign).expect("write");
    let archive = dir.path().display();
    let (archiving, restore) = (by(&format!("cp %p {archive}/%f")), format!("cp {archive}/%f %p"));
    let outcome = server.archive_histories_up_to(4, &archiving, Some(&restore), None).await;
    assert_eq!(outcome, Ok(HistoryArchiving::Whole));
    let text = |number| std::fs::read_to_string(file(dir.path(), number)).expect("archived");
    assert_eq!([2, 3, 4].map(text), [foreign, own, own]);
}

/// Otherwise the archive would get duplicates after every restart of the primary's daemon.
#[tokio::test]
async fn completion_is_recorded_for_one_timeline() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::write(file(&server.wal().wal_dir(), 3), "1\t0/3\ta\n").expect("write");
    assert_eq!(
        server.archive_histories_up_to(3, &by("true"), None, None).await,
        Ok(HistoryArchiving::Whole)
    );
    assert_eq!(server.has_archived_all_histories(3).await, Ok(false));
    server.mark_all_histories_archived(3).await.expect("marked");
    assert_eq!(server.has_archived_all_histories(3).await, Ok(true));
    assert_eq!(server.has_archived_all_histories(2).await, Ok(false));
    assert_eq!(server.is_archived_on_request(&name(3)).await, Ok(true));
}
