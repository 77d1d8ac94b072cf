//! Findings about the host of a member: its disks, its certificate, its archive, and how its daemon is run.
use super::guard::GuardFacts;
use super::memory::Memory;
use super::{Finding, Severity, warning};

/// Percent of a disk that have to be free; below the second figure it is as good as full.
const FREE_MIN: u64 = 10;
const FREE_LEAST: u64 = 2;
/// Minutes for which a disk has to have room.
const MINUTES_MIN: u64 = 60;
const DAY_S: i64 = 24 * 3600;
/// A certificate that is renewed by itself is so earlier.
const CERTIFICATE_DAYS_MIN: i64 = 14;

/// The facts about a node's host, taken when it is asked. Other members are not told.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostFacts {
    /// The disks that it writes to, each once.
    pub disks: Vec<Disk>,
    /// Its memory.
    pub memory: Memory,
    /// Its guard.
    pub guard: GuardFacts,
    /// Seconds until the certificate ends that the REST interface shows, negative afterwards; `None`: it shows none, or
    /// one that the node has made for itself.
    pub certificate_left_s: Option<i64>,
    /// The same of the certificate that it shows to the other nodes (`raft.tls`).
    pub raft_certificate_left_s: Option<i64>,
    /// Keys of the configuration whose files hold another certificate than the one that is shown.
    pub waiting_certificates: Vec<&'static str>,
    /// Name of the WAL file that the archive refused last; `None`: it has taken one since, or nothing is archived here.
    pub refused_wal: Option<String>,
    /// The service of systemd that the daemon is; `None`: it is none, or systemd does not answer.
    pub service: Option<Service>,
    /// The process that all sessions depend on; `None`: it does not run.
    pub postmaster: Option<Postmaster>,
    /// The kernel makes huge pages for every program, and holds it up meanwhile.
    pub huge_pages_always: bool,
    /// `host:port`, by `postgresql.listen` and `postgresql.connect_address`, where PostgreSQL runs and does not listen.
    pub not_listening_at: Vec<String>,
    /// Files of the configuration that other accounts of the host can read or change: a sentence each, with what to do
    /// behind its last colon.
    pub exposed: Vec<String>,
    /// Other programs that manage PostgreSQL and run on this host.
    pub other_managers: Vec<&'static str>,
    /// The file by which the distribution starts PostgreSQL on this data directory at boot; `None`: it does not.
    pub start_conf: Option<String>,
    /// Names of databases that were made with another version of their collation than this host has; `None`: of none, or
    /// PostgreSQL does not know.
    pub other_collations: Option<String>,
    /// Parameters of the dynamic configuration for which another value counts here, each with its place.
    pub overridden: Vec<String>,
    /// The configuration keys whose values PostgreSQL refuses, so that they are not in its files.
    pub refused_settings: Vec<String>,
    /// True if the last check of PostgreSQL's configuration could not be run.
    pub has_unchecked_settings: bool,
    /// The daemon runs as root.
    pub is_root: bool,
    /// Names of its replica methods by which it was not copied in the last 30 days. `surus ctl` compares the members.
    pub untried_methods: Vec<String>,
    /// Unmet prerequisites, such as a missing PostgreSQL program.
    pub prerequisites: Vec<Finding>,
    /// The `trust` rules of pg_hba.conf as one line of text, or the error of the query. `None` if
    /// PostgreSQL is not running.
    pub trust_rules: Option<Result<String, String>>,
}

/// A file system.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disk {
    /// What lies there, in words.
    pub holds: Vec<&'static str>,
    /// Bytes that an unprivileged account can still write.
    pub free: u64,
    /// Bytes that it could write if the disk were empty; 0: the file system does not say.
    pub size: u64,
    /// Bytes by which `free` falls in most minutes; 0: it does not fall, or is not known for ten minutes yet.
    pub fills: u64,
}

/// A unit of systemd, by its settings in force.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    /// Name with its ending, `surus.service`.
    pub name: String,
    /// `Type`.
    pub kind: String,
    /// `KillMode`.
    pub kill_mode: String,
    /// `OOMPolicy`; empty where systemd is older than that.
    pub oom_policy: String,
}

/// The postmaster, as the kernel sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Postmaster {
    /// Its process id.
    pub pid: i32,
    /// -1000 (never killed for memory) to 1000; 0 is what processes begin with.
    pub oom_score_adj: i32,
}

