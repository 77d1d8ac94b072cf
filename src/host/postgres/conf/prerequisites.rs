//! Checks the host resources that PostgreSQL needs at startup but does not check when it only reads
//! its settings: TLS files, log and socket directories, memory, and io_uring.
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::os::fs::inside;
use crate::os::io_uring;
use crate::postgres::{Conf, Server};
use surus_pure::config::value::scalar::{parse_bool, parse_int};
use surus_pure::postgres::guc::settings::{Parameters, directories};

/// Files that a server with `ssl` enabled reads. It does not start if a configured file is missing.
const TLS_FILES: [&str; 4] = ["ssl_cert_file", KEY, "ssl_ca_file", "ssl_crl_file"];
const KEY: &str = "ssl_key_file";
const SOCKETS: &str = "unix_socket_directories";
/// The unit of `shared_buffers` in kB if none is specified.
const BLOCK_KB: i64 = 8;
/// File with the number of additional huge pages that the kernel can allocate on demand.
const OVERCOMMIT_HUGE_PAGES: &str = "/proc/sys/vm/nr_overcommit_hugepages";

impl Server {
    /// Returns the first changed setting that would prevent PostgreSQL from restarting on this
    /// host, and the reason. Also returns `None` if this cannot be determined.
    pub async fn unmet_requirement(&self, changed: &Parameters) -> Option<(&'static str, String)> {
        if let Some(unusable) = self.unusable_tls_file(changed).await {
            return Some(unusable);
        }
        let log = self.unwritable_log_directory(changed).await.map(|dir| ("log_directory", dir));
        let unwritable = match log {
            None => self.unwritable_socket_directory(changed).await.map(|dir| (SOCKETS, dir)),
            log => log,
        };
        if let Some((name, dir)) = unwritable {
            let reason = format!("the PostgreSQL OS user cannot write to {}", dir.display());
            return Some((name, reason));
        }
        let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let (name, reason) =
            if given(changed, "shared_buffers").is_some_and(|size| exceeds_memory(size, &memory)) {
                ("shared_buffers", "this host does not have that much memory")
            } else if self.lacks_huge_pages(changed, &memory).await {
                ("huge_pages", "this host has no huge pages (vm.nr_hugepages)")
            } else if self.lacks_io_uring(changed).await {
                ("io_method", "io_uring is not available on this host or in its container")
            } else {
                return None;
            };
        Some((name, reason.to_owned()))
    }

    /// Returns the log directory if PostgreSQL could not create a log file in it. A running server
    /// does not notice, because it keeps its current file open.
    async fn unwritable_log_directory(&self, changed: &Parameters) -> Option<PathBuf> {
        let is_about_log = |name: &&str| given(changed, name).is_some();
        if !["log_directory", "logging_collector"].iter().any(is_about_log) {
            return None;
        }
        if !is_on(&self.changed_setting(changed, "logging_collector").await?) {
            return None;
        }
        let dir = self.data_dir.join(self.changed_setting(changed, "log_directory").await?);
        self.is_unwritable(&dir).await.then_some(dir)
    }

    /// Returns the first directory in which PostgreSQL could not create a socket. A running server
    /// does not notice, because it keeps its existing sockets.
    async fn unwritable_socket_directory(&self, changed: &Parameters) -> Option<PathBuf> {
        for dir in directories(given(changed, SOCKETS)?) {
            if self.is_unwritable(dir).await {
                return Some(dir.to_owned());
            }
        }
        None
    }

    async fn is_unwritable(&self, dir: &Path) -> bool {
        let mut above = dir.ancestors();
        let Some(existing) = above.find(|dir| self.files().exists(dir) != Ok(false)) else {
            return false;
        };
        // A missing directory is created at startup, by root if the daemon runs as root.
        let is_made = existing != dir && self.run_as.is_some();
        !is_made
            && (self.denies_access(existing, "-w").await
                || self.denies_access(existing, "-x").await)
    }

    async fn denies_access(&self, path: &Path, flag: &str) -> bool {
        self.allows(path, flag).await == Some(false)
    }

    async fn lacks_huge_pages(&self, changed: &Parameters, meminfo: &str) -> bool {
        let overcommit = fs::read_to_string(OVERCOMMIT_HUGE_PAGES).unwrap_or_default();
        let wants = given(changed, "huge_pages").is_some_and(is_on);
        if !wants || !has_no_huge_pages(meminfo, &overcommit) {
            return false;
        }
        // /proc/meminfo only counts huge pages of the default size.
        let size = self.changed_setting(changed, "huge_page_size").await;
        size.as_deref() == Some("0")
    }

    async fn lacks_io_uring(&self, changed: &Parameters) -> bool {
        let method = given(changed, "io_method").unwrap_or_default();
        method.eq_ignore_ascii_case("io_uring") && io_uring::is_refused(self.run_as.as_ref()).await
    }

    /// Returns the first TLS file setting that would prevent PostgreSQL from starting, and why.
    async fn unusable_tls_file(&self, changed: &Parameters) -> Option<(&'static str, String)> {
        let is_about_tls = |name: &&str| given(changed, name).is_some();
        if !TLS_FILES.iter().chain(&["ssl"]).any(is_about_tls) {
            return None;
        }
        if !is_on(&self.changed_setting(changed, "ssl").await?) || self.uses_sni(changed).await {
            return None;
        }
        for name in TLS_FILES {
            let named = self.changed_setting(changed, name).await.unwrap_or_default();
            if named.is_empty() {
                continue;
            }
            let path = self.data_dir.join(&named);
            let shown = path.display();
            if self.files().exists(&path) == Ok(false) {
                return Some((name, format!("file {shown} does not exist")));
            }
            if self.denies_access(&path, "-r").await {
                return Some((name, format!("the PostgreSQL OS user cannot read {shown}")));
            }
            // The mode of a key inside the data directory is fixed at startup.
            if name == KEY
                && inside(&self.data_dir, &named).is_none()
                && self.conf().is_insecure_key(&path)
            {
                return Some((
                    name,
                    format!(
                        "{shown} must be accessible only to the PostgreSQL OS user (mode 0600)"
                    ),
                ));
            }
        }
        None
    }

