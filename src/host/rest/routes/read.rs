//! Handlers for GET, HEAD and OPTIONS, the requests that change nothing.
use std::time::Duration;

use actix_web::web::Query;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::guard::suspension;
use crate::os::clock;
use crate::rest::auth::lockout;
use crate::rest::handle::{Handle, Request};
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::admin::{config, rollout};
use surus_pure::api::auth::tokens;
use surus_pure::api::format::strip_output;
use surus_pure::api::health::{self, probe};
use surus_pure::api::{cluster, events, keys, members, metrics, status};
use surus_pure::config::public;
use surus_pure::consensus::recovery::snapshot_file::Saved;
use surus_pure::flow::replica_build::ReplicaBuild;
use surus_pure::machine::Flow;
use surus_pure::why;
use surus_pure::{doctor, dump};

/// The query parameter that adds the restores and upgrades to the history.
const WITH_CUTOVERS: &str = "cutovers";

/// How long `/dump` waits for the node before it falls back to the most recently published views.
const DUMP_WAIT: Duration = Duration::from_secs(3);

/// Limits the number of outstanding dump requests to the node (SEC-42).
static DUMPS: Semaphore = Semaphore::const_new(4);

/// How long `/doctor` waits for the host facts, and the limit on outstanding requests for them.
const HOST_WAIT: Duration = Duration::from_secs(17);
static HOST_REQUESTS: Semaphore = Semaphore::const_new(4);

/// How long `/snapshot` waits for a key, and the limit on outstanding key requests.
const KEY_WAIT: Duration = Duration::from_secs(1);
static SNAPSHOT_KEYS: Semaphore = Semaphore::const_new(4);

pub(crate) fn parameters(query: &str) -> Vec<(String, String)> {
    Query::<Vec<(String, String)>>::from_query(query).map(Query::into_inner).unwrap_or_default()
}

/// Handles a GET request according to the first segment of its path.
pub async fn get(handle: &Handle, segment: &str, path: &str, query: &str) -> Reply {
    match segment {
        "dcs" => key(handle, path),
        _ => snapshot(handle, |snapshot| {
            let query = parameters(query);
            let probe = |healthy| Reply::bare(if healthy { 200 } else { 503 });
            // The leader has no lag, so an invalid limit must not take it out of service.
            let health_check = |reply: Reply| match health::query::check(&query) {
                Err(answer) if reply.code != 200 || !snapshot.lease() => {
                    Reply::error(answer.code, answer.text)
                }
                _ => reply,
            };
            match segment {
                "patroni" => Reply::json(200, &status::body(snapshot)),
                "cluster" => Reply::json(200, &cluster::body(snapshot)),
                "members" => Reply::json(200, &members::body(snapshot)),
                "tokens" => {
                    Reply::json(200, &tokens::body(&snapshot.view.cluster, clock::epoch_s()))
                }
                "history" if query.iter().any(|(key, _)| key == WITH_CUTOVERS) => {
                    Reply::json(200, &surus_pure::api::history::with_cutovers(snapshot))
                }
                "history" => Reply::json(200, &cluster::history(snapshot)),
                "leader-changes" => Reply::json(200, &cluster::leader_changes(snapshot)),
                "liveness" => probe(probe::liveness(snapshot)),
                "readiness" => health_check(probe(probe::readiness(snapshot, &query))),
                "replica-build" => {
                    Reply::json(200, &snapshot.redact_output(replica_build(snapshot)))
                }
                "rollout" => match rollout::body(snapshot) {
                    Some(restart) => Reply::json(200, &restart),
                    None => Reply::text(404, "there has been no rolling restart"),
                },
                "failsafe" => match keys::failsafe(snapshot) {
                    Some(map) => Reply::json(200, &map.into()),
                    None => Reply::error(502, "failsafe_mode is off"),
                },
                _ => {
                    let code = health::code(snapshot, path, &query);
                    health_check(Reply::json(code, &status::body(snapshot)))
                }
            }
        }),
    }
}

/// Returns true if the dynamic configuration contains values that only an admin may read.
pub fn has_secrets(handle: &Handle) -> bool {
    snapshot(handle, |snapshot| {
        let config = snapshot.view.cluster.config.as_ref();
        config.is_some_and(|config| public::dynamic(config) != *config)
    })
}

