//! Starts consensus on a dedicated thread from the contents of the Raft log.
use std::io;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};

use super::keyring::Keyring;
use super::state_dir_advice;
use super::ticks::Ticks;
use super::{Consensus, FOUNDING_WRITE_BASE, NodeRequest, PeerNotification, WriteStats, Written};
use crate::config::local_member::member_of;
use crate::config::raft_pki_at_start;
use crate::guard::deadline::SharedDeadline;
use crate::os::clock;
use crate::os::rng::random_id;
use crate::os::ticker::Ticker;
use crate::peer::{Access, Hello, OwnKeys, PeerEvent, Peers, rest_proof};
use crate::storage::load::{founding_record_of, restored};
use crate::storage::raft_log::{
    Identity, Loaded, LogStore, LogWrite, LogWriter, PrivateKey, SledLog,
};
use crate::storage::saved_bounds;
use surus_pure::cluster::state::Member;
use surus_pure::config::dynamic::default_ttl::first_settings;
use surus_pure::config::{Config, JoinToken};
use surus_pure::consensus::io::Options;
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::HeardOf;
use surus_pure::problem::{Problem, ResultExt};
use surus_pure::view::View;

/// Results of durable writes, tagged with the write number.
type WriteResults = mpsc::UnboundedReceiver<(u64, io::Result<Duration>)>;

pub struct Parts {
    /// Raft ID of this node, generated once per state directory.
    pub id: u64,
    /// The configuration file as read at startup.
    pub config: Arc<Config>,
    /// The open Raft log store.
    pub log: SledLog,
    /// Contents of `log` when it was opened.
    pub loaded: Loaded,
    /// Channel that publishes the view.
    pub view: watch::Sender<Arc<View>>,
    /// Channel for requests to the node.
    pub words: mpsc::UnboundedSender<NodeRequest>,
    /// The lease deadline, shared with the node.
    pub deadline: SharedDeadline,
}

#[cfg(test)]
impl Parts {
    /// Returns a test node's parts, with its Raft log in `dir`. Nothing reads what it publishes.
    pub fn for_test(id: u64, config: Config, dir: &std::path::Path) -> Parts {
        let (log, loaded) = SledLog::open(dir).expect("the log opens");
        let (view, words) = (watch::channel(Arc::default()).0, mpsc::unbounded_channel().0);
        let (config, deadline) = (Arc::new(config), SharedDeadline::default());
        Parts { id, config, log, loaded, view, words, deadline }
    }
}

/// Starts consensus and returns once it is listening for peers.
///
/// # Errors
/// Returns an error if the Raft log is inconsistent or cannot be written, an address cannot be
/// bound, or a thread or timer cannot be created.
pub async fn start(parts: Parts) -> Result<Addr<Consensus>, Problem> {
    let arbiter = Arbiter::new();
    let (sender, receiver) = oneshot::channel();
    arbiter.spawn(async move {
        sender.send(build(parts).await).ok();
    });
    receiver.await.map_err(|_| String::from("the consensus thread exited during startup"))?
}

fn new_core(parts: &Parts, options: Options) -> surus_pure::consensus::Consensus {
    let mut core = surus_pure::consensus::Consensus::new(options);
    if parts.config.raft.requires_all_partners {
        core.require_all_partners();
    }
    match saved_bounds::read(&parts.config.raft.data_dir) {
        Ok(saved) => core.restore_bounds(saved),
        Err(problem) => tracing::warn!(
            "{problem}; the next election relies on the WAL positions that the other members have \
             saved; the file can be removed"
        ),
    }
    core
}

async fn build(mut parts: Parts) -> Result<Addr<Consensus>, Problem> {
    let config = parts.config.clone();
    super::forked_log::check(&config.raft.data_dir)?;
    let pki = raft_pki_at_start(&config).map_err(|fault| fault.to_string())?;
    let lost = |error: Problem| format!("{error}; {}", state_dir_advice::advice(&config));
    let record = founding_record_of(&parts.loaded).map_err(lost)?;
    let mut keyring = Keyring::new(identify(&mut parts, &record).context("raft.data_dir")?);
    rest_proof::save_keys(keyring.copied_to.insert(config.raft.data_dir.clone()), &keyring.keys);
    let keys = OwnKeys::new(&keyring.keys)?;
    let member = Member { key: keys.current(), ..member_of(&config) };
    let scope = config.qualified_scope();
    let access = Access::of(&config, record.cluster_id.is_some())?;
    let record = with_token_issuer(record, access.token(), &scope);
    let hello = hello(&scope, &parts, &member, &record);
    let options = options(&parts, member, record, access.token())?;
    let core = new_core(&parts, options);
    let (peers, events) = Peers::spawn(&config.raft.bind_addr, hello.clone(), access)
        .await
        .map_err(|error| error.to_string())?;
    peers.set_keys(keys);
    peers.set_pki(pki);
    if config.raft.has_dynamic_address {
        peers.resolve_own_address(&config.raft.self_addr).await;
    }
    peers.set_known_keys(core.known_keys().clone());
    let (writer, written, kept) = writer(parts.log)?;
    let actor = Consensus {
        core,
        peers,
        writer,
        kept,
        hello,
        view: parts.view,
        deadline: parts.deadline,
        words: parts.words,
        receipts: Default::default(),
        next_ticket: random_id(),
        keeps: 0,
        keyring,
        connected: Default::default(),
        disk: WriteStats::default(),
        wall_due: 0,
        complaints: Default::default(),
        over_rest: Default::default(),
    };
    let ticker = Ticker::new(Duration::from_millis(actor.core.tick_every()))
        .context("could not create the consensus timer")?;
    let address = Consensus::create(|context| {
        context.spawn(Ticks::new(ticker, actor.core.tick_every()));
        actor
    });
    feed(&address, events, written);
    Ok(address)
}

