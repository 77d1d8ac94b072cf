//! Collects host facts for `doctor`: disks, memory, certificates, archive and systemd service.
use std::cell::RefCell;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::config::{check_prerequisites, exposures};
use crate::consensus::OtherClusters;
use crate::node::NodeContext;
use crate::node::diagnostics::certificate_files::{self, SERVER_CERTIFICATE};
use crate::node::diagnostics::{
    adoption, clients, credentials, database, inodes, memory, next_start, other_managers, server,
    systemd_unit,
};
use crate::node::health::{disk_space, edited_files};
use crate::node::provision::preflight;
use crate::node::standby_cluster::settings;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::tls::expiry;
use crate::tls::libpq::certificates;
use surus_pure::config::{Config, Postgresql};
use surus_pure::doctor::disk::{self, DATA, RAFT, WAL};
use surus_pure::doctor::next_start::unchecked;
use surus_pure::doctor::site_settings::{Difference, not_compared};
use surus_pure::doctor::{
    Disk, Finding, HostFacts, Postmaster, Service, host_unseen, other_cluster,
};
use surus_pure::flow::replica_build::BASEBACKUP;

/// Timeout for a response from PostgreSQL.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The type of a tmpfs in statfs(2).
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// The time after which a request gets the parts of the inspection that have finished. `/doctor`
/// waits 17 s for the reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// The same while the server or its storage is known to hang, so that waiting would not help.
const OUTAGE_REPLY_TIMEOUT: Duration = Duration::from_millis(2500);
/// Limits the inspections in progress, each of which occupies threads while a disk hangs.
static INSPECTIONS: Semaphore = Semaphore::const_new(4);

/// The parts of an inspection that have finished.
#[derive(Default)]
struct Inspection {
    files: Option<HostFacts>,
    server: server::ServerFacts,
    service: Option<Service>,
    postmaster: Option<Postmaster>,
    not_listening_at: Vec<String>,
    certificate_needs_reload: bool,
    site_differences: Vec<Difference>,
    findings: Vec<Finding>,
    is_complete: bool,
}

/// Collects the host facts. Waits for the disks without a timeout. The caller must apply a timeout
/// and must not call again before this call returns, because each call occupies a thread.
#[cfg(any(test, feature = "testing"))]
pub async fn collect_host_facts(context: &NodeContext) -> HostFacts {
    let found = RefCell::default();
    inspect(context, &found).await;
    assemble(context, found.take())
}

/// Sends the host facts within [`REPLY_TIMEOUT`]. A slow part of the inspection hides neither the
/// other parts nor what the daemon already knows.
pub(crate) async fn report_host_facts(context: &NodeContext, reply: oneshot::Sender<HostFacts>) {
    let found = RefCell::default();
    let mut inspection = pin!(async {
        if let Ok(_permit) = INSPECTIONS.try_acquire() {
            inspect(context, &found).await;
        }
    });
    let hangs =
        context.guarding.has_suspended() || !context.seen.borrow().server.outages.is_empty();
    let limit = if hangs { OUTAGE_REPLY_TIMEOUT } else { REPLY_TIMEOUT };
    let is_running = timeout(limit, inspection.as_mut()).await.is_err();
    reply.send(assemble(context, found.take())).ok();
    if is_running {
        inspection.await;
    }
}

