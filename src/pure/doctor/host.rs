//! Findings about a member's host: disks, certificates, WAL archiving, and how the daemon is run.
use super::guard::GuardFacts;
use super::memory::Memory;
use super::{Finding, Severity, warning};
use crate::quoting::CommandLine;

pub(super) const DAY_S: i64 = 24 * 3600;
/// A certificate with fewer days of validity left is reported. Automatic renewal happens earlier.
pub(super) const CERTIFICATE_DAYS_MIN: i64 = 14;

/// Facts about a node's host, collected on request. They are not sent to other members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostFacts {
    /// The file systems that the node writes to, without duplicates.
    pub disks: Vec<Disk>,
    pub memory: Memory,
    pub guard: GuardFacts,
    /// The seconds until the REST API certificate expires, negative once it has expired. `None` if
    /// there is no certificate or the node generated it itself.
    pub certificate_left_s: Option<i64>,
    /// The seconds until the peer certificate (`raft.tls`) expires.
    pub raft_certificate_left_s: Option<i64>,
    /// The configuration keys whose files contain a different certificate than the one in use.
    pub waiting_certificates: Vec<&'static str>,
    /// The name of the last WAL file that could not be archived. `None` if archiving has succeeded
    /// since, or this node does not archive.
    pub refused_wal: Option<String>,
    /// The daemon's systemd service. `None` if there is none or systemd does not respond.
    pub service: Option<Service>,
    /// The postmaster, or `None` if it is not running.
    pub postmaster: Option<Postmaster>,
    /// Whether transparent huge pages are enabled for all processes, which can stall them.
    pub huge_pages_always: bool,
    /// The `host:port` addresses from `postgresql.listen` and `postgresql.connect_address` on which
    /// the running PostgreSQL does not listen.
    pub not_listening_at: Vec<String>,
    /// One message for each configuration file that other OS users can read or modify. It ends
    /// with the command that fixes the permissions.
    pub exposed: Vec<String>,
    /// Other PostgreSQL management programs that are running on this host.
    pub other_managers: Vec<&'static str>,
    /// The file that makes the distribution start PostgreSQL on this data directory at boot.
    pub start_conf: Option<String>,
    /// The names of databases whose collation version differs from this host's. `None` if there are
    /// none or PostgreSQL does not report it.
    pub other_collations: Option<String>,
    /// The settings that a handover between the sites would change. Only the leader compares them.
    pub site_differences: Vec<super::site_settings::Difference>,
    /// The dynamic parameters that are overridden on this node, each with the override's source.
    pub overridden: Vec<String>,
    /// The configuration keys left out of PostgreSQL's files because it rejects their values.
    pub refused_settings: Vec<String>,
    /// True if the last check of PostgreSQL's configuration could not be run.
    pub has_unchecked_settings: bool,
    pub is_root: bool,
    /// The names of the replica creation methods that this node has not used in the last 30 days.
    /// `surus ctl` compares them across members.
    pub untried_methods: Vec<String>,
    /// The findings that the node derives itself: unmet prerequisites, such as a missing PostgreSQL
    /// program, and recent [failures](super::failures).
    pub prerequisites: Vec<Finding>,
    /// The `trust` rules of pg_hba.conf as one line of text, or the error of the query. `None` if
    /// PostgreSQL is not running.
    pub trust_rules: Option<Result<String, String>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disk {
    /// Descriptions of what is stored on the file system.
    pub holds: Vec<&'static str>,
    /// The bytes available to unprivileged users.
    pub free: u64,
    /// The bytes available on an empty disk, or 0 if the file system does not report it.
    pub size: u64,
    /// The typical decrease of `free` per minute, in bytes. It is 0 if free space is not decreasing
    /// or has been observed for less than ten minutes.
    pub fills: u64,
}

/// The effective settings of a systemd unit.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    /// The unit name with its suffix, such as `surus.service`.
    pub name: String,
    /// `Type`.
    pub kind: String,
    /// `KillMode`.
    pub kill_mode: String,
    /// `OOMPolicy`, or empty if systemd is too old to support it.
    pub oom_policy: String,
}