/// Returns the node's keys. The Raft ID and the key are written at the first start. A node from a
/// version without keys gets a key and keeps its ID.
fn identify(parts: &mut Parts, record: &FoundingRecord) -> io::Result<Vec<PrivateKey>> {
    let Loaded { identity, keys, .. } = &parts.loaded;
    if identity.is_some() && !keys.is_empty() {
        return Ok(keys.clone());
    }
    let keys = vec![PrivateKey::generate()?];
    let cluster_epoch = record.cluster_epoch;
    let first = Identity { raft_id: parts.id, cluster_epoch, ..Identity::default() };
    let identity = identity.is_none().then_some(first);
    parts.log.write(LogWrite { identity, keys: Some(keys.clone()), ..LogWrite::default() })?;
    Ok(keys)
}

/// Records that a cluster exists if the node has a token. Such a node must join the cluster that
/// issued the token and never forms a new one.
fn with_token_issuer(
    record: FoundingRecord,
    token: Option<&JoinToken>,
    scope: &str,
) -> FoundingRecord {
    let issuer = token.and_then(|token| token.addrs.first()).map(|addr| HeardOf {
        cluster_id: scope.to_owned(),
        name: String::from("the issuer of raft.token"),
        addr: addr.to_string(),
    });
    FoundingRecord { heard_of: record.heard_of.or(issuer), ..record }
}

/// Returns the initial handshake message for peers.
fn hello(scope: &str, parts: &Parts, member: &Member, record: &FoundingRecord) -> Hello {
    let mut hello = Hello::new(scope, parts.id, &parts.config.name, &member.raft_addr);
    hello.cluster_id = record.cluster_id.clone();
    hello.cluster_epoch = record.cluster_epoch;
    hello.voucher = parts.loaded.identity.as_ref().and_then(|own| own.voucher.clone());
    hello.state = json!({
        "cluster_id": record.cluster_id, "cluster_epoch": record.cluster_epoch,
        "voted_for": record.voted_for, "heard_of": record.heard_of,
    });
    hello
}

/// Returns the initial options of the consensus core: the settings from the configuration file and
/// the Raft log as last written.
fn options(
    parts: &Parts,
    member: Member,
    founding_record: FoundingRecord,
    token: Option<&JoinToken>,
) -> Result<Options, Problem> {
    let config = &parts.config;
    let lost = |error: Problem| format!("{error}; {}", state_dir_advice::advice(config));
    let issuers = token.into_iter().flat_map(|token| &token.addrs);
    let partners = config.raft.partner_addrs.iter().chain(issuers);
    let founded = founding_record.cluster_id.as_ref();
    let log = founded.map(|_| restored(&parts.loaded).map_err(lost)).transpose()?;
    Ok(Options {
        id: parts.id,
        member,
        partners: partners.map(ToString::to_string).collect(),
        voters_max: config.raft.voters_max.max(1),
        ttl_ms: first_settings(config.bootstrap.as_ref().map(|b| &b.dcs)).ttl_ms,
        seed: random_id(),
        log,
        founding_record,
        now: clock::now(),
    })
}

/// Starts the Raft log writer thread. Results for founding records arrive on a separate channel,
/// which is awaited synchronously.
fn writer(
    log: SledLog,
) -> Result<(LogWriter, WriteResults, std::sync::mpsc::Receiver<io::Result<Duration>>), Problem> {
    let (written_in, written) = mpsc::unbounded_channel();
    let (kept_in, kept) = std::sync::mpsc::channel();
    let writer = LogWriter::start(log, move |number, result| {
        if number > FOUNDING_WRITE_BASE {
            kept_in.send(result).ok();
        } else {
            written_in.send((number, result)).ok();
        }
    })
    .context("could not start the Raft log writer thread")?;
    Ok((writer, written, kept))
}

/// Forwards peer events and Raft log write results to consensus.
fn feed(
    consensus: &Addr<Consensus>,
    mut events: mpsc::Receiver<PeerEvent>,
    mut written: WriteResults,
) {
    let of_peers = consensus.clone();
    actix::spawn(async move {
        while let Some(event) = events.recv().await {
            of_peers.do_send(PeerNotification(event));
        }
    });
    let of_disk = consensus.clone();
    actix::spawn(async move {
        while let Some((number, result)) = written.recv().await {
            of_disk.do_send(Written(number, result));
        }
    });
}

#[cfg(test)]
mod tests;
