use super::*;

#[test]
fn earlier_moved_aside_directory_is_never_overwritten() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let places = [dir.path().join("data"), dir.path().join("wal")];
    let tail =
        || unused_suffix(Files::of(None), &places, "failed").expect("the paths can be checked");
    assert_eq!(tail(), "failed");
    fs::create_dir(dir.path().join("data.failed")).expect("mkdir");
    fs::create_dir(dir.path().join("wal.failed.2")).expect("mkdir");
    assert_eq!(tail(), "failed.3");
    let named = [dir.path().join("old.failed")];
    assert_eq!(unused_suffix(Files::of(None), &named, "failed"), Ok("failed.2".into()));
    fs::write(dir.path().join("file"), "").expect("written");
    let inaccessible = [dir.path().join("file/data")];
    assert!(
        unused_suffix(Files::of(None), &inaccessible, "failed").is_err(),
        "the destination might exist"
    );
}

#[test]
fn retargeted_symlink_keeps_its_owner() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let link = dir.path().join("pg_wal");
    std::os::unix::fs::symlink("/nowhere", &link).expect("symlink");
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::lchown(&link, Some(4321), None).expect("chown");
    }
    let owner = || fs::symlink_metadata(&link).expect("a link").uid();
    let before = owner();
    retarget_symlink(Files::of(None), &link, dir.path()).expect("pointed");
    assert_eq!((fs::read_link(&link).expect("a link"), owner()), (dir.path().into(), before));
}

#[test]
fn existing_destination_file_is_not_replaced() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (from, to) = (dir.path().join("PG_VERSION"), dir.path().join("data.failed"));
    fs::create_dir(&to).expect("mkdir");
    fs::write(&from, "new").expect("written");
    fs::write(to.join("PG_VERSION"), "old").expect("written");
    assert!(move_entries(Files::of(None), std::slice::from_ref(&from), (dir.path(), &to)).is_err());
    assert_eq!(fs::read_to_string(to.join("PG_VERSION")).expect("there"), "old");
    assert!(from.exists());
}

#[test]
fn move_is_parsed_from_marker() {
    let begun = Move { tail: "failed.2".into(), real: "/srv/my data".into() };
    assert_eq!(Move::parse(&begun.text()), Some(begun));
    for other in ["clear", "move-aside failed data", "move-aside a/b /data"] {
        assert_eq!(Move::parse(other), None, "{other}");
    }
    assert_eq!(
        Move::parse("move-aside /srv/my data.failed"),
        None,
        "the format of another version"
    );
}

#[test]
fn moved_or_unused_tablespace_is_left_in_place() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let link = dir.path().join("link");
    let stays = |name: &str, ours: &[&str]| {
        let target = dir.path().join(name);
        fs::create_dir(&target).expect("mkdir");
        let ours: Vec<PathBuf> = ours.iter().map(|name| target.join(name)).collect();
        ours.iter().for_each(|path| fs::write(path, "").expect("written"));
        let outside = ExternalDir { link: link.clone(), target: target.clone(), ours, wal: false };
        std::os::unix::fs::symlink(&target, &link).expect("symlink");
        move_outside(Files::of(None), &outside, "failed").expect("moved");
        let stays = fs::read_link(&link).expect("a link") == target;
        fs::remove_file(&link).expect("removed");
        stays
    };
    assert!(stays("one.failed", &["PG_15_1"]), "the tablespace was already moved");
    assert!(stays("two", &[]) && !dir.path().join("two.failed").exists());
    assert!(!stays("three", &["PG_15_1"]));
    assert!(dir.path().join("three.failed/PG_15_1").exists());
}

#[test]
fn directory_gets_owner_and_mode_even_if_it_exists() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (model, new) = (dir.path().join("model"), dir.path().join("new"));
    fs::create_dir(&model).expect("mkdir");
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(&model, Some(4321), Some(4322)).expect("chown");
    }
    fs::set_permissions(&model, Permissions::from_mode(0o2750)).expect("chmod");
    let owner_and_mode = |path: &Path| {
        let meta = fs::metadata(path).expect("there");
        (meta.uid(), meta.gid(), meta.mode())
    };
    for _ in 0..2 {
        create_dir_like(Files::of(None), &model, &new).expect("made");
        assert_eq!(owner_and_mode(&new), owner_and_mode(&model));
    }
    assert!(create_dir_like(Files::of(None), &model, &dir.path().join("absent/new")).is_err());
}

/// Covers a move next to the data directory, a move inside it, and an interruption between the
/// rename and the creation of the new directory.
#[tokio::test]
async fn interrupted_move_resumes_at_same_destination() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let home = home.path().canonicalize().expect("the directory exists");
    let server = Server::example(&home);
    let data = server.data_dir.clone();
    let begun = |tail: &str| {
        let mark = format!("move-aside {tail} {}", data.display());
        server.data().mark_unfinished(&mark).expect("noted");
    };
    fs::write(data.join("PG_VERSION"), "15").expect("written");
    let beside = home.join("data.failed");
    let record = format!("data {}\nwal /elsewhere\n", data.display());
    fs::write(home.join("locations"), record).expect("written");
    assert_eq!(server.move_aside("failed").await, Ok(beside.clone()));
    assert_eq!(
        server.data().recorded_waldir(),
        Ok(None),
        "the cluster's directories are now free for other use"
    );
    assert!(beside.join("PG_VERSION").exists() && !data.join("PG_VERSION").exists());
    for name in ["data.failed.2", "data.failed_bootstrap"] {
        fs::create_dir(home.join(name)).expect("mkdir");
    }
    assert_eq!(
        (server.moved_aside_count("failed"), server.data().check_no_moved_aside_inside()),
        (2, Ok(()))
    );

    let inside = data.join(".surus-aside/pgsql_tmp.data.half");
    fs::create_dir_all(inside.join("base")).expect("mkdir");
    fs::write(data.join("PG_VERSION"), "15").expect("written");
    begun("half");
    assert_eq!(server.move_aside("other").await, Ok(inside.clone()));
    assert!(inside.join("PG_VERSION").exists() && server.data().unfinished() == Ok(None));
    let refused =
        server.data().check_no_moved_aside_inside().expect_err("pg_rewind would remove it");
    assert!(refused.says("pgsql_tmp.data.half was moved aside"), "{refused}");

    let renamed = home.join("data.last");
    fs::remove_dir_all(data.join(".surus-aside")).expect("the directory existed");
    fs::rename(&data, &renamed).expect("renamed");
    fs::write(renamed.join("PG_VERSION"), "15").expect("written");
    begun("last");
    assert_eq!(server.move_aside("other").await, Ok(renamed));
    assert!(data.is_dir());
}

/// pg_rewind removes files that its source does not have, including files behind symlinks (P4).
#[test]
fn rewind_is_refused_for_moved_aside_data_behind_symlink() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let server = Server::example(dir.path());
    for place in ["pg_wal", "pg_tblspc/16384"] {
        assert_eq!(server.data().check_no_moved_aside_inside(), Ok(()));
        let kept = server.data_dir.join(place).join(".surus-aside");
        fs::create_dir_all(kept.join("pgsql_tmp.data.failed")).expect("mkdir");
        let refused = server.data().check_no_moved_aside_inside().expect_err(place);
        assert!(refused.says("was moved aside"), "{refused}");
        fs::remove_dir_all(kept).expect("the directory existed");
    }
}