/// Runs the parts concurrently, and stores each result as soon as it is known.
async fn inspect(context: &NodeContext, found: &RefCell<Inspection>) {
    let mut server = context.server().ok();
    server
        .iter_mut()
        .for_each(|it| it.connection.statement_ms = Some(preflight::DOCTOR_STATEMENT_MS));
    let is_running = context.seen.borrow().server.postmaster_alive && !context.is_isolated();
    let running = server.as_ref().filter(|_| is_running);
    let own = context.config().postgresql.clone().filter(|_| should_listen(context));
    let add = |findings: Vec<Finding>| found.borrow_mut().findings.extend(findings);
    tokio::join!(
        read_files(context, is_running).map(|files| found.borrow_mut().files = Some(files)),
        server::query_server_facts(context, running).map(|it| found.borrow_mut().server = it),
        postmaster(running).map(|postmaster| found.borrow_mut().postmaster = postmaster),
        not_listening_at(own).map(|addresses| found.borrow_mut().not_listening_at = addresses),
        systemd_unit::query().map(|(service, findings)| {
            found.borrow_mut().service = service;
            add(Vec::from_iter(findings));
        }),
        certificate_files::inspect(context).map(|certificates| {
            found.borrow_mut().certificate_needs_reload = certificates.needs_reload;
            add(certificates.findings);
        }),
        preflight::findings(context).map(add),
        next_start::findings(context).map(add),
        edited_files::findings(context, is_running).map(add),
        clients::findings(context, running).map(add),
        database::findings(context, running).map(add),
        Box::pin(credentials::findings(context)).map(add),
        adoption::findings(context).map(add),
        other_clusters(context).map(add),
        Box::pin(settings::compare_as_leader(context, running)).map(|compared| match compared {
            Ok(differences) => found.borrow_mut().site_differences = differences,
            Err(problem) => add(vec![not_compared(&problem.to_string())]),
        }),
    );
    found.borrow_mut().is_complete = true;
}

async fn other_clusters(context: &NodeContext) -> Vec<Finding> {
    // The request fails only while the daemon exits.
    let others = context.consensus.send(OtherClusters).await.unwrap_or_default();
    others.iter().map(|(addr, cluster_id)| other_cluster(addr, cluster_id)).collect()
}

/// Combines an inspection with what the daemon knows without one.
fn assemble(context: &NodeContext, inspection: Inspection) -> HostFacts {
    let Inspection { server: from_server, service, postmaster, mut not_listening_at, .. } =
        inspection;
    let mut seen = inspection.files.unwrap_or_else(|| {
        let full_disk = context.seen.borrow().remarks.full_disk.clone();
        HostFacts {
            prerequisites: Vec::from_iter(full_disk.map(disk::full)),
            ..HostFacts::default()
        }
    });
    not_listening_at.retain(|_| should_listen(context));
    let needs_reload = inspection.certificate_needs_reload;
    seen.waiting_certificates.extend(needs_reload.then_some(SERVER_CERTIFICATE));
    let found = &mut seen.prerequisites;
    // Outside a service, a directory in memory belongs to a trial.
    found.retain(|finding| service.is_some() || finding.id != "directory_in_memory");
    found.extend(super::failures::findings(context));
    found.extend([inspection.findings, from_server.findings].concat());
    found.extend((!inspection.is_complete).then(host_unseen));
    let is_stop_only = context.guarding.process.borrow().iter().any(|it| it.cannot_suspend());
    found.extend(is_stop_only.then(surus_pure::doctor::guard::cannot_suspend));
    let verdict = context.seen.borrow().settings.verdict.clone();
    let mut refused_settings: Vec<String> = verdict.refusals().map(|it| it.entry.key()).collect();
    refused_settings.sort();
    refused_settings.dedup();
    HostFacts {
        refused_settings,
        site_differences: inspection.site_differences,
        has_unchecked_settings: verdict.failure().is_some(),
        service,
        postmaster,
        not_listening_at,
        refused_wal: from_server.refused_wal,
        other_collations: from_server.other_collations,
        overridden: from_server.overridden,
        trust_rules: from_server.trust_rules,
        untried_methods: untried_methods(context),
        ..seen
    }
}

