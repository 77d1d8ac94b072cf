use super::*;

#[test]
fn moved_deadline_is_visible_in_other_mapping() {
    let (memory, fd) = Memory::create(b"/data").expect("a memfd");
    assert!(!memory.move_deadline(0, 100), "a disarmed page stays disarmed");
    memory.set_grant(Grant::new(7, 100));
    assert!(!memory.move_deadline(6, 200) && memory.move_deadline(7, 200));
    let sequence = memory.sequence();
    assert!(memory.move_deadline(7, 200) && memory.move_deadline(7, 201));
    assert_eq!(memory.sequence(), sequence, "a later deadline does not wake the guard");
    assert!(memory.move_deadline(7, 150), "the ttl was lowered");
    assert_ne!(memory.sequence(), sequence, "an earlier deadline wakes the guard");
    assert_eq!((memory.grant().deadline(), memory.grant().is_of(7)), (150, true));
    let other = Memory::open(&fd).expect("the same page");
    assert_eq!((other.grant(), other.path()), (memory.grant(), b"/data".to_vec()));
}

/// Otherwise a server could start before its guard knows about it.
#[test]
fn notification_is_acknowledged_only_by_later_read() {
    let (memory, _fd) = Memory::create(b"/data").expect("a memfd");
    let first = memory.notify();
    assert!(!memory.has_acknowledged(first));
    memory.acknowledge(memory.sequence());
    let second = memory.notify();
    assert!(memory.has_acknowledged(first) && !memory.has_acknowledged(second));
    memory.acknowledge(second.wrapping_add(3));
    assert!(memory.has_acknowledged(first) && memory.has_acknowledged(second));
    assert_eq!(memory.server(), (0, 0));
    memory.set_server(7, 99);
    assert_eq!(memory.server(), (7, 99));
}

#[test]
fn open_rejects_files_that_are_not_guard_pages() {
    assert!(Memory::open(std::fs::File::open("/dev/null").expect("/dev/null exists")).is_err());
    let fd = memfd_create(c"other", MemfdFlags::CLOEXEC).expect("a memfd");
    ftruncate(&fd, SIZE as u64).expect("ftruncate succeeds");
    assert!(Memory::open(&fd).is_err());
    let (memory, fd) = Memory::create(b"/data").expect("a memfd");
    for size in [0, 2 * SIZE] {
        ftruncate(&fd, size as u64).expect_err("resizing must fail, or it could crash the guard");
    }
    memory.version.store(VERSION + 1, SeqCst);
    assert!(Memory::open(&fd).is_err(), "the page has another layout");
    assert!(Memory::open_any(&fd).is_ok(), "the next guard must be able to inherit the grant");
}

#[test]
fn overlong_path_is_rejected() {
    let longest = [b'a'; PATH_BYTES_MAX];
    let (memory, _fd) = Memory::create(&longest).expect("the path fits");
    assert_eq!(memory.path(), longest);
    assert!(Memory::create(&[b'a'; PATH_BYTES_MAX + 1]).is_err());
}

#[test]
fn pages_of_earlier_releases_are_read() {
    let (earlier, later) = ("/tmp/golden/c/node1/pg/data", "/tmp/golden/n1/data");
    for (version, data_dir, is_current) in [
        ("0.2.0", earlier, false),
        ("0.4.0", earlier, false),
        ("0.6.0", later, false),
        ("0.7.0", later, true),
        ("0.10.0", later, true),
    ] {
        let release = crate::testing::golden(version);
        let sample = std::fs::read(release.join("guard.page")).expect("the file exists");
        let fd = memfd_create(c"surus-guard", MemfdFlags::CLOEXEC).expect("a memfd");
        rustix::io::write(&fd, &sample).expect("written");
        let page = Memory::open_any(&fd).expect("a known layout");
        assert_eq!(page.path(), data_dir.as_bytes());
        assert!(page.grant().is_of(page.epoch.load(SeqCst)));
        assert_eq!(page.is_current(), is_current, "a guard of another layout is replaced");
        assert_eq!(page.server().0, page.postmaster_pid.load(SeqCst));
        let pid_file = std::fs::read_to_string(release.join("markers/guard.pid")).expect("read");
        let lines: Vec<&str> = pid_file.lines().collect();
        assert_eq!(lines[0], page.guard_pid.load(SeqCst).to_string());
        assert_eq!(lines[2], format!("{:x}", page.nonce.load(SeqCst)));
    }
}
