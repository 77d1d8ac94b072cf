use super::*;
use crate::postgres::datadir::inspect::CLEARING;
use crate::postgres::testing::appears_before_lock_release;

const MINUTE: Duration = Duration::from_secs(60);

/// Tries to archive all preserved files, regardless of how many fail.
async fn offer(server: &Server, command: &str) -> ArchiveOutcome {
    server.archive_preserved(Some(command), MINUTE, &mut String::new()).await.expect("offered")
}

fn segment(server: &Server, number: u32) -> String {
    let name = format!("0000000100000000{number:08X}");
    fs::write(server.data_dir.join("pg_wal").join(&name), format!("{number}")).expect("write");
    fs::write(server.wal().status_dir().join(format!("{name}.ready")), "").expect("write");
    name
}

#[test]
fn histories_sort_first_and_invalid_names_are_dropped() {
    let names = [
        "000000010000000000000002",
        "00000002.history",
        "$(x)0000000000000000",
        "000000010000000000000001",
    ];
    let names = in_order(names.map(str::to_owned).to_vec());
    assert_eq!(names[0], "00000002.history");
    assert_eq!(names[1], "000000010000000000000001");
    assert_eq!(names.len(), 3);
}

/// The archive accepts the first file, then fails, and is then fixed.
#[tokio::test]
async fn rejected_wal_is_preserved_and_archived_later() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=3).map(|number| segment(&server, number)).collect();
    let archive = dir.path().join("archive");
    fs::create_dir(&archive).expect("mkdir");
    let to = archive.display();
    let working_command = format!("cp %p {to}/%f");
    let failing_command = format!("case %f in *1) cp %p {to}/%f;; *) false;; esac");
    let waiting = server.wal().waiting_for_archive().expect("read");
    assert_eq!(waiting, names);
    let outcome = server
        .archive_waiting(&failing_command, waiting, MINUTE, &Preservation::of(Originals::Stay))
        .await
        .expect("handed");
    assert_eq!((&outcome.archived[..], &outcome.left[..]), (&names[..1], &names[1..]));
    assert_eq!(server.wal().waiting_for_archive().expect("read"), names[1..]);
    let preserved_dir =
        server.preserve_unarchived(&outcome.left, Originals::Stay).await.expect("kept");
    assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
    fs::write(server.data_dir.join("pg_wal").join(&names[1]), "recycled").expect("write");
    assert_eq!(server.preserved_files().expect("read"), names[1..]);
    assert_eq!(offer(&server, "false").await.left, names[1..]);
    let offered = offer(&server, &working_command).await;
    assert_eq!(offered.archived, names[1..]);
    assert_eq!(fs::read_to_string(archive.join(&names[1])).expect("archived"), "2");
    assert!(!preserved_dir.exists());
}

/// Otherwise the former leader would follow the new one a minute later (patroni/patroni#1905).
#[tokio::test]
async fn hung_archive_command_is_tried_only_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (names, started) = (vec![segment(&server, 1), segment(&server, 2)], Instant::now());
    let outcome = server
        .archive_waiting(
            "exec sleep 60",
            names.clone(),
            MINUTE / 4,
            &Preservation::of(Originals::Stay),
        )
        .await;
    assert_eq!(outcome.expect("handed").left, names);
    assert!(started.elapsed() < MINUTE / 6, "took {:?}", started.elapsed());
}

#[tokio::test]
async fn only_unneeded_segments_of_backlog_are_moved() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=40).map(|number| segment(&server, number)).collect();
    let how = Preservation { originals: Originals::Stay, first_needed: Some(names[20].clone()) };
    let preserved_dir = server.preserve_backlog(&names, &how).await.expect("kept");
    for (number, name) in (1..).zip(&names) {
        assert_eq!(fs::read_to_string(preserved_dir.join(name)).ok(), Some(format!("{number}")));
    }
    let (files, wal) = (server.files(), server.wal());
    assert_eq!(names_in(files, &wal.wal_dir(), "").expect("read"), names[20..]);
    assert_eq!(names_in(files, &wal.status_dir(), ".done").expect("read"), names[20..]);
    assert_eq!(
        (server.wal().waiting_for_archive(), server.data().unfinished()),
        (Ok(Vec::new()), Ok(None))
    );
}

/// The server stays stopped meanwhile, and the rest can be archived while it runs.
#[tokio::test]
async fn backlog_that_exceeds_timeout_is_given_up_early() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=900).map(|number| segment(&server, number)).collect();
    let outcome = server
        .archive_waiting("sleep 1", names, MINUTE * 10, &Preservation::of(Originals::Stay))
        .await
        .expect("handed");
    assert!((1..=4).contains(&outcome.archived.len()), "{:?}", outcome.archived);
    assert_eq!((outcome.archived.len() + outcome.left.len(), outcome.problem.as_str()), (900, ""));
}