/// Collects the facts that come from files and from the kernel.
async fn read_files(context: &NodeContext, is_running: bool) -> HostFacts {
    let (config, server) = (context.config(), context.server().ok());
    // Reload the certificate, because no client may have connected since it was replaced.
    context.rest.renew_certificate().await;
    // A certificate that the node generates itself is renewed automatically.
    let rest_expiry =
        context.rest.certificate_expires_at().filter(|_| config.restapi.tls.is_some());
    let raft_expiry = context.view().raft.certificate_ends_at;
    let left_s = |end: i64| end - clock::epoch_s() as i64;
    let guard = context.guarding.process.borrow().as_ref().map(|it| (it.pid(), it.facts()));
    let (guard_pid, guard) = guard.unzip();
    let free_space = context.seen.borrow().room.clone();
    let read = blocking(move || {
        let disks = disk_space::disk_usage(&config, server.as_ref(), &free_space);
        let mut of_disks = unmeasured_disks(&disks, is_running);
        of_disks.extend(inodes::findings(&config, server.as_ref()));
        HostFacts {
            disks,
            memory: memory::read_memory_facts(guard_pid),
            guard: guard.unwrap_or_default(),
            certificate_left_s: rest_expiry.map(left_s),
            raft_certificate_left_s: raft_expiry.map(left_s),
            waiting_certificates: pending_certificates(&config, rest_expiry, raft_expiry),
            huge_pages_always: has_huge_pages_always(),
            exposed: exposures(&config.path, Some(&*config)),
            prerequisites: [check_prerequisites(&config), of_disks, in_memory(&config)].concat(),
            other_managers: other_managers::running(),
            start_conf: server.as_ref().and_then(starts_at_boot),
            is_root: rustix::process::geteuid().is_root(),
            ..HostFacts::default()
        }
    });
    read.await.unwrap_or_else(|problem| HostFacts {
        prerequisites: vec![unchecked("the host", problem)],
        ..HostFacts::default()
    })
}

/// Reports the directories that must exist but are on none of the `disks`.
fn unmeasured_disks(disks: &[Disk], is_running: bool) -> Vec<Finding> {
    let required = [RAFT, DATA, WAL].into_iter().filter(|name| is_running || *name == RAFT);
    let absent = required.filter(|name| !disks.iter().any(|disk| disk.holds.contains(name)));
    let problem = "the directory is missing or inaccessible";
    absent.map(|name| unchecked(&format!("the disk space for {name}"), problem)).collect()
}

/// Reports the directories that a reboot would erase.
fn in_memory(config: &Config) -> Vec<Finding> {
    let data = config.postgresql.as_ref().map(|own| ("postgresql.data_dir", &own.data_dir));
    let dirs = [("raft.data_dir", &config.raft.data_dir)].into_iter().chain(data);
    let is_tmpfs = |dir: &Path| rustix::fs::statfs(dir).is_ok_and(|it| it.f_type == TMPFS_MAGIC);
    let volatile = dirs.filter(|(_, dir)| is_tmpfs(dir));
    volatile.map(|(key, dir)| surus_pure::doctor::next_start::in_memory(key, dir)).collect()
}

/// Returns true if PostgreSQL is running, and is not being started, stopped or bootstrapped.
fn should_listen(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    seen.server.postmaster_alive && seen.shown.doing.is_none() && !context.is_bootstrapping()
}

/// Returns the replica methods that have not been used recently. Built-in methods are excluded
/// because they do not depend on a backup that could be lost.
fn untried_methods(context: &NodeContext) -> Vec<String> {
    let Ok(own) = context.postgresql() else { return Vec::new() };
    let methods = own.methods(context.dynamic().standby_cluster.as_ref());
    let tried = context.tried_methods.borrow().recent(clock::epoch_s());
    let names = methods.into_iter().filter(|method| !method.is_delta()).map(|method| method.name);
    names.filter(|name| name != BASEBACKUP && !tried.contains(name)).collect()
}

fn starts_at_boot(server: &Server) -> Option<String> {
    let etc = Path::new("/etc/postgresql");
    let file = other_managers::start_conf(etc, &server.data_dir, server.files())?;
    Some(file.display().to_string())
}