/// `None`: the host did not show itself in time.
pub fn findings(host: Option<&HostFacts>) -> Vec<Finding> {
    let Some(host) = host else {
        let text = "its host could not be looked at in time";
        return vec![warning("host_unseen", text, "see whether a disk hangs (`dmesg`)")];
    };
    let found = [disk_space(host), certificate(host), raft_certificate(host), archive(host)];
    let found = found.into_iter().chain([kill_mode(host), oom_policy(host), service_type(host)]);
    let found = found.chain([postmaster(host), huge_pages(host), listening(host)]);
    let found = found.chain([refused_settings(host), unchecked_settings(host)]);
    found.chain([waiting_certificates(host), filling(host)]).flatten().collect()
}

/// Weak protection of the configuration's files: for admins alone.
pub fn exposed(host: Option<&HostFacts>) -> Vec<Finding> {
    let told = host.into_iter().flat_map(|host| &host.exposed);
    let told = told.map(|text| text.rsplit_once(": ").unwrap_or((text.as_str(), "see its mode")));
    told.map(|(text, remedy)| warning("exposed_file", text, remedy)).collect()
}

/// Names only the keys, because the values may be secret.
fn refused_settings(host: &HostFacts) -> Option<Finding> {
    let keys = host.refused_settings.join(", ");
    let text = format!("PostgreSQL refuses these settings, so they are not in effect: {keys}");
    let remedy = "correct or remove them (`surus ctl edit-config`, or the member's file); the \
                  member's log gives the reasons";
    (!keys.is_empty()).then(|| warning("refused_settings", text, remedy))
}

fn unchecked_settings(host: &HostFacts) -> Option<Finding> {
    let text = "its settings could not be checked with PostgreSQL, so changes are not applied";
    let remedy = "the member's log gives the reason; then run `surus ctl reload`";
    host.has_unchecked_settings.then(|| warning("unchecked_settings", text, remedy))
}

fn listening(host: &HostFacts) -> Option<Finding> {
    let text =
        format!("PostgreSQL runs and does not listen at {}", host.not_listening_at.join(" and "));
    let remedy = "restart PostgreSQL if this host got the address after its start (`surus ctl restart`); else correct \
                  postgresql.listen or postgresql.connect_address";
    (!host.not_listening_at.is_empty()).then(|| warning("not_listening", text, remedy))
}

impl Disk {
    fn percent_free(&self) -> u64 {
        self.free.saturating_mul(100).checked_div(self.size).unwrap_or(100)
    }
}

fn disk_space(host: &HostFacts) -> Option<Finding> {
    let low = host.disks.iter().filter(|disk| disk.percent_free() < FREE_MIN);
    let told: Vec<String> = low
        .map(|disk| {
            let (percent, mb) = (disk.percent_free(), disk.free >> 20);
            format!("{percent} % ({mb} MB) for {}", disk.holds.join(" and "))
        })
        .collect();
    let full = host.disks.iter().any(|disk| disk.percent_free() < FREE_LEAST);
    let severity = if full { Severity::Critical } else { Severity::Warning };
    let text = format!("little room is left: {}", told.join(", "));
    let remedy = "enlarge the disk, or make room before PostgreSQL stops, and never by deleting files of pg_wal; what \
                  holds WAL is a finding of its own";
    (!told.is_empty()).then(|| Finding::new(severity, "disk_space", text, remedy))
}

/// By what most of the last ten minutes took.
fn filling(host: &HostFacts) -> Option<Finding> {
    let told = host.disks.iter().filter_map(|disk| {
        let minutes = disk.free.checked_div(disk.fills).filter(|minutes| *minutes < MINUTES_MIN)?;
        Some(format!("for {} in {minutes} minutes", disk.holds.join(" and ")))
    });
    let told: Vec<String> = told.collect();
    let text =
        format!("if it goes on as in the last ten minutes, no room is left {}", told.join(", "));
    let remedy = "see what grows (`du`, log files, a slot or an archive that holds WAL), and enlarge the disk; never \
                  delete files of pg_wal";
    (!told.is_empty()).then(|| warning("disk_fills", text, remedy))
}

fn certificate(host: &HostFacts) -> Option<Finding> {
    let days = host.certificate_left_s?.div_euclid(DAY_S);
    let text = match days {
        ..0 => String::from(
            "the certificate of its REST interface has ended: who checks it takes the member for down",
        ),
        _ => format!("the certificate of its REST interface ends in {days} days"),
    };
    let remedy = "replace the files of restapi.certfile and restapi.keyfile; they count at once";
    (days < CERTIFICATE_DAYS_MIN).then(|| warning("certificate", text, remedy))
}