/// The command is the example from the PostgreSQL manual.
#[tokio::test]
async fn already_archived_file_does_not_block_later_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=3).map(|number| segment(&server, number)).collect();
    server.preserve_unarchived(&names, Originals::Stay).await.expect("kept");
    let archive = dir.path().join("archive");
    fs::create_dir(&archive).expect("mkdir");
    fs::write(archive.join(&names[0]), "1").expect("written");
    let command = format!("test ! -f {0}/%f && cp %p {0}/%f", archive.display());
    let offered = offer(&server, &command).await;
    assert_eq!((&offered.archived[..], &offered.left[..]), (&names[1..], &names[..1]));
}

/// The archive may use up the entire time rejecting the first files, which it already has.
#[tokio::test]
async fn next_attempt_resumes_where_time_ran_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=3).map(|number| segment(&server, number)).collect();
    server.preserve_unarchived(&names, Originals::Stay).await.expect("kept");
    let (command, mut last) = ("case %f in *3) true;; *) false;; esac", String::new());
    for (archived, refused) in [(0, 0), (0, 1), (1, 0)] {
        let offered = server.archive_preserved(Some(command), Duration::ZERO, &mut last).await;
        let offered = offered.expect("offered");
        assert_eq!((offered.archived.len(), &last), (archived, &names[refused]));
    }
    assert_eq!(server.preserved_files().expect("read"), names[..2]);
}

#[tokio::test]
async fn preserved_wal_is_archived_from_path_with_special_characters() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(&dir.path().join("my server's"));
    let archive = dir.path().join("archive");
    fs::create_dir(&archive).expect("mkdir");
    for (number, path) in [(1, "%p"), (2, "\"%p\"")] {
        let names = [segment(&server, number)];
        server.preserve_unarchived(&names, Originals::Stay).await.expect("kept");
        let command = format!("cp {path} {}/%f", archive.display());
        assert_eq!(offer(&server, &command).await.archived, names);
        assert!(archive.join(&names[0]).exists());
    }
}

/// Otherwise neither a command that prepends the data directory to the path nor pgBackRest with
/// `archive-async` could archive a preserved file. Source: patroni/patroni#430.
#[tokio::test]
async fn preserved_file_gets_relative_path_and_status_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (data, archive) = (server.data_dir.clone(), dir.path().join("archive"));
    fs::create_dir(&archive).expect("mkdir");
    let to = archive.display();
    let names = [segment(&server, 1), segment(&server, 2)];
    let preserved_dir = server.preserve_unarchived(&names, Originals::Stay).await.expect("kept");
    let waits = "test -e $(dirname %p)/archive_status/%f.ready";
    let command = format!("{waits} && cp {}/%p {to}/%f", data.display());
    assert_eq!(offer(&server, &command).await.archived, names);
    assert!(archive.join(&names[1]).exists() && !preserved_dir.exists());

    // If the data directory is a symlink, its real parent differs from the parent of the symlink.
    let other = dir.path().join("other");
    fs::create_dir(&other).expect("mkdir");
    fs::rename(&data, other.join("disk")).expect("moved");
    std::os::unix::fs::symlink(other.join("disk"), &data).expect("a link");
    let names = [segment(&server, 3)];
    server.preserve_unarchived(&names, Originals::Stay).await.expect("kept");
    assert_eq!(offer(&server, &format!("cp %p {to}/%f")).await.archived, names);
}

/// An asynchronous archiver would fail forever on a status file without its WAL file.
#[tokio::test]
async fn status_file_is_removed_before_preserved_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names = [segment(&server, 1)];
    let preserved_dir = server.preserve_unarchived(&names, Originals::Stay).await.expect("kept");
    let in_the_way = preserved_dir.join(format!("archive_status/{}.ready", names[0]));
    fs::create_dir_all(in_the_way).expect("mkdir");
    let offered =
        server.archive_preserved(Some("true"), COMMAND_TIMEOUT_MAX, &mut String::new()).await;
    assert!(offered.is_err() && preserved_dir.join(&names[0]).exists());
}

