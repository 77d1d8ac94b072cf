//! Builds the node: stores, consensus, REST interface, and the context of its flows.
use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex, RwLock};

use actix::Addr;
use tokio::sync::{mpsc, watch};

use super::outdated_state;
use crate::config::directories;
use crate::config::local_member::server_at_start;
use crate::consensus::{AskOverRest, Consensus, NodeRequest};
use crate::consensus::{start, state_dir_advice};
use crate::guard::deadline::{Deadline, SharedDeadline};
use crate::node::NodeContext;
use crate::node::state::context::{GuardState, PendingRequests, Wake};
use crate::node::state::method_history::TriedMethods;
use crate::node::state::scheduled_restart::ScheduledRestart;
use crate::os::fs::create_dirs;
use crate::os::rng::random_id;
use crate::postgres::Server;
use crate::postgres::process::callback::Callbacks;
use crate::rest;
use crate::rest::handle::{Handle, Request};
use crate::state_files;
use crate::storage::durable::reserve;
use crate::storage::journal::Journal;
use crate::storage::load::restored;
use crate::storage::raft_log::{Loaded, SledLog};
use surus_pure::cluster::RaftId;
use surus_pure::cluster::state::Member;
use surus_pure::config::Config;
use surus_pure::consensus::recovery::quorum_loss::last_state;
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::view::{LocalView, View};

/// A node that has been built but is not running yet.
pub struct Built {
    /// State shared by the node's flows and operations.
    pub context: Rc<NodeContext>,
    /// Requests from consensus to the node.
    pub words: mpsc::UnboundedReceiver<NodeRequest>,
    /// Requests from the REST API to the node.
    pub requests: mpsc::Receiver<Request>,
    /// The member's name in the local Raft log, if the configuration has another one.
    pub former_name: Option<String>,
}

/// Opens the stores, starts consensus and opens the REST listener.
///
/// # Errors
/// Returns an error if a directory, a store, an address or the PostgreSQL binaries are unusable.
/// The message names the object and, where applicable, the configuration key and the remedy.
pub async fn build(config: Config) -> Result<Built, Problem> {
    let config = Arc::new(config);
    let state_dir = make_state_dir(&config.raft.data_dir)?;
    // The daemon also works without a reserve, as long as the disk has space.
    reserve::make_room(&state_dir).ok();
    if let Err(error) = reserve::refill(&state_dir) {
        tracing::warn!(
            %error,
            "could not reserve space in raft.data_dir; the daemon will exit if that disk fills up"
        );
    }
    let server = config.postgresql.as_ref().map(|p| server_at_start(p, &state_dir)).transpose()?;
    if let Some(server) = &server {
        server.lock_data_dir().await?;
        outdated_state::resolve(&config, &state_dir, server).await?;
    }
    let first = directories::make(server.as_ref(), &config).await?;
    let (log, loaded) = open_log(&state_dir, &config)?;
    let recorded = recorded_member(&loaded);
    if let Some(server) = &server {
        upgrade_files(server, recorded.as_ref()).await;
    }
    let former_name = recorded.map(|member| member.name).filter(|name| *name != config.name);
    let journal = open_journal(&state_dir, loaded.identity.is_none())?;
    let id = loaded.identity.as_ref().map_or_else(random_id, |i| i.raft_id);
    let ConsensusHandles { consensus, view, words, deadline } =
        start_consensus(id, config.clone(), (log, loaded)).await?;
    let (local, local_out) = watch::channel(Arc::new(LocalView::default()));
    let (dynamic, dynamic_out) = watch::channel(Arc::new(first));
    let (requests_in, requests) = mpsc::channel::<Request>(64);
    let listen = config.restapi.listen.clone();
    let shared_config = Arc::new(RwLock::new(config));
    consensus.do_send(AskOverRest(shared_config.clone()));
    let mut handle =
        Handle::new(shared_config.clone(), view.clone(), local_out, dynamic_out, requests_in);
    handle.journal = journal.reader();
    let rest = rest::Interface::open(handle, &listen).map_err(|error| error.to_string())?;
    let run_as = server.as_ref().and_then(|s| s.run_as.clone());
    let context = Rc::new(NodeContext {
        id,
        config: shared_config,
        server: RefCell::new(server),
        journal: RefCell::new(journal),
        consensus,
        rest,
        guarding: GuardState::with(deadline),
        view,
        local,
        dynamic,
        wake: Wake::default(),
        seen: RefCell::default(),
        asked: PendingRequests {
            scheduled_restart: RefCell::new(ScheduledRestart::load(&state_dir)),
            ..PendingRequests::default()
        },
        copying: RefCell::default(),
        tried_methods: RefCell::new(TriedMethods::load(&state_dir)),
        sync_names: RefCell::default(),
        sort_order: RefCell::default(),
        tls: RefCell::default(),
        machines: RefCell::default(),
        flows: RefCell::default(),
        callbacks: RefCell::new(Callbacks::new(state_dir, run_as)),
        is_over: Cell::new(false),
    });
    Ok(Built { context, words, requests, former_name })
}

