use super::*;

/// Reading any of these would block the daemon forever or exhaust its memory.
/// Spec: SEC-1.
#[test]
fn fifo_device_and_huge_file_are_not_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    let made = std::process::Command::new("mkfifo").arg(at("pipe")).status();
    assert!(made.expect("mkfifo runs").success());
    std::os::unix::fs::symlink("/dev/zero", at("endless")).expect("a link");
    let hole = File::create(at("hole")).expect("created");
    hole.set_len(1 << 33).expect("a sparse file");
    for name in ["pipe", "endless", "hole"] {
        let error = Files::of(None).read(&at(name)).expect_err(name);
        assert!(error.says("could not read") && error.says(name), "{error}");
    }
    std::os::unix::fs::symlink("/dev/null", at("none")).expect("a link");
    assert_eq!(Files::of(None).read(&at("none")), Ok(Some(String::new())));
}

/// Spec: PR-6.
#[test]
fn group_access_follows_directory_except_for_secrets() {
    let dir = tempfile::tempdir().expect("a directory");
    let mode_of = |path: &Path| fs::metadata(path).expect("there").mode() & 0o777;
    for (directory, wanted) in [(0o750, 0o640), (0o700, 0o600), (0o755, 0o600)] {
        fs::set_permissions(dir.path(), Permissions::from_mode(directory)).expect("chmod");
        let (plain, private) =
            (dir.path().join(format!("{directory}")), dir.path().join("private"));
        Files::of(None).write(&plain, "x").expect("written");
        Files::of(None).write_private(&private, "x").expect("written");
        assert_eq!((mode_of(&plain), mode_of(&private)), (wanted, 0o600), "{directory:o}");
    }
}

/// Otherwise any user could briefly enter the log directory and stay in it.
#[test]
fn directory_is_created_with_restricted_mode() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("log/of/ours");
    Files::of(None).make_dir_with(&dir, 0o700).expect("made");
    assert_eq!(fs::metadata(dir).expect("there").mode() & 0o777, 0o700);
}

/// On some distributions all users may read the settings, but only PostgreSQL may read the rules.
#[test]
fn file_mode_depends_on_old_file_and_directory() {
    let home = tempfile::tempdir().expect("a directory");
    for (directory, before, wanted) in [
        (0o755, Some(0o664), 0o644),
        (0o755, Some(0o640), 0o640),
        (0o755, Some(0o604), 0o604),
        (0o755, Some(0o600), 0o600),
        (0o755, None, 0o600),
        (0o750, Some(0o640), 0o640),
        (0o750, Some(0o604), 0o640),
        (0o750, None, 0o640),
        (0o710, Some(0o644), 0o600),
        (0o705, Some(0o644), 0o604),
    ] {
        let dir = home.path().join(format!("{directory:o} {before:?}"));
        let path = dir.join("pg_hba.conf");
        fs::create_dir(&dir).expect("mkdir");
        if let Some(mode) = before {
            fs::write(&path, "old").expect("written");
            fs::set_permissions(&path, Permissions::from_mode(mode)).expect("chmod");
        }
        fs::set_permissions(&dir, Permissions::from_mode(directory)).expect("chmod");
        let mode = mode_of(&path, &dir, Readers::AsBefore).expect("the mode can be determined");
        assert_eq!(mode, wanted, "{directory:o} {before:?}");
    }
}

#[test]
fn missing_file_is_distinguished_from_unreadable_file() {
    let (dir, files) = (tempfile::tempdir().expect("a directory"), Files::of(None));
    let (file, absent) = (dir.path().join("file"), dir.path().join("absent"));
    let largest = File::create(&file).expect("created");
    largest.set_len(FILE_BYTES_MAX).expect("a sparse file");
    let read = files
        .read_bytes(&file)
        .expect("the file is within the size limit")
        .expect("the file exists");
    assert_eq!(read.len() as u64, FILE_BYTES_MAX);
    assert_eq!((files.entries(&absent), files.remove(&absent)), (Ok(Vec::new()), Ok(())));
    assert!(files.entries(&file).is_err() && files.remove(dir.path()).is_err());
}

