//! A disk that a test can power off, freeze or fill. `SURUS_FILE_SYSTEM` selects its file system.
#![allow(dead_code)] // each test uses only a part
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::prerequisite::require;

/// Time allowed for killed processes to close their files.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileSystem {
    Xfs,
    Btrfs,
}

impl FileSystem {
    /// Returns `None` by default, in which case small volumes use tmpfs and other disks use ext4.
    fn selected() -> Option<FileSystem> {
        Some(match std::env::var("SURUS_FILE_SYSTEM").ok()?.as_str() {
            "xfs" => FileSystem::Xfs,
            "btrfs" => FileSystem::Btrfs,
            other => panic!("SURUS_FILE_SYSTEM is `{other}`, but must be `xfs` or `btrfs`"),
        })
    }
}

/// A file system in an image file on a loop device. It is unmounted on drop.
pub struct Loop {
    device: String,
    pub mount: PathBuf,
}

pub fn run(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).output().map_err(|e| e.to_string())?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    Err(format!("{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("the path is valid UTF-8")
}

impl Loop {
    /// Attaches and mounts the image with direct I/O, so that the file contains exactly what the
    /// file system wrote to its device.
    pub fn attach(image: &Path, mount: PathBuf) -> Result<Loop, String> {
        fs::create_dir_all(&mount).map_err(|e| e.to_string())?;
        let device = run("losetup", &["--direct-io=on", "--show", "-f", text(image)])?;
        let attached = Loop { device: device.clone(), mount };
        mount_disk(&device, &attached.mount)?;
        Ok(attached)
    }
}

impl Loop {
    /// Freezes the file system until the result is dropped. Writers block and cannot be killed.
    pub fn freeze(&self) -> Result<Frozen<'_>, String> {
        self.stall()?;
        Ok(Frozen(self))
    }

    /// Like [`Loop::freeze`], but lasts until [`Loop::thaw`] is called.
    pub fn stall(&self) -> Result<(), String> {
        run("fsfreeze", &["-f", text(&self.mount)]).map(|_| ())
    }

    pub fn thaw(&self) -> Result<(), String> {
        run("fsfreeze", &["-u", text(&self.mount)]).map(|_| ())
    }

    /// Simulates a power failure. Unflushed writes are lost, and every call fails until power is
    /// restored.
    pub fn cut_power(&self) -> Result<(), String> {
        // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. XFS and btrfs use the same numbers.
        const SHUTDOWN: u32 = 0x8004_587d;
        let how: u32 = 2;
        let root = File::open(&self.mount).map_err(|e| e.to_string())?;
        // SAFETY: the ioctl reads one integer, which outlives the call.
        match unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN as _, &raw const how) } {
            0 => Ok(()),
            _ => Err(format!("could not shut down the disk: {}", io::Error::last_os_error())),
        }
    }

    /// Remounts the file system with only what reached the disk. Kill processes using it first.
    pub fn restore_power(&self) -> Result<(), String> {
        let started = Instant::now();
        while let Err(error) = run("umount", &[text(&self.mount)]) {
            if started.elapsed() > UNMOUNT_TIMEOUT {
                return Err(error);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        mount_disk(&self.device, &self.mount)
    }
}

/// Moves this thread, and the processes that it starts, into a new mount namespace. If a process of
/// another test held a copy of a mount, unmounting would not release the file system, and the next
/// mount would reuse the shut-down instance.
pub fn unshare_mounts() -> Result<(), String> {
    // SAFETY: the system call takes no pointers.
    if unsafe { libc::unshare(libc::CLONE_NEWNS) } != 0 {
        return Err(format!("could not create a mount namespace: {}", io::Error::last_os_error()));
    }
    run("mount", &["--make-rslave", "/"]).map(|_| ())
}

/// Creates a 64 MB disk under `home` whose power can be cut. Returns `None` if the test is
/// skipped. Call this before starting other threads.
pub fn disk_with_power(home: &Path) -> Option<Loop> {
    large_disk_with_power(home, 64)
}

/// Like [`disk_with_power`], but with the given size.
pub fn large_disk_with_power(home: &Path, megabytes: u64) -> Option<Loop> {
    let image = home.join("image");
    let disk = unshare_mounts()
        .and_then(|()| make_image(&image, megabytes))
        .and_then(|()| Loop::attach(&image, home.join("disk")));
    require("loop-devices", disk)
}

pub struct Frozen<'a>(&'a Loop);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.0.thaw().expect("a frozen disk can be thawed");
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        run("umount", &["-l", text(&self.mount)]).ok();
        run("losetup", &["-d", &self.device]).ok();
    }
}

/// Creates an image file of at least this size with an empty file system.
pub fn make_image(image: &Path, megabytes: u64) -> Result<(), String> {
    // XFS needs 300 MB. Its log, like the metadata of btrfs, takes a fixed amount.
    let enlarged = (megabytes + 100).max(300);
    let (program, options, megabytes) = match FileSystem::selected() {
        None => ("mkfs.ext4", vec!["-F", "-E", "lazy_itable_init=0"], megabytes),
        Some(FileSystem::Xfs) => ("mkfs.xfs", vec![], enlarged),
        Some(FileSystem::Btrfs) => ("mkfs.btrfs", vec![], enlarged),
    };
    File::create(image).and_then(|f| f.set_len(megabytes << 20)).map_err(|e| e.to_string())?;
    run(program, &[options, vec!["-q", text(image)]].concat()).map(|_| ())
}

/// Mounts a device or an image file.
fn mount_disk(source: &str, dir: &Path) -> Result<(), String> {
    let (kind, options) = match FileSystem::selected() {
        None => ("ext4", "defaults"),
        // A test may mount the copy of a mounted image.
        Some(FileSystem::Xfs) => ("xfs", "nouuid"),
        Some(FileSystem::Btrfs) => ("btrfs", "defaults"),
    };
    run("mount", &["-t", kind, "-o", options, source, text(dir)]).map(|_| ())
}

/// Mounts an empty volume of about this size on `dir`. Unmounting the volume deletes it.
pub fn mount_volume(dir: &Path, megabytes: u64) -> Result<(), String> {
    if FileSystem::selected().is_some() {
        let image = tempfile::NamedTempFile::new().map_err(|e| e.to_string())?;
        make_image(image.path(), megabytes)?;
        mount_disk(text(image.path()), dir)?;
    } else {
        run("mount", &["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "none", text(dir)])?;
    }
    fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).map_err(|e| e.to_string())
}

/// Creates a data directory on a test's disk. On btrfs, the directory is a subvolume.
pub fn create_data_dir(dir: &Path) -> Result<(), String> {
    match FileSystem::selected() {
        Some(FileSystem::Btrfs) => run("btrfs", &["subvolume", "create", text(dir)]).map(|_| ()),
        _ => fs::create_dir(dir).map_err(|e| e.to_string()),
    }
}

/// Creates a file in `dir` that leaves only this much free space.
pub fn leave_free(dir: &Path, megabytes: u64) -> Result<(), String> {
    let free = surus_host::os::disk_space::DiskSpace::of(dir).map_err(|e| e.to_string())?.free;
    let length = free.saturating_sub(megabytes << 20).to_string();
    run("fallocate", &["-l", &length, text(&dir.join("filler"))]).map(|_| ())
}