    /// Returns true if `hosts_file` (PostgreSQL 19 and later) may replace the TLS file settings.
    pub(super) async fn uses_sni(&self, changed: &Parameters) -> bool {
        self.changed_setting(changed, "ssl_sni").await.is_some_and(|value| is_on(&value))
    }

    /// Returns a setting's value after the changes, or `None` if PostgreSQL does not report it.
    async fn changed_setting(&self, changed: &Parameters, name: &str) -> Option<String> {
        match given(changed, name) {
            Some(value) => Some(value.to_owned()),
            None => self.configured(name).await.ok(),
        }
    }
}

impl Conf<'_> {
    /// Returns true if PostgreSQL rejects the key because of its owner or mode.
    fn is_insecure_key(&self, path: &Path) -> bool {
        let own = self.run_as.map(|account| account.uid);
        let own = own.unwrap_or_else(|| rustix::process::geteuid().as_raw());
        let meta = self.files().at(path, || fs::metadata(path));
        meta.is_ok_and(|meta| refuses_key(meta.uid(), meta.mode(), own))
    }
}

fn given<'a>(changed: &'a Parameters, wanted: &str) -> Option<&'a str> {
    let named = changed.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
    named.map(|(_, value)| value.as_str())
}

fn is_on(value: &str) -> bool {
    parse_bool(&Value::from(value)) == Some(true)
}

/// Returns true if PostgreSQL, running as the user `own`, rejects a key with this owner and mode. A
/// root-owned key may be group-readable. Source: PostgreSQL manual, "Secure TCP/IP Connections with
/// SSL".
fn refuses_key(owner: u32, mode: u32, own: u32) -> bool {
    match owner {
        _ if owner == own => mode & 0o077 != 0,
        0 => mode & 0o037 != 0,
        _ => true,
    }
}

/// Returns a value from /proc/meminfo. Memory sizes are in kB.
fn meminfo_value(meminfo: &str, name: &str) -> Option<i64> {
    let mut lines = meminfo.lines().filter_map(|line| line.split_once(':'));
    let (_, text) = lines.find(|(other, _)| *other == name)?;
    text.trim().trim_end_matches(" kB").parse().ok()
}

/// Returns true if the kernel has no reserved huge pages and cannot allocate any on demand.
fn has_no_huge_pages(meminfo: &str, overcommit: &str) -> bool {
    meminfo_value(meminfo, "HugePages_Total") == Some(0) && overcommit.trim() == "0"
}

/// Returns true if `shared_buffers` exceeds the total of memory and swap in `meminfo`, in which
/// case the kernel refuses the allocation.
pub(crate) fn exceeds_memory(shared_buffers: &str, meminfo: &str) -> bool {
    let size = Value::from(shared_buffers);
    let blocks = parse_int(&size, None).map(|blocks| blocks.saturating_mul(BLOCK_KB));
    let wanted_kb = blocks.or_else(|| parse_int(&size, Some("kB")));
    let swap_kb = meminfo_value(meminfo, "SwapTotal").unwrap_or(0);
    let all_kb = meminfo_value(meminfo, "MemTotal").map(|memory| memory + swap_kb);
    wanted_kb.zip(all_kb).is_some_and(|(wanted, all)| wanted > all)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a change of `log_directory` would be rejected as if it were not writable.
    #[tokio::test]
    async fn setting_is_not_rejected_if_access_check_cannot_run() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        // No command can be started with a NUL byte in an argument.
        let path = dir.path().join("log\0");
        assert_eq!(server.allows(&path, "-w").await, None);
        assert!(!server.is_unwritable(&path).await);
    }

    #[test]
    fn shared_buffers_above_memory_and_swap_is_rejected() {
        let meminfo = "MemTotal:    1000 kB\nMemFree:    5 kB\nSwapTotal:    24 kB\n";
        for (size, expected) in
            [("1MB", false), ("1025kB", true), ("128", false), ("129", true), ("odd", false)]
        {
            assert_eq!(exceeds_memory(size, meminfo), expected, "{size}");
        }
        assert!(!exceeds_memory("9TB", ""), "the memory size is unknown");
    }

    /// PostgreSQL starts with Debian's default key, which is owned by root and readable by a group.
    #[test]
    fn key_must_belong_to_postgres_user_or_root() {
        for (owner, mode, expected) in [
            (5, 0o100600, false),
            (5, 0o100640, true),
            (0, 0o100640, false),
            (0, 0o100644, true),
            (7, 0o100600, true),
        ] {
            assert_eq!(refuses_key(owner, mode, 5), expected, "{owner} {mode:o}");
        }
    }

    #[test]
    fn huge_pages_are_reserved_or_allocatable() {
        let none = |total: u8, overcommit| {
            has_no_huge_pages(&format!("HugePages_Total:      {total}\n"), overcommit)
        };
        assert!(none(0, "0\n") && !none(0, "64\n") && !none(8, "0\n"));
        assert!(!has_no_huge_pages("", "0"), "the number of huge pages is unknown");
    }
}
