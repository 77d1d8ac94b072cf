//! Tests the files of saved WAL.
use super::*;
use crate::postgres::testing::{with_programs, write_segment};
use surus_pure::postgres::wal::lsn::Lsn;

/// Copies segment 3 and links segment 4. Returns their paths in pg_wal and in the save.
async fn save(server: &Server, may_be_acknowledged: bool) -> [(PathBuf, PathBuf); 2] {
    let segments = server.written_segments().await.expect("pg_wal is readable");
    let names = [name_of(segments[0]), name_of(segments[1])];
    let originals = names.iter().zip([false, true]);
    let originals = originals.map(|(name, may_link)| Original { name: name.clone(), may_link });
    let record = SavedWal { timeline: 1, may_be_acknowledged, ..SavedWal::default() };
    let saved = server.save_wal(7, record, originals.collect()).await.expect("saved");
    names.map(|name| (server.wal().wal_dir().join(&name), Path::new(&saved.path).join(name)))
}

fn example(dir: &Path) -> Server {
    let server = Server::example(dir);
    write_segment(&server, 3);
    write_segment(&server, 4);
    server
}

fn is_linked((one, other): &(PathBuf, PathBuf)) -> bool {
    is_same_file(&one.metadata().expect("exists"), &other.metadata().expect("exists"))
}

/// A rewind was postponed, and PostgreSQL starts on the same data.
#[tokio::test]
async fn links_become_copies_before_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = example(dir.path());
    let files = save(&server, true).await;
    assert_eq!(files.each_ref().map(is_linked), [false, true]);
    server.unlink_saved_wal().await.expect("copied");
    let (original, saved) = &files[1];
    let contents = fs::read(original).expect("read");
    fs::write(original, "recycled").expect("written");
    assert_eq!(fs::read(saved).expect("read"), contents);
}

#[tokio::test]
async fn repeated_save_extends_earlier_one_and_stays_permanent() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = example(dir.path());
    let [(original, saved), _] = save(&server, true).await;
    let longer = [fs::read(&original).expect("read"), b"more".to_vec()].concat();
    fs::write(&original, &longer).expect("written");
    fs::hard_link(&original, saved.with_file_name(TEMPORARY)).expect("a leftover");
    save(&server, false).await;
    assert_eq!([&original, &saved].map(|it| fs::read(it).expect("read")), [longer.clone(), longer]);
    let reported = server.expire_saved_wal(u64::MAX).await.expect("listed");
    assert!(matches!(&reported[..], [only] if only.is_permanent()), "{reported:?}");
}

/// Promise P4.
#[tokio::test]
async fn save_expires_only_if_its_record_says_so() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = example(dir.path());
    let [(_, saved), _] = save(&server, false).await;
    assert_eq!(server.expire_saved_wal(1).await.map(|it| it.len()), Ok(1));
    let record = saved.with_file_name(RECORD);
    let text = fs::read(&record).expect("read");
    fs::write(&record, "{}").expect("written");
    assert!(server.expire_saved_wal(u64::MAX).await.is_ok() && saved.exists());
    fs::write(&record, text).expect("written");
    assert_eq!(server.expire_saved_wal(u64::MAX).await, Ok(Vec::new()));
    assert!(!saved.with_file_name("").exists());
}

#[tokio::test]
async fn state_directory_is_used_if_sibling_cannot_be_created() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = example(dir.path());
    fs::write(dir.path().join("data.saved-wal"), "in the way").expect("written");
    let [(_, saved), _] = save(&server, true).await;
    assert!(saved.starts_with(server.state_dir.join(DIRECTORY)) && saved.exists());
}

#[tokio::test]
async fn only_wal_files_of_save_can_be_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = example(dir.path());
    save(&server, true).await;
    let name = "timeline-1-0000000000000007";
    let files = server.saved_files(name).expect("listed");
    assert_eq!(server.read_saved_wal(name, &files[1], 8).map(|it| it.len()), Ok(32));
    assert!(server.read_saved_wal(name, RECORD, 0).is_err());
    assert!(server.read_saved_wal("../data/pg_wal", &files[1], 0).is_err());
}

#[tokio::test]
async fn count_fails_unless_end_of_wal_is_reached() {
    let record = "echo 'rmgr: Transaction len (rec/tot): 34/ 34, tx: 7, lsn: 0/3000060, prev 0/28, \
                  desc: COMMIT'";
    let end = "echo 'error in WAL record at 0/3000060: invalid' >&2; exit 1";
    for (rest, number, count) in [(end, 3, Some(1)), (end, 5, None), ("exit 1", 3, None)] {
        let dir = tempfile::tempdir().expect("a directory");
        let script = format!("{record}; {rest}");
        let server = with_programs(dir.path(), &[("pg_waldump", script.as_str())]);
        let last = Segment { timeline: 1, begin: Lsn(number << 24), end: Lsn((number + 1) << 24) };
        let found = server.commits_from(Lsn(0x300_0060), last).await;
        assert_eq!(found.ok().map(|it| it.count), count, "{rest} in {number}");
    }
}

#[test]
fn staged_segment_is_read_first_and_never_archived() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let command =
        |mut text: String| server.prefer_staged_wal(&mut text).map(|()| text).expect("ok");
    assert_eq!(command("false".into()), "false");
    server.stage_wal("000000010000000000000003", b"saved", true).expect("staged");
    let wrapped = command("false".into());
    assert!(wrapped.ends_with("%p; false") && command(wrapped.clone()) == wrapped);
    let status = |name: &str| server.data_dir.join(format!("pg_wal/archive_status/{name}.ready"));
    let names = [
        "000000010000000000000003",
        "000000010000000000000003.partial",
        "000000030000000000000003",
    ];
    names.iter().for_each(|name| fs::write(status(name), "").expect("written"));
    server.unstage_wal(1).expect("removed");
    assert_eq!(names.map(|name| status(name).exists()), [false, false, true]);
    assert_eq!(command("false".into()), "false");
}