/// Handles `GET /config` and `GET /dcs/config`. Only an admin (`trusted`) sees the values
/// that are not known to be public. `Warning` headers name the keys that have no effect.
pub fn configuration(handle: &Handle, segment: &str, trusted: bool) -> Reply {
    snapshot(handle, |snapshot| {
        let cluster = &snapshot.view.cluster;
        let config = cluster.config.as_ref();
        match config.map(|config| if trusted { config.clone() } else { public::dynamic(config) }) {
            Some(config) if segment == "dcs" => Reply::text(200, config.to_string()),
            Some(config) => Reply::json(200, &config)
                .with_version(cluster.config_version)
                .with_warnings(config::warnings(None, &config)),
            None if segment == "dcs" => Reply::text(404, "key config does not exist"),
            None => Reply::error(502, "the cluster has no configuration yet"),
        }
    })
}

/// Handles `GET /config/warnings`: all warnings of `GET /config`, at their full length.
pub(crate) fn config_warnings(handle: &Handle, trusted: bool) -> Reply {
    let config = snapshot(handle, |snapshot| snapshot.view.cluster.config.clone());
    match config.map(|config| if trusted { config } else { public::dynamic(&config) }) {
        Some(config) => Reply::json(200, &config::warnings(None, &config).into()),
        None => Reply::error(502, "the cluster has no configuration yet"),
    }
}

/// Handles `GET /events`.
pub fn events(handle: &Handle) -> Reply {
    Reply::json(200, &snapshot(handle, events::body))
}

/// Handles `GET /why`. Only a `trusted` client sees error messages and the authors of requests.
pub(super) fn why(handle: &Handle, path: &str, trusted: bool) -> Reply {
    snapshot(handle, |snapshot| match path.trim_matches('/') {
        "why" => {
            let mut body = json!(why::explain(snapshot, trusted));
            body["out_of_service"] = json!(why::out_of_service(snapshot, trusted));
            body["waits"] = json!(why::waits(snapshot, trusted));
            body["no_synchronous"] = json!(snapshot.without_synchronous());
            body["no_synchronous_remedy"] = json!(why::commit_remedy(snapshot));
            body["standby_cluster"] = snapshot.in_standby_cluster().into();
            let current = suspension::totals().current;
            let current = current.map(|it| (it.current_text(), suspension::wall_time(&it)));
            let (cluster, name) = (&snapshot.view.cluster, &snapshot.config.name);
            body["guard"] = json!(why::milestones::guard_actions(cluster, name, current));
            Reply::json(200, &body)
        }
        _ => Reply::error(
            404,
            "the paths are /why, /why/switchover, /why/promotion, /why/reinitialize, /why/cluster, \
             /why/replica-build and /why/unlogged",
        ),
    })
}

/// Handles `GET /metrics`.
pub(crate) fn metrics(handle: &Handle) -> Reply {
    let files = handle.files().clone();
    Reply::metrics(snapshot(handle, |snapshot| {
        metrics::text(snapshot, &files.certificates)
            + &metrics::wrong_passwords(snapshot, lockout::total())
            + &metrics::last_reload(snapshot, files.reload_problems.is_empty())
            + &metrics::storage::text(snapshot, &files.spaces, files.is_archive_failing)
            + &metrics::storage::foreign_timeline(snapshot, files.has_foreign_timeline)
            + &metrics::storage::last_backup(snapshot, files.last_backup_at)
            + &metrics::crashes(snapshot, files.crashes)
            + &metrics::guard::text(snapshot, &suspension::totals())
    }))
}

/// Handles `GET /snapshot`: the cluster state with its secrets, as `surus snapshot` saves it.
pub async fn saved(handle: &Handle) -> Reply {
    let generated =
        request_from_node(handle, &SNAPSHOT_KEYS, |reply| Request::DrawSnapshotKey { reply });
    let key = timeout(KEY_WAIT, generated).await.ok().flatten();
    let saved = snapshot(handle, |snapshot| {
        let names = (snapshot.config.qualified_scope(), snapshot.view.raft.cluster_id.clone());
        Saved::new(&snapshot.view.cluster, names, clock::wall())
    });
    match saved {
        Ok(saved) => Reply::json(200, &saved.with_key(key).sealed()),
        Err(why) => Reply::error(503, &why),
    }
}

/// Handles `GET /dump`. Only a `trusted` client sees external commands' output and audit events.
/// Only an admin sees the private values of the configuration.
pub(crate) async fn dump(handle: &Handle, trusted: bool, is_admin: bool) -> Reply {
    let mut value = collect_dump(handle).await;
    if !is_admin {
        public::hide_in_dump(&mut value);
    }
    if !trusted {
        strip_output::remove(&mut value);
        if let Some(cluster) = value["cluster"].as_object_mut() {
            cluster.shift_remove("events");
        }
    }
    Reply::json(200, &value)
}

