//! A disk that a test can power off or freeze.
#![allow(dead_code)] // each test uses only a part
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::prerequisite::require;

/// Time allowed for killed processes to close their files.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(60);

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
        run("mount", &["-t", "ext4", &device, text(&attached.mount)])?;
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
        // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH
        const SHUTDOWN: u32 = 0x8004_587d;
        let how: u32 = 2;
        let root = File::open(&self.mount).map_err(|e| e.to_string())?;
        // SAFETY: the ioctl reads one integer, which outlives the call.
        match unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN as _, &raw const how) } {
            0 => Ok(()),
            _ => Err(format!("EXT4_IOC_SHUTDOWN: {}", io::Error::last_os_error())),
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
        run("mount", &["-t", "ext4", &self.device, text(&self.mount)]).map(|_| ())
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

/// Creates an image file of this size with an empty ext4 file system.
pub fn make_image(image: &Path, megabytes: u64) -> Result<(), String> {
    File::create(image).and_then(|f| f.set_len(megabytes << 20)).map_err(|e| e.to_string())?;
    run("mkfs.ext4", &["-q", "-F", "-E", "lazy_itable_init=0", text(image)]).map(|_| ())
}
