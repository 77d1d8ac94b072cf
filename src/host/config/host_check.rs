//! Checks the configuration against this host: missing programs, foreign data and ports in use.
//! [`CHECKS`] lists the checks of `validate`, of the daemon's start and of `doctor`.
use std::cell::OnceCell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, access};
use rustls::pki_types::UnixTime;

use super::refusals::{binaries_version, malformed_initial_values, unsupported_version};
use super::{kernel, overrides, parts, prerequisites, settings};
use crate::config::bin_dir::{
    data_version, find_bin_dir, missing_programs, select_bin_dir, unknown_security_setting,
};
use crate::config::directories::refuse_overlap;
use crate::os::fs::is_not_data;
use crate::os::{debian, listen};
use crate::peer::{Pki, PkiError};
use surus_pure::config::parse::diagnostics::Place;
use surus_pure::config::parse::places::Places;
use surus_pure::config::{Config, Fault, HostPort, Postgresql};
use surus_pure::doctor::Finding;
use surus_pure::postgres::version::Version;
use surus_pure::problem::Problem;

const POSTGRESQL_LISTEN: &str = "postgresql.listen";

/// Collects validation errors, each with the file and line of its configuration key.
struct HostCheck {
    parts: Vec<(String, String)>,
    places: OnceCell<Places>,
    source: Arc<str>,
    faults: Vec<Fault>,
}

impl HostCheck {
    fn new(config: &Config) -> HostCheck {
        HostCheck {
            parts: parts(&config.path).unwrap_or_default(),
            places: OnceCell::new(),
            source: Arc::from(config.path.display().to_string()),
            faults: Vec::new(),
        }
    }

    fn place(&self, key: &str) -> Place {
        let unknown_location = Place { source: self.source.clone(), line: None };
        self.places().of_key(key).unwrap_or(unknown_location)
    }

    fn places(&self) -> &Places {
        self.places.get_or_init(|| Places::new(&self.parts))
    }

    fn fault(&mut self, key: &str, message: String) {
        self.faults.push(Fault::new(&self.place(key), key, message));
    }
}

/// A check, by the occasions on which it runs.
enum Check {
    /// `validate` reports its faults as errors, and `doctor` as obstacles to the next start.
    Error(fn(&mut HostCheck, &Config)),
    /// Likewise, on a node with PostgreSQL.
    ServerError(fn(&mut HostCheck, &Postgresql)),
    /// Likewise, but `doctor` skips it while the daemon may be changing the data directory.
    DataError(fn(&mut HostCheck, &Postgresql)),
    /// Like `Error`, but `doctor` has its own finding.
    ValidateError(fn(&mut HostCheck, &Config)),
    /// Like `Error`, and the daemon refuses to start before it has changed anything.
    Fatal(fn(&Config) -> Vec<(String, String)>),
    /// `validate`, the daemon's start and `doctor` report the finding on a node with PostgreSQL.
    Warning(fn(&Config, &Postgresql) -> Option<Finding>),
}

/// The checks, in the order of their results. They may block, and they change nothing.
const CHECKS: &[Check] = &[
    Check::Fatal(|config| Vec::from_iter(kernel::missing_calls(config))),
    Check::Error(check_own_dirs),
    Check::Error(|host, config| host.faults.extend(read_pki(config).err())),
    Check::ValidateError(check_raft_validity),
    Check::ServerError(check_programs),
    Check::ServerError(check_security_settings),
    Check::DataError(check_data_dir),
    Check::Error(check_overlap),
    Check::ServerError(check_pgpass),
    Check::ServerError(check_conf_files),
    Check::Fatal(|config| Vec::from_iter(config.postgresql.as_ref().and_then(unsupported_version))),
    Check::Fatal(malformed_initial_values),
    Check::Warning(super::debian_registration::check),
    Check::Warning(prerequisites::recovery_programs),
    Check::Warning(prerequisites::version),
    Check::Warning(prerequisites::watchdog),
    Check::Warning(prerequisites::lost_and_found),
    Check::Warning(prerequisites::debian_cluster),
];

/// Returns the problems on this host that would prevent `config` from working. Ports are checked
/// separately by [`check_ports`].
pub fn check_host(config: &Config) -> Vec<Fault> {
    faults(config, CHECKS.iter())
}

/// Returns the errors for which the daemon refuses to start.
pub(crate) fn check_start(config: &Config) -> Vec<Fault> {
    faults(config, CHECKS.iter().filter(|check| matches!(check, Check::Fatal(_))))
}

/// Returns the first error of each key that would prevent a start with `new`, for a daemon that is
/// running with `current`. `is_serving` is true while its PostgreSQL is running.
pub(crate) fn check_restart(current: &Config, new: &Config, is_serving: bool) -> Vec<Fault> {
    let applies = |check: &&Check| match check {
        Check::DataError(_) => is_serving,
        Check::ValidateError(_) => false,
        _ => true,
    };
    let mut found = faults(new, CHECKS.iter().filter(applies));
    let (mut host, in_use) = (HostCheck::new(new), listeners(current));
    for (key, address) in listeners(new) {
        // Binding a port of this node would fail, or take the port from a starting PostgreSQL.
        let is_own = in_use.iter().any(|(_, own)| own.port == address.port);
        if key != POSTGRESQL_LISTEN {
            let port = if is_own { 0 } else { address.port };
            check_port(&mut host, new, key, &HostPort { port, ..address });
        } else if is_serving && !is_own {
            check_port(&mut host, new, key, &address);
        }
    }
    found.extend(host.faults);
    found.dedup_by(|later, first| later.key == first.key);
    found
}

