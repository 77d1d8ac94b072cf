//! Checks at startup whether the cluster has been managed by Patroni since this node last ran, and
//! moves the outdated state aside. The rules are in [`surus_pure::node::outdated_state`].
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::config::directories::make_state_subdir;
use crate::guard::orphans::kill_suspended_guards;
use crate::node::maintenance::patroni_dynamic_json::CACHE;
use crate::os::procfs::blocking;
use crate::os::systemd::Notifier;
use crate::postgres::Server;
use crate::rest::Interface;
use crate::rest::handle::Handle;
use crate::rest_client::{Client, Endpoint, parse};
use crate::state_files;
use crate::storage::decommission;
use crate::storage::load::{founding_record_of, restored};
use crate::storage::raft_log::SledLog;
use surus_pure::cluster::state::Member;
use surus_pure::config::Config;
use surus_pure::consensus::recovery::quorum_loss::last_state;
use surus_pure::node::outdated_state::{
    Decision, OtherMember, Standing, decide, is_patroni_cache, is_patroni_conf,
};
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::view::View;

/// Interval between two rounds of requests to the other members.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for reading the data directory. A node with a hung disk must still start and vote.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster that the state directory describes.
struct StoredCluster {
    id: String,
    /// All members except this node.
    others: Vec<Member>,
}

/// Returns when the state directory may be opened, which can take until all members are running.
/// Neither Raft nor any flow runs in the meantime, so PostgreSQL is not touched.
///
/// # Errors
/// Returns an error if the Raft log cannot be read, the REST listener cannot be opened, or the
/// state cannot be moved.
pub(super) async fn resolve(
    config: &Config,
    state_dir: &Path,
    server: &Server,
) -> Result<(), Problem> {
    if !decommission::state_exists(state_dir)? {
        return Ok(());
    }
    match patroni_files(server).await {
        Ok(files) if files.is_empty() => return Ok(()),
        Ok(_) => {}
        Err(problem) => {
            tracing::warn!("could not check whether Patroni has managed the data: {problem}");
            return Ok(());
        }
    }
    let Some(stored) = stored_cluster(state_dir, &config.name)? else { return Ok(()) };
    let (view, rest) = open_listener(config)?;
    let is_outdated = await_decision(config, server, &stored, &view).await;
    rest.close().await;
    if is_outdated {
        let aside = decommission::move_aside(state_dir, Some(&server.data_dir))?;
        make_state_subdir(&server.state_dir, server.run_as.as_ref())
            .context(server.state_dir.display())?;
        kill_suspended_guards(&server.data_dir);
        tracing::warn!(
            "Patroni has managed the cluster since Surus last ran; moved the outdated state to {} \
             and starting a new adoption",
            aside.display()
        );
    }
    Ok(())
}

/// Returns the files that Patroni wrote last. The files of an unfinished copy prove nothing.
async fn patroni_files(server: &Server) -> Result<Vec<PathBuf>, Problem> {
    let server = server.clone();
    let reading = blocking(move || -> Result<Vec<PathBuf>, Problem> {
        if server.data().unfinished()?.is_some() {
            return Ok(Vec::new());
        }
        let cache = server.data_dir.join(CACHE);
        let has_conf = server.conf_text()?.is_some_and(|text| is_patroni_conf(&text));
        let has_cache = server.files().read(&cache)?.is_some_and(|text| is_patroni_cache(&text));
        let found = [has_conf.then(|| server.conf().conf_file()), has_cache.then_some(cache)];
        Ok(found.into_iter().flatten().collect())
    });
    let read = tokio::time::timeout(READ_TIMEOUT, reading).await;
    read.map_err(|_| problem!("the disk of the data directory is not responding"))??
}

