use std::cell::Cell;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use super::*;
use surus_pure::cluster::state::{ClusterState, Initialize, Member};
use surus_pure::config::load;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;

/// The timeline cannot be derived from the number of history rows, because `max_timelines_history`
/// keeps only a few.
#[test]
fn summary_shows_newest_timeline() {
    let initialize = Initialize::Done { system_identifier: "77".into() };
    let mut state = ClusterState { initialize, ..ClusterState::default() };
    state.timelines.record(257, &[Switch { timeline: 255, at: Lsn(7) }]);
    let saved =
        Saved::new(&state, Default::default(), String::new()).expect("the cluster is initialized");
    assert_eq!(summary(&saved)["timeline"], 257);
}

/// A snapshot contains the secrets of the dynamic configuration.
#[test]
fn snapshot_file_is_readable_only_by_owner() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("saved.json");
    private_file::write_durably(&file, "{}").expect("written");
    assert_eq!(fs::metadata(&file).expect("the file exists").mode() & 0o777, 0o600);
}

/// A briefly busy member returns no key. Without the key, the old majority would keep running
/// alongside the restored cluster.
#[test]
fn snapshot_is_requested_again_until_it_has_key() {
    let initialize = Initialize::Done { system_identifier: "77".into() };
    let state = ClusterState { initialize, ..ClusterState::default() };
    let saved =
        Saved::new(&state, Default::default(), String::new()).expect("the cluster is initialized");
    let answer = |saved: &Saved| {
        let body = saved.sealed().to_string();
        Response { code: 200, body, etag: None }
    };
    let key = OwnKeys::new(&[PrivateKey([1; 32])]).and_then(|own| own.generate_snapshot_key(""));
    let without = answer(&saved);
    let with = answer(&saved.with_key(Some(key.expect("key generation succeeds"))));
    let requests = Cell::new(0);
    let again = || {
        requests.set(requests.get() + 1);
        Ok(if requests.get() == 2 { with.clone() } else { without.clone() })
    };
    let read = with_key(without.clone(), again).expect("a snapshot");
    assert_eq!((read.has_key(), requests.get()), (true, 2));
    let never = with_key(without.clone(), || Ok(without.clone()))
        .expect("a snapshot without a key is still returned");
    assert!(!never.has_key());
}

/// Otherwise members of the other cluster would overwrite their data with this node's data, or the
/// reverse.
#[test]
fn restore_requires_matching_scope_and_system_identifier() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    fs::create_dir_all(data.join("global")).expect("made");
    fs::write(data.join("global/pg_control"), 77_u64.to_ne_bytes()).expect("written");
    // When running as root, the files are read with their owner's privileges.
    fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o755)).expect("opened");
    if let Ok(account) = Account::by_name("nobody") {
        account.own(&data).ok();
    }
    let text = "scope: s\nname: n1\nrestapi: {listen: 'h:1'}\n\
        raft: {data_dir: DIR/state, self_addr: 'h:2'}\n\
        postgresql: {listen: 'h:3', data_dir: DIR/data, authentication: \
        {superuser: {username: a}, replication: {username: b}}}\n";
    let text = text.replace("DIR", &dir.path().display().to_string());
    let config =
        load("surus.yml".as_ref(), &text, &Default::default()).expect("the configuration is valid");
    let checked = |scope: &str, system_identifier: &str| {
        let initialize = Initialize::Done { system_identifier: system_identifier.into() };
        let state = ClusterState { initialize, ..ClusterState::default() };
        let names = (scope.to_owned(), String::from("c"));
        check(
            &Saved::new(&state, names, String::new()).expect("the cluster is initialized"),
            &config,
        )
    };
    assert_eq!(checked("service/s", "77"), Ok(()));
    let error = checked("service/s", "78").expect_err("the snapshot is from another cluster");
    assert!(error.says("the snapshot has system identifier 78"), "{error}");
    let error =
        checked("service/t", "77").expect_err("the snapshot is from a test clone of the cluster");
    assert!(error.says("the snapshot belongs to cluster service/t"), "{error}");
}

/// The member is newer than this node's configuration file and would run alongside the new cluster.
#[test]
fn running_member_known_only_from_snapshot_is_detected() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let at = listener.local_addr().expect("the listener has an address").to_string();
    let text = "scope: s\nname: n1\nrestapi: {listen: '127.0.0.1:1'}\n\
        raft: {data_dir: /absent, self_addr: '127.0.0.1:1'}\n";
    let config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    let detect = |member: Member| {
        let initialize = Initialize::Done { system_identifier: "77".into() };
        let members = [(7, member)].into();
        let state = ClusterState { initialize, members, ..ClusterState::default() };
        find_running_node(
            &Saved::new(&state, Default::default(), "".into()).expect("the cluster is initialized"),
            &config,
        )
    };
    assert_eq!(detect(Member::default()), None);
    let api_url = format!("http://{at}/patroni");
    let by_rest = detect(Member { api_url, ..Member::default() });
    assert_eq!(by_rest, Some(format!("http://{at}")));
    assert_eq!(detect(Member { raft_addr: at.clone(), ..Member::default() }), Some(at));
}

/// Only `log` was moved aside. With the counters from the old journal, the node would not follow
/// any leader for a long time.
#[test]
fn restore_discards_old_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("journal");
    let written = Journal::open(&path).and_then(|mut old| old.append("node", 1, &json!({})));
    written.expect("the journal is writable");
    let initialize = Initialize::Done { system_identifier: "77".into() };
    let state = ClusterState { initialize, ..ClusterState::default() };
    let saved =
        Saved::new(&state, Default::default(), String::new()).expect("the cluster is initialized");
    assert_eq!(
        write_restored_log(dir.path(), 7, &saved.restore(7, Member::default(), "now")),
        Ok(())
    );
    let known = Journal::read_stopped(&path).expect("the journal is readable");
    assert!(!known.is_empty() && !known.contains_key("node"), "{known:?}");
}

/// Spec: CON-14.
#[test]
fn restore_does_not_overwrite_existing_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let initialize = Initialize::Done { system_identifier: "77".into() };
    let state = ClusterState { initialize, ..ClusterState::default() };
    let saved =
        Saved::new(&state, Default::default(), String::new()).expect("the cluster is initialized");
    let key = OwnKeys::new(&[PrivateKey([1; 32])]).and_then(|own| own.generate_snapshot_key(""));
    let key = key.expect("key generation succeeds");
    let saved = saved.with_key(Some(key.clone()));
    let restoration = saved.restore(7, Member::default(), "now");
    assert_eq!(write_restored_log(dir.path(), 7, &restoration), Ok(()));
    let path = dir.path().join("log");
    let first = SledLog::read_stopped(&path).expect("a log");
    assert_eq!((first.keys.len(), &first.keys[1]), (2, &PrivateKey(key.secret)));
    assert_eq!(first.identity.clone().and_then(|own| own.voucher), Some(key.voucher));
    let again = write_restored_log(dir.path(), 8, &saved.restore(8, Member::default(), "now"));
    assert!(again.is_err_and(|why| why.says("nothing was changed")));
    assert_eq!(SledLog::read_stopped(&path).expect("a log"), first);
}