/// The kernel's attributes of the postmaster process.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Postmaster {
    pub pid: i32,
    /// The OOM score adjustment, from -1000 (never killed) to 1000. The default is 0.
    pub oom_score_adj: i32,
}

/// Returns the findings about a host. `host` is `None` if its facts could not be collected in time.
pub fn findings(host: Option<&HostFacts>) -> Vec<Finding> {
    let Some(host) = host else { return vec![host_unseen()] };
    let found = [certificate(host), raft_certificate(host), archive(host)];
    let found = found.into_iter().chain([kill_mode(host), oom_policy(host), service_type(host)]);
    let found = found.chain([postmaster(host), huge_pages(host), listening(host)]);
    let found = found.chain([refused_settings(host), unchecked_settings(host)]);
    found.chain([waiting_certificates(host)]).flatten().collect()
}

/// Returns the finding for an inspection of the host that has not finished in time.
pub fn host_unseen() -> Finding {
    let remedy = "run `surus doctor` again; if this persists, check whether the host is overloaded or \
                  a disk is hung (`dmesg`)";
    warning("host_unseen", "could not inspect the host in time", remedy)
}

/// Reports configuration files with weak permissions. Only administrators may see these findings.
pub fn exposed(host: Option<&HostFacts>) -> Vec<Finding> {
    let messages = host.into_iter().flat_map(|host| &host.exposed);
    let remedy = "run this chmod command";
    messages.map(|text| warning("exposed_file", text, remedy)).collect()
}

/// Names only the keys, because the values may be secret.
fn refused_settings(host: &HostFacts) -> Option<Finding> {
    let keys = host.refused_settings.join(", ");
    let text = format!("PostgreSQL rejects these settings, so they are not in effect: {keys}");
    let remedy = "correct or remove them (with `surus ctl edit-config` or in the member's configuration \
         file); the member's log has PostgreSQL's error for each";
    (!keys.is_empty()).then(|| warning("refused_settings", text, remedy))
}

fn unchecked_settings(host: &HostFacts) -> Option<Finding> {
    let text = "could not check the settings with PostgreSQL, so changes are not applied";
    let remedy = "fix the cause shown in the member's log, then run `surus ctl reload`";
    host.has_unchecked_settings.then(|| warning("unchecked_settings", text, remedy))
}

fn listening(host: &HostFacts) -> Option<Finding> {
    let text = format!(
        "PostgreSQL is running but does not listen on {}",
        host.not_listening_at.join(" and ")
    );
    let remedy = "restart PostgreSQL (`surus ctl restart CLUSTER MEMBER`) if the address was added \
                  to this host after PostgreSQL started; otherwise correct postgresql.listen or \
                  postgresql.connect_address";
    (!host.not_listening_at.is_empty()).then(|| warning("not_listening", text, remedy))
}

fn certificate(host: &HostFacts) -> Option<Finding> {
    let days = host.certificate_left_s?.div_euclid(DAY_S);
    let text = match days {
        ..0 => String::from(
            "the REST API certificate has expired: clients that verify it will consider the \
             member down",
        ),
        _ => format!("the REST API certificate expires in {days} days"),
    };
    let remedy = "replace the files named by restapi.certfile and restapi.keyfile; they take effect \
         immediately";
    (days < CERTIFICATE_DAYS_MIN).then(|| warning("certificate", text, remedy))
}

fn raft_certificate(host: &HostFacts) -> Option<Finding> {
    let days = host.raft_certificate_left_s?.div_euclid(DAY_S);
    let (severity, text) = match days {
        ..0 => (
            Severity::Critical,
            String::from(
                "the peer certificate has expired: nodes that require a certificate will refuse \
                 new connections from this member",
            ),
        ),
        _ => (Severity::Warning, format!("the peer certificate expires in {days} days")),
    };
    let remedy = "replace the files named by raft.tls.certfile and raft.tls.keyfile, then run `surus ctl \
         reload`";
    let is_near = days < CERTIFICATE_DAYS_MIN;
    is_near.then(|| Finding::new(severity, "raft_certificate", text, remedy))
}