fn raft_certificate(host: &HostFacts) -> Option<Finding> {
    let days = host.raft_certificate_left_s?.div_euclid(DAY_S);
    let (severity, text) = match days {
        ..0 => (
            Severity::Critical,
            String::from(
                "its certificate between nodes has ended: once a connection is lost, nodes that ask for one refuse it",
            ),
        ),
        _ => (Severity::Warning, format!("its certificate between nodes ends in {days} days")),
    };
    let remedy =
        "replace the files of raft.tls.certfile and raft.tls.keyfile, then `surus ctl reload`";
    let is_near = days < CERTIFICATE_DAYS_MIN;
    is_near.then(|| Finding::new(severity, "raft_certificate", text, remedy))
}

fn waiting_certificates(host: &HostFacts) -> Option<Finding> {
    let keys = host.waiting_certificates.join(" and ");
    let text = format!("it still shows another certificate than the one in the file of {keys}");
    let remedy = "`surus ctl reload`: the member takes the file, or says what is wrong with it";
    (!keys.is_empty()).then(|| warning("certificate_waits", text, remedy))
}

fn archive(host: &HostFacts) -> Option<Finding> {
    let name = host.refused_wal.as_ref()?;
    let text =
        format!("its archive refuses {name}: WAL fills the disk, and no restore gets beyond it");
    let remedy = "mend what PostgreSQL's log says of archive_command; it is tried again by itself";
    Some(warning("archive_fails", text, remedy))
}

fn kill_mode(host: &HostFacts) -> Option<Finding> {
    let Service { name, kill_mode, .. } = host.service.as_ref()?;
    let text = format!(
        "systemd kills PostgreSQL whenever the daemon ends (KillMode={kill_mode} in {name})"
    );
    let remedy = format!("`systemctl edit {name}`: KillMode=process below [Service]");
    let kills = ["control-group", "mixed"].contains(&kill_mode.as_str());
    kills.then(|| warning("kill_mode", text, remedy))
}

/// `stop` is systemd's default, and so in force in Patroni's own unit.
fn oom_policy(host: &HostFacts) -> Option<Finding> {
    let Service { name, oom_policy, .. } = host.service.as_ref()?;
    let text = format!(
        "systemd stops the daemon, and PostgreSQL with it, when one session runs out of memory \
         (OOMPolicy={oom_policy} in {name})"
    );
    let remedy = format!("`systemctl edit {name}`: OOMPolicy=continue below [Service]");
    let stops = ["stop", "kill"].contains(&oom_policy.as_str());
    stops.then(|| warning("oom_policy", text, remedy))
}

fn service_type(host: &HostFacts) -> Option<Finding> {
    let Service { name, kind, .. } = host.service.as_ref()?;
    let text = format!("systemd takes it for started before it runs (Type={kind} in {name})");
    let remedy = format!(
        "`systemctl edit {name}`: Type=notify below [Service]; it counts from the next start"
    );
    let early = !kind.starts_with("notify");
    early.then(|| Finding::new(Severity::Info, "service_type", text, remedy))
}

/// Elsewhere there is no unit to set it in: a container's runtime does, and a trial needs none.
fn postmaster(host: &HostFacts) -> Option<Finding> {
    let Postmaster { pid, oom_score_adj } =
        host.postmaster.as_ref().filter(|_| host.service.is_some())?;
    let text = format!(
        "where memory runs out the kernel may kill its postmaster, and with it all sessions (oom_score_adj \
         {oom_score_adj})"
    );
    let remedy = format!(
        "`choom -n -900 -p {pid}` as root, and OOMScoreAdjust=-900 in the daemon's unit for the next start"
    );
    (*oom_score_adj >= 0).then(|| Finding::new(Severity::Info, "oom_score", text, remedy))
}

fn huge_pages(host: &HostFacts) -> Option<Finding> {
    let text = "its kernel makes transparent huge pages for every program, and may hold up PostgreSQL for it";
    let remedy = "`echo madvise >/sys/kernel/mm/transparent_hugepage/enabled`, and transparent_hugepage=madvise \
                  for the kernel's next start";
    let found = || Finding::new(Severity::Info, "huge_pages", text.into(), remedy);
    host.huge_pages_always.then(found)
}
