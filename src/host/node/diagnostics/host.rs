//! Collects host facts for `doctor`: disks, memory, certificates, archive and systemd service.
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::net::{TcpStream, UdpSocket};
use tokio::process::Command;
use tokio::time::timeout;

use crate::config::{check_prerequisites, exposures};
use crate::guard::suspension::cannot_suspend;
use crate::node::NodeContext;
use crate::node::diagnostics::{memory, other_managers, server};
use crate::node::health::disk_space;
use crate::node::provision::preflight;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::tls::libpq::{certificates, expires_at};
use surus_pure::config::{Config, Postgresql};
use surus_pure::doctor::{HostFacts, Postmaster, Service};
use surus_pure::flow::replica_build::BASEBACKUP;

/// Timeout for a response from PostgreSQL or systemd.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Collects the host facts. Waits for the disks without a timeout. The caller must apply a timeout
/// and must not call again before this call returns, because each call occupies a thread.
pub async fn collect_host_facts(context: &NodeContext) -> HostFacts {
    let (config, server) = (context.config(), context.server().ok());
    let is_running = context.seen.borrow().server.postmaster_alive && !context.is_isolated();
    let running = server.as_ref().filter(|_| is_running);
    let own = config.postgresql.clone().filter(|_| should_listen(context));
    let queries = async {
        tokio::join!(
            service(),
            postmaster(running),
            not_listening_at(own),
            server::query_server_facts(context, running),
            server::trust_rules(running),
            server::has_restarted(running)
        )
    };
    let (queried, obstacles) = tokio::join!(queries, preflight::findings(context));
    let (service, postmaster, mut not_listening_at, from_server, trust_rules, has_restarted) =
        queried;
    not_listening_at.retain(|_| should_listen(context));
    // Reload the certificate, because no client may have connected since it was replaced.
    context.rest.renew_certificate().await;
    // A certificate that the node generates itself is renewed automatically.
    let rest_expiry =
        context.rest.certificate_expires_at().filter(|_| config.restapi.tls.is_some());
    let raft_expiry = context.view().raft.certificate_ends_at;
    let guard = context.guarding.process.borrow().as_ref().map(|it| (it.pid(), it.facts()));
    let (guard_pid, guard) = guard.unzip();
    let free_space = context.seen.borrow().room.clone();
    let seen = blocking(move || HostFacts {
        disks: disk_space::disk_usage(&config, server.as_ref(), &free_space),
        memory: memory::read_memory_facts(guard_pid),
        guard: guard.unwrap_or_default(),
        waiting_certificates: pending_certificates(&config, rest_expiry, raft_expiry),
        huge_pages_always: has_huge_pages_always(),
        exposed: exposures(&config.path, Some(&*config)),
        prerequisites: check_prerequisites(&config),
        other_managers: other_managers::running(),
        start_conf: server.as_ref().and_then(starts_at_boot),
        is_root: rustix::process::geteuid().is_root(),
        ..HostFacts::default()
    });
    let mut seen = seen.await.unwrap_or_default();
    seen.prerequisites.extend(super::failures::findings(context, has_restarted));
    seen.prerequisites.extend(obstacles);
    let is_stop_only = context.guarding.process.borrow().iter().any(|it| cannot_suspend(it));
    seen.prerequisites.extend(is_stop_only.then(surus_pure::doctor::guard::cannot_suspend));
    let left_s = |end: i64| end - clock::epoch_s() as i64;
    let verdict = context.seen.borrow().settings.verdict.clone();
    let mut refused_settings: Vec<String> = verdict.refusals().map(|it| it.entry.key()).collect();
    refused_settings.sort();
    refused_settings.dedup();
    HostFacts {
        refused_settings,
        has_unchecked_settings: verdict.failure().is_some(),
        service,
        postmaster,
        certificate_left_s: rest_expiry.map(left_s),
        raft_certificate_left_s: raft_expiry.map(left_s),
        not_listening_at,
        refused_wal: from_server.refused_wal,
        other_collations: from_server.other_collations,
        overridden: from_server.overridden,
        trust_rules,
        untried_methods: untried_methods(context),
        ..seen
    }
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
    chain.iter().filter_map(expires_at).min()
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

/// Queries systemd for the effective settings of the daemon's service. This is done only if the
/// cgroup names a service, and therefore never in a container.
async fn service() -> Option<Service> {
    let cgroup = fs::read_to_string("/proc/self/cgroup").ok()?;
    let name = service_in(&cgroup)?;
    let mut command = Command::new("systemctl");
    command
        .args(["show", "--property=MainPID,Type,KillMode,OOMPolicy", "--", name])
        .stdin(Stdio::null());
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let query = command.kill_on_drop(true).output();
    let answer = timeout(RESPONSE_TIMEOUT, query).await.ok()?.ok()?;
    service_of(name, &String::from_utf8_lossy(&answer.stdout), std::process::id())
}

/// Returns the innermost unit in the contents of /proc/PID/cgroup, if it is a service.
fn service_in(cgroup: &str) -> Option<&str> {
    let is_systemds = |line: &&str| line.starts_with("0::/") || line.contains(":name=systemd:/");
    let mut names = cgroup.lines().filter(is_systemds).filter_map(|line| line.rsplit('/').next());
    names.find(|name| name.ends_with(".service"))
}

/// Parses the output of `systemctl show`. Returns `None` unless `pid` is the service's main
/// process, because a daemon started manually in another service's session does not belong to it.
fn service_of(name: &str, output: &str, pid: u32) -> Option<Service> {
    let value = |key: &str| {
        let mut lines = output.lines().filter_map(|line| line.split_once('='));
        lines.find(|(name, _)| *name == key).map(|(_, value)| value.to_owned())
    };
    let is_main = value("MainPID")? == pid.to_string();
    let (kind, kill_mode) = (value("Type")?, value("KillMode")?);
    let oom_policy = value("OOMPolicy").unwrap_or_default();
    is_main.then(|| Service { name: name.to_owned(), kind, kill_mode, oom_policy })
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

    #[test]
    fn service_is_reported_only_for_its_main_process() {
        let v1 = "2:cpu:/\n1:name=systemd:/system.slice/surus.service\n";
        for cgroup in [v1, "0::/system.slice/surus.service\n"] {
            assert_eq!(service_in(cgroup), Some("surus.service"));
        }
        let session = "0::/user.slice/user-0.slice/user@0.service/app.slice/run.scope\n";
        assert_eq!((service_in(session), service_in("0::/\n")), (None, None));

        let output = "Type=notify\nMainPID=7\nKillMode=process\n";
        let service = service_of("surus.service", output, 7).expect("the PID is the main process");
        assert_eq!((service.kind.as_str(), service.kill_mode.as_str()), ("notify", "process"));
        assert_eq!(service_of("surus.service", output, 8), None);
        let newer = service_of("surus.service", &format!("{output}OOMPolicy=stop\n"), 7);
        assert_eq!(
            [Some(service), newer].map(|it| it.map(|it| it.oom_policy)),
            ["", "stop"].map(|text| Some(String::from(text)))
        );
    }
}