/// Returns the configured addresses on which a running PostgreSQL is not listening.
async fn not_listening_at(own: Option<Postgresql>) -> Vec<String> {
    let Some(own) = own else { return Vec::new() };
    let reached = &own.connect_address;
    let named = own.listen_addresses.split(',').map(str::trim);
    let named = named.filter(|host| !["", "*", "0.0.0.0", "::"].contains(host));
    let listens = named.map(|host| (host, own.port, true));
    let mut found = Vec::new();
    for (host, port, moves) in listens.chain([(reached.host.as_str(), reached.port, false)]) {
        let address = format!("{host}:{port}");
        let is_refused = timeout(RESPONSE_TIMEOUT, is_refused((host, port), moves)).await;
        if is_refused.unwrap_or(false) && !found.contains(&address) {
            found.push(address);
        }
    }
    found
}

/// Returns true if the connection is refused. A lack of response proves nothing, because other
/// hosts may use a different route. An address that `moves` between hosts is checked only while it
/// is assigned to this host; PostgreSQL does not bind addresses that appear after its start.
async fn is_refused((host, port): (&str, u16), moves: bool) -> bool {
    if moves && UdpSocket::bind((host, 0)).await.is_err() {
        return false;
    }
    let tried = TcpStream::connect((host, port)).await;
    tried.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Returns the keys whose certificate file differs in expiry time from the certificate in use.
fn pending_certificates(
    config: &Config,
    rest_expiry: Option<i64>,
    raft_expiry: Option<i64>,
) -> Vec<&'static str> {
    let rest = config.restapi.tls.as_ref().map(|tls| &tls.certfile);
    let raft = config.raft.tls.as_ref().map(|tls| &tls.certfile);
    let named = [("restapi.certfile", rest, rest_expiry), ("raft.tls.certfile", raft, raft_expiry)];
    let waiting = named.into_iter().filter_map(|(key, file, in_service)| {
        let written = expiry_of(key, file?)?;
        (written != in_service?).then_some(key)
    });
    waiting.collect()
}

/// Returns the last second at which all certificates in `file`, which may be a chain, are valid.
fn expiry_of(key: &str, file: &Path) -> Option<i64> {
    let chain = certificates(key, &file.to_string_lossy()).ok()?;
    expiry::of_chain(&chain)
}

fn has_huge_pages_always() -> bool {
    let chosen = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    chosen.is_ok_and(|text| text.contains("[always]"))
}