/// Returns a finding for each unmet prerequisite of a failover or a reboot.
pub fn check_prerequisites(config: &Config) -> Vec<Finding> {
    let run = |check: &Check| match check {
        Check::Warning(run) => run(config, config.postgresql.as_ref()?),
        _ => None,
    };
    CHECKS.iter().filter_map(run).collect()
}

fn faults<'a>(config: &Config, checks: impl Iterator<Item = &'a Check>) -> Vec<Fault> {
    let mut host = HostCheck::new(config);
    for check in checks {
        match check {
            Check::Error(run) | Check::ValidateError(run) => run(&mut host, config),
            Check::ServerError(run) | Check::DataError(run) => {
                config.postgresql.iter().for_each(|own| run(&mut host, own))
            }
            Check::Fatal(run) => {
                run(config).into_iter().for_each(|(key, why)| host.fault(&key, why))
            }
            Check::Warning(_) => {}
        }
    }
    host.faults
}

fn check_own_dirs(host: &mut HostCheck, config: &Config) {
    check_creatable(host, "raft.data_dir", &config.raft.data_dir);
    if let Some(dir) = &config.log.dir {
        check_creatable(host, "log.dir", dir);
    }
}

fn check_raft_validity(host: &mut HostCheck, config: &Config) {
    if let Ok((_, Err(fault))) = read_pki(config) {
        host.faults.push(fault);
    }
}

fn check_overlap(host: &mut HostCheck, config: &Config) {
    let Some(own) = &config.postgresql else { return };
    if let Err(problem) = refuse_overlap(&own.data_dir, &config.raft.data_dir) {
        host.fault("postgresql.data_dir", problem.into());
    }
}

fn check_security_settings(host: &mut HostCheck, postgresql: &Postgresql) {
    if let Ok(dir) = find_bin_dir(postgresql)
        && let Some((key, reason)) = unknown_security_setting(postgresql, &dir)
    {
        host.fault(&key, reason);
    }
}

fn check_conf_files(host: &mut HostCheck, postgresql: &Postgresql) {
    if let Some(dir) = &postgresql.config_dir {
        check_creatable(host, "postgresql.config_dir", dir);
    }
    let custom = postgresql.custom_conf.as_ref();
    if let Some(file) = custom.filter(|file| file.is_absolute() && !file.is_file()) {
        let message = format!("file `{}` does not exist; create it first", file.display());
        host.fault("postgresql.custom_conf", message);
    }
}

/// Returns a warning for each setting or rule of the operator that Surus would override or ignore,
/// including those in PostgreSQL's own files. `bootstrap.dcs` is the dynamic configuration.
///
/// # Errors
/// Returns an error if the check could not be run.
pub fn check_overrides(config: &Config) -> Result<Vec<Fault>, Problem> {
    let host = HostCheck::new(config);
    overrides::find(config, |key, message| Fault::new(&host.place(key), key, message))
}

/// Returns the settings and authentication rules that the installed PostgreSQL rejects.
///
/// # Errors
/// Returns an error if the check could not be run.
pub fn check_settings(config: &Config) -> Result<Vec<Fault>, Problem> {
    let mut host = HostCheck::new(config);
    for settings::Refused { key, reason, rule } in settings::refused(config)? {
        let mut place = host.place(&key);
        place.line = rule.and_then(|rule| host.places().line_of_rule(&place, &rule)).or(place.line);
        host.faults.push(Fault::new(&place, &key, reason));
    }
    Ok(host.faults)
}

/// Loads the peer certificates from the files named in `raft.tls`.
///
/// # Errors
/// Returns an error if the files are unusable or this node's certificate is not currently valid.
pub fn raft_pki(config: &Config) -> Result<Pki, Fault> {
    let (pki, validity) = read_pki(config)?;
    validity.map(|()| pki)
}

/// Like [`raft_pki`], but only logs an expired certificate. The node still starts, because its
/// peers may not require a certificate and PostgreSQL is better off with a running daemon.
///
/// # Errors
/// Returns an error if the files are unusable.
pub fn raft_pki_at_start(config: &Config) -> Result<Pki, Fault> {
    let (pki, validity) = read_pki(config)?;
    validity.unwrap_or_else(|fault| tracing::error!(%fault, "the peer certificate is not valid"));
    Ok(pki)
}

/// Returns the certificates and the result of the validity period check on this node's own.
fn read_pki(config: &Config) -> Result<(Pki, Result<(), Fault>), Fault> {
    // The message already contains the configuration key.
    let fault = |key: &str, why: Problem| Fault::new(&HostCheck::new(config).place(key), "", why);
    let pki = Pki::of(config).map_err(|PkiError { key, problem }| fault(key, problem))?;
    let validity = pki.check_time(UnixTime::now());
    Ok((pki, validity.map_err(|why| fault("raft.tls.certfile", why))))
}