/// Handles `GET /doctor`. Weak passwords are reported only to an admin (`trusted`). The fields
/// `wall`, `balancers` (the clients that check whether this member is the leader) and
/// `untried_methods` are for `surus ctl`, which compares the members.
pub async fn doctor(handle: &Handle, trusted: bool, balancers: Value) -> Reply {
    let host_facts = host_facts(handle).await;
    let mut body =
        snapshot(handle, |snapshot| doctor::body(snapshot, host_facts.as_ref(), trusted));
    body["wall"] = clock::wall().into();
    body["balancers"] = balancers;
    body["untried_methods"] = host_facts.map(|host_facts| host_facts.untried_methods).into();
    Reply::json(200, &body)
}

/// Returns the facts about this host, or `None` if the node does not collect them in time.
pub(crate) async fn host_facts(handle: &Handle) -> Option<doctor::HostFacts> {
    let requested = request_from_node(handle, &HOST_REQUESTS, |reply| Request::HostFacts { reply });
    timeout(HOST_WAIT, requested).await.ok().flatten()
}

fn key(handle: &Handle, path: &str) -> Reply {
    let key = path.trim_start_matches('/').strip_prefix("dcs").unwrap_or_default();
    // Only a member name is decoded, so that no other spelling of `config` skips the redaction.
    let key = match key.strip_prefix("/members/") {
        Some(name) => format!("members/{}", percent_decode_str(name).decode_utf8_lossy()),
        None => key.to_owned(),
    };
    match snapshot(handle, |snapshot| keys::value(snapshot, &key)) {
        Some(text) => Reply::text(200, text),
        None => Reply::text(404, format!("key {} does not exist", key.trim_matches('/'))),
    }
}

/// Returns this node's replica build: its progress, and its state machine with the last attempts.
pub(super) fn replica_build(snapshot: &surus_pure::api::snapshot::Snapshot) -> Value {
    let build = snapshot.facts().and_then(|facts| facts.build.as_ref());
    let machine = snapshot.local.machines.iter().find(|machine| machine.flow == ReplicaBuild::ID);
    json!({"name": snapshot.config.name, "state": snapshot.state_text(), "build": build,
        "failures": machine.map(|machine| machine.knowledge["failures"].clone()),
        "sentence": snapshot.local.sentence, "machine": machine})
}

/// Returns the node's dump, or a dump built from the published views if the node does not respond
/// in time.
pub(super) async fn collect_dump(handle: &Handle) -> Value {
    let requested = request_from_node(handle, &DUMPS, |reply| Request::Dump { reply });
    match timeout(DUMP_WAIT, requested).await {
        Ok(Some(value)) => value,
        _ => {
            let postgres = json!({"unknown": "the node's actor did not respond in time"});
            let mut value = snapshot(handle, |snapshot| {
                dump::assemble(
                    snapshot.view,
                    snapshot.local,
                    snapshot.dynamic,
                    snapshot.config,
                    postgres,
                )
            });
            value["wall"] = clock::wall().into();
            value
        }
    }
}

/// Sends a request to the node and returns the reply. Returns `None` if too many requests of this
/// kind are outstanding, because change requests share the same queue. A request stays outstanding
/// until the node replies, even if its client has given up.
pub(super) async fn request_from_node<T: Send + 'static>(
    handle: &Handle,
    slots: &'static Semaphore,
    request: impl FnOnce(oneshot::Sender<T>) -> Request,
) -> Option<T> {
    let slot = slots.try_acquire().ok()?;
    let (reply, answer) = oneshot::channel();
    handle.requests.send(request(reply)).await.ok()?;
    let answered = tokio::spawn(async move {
        let _slot = slot;
        answer.await.ok()
    });
    answered.await.ok()?
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::sync::mpsc;

    use super::*;

    /// Spec: SEC-42.
    #[tokio::test]
    async fn outstanding_dumps_do_not_fill_request_queue() {
        let text = "scope: s\nname: n\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\nrestapi: {listen: 127.0.0.1}\n";
        let (requests, mut queue) = mpsc::channel(64);
        let handle = Handle { requests, ..Handle::fake(text) };
        for _ in 0..3 {
            let dumps = join_all((0..40).map(|_| collect_dump(&handle))).await;
            assert!(dumps.iter().all(|dump| dump["schema"] == dump::SCHEMA));
        }
        assert_eq!(queue.len(), 4, "only four requests are outstanding");
        while queue.try_recv().is_ok() {}
    }
}