/// Reads the Raft log. Returns `None` if no PostgreSQL cluster has been created or adopted yet.
fn stored_cluster(state_dir: &Path, own: &str) -> Result<Option<StoredCluster>, Problem> {
    let path = state_dir.join(state_files::LOG);
    let loaded =
        SledLog::read_stopped(&path).context(format_args!("could not read {}", path.display()))?;
    let Some(id) = founding_record_of(&loaded)?.cluster_id else { return Ok(None) };
    let cluster = last_state(&restored(&loaded)?)?;
    let others = cluster.members.values().filter(|member| member.name != own).cloned().collect();
    Ok(cluster.system_identifier().map(|_| StoredCluster { id, others }))
}

/// Serves the REST API as a node that belongs to no cluster, so that members in the same condition
/// can see each other. Requests for changes fail.
fn open_listener(config: &Config) -> Result<(watch::Sender<Arc<View>>, Rc<Interface>), Problem> {
    let (sender, view) = watch::channel(waiting_for("the other members to respond"));
    let handle = Handle { view, ..Handle::unconnected(config.clone()) };
    let rest = Interface::open(handle, &config.restapi.listen);
    Ok((sender, rest.map_err(|error| error.to_string())?))
}

fn waiting_for(what: &str) -> Arc<View> {
    Arc::new(View { joining: Some(what.to_owned()), ..View::default() })
}

/// Asks the other members until their responses are conclusive, or the operator has removed
/// Patroni's files. Returns true if the state is outdated.
async fn await_decision(
    config: &Config,
    server: &Server,
    stored: &StoredCluster,
    view: &watch::Sender<Arc<View>>,
) -> bool {
    let (client, notifier) = (Client::of(config.clone()), Notifier::from_environment());
    loop {
        let others = ask_members(&client, &config.scope, stored).await;
        let files = patroni_files(server).await;
        match (decide(&others), files) {
            (_, Ok(files)) if files.is_empty() => return false,
            (Decision::Keep, _) => {
                tracing::warn!(
                    "the data directory has Patroni's configuration files, but the other members \
                     still run Surus; keeping this node's state"
                );
                return false;
            }
            (Decision::MoveAside, _) => return true,
            (Decision::Wait, files) => {
                let what = describe_wait(&others, &files.unwrap_or_default());
                if view.borrow().joining.as_ref() != Some(&what) {
                    tracing::warn!("waiting for {what}");
                    view.send_replace(waiting_for(&what));
                }
            }
        }
        // The operator starts the next node only after `systemctl start` has returned.
        notifier.ready();
        notifier.alive();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Requests the status of all other members concurrently.
async fn ask_members(client: &Client, scope: &str, stored: &StoredCluster) -> Vec<OtherMember> {
    let request = |member: &Member| {
        let (client, endpoint) =
            (client.clone(), Endpoint::of_member(&member.name, &member.api_url));
        tokio::task::spawn_blocking(move || client.get(&endpoint, "/patroni").and_then(parse))
    };
    let requests: Vec<_> = stored.others.iter().map(request).collect();
    let mut others = Vec::new();
    for (member, request) in stored.others.iter().zip(requests) {
        let standing = match request.await {
            Ok(Ok(status)) => Standing::of(&status, scope, &stored.id),
            Ok(Err(_)) | Err(_) => Standing::Unknown,
        };
        others.push(OtherMember { name: member.name.clone(), witness: member.witness, standing });
    }
    others
}

/// Describes what the node is waiting for, and how the operator can end the wait.
fn describe_wait(others: &[OtherMember], files: &[PathBuf]) -> String {
    let pending = others.iter().filter_map(|OtherMember { name, standing, .. }| match standing {
        Standing::Inside { .. } => Some(format!("{name} (still runs with the earlier state)")),
        Standing::Unknown => Some(format!("{name} (no response from its REST API)")),
        Standing::Outside => None,
    });
    let files: Vec<String> = files.iter().map(|path| path.display().to_string()).collect();
    format!(
        "{}: Patroni has written {}, so the state in raft.data_dir may be outdated; start Surus \
         on every member. If Patroni managed the whole cluster and the wait continues, stop Surus \
         and run `surus ctl remove` on every node. If it did not, delete Patroni's header from \
         postgresql.conf and delete {CACHE} on this node",
        pending.collect::<Vec<_>>().join(", "),
        files.join(" and ")
    )
}
