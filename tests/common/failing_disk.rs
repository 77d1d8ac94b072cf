//! Disk fault injection for one process: its n-th modifying system call fails (`failing_disk.c`).
//!
//! Calls that rustix makes directly bypass the C library and are not intercepted. See Cargo.toml.
#![allow(dead_code)] // each test uses only a part
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

/// How the selected call fails.
#[derive(Clone, Copy, Debug)]
#[repr(i64)]
pub enum How {
    /// The process is terminated just before the call, as by `kill -9`.
    Ends = 1,
    /// The call fails with EIO.
    Fails = 2,
    /// This call and every later call that needs disk space fail with ENOSPC. If this call is a
    /// write, half of its bytes are still written.
    IsFull = 3,
    /// The call fails with EMFILE. Only calls that open a file count, including read-only opens.
    NoDescriptor = 4,
}

pub const ALL_FAILURE_MODES: [How; 4] = [How::Ends, How::Fails, How::IsFull, How::NoDescriptor];

/// Offset of the failed call's name in the shared page.
const FAILED_CALL_OFFSET: usize = 64;

pub struct FailingDisk {
    library: PathBuf,
    page: PathBuf,
}

impl FailingDisk {
    /// Builds the library and the shared page in `dir`, accessible to the OS users that run the
    /// daemons. Requires a C compiler.
    pub fn make(dir: &Path) -> FailingDisk {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/common/failing_disk.c");
        let library = dir.join("failing_disk.so");
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).args([source, "-ldl"]);
        assert!(cc.status().expect("a C compiler").success());
        let page = dir.join("failing_disk.page");
        fs::write(&page, [0; 4096]).expect("create the page file");
        for (path, mode) in [(dir, 0o755), (&page, 0o666)] {
            fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("chmod");
        }
        FailingDisk { library, page }
    }

    /// Returns the instance that controls the current process, which must have been started with
    /// its environment variables.
    pub fn from_environment() -> FailingDisk {
        let named = |name: &str| {
            PathBuf::from(std::env::var_os(name).expect("the environment variable is set"))
        };
        // The library has removed itself from the environment, so derive its path from the page's.
        let page = named("FAILING_PAGE");
        FailingDisk { library: page.with_file_name("failing_disk.so"), page }
    }

    /// Returns the environment variables for a process whose changes under `dir` are counted.
    pub fn variables(&self, dir: &Path) -> [(&'static str, PathBuf); 3] {
        [
            ("LD_PRELOAD", self.library.clone()),
            ("FAILING_PAGE", self.page.clone()),
            ("FAILING_UNDER", dir.to_owned()),
        ]
    }

    /// Resets the counter and makes call number `at` fail (0 for none).
    pub fn fail_call(&self, at: i64, how: How) {
        let numbers = [at, how as i64, 0].map(i64::to_ne_bytes).concat();
        let page = File::options().write(true).open(&self.page).expect("open the page file");
        page.write_all_at(&[0], FAILED_CALL_OFFSET as u64).expect("write the page file");
        page.write_all_at(&numbers, 0).expect("write the page file");
    }

    /// Runs `process` without injecting a failure, and returns its modifying calls under `dir` in
    /// order, with their paths.
    pub fn calls_of(&self, process: &mut Command, dir: &Path) -> Vec<String> {
        let call_log = self.page.with_extension("notes");
        fs::write(&call_log, "").expect("create the call log");
        self.fail_call(0, How::Fails);
        let status = process.envs(self.variables(dir)).env("FAILING_NOTES", &call_log).status();
        assert!(status.expect("the process starts").success());
        let text = fs::read_to_string(call_log).expect("read the call log");
        text.lines().map(str::to_owned).collect()
    }

    /// Returns the number of matching calls since the counter was reset.
    pub fn call_count(&self) -> i64 {
        let bytes = fs::read(&self.page).expect("read the page file");
        i64::from_ne_bytes(bytes[16..24].try_into().expect("eight bytes"))
    }

    /// Returns the first failed call since the reset, with its path, or an empty string if none.
    pub fn failed_call(&self) -> String {
        let bytes = fs::read(&self.page).expect("read the page file");
        let description =
            bytes[FAILED_CALL_OFFSET..].split(|byte| *byte == 0).next().unwrap_or_default();
        String::from_utf8_lossy(description).into_owned()
    }
}