async fn postmaster(running: Option<&Server>) -> Option<Postmaster> {
    let pid = running?.postmaster_handle().await.ok()??.pid;
    let score = fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).ok()?;
    Some(Postmaster { pid, oom_score_adj: score.trim().parse().ok()? })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::config::ServerTls;

    #[actix::test]
    async fn shared_disk_is_listed_once_with_all_directories() {
        let node = FakeNode::new("");
        fs::create_dir_all(node.dir.path().join("state")).expect("mkdir");
        let seen = collect_host_facts(&node.context).await;
        assert_eq!(seen.disks.len(), 1, "{seen:?}");
        assert_eq!(seen.disks[0].holds, ["its data", "pg_wal", "raft.data_dir"]);
        assert!(seen.disks[0].free > 0 && seen.disks[0].free <= seen.disks[0].size);
        assert_eq!((seen.postmaster, seen.refused_wal), (None, None), "PostgreSQL is not running");
        assert_eq!(seen.service, None, "a test does not run as a service");
        let kernel = fs::read("/sys/kernel/mm/transparent_hugepage/enabled").unwrap_or_default();
        assert_eq!(seen.huge_pages_always, kernel.starts_with(b"[always]"));
    }

    /// All permits are taken while earlier inspections wait for a hung disk.
    #[actix::test]
    async fn known_failures_are_reported_without_an_inspection() {
        let node = FakeNode::new("");
        node.context.seen.borrow_mut().server.failures.crash = Some("PANIC".into());
        node.context.seen.borrow_mut().remarks.full_disk = Some("disk full".into());
        let _hung = INSPECTIONS.try_acquire_many(4).expect("no inspection is running");
        let (reply, facts) = oneshot::channel();
        report_host_facts(&node.context, reply).await;
        let found = facts.await.expect("there is a reply").prerequisites;
        let ids: Vec<&str> = found.iter().map(|finding| finding.id.as_str()).collect();
        assert_eq!(ids, ["disk_space", "crashed", "host_unseen"]);
    }

    #[actix::test]
    async fn host_facts_include_missing_guard_features() {
        let node = FakeNode::new("");
        assert!(
            !collect_host_facts(&node.context).await.guard.lacks_resume_timer,
            "there is no guard"
        );
        let guard = crate::guard::Guard::without_process(1, 1);
        *node.context.guarding.process.borrow_mut() = Some(guard.into());
        assert!(collect_host_facts(&node.context).await.guard.lacks_resume_timer);
    }

    /// A floating address arrives after a failover, and PostgreSQL does not listen on it.
    #[actix::test]
    async fn local_address_without_listener_is_detected() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("the listener is bound").port();
        let mut own =
            FakeNode::new("").context.postgresql().expect("the node has a postgresql section");
        (own.port, own.connect_address.port) = (port, port);
        own.connect_address.host = String::from("127.0.0.1");
        own.listen_addresses = String::from("127.0.0.1,127.0.0.2,192.0.2.7,*");
        assert_eq!(not_listening_at(Some(own.clone())).await, [format!("127.0.0.2:{port}")]);
        drop(listener);
        let both = ["127.0.0.1", "127.0.0.2"].map(|host| format!("{host}:{port}"));
        assert_eq!(not_listening_at(Some(own)).await, both);
        assert!(not_listening_at(None).await.is_empty());
    }

    /// Writes a certificate valid for `days` days to the files of `tls`, and returns its contents.
    fn write_certificate(tls: &ServerTls, days: &str) -> Vec<u8> {
        let made = std::process::Command::new("openssl")
            .args(["req", "-new", "-x509", "-nodes", "-subj", "/CN=rest", "-days", days])
            .arg("-out")
            .arg(&tls.certfile)
            .arg("-keyout")
            .arg(&tls.keyfile)
            .output();
        assert!(made.expect("openssl").status.success());
        fs::read(&tls.certfile).expect("the certificate file exists")
    }

    fn files_in(dir: &Path) -> ServerTls {
        let (certfile, keyfile) = (dir.join("rest.crt"), dir.join("rest.key"));
        ServerTls { certfile, keyfile, ..ServerTls::default() }
    }

    #[test]
    fn certificate_chain_expires_with_earliest_certificate() {
        let at = tempfile::tempdir().expect("a folder");
        let tls = files_in(at.path());
        // The issuer's certificate expires first.
        let chain = [write_certificate(&tls, "9"), write_certificate(&tls, "3")].concat();
        fs::write(&tls.certfile, chain).expect("written");
        let end =
            expiry_of("restapi.certfile", &tls.certfile).expect("the certificate is readable");
        let left_s = end - clock::epoch_s() as i64;
        assert!((3 * 86_400 - 600..=3 * 86_400).contains(&left_s), "{left_s}");
    }

    /// An unusable new file must not hide that clients are still served the old certificate.
    #[actix::test]
    async fn active_certificate_is_checked_and_pending_one_reported() {
        let node = FakeNode::new("");
        let (tls, mut config) = (files_in(node.dir.path()), (*node.context.config()).clone());
        write_certificate(&tls, "9");
        config.restapi.tls = Some(tls.clone());
        node.context.rest.reconfigure_tls(&config).expect("the certificate is loaded");
        *node.context.config.write().expect("the lock is not poisoned") = Arc::new(config);
        let days_and_waiting = async || {
            let seen = collect_host_facts(&node.context).await;
            let days = seen.certificate_left_s.map(|left_s| (left_s + 3600) / 86_400);
            (days, seen.waiting_certificates)
        };
        write_certificate(&tls, "90");
        assert_eq!(
            days_and_waiting().await,
            (Some(90), Vec::new()),
            "the next client gets the new certificate"
        );
        write_certificate(&tls, "30");
        fs::write(&tls.keyfile, "").expect("written");
        assert_eq!(days_and_waiting().await, (Some(90), vec!["restapi.certfile"]));
    }
}