fn waiting_certificates(host: &HostFacts) -> Option<Finding> {
    let keys = host.waiting_certificates.join(" and ");
    let text = format!("the certificate in use differs from the one in the file named by {keys}");
    let remedy =
        "run `surus ctl reload`; the member will load the file or report what is wrong with it";
    (!keys.is_empty()).then(|| warning("certificate_waits", text, remedy))
}

fn archive(host: &HostFacts) -> Option<Finding> {
    let name = host.refused_wal.as_ref()?;
    let text = format!(
        "could not archive {name}: WAL will fill the disk, and no restore can proceed beyond \
             this file"
    );
    let remedy = "fix the archive_command error shown in the PostgreSQL log; archiving is retried \
         automatically";
    Some(warning("archive_fails", text, remedy))
}

fn edit_unit(name: &str, setting: &str) -> String {
    let edit = CommandLine::new("systemctl edit").operand(name);
    format!("run `{edit}` and set {setting} in the [Service] section")
}

fn kill_mode(host: &HostFacts) -> Option<Finding> {
    let Service { name, kill_mode, .. } = host.service.as_ref()?;
    let text = format!(
        "systemd kills PostgreSQL whenever the daemon exits (KillMode={kill_mode} in {name})"
    );
    let remedy = edit_unit(name, "KillMode=process");
    let kills = ["control-group", "mixed"].contains(&kill_mode.as_str());
    kills.then(|| warning("kill_mode", text, remedy))
}

/// `stop` is systemd's default, so it also applies in the unit that Patroni ships.
fn oom_policy(host: &HostFacts) -> Option<Finding> {
    let Service { name, oom_policy, .. } = host.service.as_ref()?;
    let text = format!(
        "systemd stops the daemon and PostgreSQL when a single session runs out of memory \
         (OOMPolicy={oom_policy} in {name})"
    );
    let remedy = edit_unit(name, "OOMPolicy=continue");
    let stops = ["stop", "kill"].contains(&oom_policy.as_str());
    stops.then(|| warning("oom_policy", text, remedy))
}

fn service_type(host: &HostFacts) -> Option<Finding> {
    let Service { name, kind, .. } = host.service.as_ref()?;
    let text =
        format!("systemd considers the daemon started before it is ready (Type={kind} in {name})");
    let remedy =
        format!("{}; the change takes effect at the next start", edit_unit(name, "Type=notify"));
    let early = !kind.starts_with("notify");
    early.then(|| Finding::new(Severity::Info, "service_type", text, remedy))
}

/// Reports a postmaster without OOM protection, but only under systemd. A container runtime sets
/// the score itself, and a trial installation does not need it.
fn postmaster(host: &HostFacts) -> Option<Finding> {
    let Postmaster { pid, oom_score_adj } =
        host.postmaster.as_ref().filter(|_| host.service.is_some())?;
    let text = format!(
        "the kernel may kill the postmaster, and with it all sessions, when memory runs out \
         (oom_score_adj {oom_score_adj})"
    );
    let remedy = format!(
        "run `choom -n -900 -p {pid}` as root, and set OOMScoreAdjust=-900 in the daemon's unit \
         for the next start"
    );
    (*oom_score_adj >= 0).then(|| Finding::new(Severity::Info, "oom_score", text, remedy))
}

fn huge_pages(host: &HostFacts) -> Option<Finding> {
    let text = "transparent huge pages are enabled for all processes, which can stall PostgreSQL";
    let remedy = "run `echo madvise >/sys/kernel/mm/transparent_hugepage/enabled`, and add \
         transparent_hugepage=madvise to the kernel command line for the next boot";
    let found = || Finding::new(Severity::Info, "huge_pages", text.into(), remedy);
    host.huge_pages_always.then(found)
}