/// A second cluster in the same location starts with the same segment names.
#[tokio::test]
async fn preserved_wal_of_earlier_cluster_is_not_overwritten() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let name = segment(&server, 1);
    let (wal, preserved_dir) =
        (server.data_dir.join("pg_wal").join(&name), server.wal().unarchived_dir());
    let names = [name.clone()];
    for (content, originals) in [
        ("first", Originals::Stay),
        ("first", Originals::Stay),
        ("second", Originals::Stay),
        ("third", Originals::Go),
    ] {
        fs::write(&wal, content).expect("written");
        server.preserve_unarchived(&names, originals).await.expect("kept");
    }
    let text = |end: &str| fs::read_to_string(preserved_dir.join(format!("{name}{end}")));
    let texts = ["", ".1", ".2"].map(|end| text(end).expect("there"));
    assert_eq!(texts, ["third", "first", "second"]);
    assert!(text(".3").is_err());
    assert_eq!(server.preserved_files().expect("read"), names);
}

/// Otherwise the next attempt would remove data that was meant to be preserved.
#[tokio::test]
async fn marker_of_interrupted_move_is_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let waiting = [segment(&server, 1)];
    let mark = format!("move-aside failed {}", server.data_dir.display());
    server.data().mark_unfinished(&mark).expect("noted");
    server.preserve_unarchived(&waiting, Originals::Go).await.expect("kept");
    assert_eq!(server.data().unfinished(), Ok(Some(mark)));
    assert_eq!(server.preserved_files().expect("read"), waiting);
}

/// The thread of a canceled removal keeps running briefly, and its marker would get the next copy
/// removed.
#[tokio::test]
async fn removal_marker_is_written_under_the_data_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let (waiting, observer) = ([segment(&server, 1)], server.clone());
    let earlier = server.held.changing(move || {
        std::thread::sleep(Duration::from_millis(300));
        observer.data().unfinished()
    });
    let (earlier_marker, kept) =
        tokio::join!(earlier, server.preserve_unarchived(&waiting, Originals::Go));
    kept.expect("kept");
    assert_eq!(
        (earlier_marker, server.data().unfinished()),
        (Ok(Ok(None)), Ok(Some(CLEARING.into())))
    );
}

#[tokio::test]
async fn wal_is_moved_under_the_data_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let name = segment(&server, 1);
    let (from, to) =
        (server.data_dir.join("pg_wal").join(&name), server.wal().unarchived_dir().join(&name));
    fs::create_dir(server.wal().unarchived_dir()).expect("mkdir");
    let (names, how) = ([name], Preservation::of(Originals::Go));
    let step = RunningStep::begin(Step::Archiving);
    let moves = server.preserve_batch(&names, &how, &step);
    assert_eq!(appears_before_lock_release(&server, &to, moves).await, (false, Ok(())));
    let name = segment(&server, 2);
    let done = server.wal().status_dir().join(format!("{name}.done"));
    let marks = server.mark_archived(&name);
    assert_eq!(appears_before_lock_release(&server, &done, marks).await, (false, Ok(())));
    assert!(to.exists() && done.exists() && !from.exists());
}

#[tokio::test]
async fn archiving_stops_after_two_consecutive_failures() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=5).map(|number| segment(&server, number)).collect();
    let attempt_log = dir.path().join("asked");
    let failing_command = format!("echo %f >> {}; false", attempt_log.display());
    let waiting = server.wal().waiting_for_archive().expect("read");
    let outcome = server
        .archive_waiting(&failing_command, waiting, MINUTE, &Preservation::of(Originals::Stay))
        .await;
    assert_eq!(outcome.expect("offered").left, names);
    assert_eq!(fs::read_to_string(attempt_log).expect("asked").lines().count(), 2);
}

#[tokio::test]
async fn marking_file_without_ready_status_succeeds() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let name = segment(&server, 1);
    assert_eq!(server.mark_archived("000000010000000000000007").await, Ok(()));
    fs::create_dir(server.wal().status_dir().join(format!("{name}.done"))).expect("mkdir");
    let refused = server.mark_archived(&name).await.expect_err("a directory is in the way");
    assert!(refused.says("could not rename"), "{refused}");
}

/// Only consecutive failures mean that the archive is unavailable. The first error is reported.
#[tokio::test]
async fn isolated_failures_do_not_stop_archiving() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let names: Vec<String> = (1..=5).map(|number| segment(&server, number)).collect();
    let command = "case %f in *[135]) echo no %f >&2; false;; esac";
    let outcome = server
        .archive_waiting(command, names.clone(), MINUTE, &Preservation::of(Originals::Stay))
        .await
        .expect("handed");
    assert_eq!(outcome.archived, [names[1].clone(), names[3].clone()]);
    assert_eq!(outcome.left, [names[0].clone(), names[2].clone(), names[4].clone()]);
    assert!(outcome.problem.contains(&names[0]), "{}", outcome.problem);
}