/// Handles to the node's consensus, which runs on a separate thread.
struct ConsensusHandles {
    /// The actor that receives inputs for consensus.
    consensus: Addr<Consensus>,
    /// The latest published view.
    view: watch::Receiver<Arc<View>>,
    /// Requests from consensus to the node.
    words: mpsc::UnboundedReceiver<NodeRequest>,
    /// The deadline of this node's lease, which is passed directly to the guard.
    deadline: SharedDeadline,
}

async fn start_consensus(
    id: RaftId,
    config: Arc<Config>,
    (log, loaded): (SledLog, Loaded),
) -> Result<ConsensusHandles, Problem> {
    let (view_in, view) = watch::channel(Arc::new(View::default()));
    let (words_in, words) = mpsc::unbounded_channel();
    let deadline: SharedDeadline = Arc::new(Mutex::new(Deadline::default()));
    let parts = start::Parts {
        id,
        config,
        log,
        loaded,
        view: view_in,
        words: words_in,
        deadline: deadline.clone(),
    };
    let consensus = start::start(parts).await?;
    Ok(ConsensusHandles { consensus, view, words, deadline })
}

/// Opens the journal. If the Raft log is new, the journal is reset too, because the entries of an
/// earlier journal would make this node treat every leader as a leader that it has already left.
fn open_journal(state_dir: &Path, log_is_new: bool) -> Result<Journal, Problem> {
    let path = state_dir.join(state_files::JOURNAL);
    let aside = if log_is_new { Journal::move_aside_if_used(&path) } else { Ok(None) };
    if let Some(aside) = aside.context(path.display())? {
        tracing::warn!("moved the journal of an earlier Raft log to {}", aside.display());
    }
    let (journal, aside) = Journal::open_or_recreate(&path).context(path.display())?;
    if let Some(sentence) = aside {
        tracing::warn!("could not use the existing journal: {sentence}");
    }
    Ok(journal)
}

fn open_log(state_dir: &Path, config: &Config) -> Result<(SledLog, Loaded), Problem> {
    let path = state_dir.join(state_files::LOG);
    SledLog::open(&path).map_err(|error| open_log_error(&path, &error, config))
}

/// Returns the error for a Raft log that cannot be opened, with a remedy. Only a corrupt log may
/// need to be moved aside, because that loses this node's vote and, on a majority of the nodes, the
/// cluster state.
fn open_log_error(path: &Path, error: &io::Error, config: &Config) -> Problem {
    use io::ErrorKind::{
        InvalidData, PermissionDenied, ReadOnlyFilesystem, StorageFull, WouldBlock,
    };
    let at = path.display();
    match error.kind() {
        StorageFull | ReadOnlyFilesystem | PermissionDenied => {
            problem!(
                "raft.data_dir: {at}: {error}; free some space or fix the permissions, then start \
                 again"
            )
        }
        WouldBlock => problem!("{at}: {error}; stop that process or wait until it exits"),
        InvalidData => problem!("{at}: {error}; {}", state_dir_advice::advice(config)),
        _ => problem!(
            "raft.data_dir: {at}: {error}; the Raft log itself may be intact, so leave it in \
             place; fix the cause of this error (`dmesg` shows disk errors), then start again"
        ),
    }
}

