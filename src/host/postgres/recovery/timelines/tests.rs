use super::*;

#[test]
fn timeline_ids_of_earlier_leaders_are_skipped() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = |timeline: u32| file(dir.path(), timeline);
    std::fs::write(file(3), "2\t0/5000000\tours\n").expect("write");
    skip(dir.path(), 2, 6, Files::of(None)).expect("6 is ahead");
    assert_eq!(std::fs::read_to_string(file(3)).expect("read"), "2\t0/5000000\tours\n");
    assert!(file(4).exists() && file(5).exists() && !file(6).exists());
    let placeholder = std::fs::read_to_string(file(4)).expect("read");
    assert_eq!(timeline_history::parse(&placeholder), Ok(Vec::new()));
    skip(dir.path(), 2, 6, Files::of(None)).expect("again");
    assert!(
        skip(dir.path(), 6, 6, Files::of(None)).is_err_and(|problem| problem.says("timeline 6"))
    );
    skip(dir.path(), 6, 7, Files::of(None)).expect("the next ID is unused");
    assert!(!file(7).exists());
}

/// PostgreSQL would treat the highest ID as the newest timeline and wait for its WAL forever.
#[test]
fn only_placeholders_of_failed_promotion_are_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let wal = server.wal().wal_dir();
    skip(&wal, 1, 3, Files::of(None)).expect("2 is skipped");
    std::fs::write(file(&wal, 3), "1\t0/5000000\tled\n").expect("write");
    skip(&wal, 3, 6, Files::of(None)).expect("4 and 5 are skipped");
    assert_eq!(server.remove_skipped(), Ok(vec![5, 4]));
    assert!(file(&wal, 2).exists() && file(&wal, 3).exists() && !file(&wal, 4).exists());
    assert_eq!(server.remove_skipped(), Ok(Vec::new()));
    std::fs::remove_dir_all(&wal).expect("the directory exists");
    assert_eq!(server.remove_skipped(), Ok(Vec::new()));
    std::fs::write(&wal, "").expect("write");
    assert!(server.remove_skipped().is_err(), "pg_wal is not a directory");
}

/// PostgreSQL rejects such a copy at every start ("requested timeline … is not a child of this
/// server's history").
#[test]
fn copy_outside_newest_timeline_history_is_detected() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    let diverges = |checkpoint, end, label: Option<u64>| {
        let (checkpoint, min_recovery_end) = (Lsn(checkpoint), Lsn(end));
        let known = Control { timeline: 2, checkpoint, min_recovery_end, ..Control::default() };
        let control = Control { min_recovery_timeline: if end > 0 { 2 } else { 0 }, ..known };
        let label = label.map(|at| BackupLabel { checkpoint: Lsn(at), ..BackupLabel::default() });
        server
            .diverges_from_newest_timeline(&control, label.as_ref())
            .expect("the histories are readable")
    };
    std::fs::write(file(&server.wal().wal_dir(), 2), "1\t0/100\ta\n").expect("write");
    assert!(!diverges(0x900, 0x900, None), "no newer timeline is known");
    std::fs::write(file(&server.wal().wal_dir(), 4), "1\t0/100\ta\n2\t0/500\tb\n").expect("write");
    std::fs::write(file(&server.wal().wal_dir(), 5), PLACEHOLDER_HISTORY).expect("write");
    assert!(!diverges(0x4ff, 0, None) && diverges(0x500, 0, None));
    assert!(!diverges(0x4ff, 0x500, None) && diverges(0x4ff, 0x501, None));
    assert!(!diverges(0x900, 0, Some(0x4ff)), "recovery starts at the checkpoint in backup_label");
    assert!(diverges(0x900, 0, Some(0x500)));
}

/// After 1,000 promotions, the history files have more than 20 MB.
#[test]
fn start_reads_no_history_below_the_newest() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::example(dir.path());
    std::fs::create_dir(file(&server.wal().wal_dir(), 2)).expect("a directory makes the read fail");
    std::fs::write(file(&server.wal().wal_dir(), 3), "1\t0/5000000\tled\n").expect("write");
    assert_eq!(server.remove_skipped(), Ok(Vec::new()));
}