/// These tests need root or take seconds.
mod slow {
    use std::process::Command;

    use super::*;
    use crate::testing::prerequisite::{has, has_root};

    /// Traces other unit tests, and applies the rules in `tests/durability/` to them. Promise P6.
    #[test]
    fn changes_of_unit_tests_are_flushed() {
        let runs = |program: &str, args: &[&str]| {
            Command::new(program).args(args).output().is_ok_and(|it| it.status.success())
        };
        if !has("strace", runs("strace", &["--version"]), "the program is not installed")
            || !has("python", runs("python3", &["-c", "import tomllib"]), "needs Python 3.11")
        {
            return;
        }
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/durability/unit_tests.py");
        let binary = std::env::current_exe().expect("the test binary has a path");
        let output = Command::new(script).arg(binary).output().expect("the script starts");
        let printed = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    }

    /// Spec: SEC-1.
    #[test]
    fn file_owner_depends_on_who_controls_the_directory() {
        if !has_root() {
            return;
        }
        let account = Account::by_name("nobody").expect("the OS user exists");
        let home = tempfile::tempdir().expect("a directory");
        fs::set_permissions(home.path(), Permissions::from_mode(0o755)).expect("chmod");
        let [ours, theirs] = ["ours", "theirs"].map(|name| home.path().join(name));
        [&ours, &theirs].iter().for_each(|dir| fs::create_dir(dir).expect("mkdir"));
        account.own(&theirs).expect("chown");
        let files = Files::of(Some(&account));
        assert!(files.may_chown(&ours.join("x")) && !files.may_chown(&theirs.join("x")));
        assert!(Files::of(None).may_chown(&theirs.join("x")));
        let owners = |dir: &Path| {
            files.write_state_file(&dir.join("note"), "x").expect("written");
            files.write(&dir.join("file"), "x").expect("written");
            files.make_dir(&dir.join("a/b")).expect("made");
            ["note", "file", "a/b"].map(|name| fs::metadata(dir.join(name)).expect("there").uid())
        };
        assert_eq!(owners(&ours), [0, account.uid, account.uid]);
        assert_eq!(owners(&theirs), [account.uid; 3]);
    }

    /// The PostgreSQL OS user chooses the path of the server log, whose last lines are published.
    #[test]
    fn user_controlled_path_is_read_without_root_privileges() {
        if !has_root() {
            return;
        }
        let account = Account::by_name("nobody").expect("the OS user exists");
        let home = tempfile::tempdir().expect("a directory");
        let (files, secret) = (Files::of(Some(&account)), home.path().join("secret"));
        fs::write(&secret, "root's own").expect("written");
        fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).expect("ours");
        let read = || fs::read(&secret);
        assert!(read().is_ok() && files.as_postgres_user(read).is_err());
    }

    /// A file system that is unmounted when this is dropped.
    struct Mounted<'a>(&'a Path);

    impl Drop for Mounted<'_> {
        fn drop(&mut self) {
            Command::new("umount").arg("-l").arg(self.0).status().ok();
        }
    }

    /// If the data directory is a mount point, its marker files are stored next to it, possibly on a
    /// read-only root file system.
    /// Promise P7.
    #[test]
    fn removing_missing_file_succeeds_on_read_only_file_system() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mount = Command::new("mount");
        let mounted = mount.args(["-t", "tmpfs", "-o", "ro", "none"]).arg(dir.path()).output();
        let is_mounted = mounted.is_ok_and(|output| output.status.success());
        if !has("namespaces", is_mounted, "could not mount a tmpfs") {
            return;
        }
        let _mounted = Mounted(dir.path());
        let mark = dir.path().join("data.surus-incomplete");
        assert_eq!(Files::of(None).remove_durably(&mark), Ok(()));
    }
}