/// Returns this node's record in the local Raft log. An unreadable log is reported when consensus
/// starts.
fn recorded_member(loaded: &Loaded) -> Option<Member> {
    let mut cluster = restored(loaded).and_then(|log| last_state(&log)).ok()?;
    cluster.members.remove(&loaded.identity.as_ref()?.raft_id)
}

/// Converts the files that Surus 0.1.0 left on this node.
async fn upgrade_files(server: &Server, own: Option<&Member>) {
    server.convert_legacy_files();
    if own.is_some_and(|member| member.is_legacy())
        && let Err(problem) = server.adopt_copy_id().await
    {
        tracing::warn!("could not keep the copy ID that Surus 0.1.0 assigned: {problem}");
    }
}

fn make_state_dir(dir: &Path) -> Result<PathBuf, Problem> {
    let made = create_dirs(dir, 0o777).and_then(|()| dir.canonicalize());
    made.context(format_args!("raft.data_dir: {}", dir.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use surus_pure::config::load;

    /// The new Raft log has lower indexes, so the node would follow no leader until they catch up.
    #[test]
    fn journal_is_reset_when_raft_log_is_new() {
        let dir = tempfile::tempdir().expect("a directory");
        let is_resumed = |log_is_new| {
            let mut journal = open_journal(dir.path(), log_is_new).expect("the journal opens");
            let last = journal.last("node").expect("the journal is readable");
            journal.append("node", 1, &json!({})).expect("the journal is writable");
            last.is_some()
        };
        assert_eq!([true, false, true, false].map(is_resumed), [false, true, false, true]);
    }

    /// The same check as above, for a complete node.
    #[actix::test]
    async fn build_resets_journal_when_raft_log_is_new() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut journal = Journal::open(&dir.path().join("journal")).expect("the journal opens");
        journal.append("node", 1, &json!({})).expect("the journal is writable");
        drop(journal);
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: '127.0.0.1:1'}}\nraft: {{data_dir: {}, \
             self_addr: '127.0.0.1:2', partner_addrs: ['127.0.0.1:3']}}\n",
            dir.path().display()
        );
        let read = load("surus.yml".as_ref(), &text, &Default::default());
        let mut config = read.expect("the configuration is valid");
        (config.restapi.listen.port, config.raft.bind_addr.port) = (0, 0);
        let built = build(config).await.expect("a witness needs no PostgreSQL");
        assert_eq!(
            built.context.journal.borrow().last("node").expect("the journal is readable"),
            None
        );
    }

    /// An I/O error or a lack of file descriptors does not mean that the Raft log is corrupt.
    #[test]
    fn only_corrupt_raft_log_is_treated_as_lost() {
        let text = "scope: s\nname: n1\nraft: {data_dir: /absent, self_addr: '127.0.0.1:2380'}\n\
                    restapi: {listen: '127.0.0.1:1'}\n";
        let config = load("surus.yml".as_ref(), text, &Default::default())
            .expect("the configuration is valid");
        let error_for = |error: io::Error| open_log_error(Path::new("/r/log"), &error, &config);
        for code in [libc::EIO, libc::EMFILE, libc::ENFILE, libc::ENOMEM] {
            let problem = error_for(io::Error::from_raw_os_error(code));
            assert!(problem.says("leave it in place") && !problem.says("aside"), "{problem}");
        }
        let damaged = error_for(io::Error::new(io::ErrorKind::InvalidData, "a page is torn"));
        assert!(damaged.says("surus recover"), "{damaged}");
    }
}
