//! Tests of a failover during a base backup.
use super::*;

#[test]
fn base_backup_from_lost_leader_restarts_from_new_leader() {
    let mut build = Build::new(vec![], ReinitOptions::default());
    build.situation_of(1, Some("lead"), &[offer("lead", OfferKind::Leader)]);
    assert_eq!(build.copying(), ("basebackup".into(), from("lead")));
    let after_failover = [offer("other", OfferKind::Leader)];
    assert_eq!(build.situation_of(2, Some("other"), &after_failover), State::Waiting);
    assert_eq!(build.operation, None, "pg_basebackup is canceled");
    let problem = build.progress().problem;
    assert!(problem.starts_with("basebackup from lead: the source is unavailable"), "{problem}");
    build.situation_of(2, Some("other"), &after_failover);
    assert_eq!(build.copying(), ("basebackup".into(), from("other")));
}

#[test]
fn copy_that_may_still_succeed_is_not_abandoned() {
    let only = |leader| vec![offer(leader, OfferKind::Leader)];
    for (reason, method, epoch, leader, offers) in [
        ("the source's daemon may be restarting", "basebackup", 1, Some("lead"), only("lead")),
        ("there is no other source", "basebackup", 2, None, vec![]),
        ("the source is still a standby", "basebackup", 2, Some("lead"), offers()),
        ("the source was promoted", "basebackup", 2, Some("tagged"), only("tagged")),
        ("the method may read a backup", "restore", 2, Some("other"), only("other")),
    ] {
        let mut build = started(&[method]);
        assert_eq!(build.copying().1, from("tagged"));
        assert_eq!(build.situation_of(epoch, leader, &offers), State::Copying, "{reason}");
    }
}