/// Returns an error for each configured port that is in use and each address that is not local.
pub fn check_ports(config: &Config) -> Vec<Fault> {
    let mut host = HostCheck::new(config);
    for (key, address) in listeners(config) {
        check_port(&mut host, config, key, &address);
    }
    host.faults
}

/// Returns the addresses on which the daemon and PostgreSQL listen, each with its key.
fn listeners(config: &Config) -> Vec<(&'static str, HostPort)> {
    let mut all = vec![
        ("restapi.listen", config.restapi.listen.clone()),
        ("raft.bind_addr", config.raft.bind_addr.clone()),
    ];
    if let Some(own) = &config.postgresql {
        let hosts = own.listen_addresses.split(',').filter(|host| !host.is_empty());
        let address = |host: &str| HostPort { host: host.to_owned(), port: own.port };
        all.extend(hosts.map(|host| (POSTGRESQL_LISTEN, address(host))));
    }
    all
}

fn check_port(host: &mut HostCheck, config: &Config, key: &str, address: &HostPort) {
    let Err(error) = listen::open(address) else { return };
    let own = config.postgresql.as_ref();
    let hint = own.and_then(|own| debian::port_hint(address.port, &own.data_dir));
    let message = match error.kind() {
        io::ErrorKind::AddrInUse => hint.unwrap_or_else(|| {
            format!(
                "port {} is in use; stop the process that listens on it or choose another port \
                 (if this node is already running, use `surus validate -i` to skip the port check)",
                address.port
            )
        }),
        io::ErrorKind::AddrNotAvailable => {
            format!("`{}` is not an address of this host; specify a local address", address.host)
        }
        _ => format!("could not listen on {address} ({error}); specify an address of this host"),
    };
    host.fault(key, message);
}

/// Checks that a directory, or its nearest existing ancestor, is writable.
fn check_creatable(host: &mut HostCheck, key: &str, dir: &Path) {
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    let shown = existing.display();
    if !existing.is_dir() {
        host.fault(
            key,
            format!("`{shown}` is not a directory; move it away or choose another path"),
        );
    } else if access(existing, Access::WRITE_OK | Access::EXEC_OK).is_err() {
        host.fault(
            key,
            format!(
                "`{shown}` is not writable; grant write permission to the OS user that runs Surus"
            ),
        );
    }
}

fn check_pgpass(host: &mut HostCheck, postgresql: &Postgresql) {
    let pgpass = &postgresql.pgpass;
    if pgpass.is_dir() {
        let message =
            "is a directory, but must be a file that Surus can write; specify another path";
        host.fault("postgresql.pgpass", format!("`{}` {message}", pgpass.display()));
    } else if let Some(parent) = pgpass.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        check_creatable(host, "postgresql.pgpass", parent);
    }
}

fn check_programs(host: &mut HostCheck, postgresql: &Postgresql) {
    match select_bin_dir(postgresql) {
        // For data that is too old, the advice to install its binaries would be misleading.
        _ if data_version(&postgresql.data_dir).is_some_and(Version::is_too_old) => {}
        Ok(dir) => {
            for program in missing_programs(postgresql, &dir) {
                let shown = dir.display();
                let message =
                    format!("`{shown}` does not contain the program `{program}`; install it there");
                host.fault("postgresql.bin_dir", message);
            }
        }
        Err(problem) => host.fault("postgresql.bin_dir", problem.into()),
    }
}

/// Checks that the data directory is absent, empty, or complete with the binaries' major version.
fn check_data_dir(host: &mut HostCheck, postgresql: &Postgresql) {
    let key = "postgresql.data_dir";
    let dir = &postgresql.data_dir;
    let shown = dir.display();
    if !dir.is_dir() || is_empty(dir) {
        check_creatable(host, key, dir);
        return;
    }
    let Some(major) = data_version(dir) else {
        let message = format!(
            "`{shown}` is not empty and has no PG_VERSION; empty it or specify a PostgreSQL data \
             directory"
        );
        return host.fault(key, message);
    };
    if !dir.join("pg_wal").is_dir() && !dir.join("pg_xlog").is_dir() {
        host.fault(key, format!("`{shown}` has no pg_wal; the data directory is incomplete"));
    }
    let programs = binaries_version(postgresql).filter(|_| !major.is_too_old());
    if let Some(programs) = programs.filter(|version| version.major() != major.major()) {
        host.fault(
            key,
            format!(
                "`{shown}` has version {}, but the PostgreSQL binaries have version {programs}; \
                 set bin_dir to the binaries of version {}",
                major.major(),
                major.major()
            ),
        );
    }
}

/// Returns true if the directory contains only dot files and `lost+found`.
fn is_empty(dir: &Path) -> bool {
    std::fs::read_dir(dir).is_ok_and(|all| all.flatten().all(|entry| is_not_data(&entry.path())))
}
