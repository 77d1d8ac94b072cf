//! `surus snapshot`: saves and restores the cluster state (configuration, members, history, slots),
//! without PostgreSQL data.
//!
//! Like `surus recover`, a restore operates on the files of a stopped node in one durable write.
//! The node must have no cluster state. PostgreSQL and its data are not modified; the daemon adopts
//! them when it starts.
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::{Value, json};

use super::quorum_loss::{keep_owner, record_in_journal};
use crate::ctl::client::{self, Client, Response, parse};
use crate::ctl::input::read_json;
use crate::ctl::render::table;
use crate::ctl::{self, prompt};
use surus_host::config::local_member::member_of;
use surus_host::os::account::Account;
use surus_host::os::clock;
use surus_host::os::fs::Files;
use surus_host::os::private_file;
use surus_host::os::rng::random_id;
use surus_host::peer::OwnKeys;
use surus_host::state_files;
use surus_host::storage::decommission;
use surus_host::storage::journal::Journal;
use surus_host::storage::load::{founding_record_of, restored};
use surus_host::storage::raft_log::{Identity, Loaded, LogStore, LogWrite, PrivateKey, SledLog};
use surus_pure::config::public;
use surus_pure::config::{Config, Postgresql};
use surus_pure::consensus::recovery::quorum_loss::last_state;
use surus_pure::consensus::recovery::snapshot_file::{Restoration, Saved, SnapshotKey};
use surus_pure::input::RECORDING_BYTES_MAX;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Maximum number of requests for a snapshot that includes its key. A member that is busy for a
/// second responds without the key.
const REQUESTS_MAX: usize = 5;
const MISSING_KEY_WARNING: &str = "The snapshot has no key, because the member was too busy to generate one or has no key \
     itself. Returning members of the old cluster would keep running alongside a cluster restored \
     from this snapshot. Save the snapshot again.";

#[derive(Subcommand, Debug)]
pub enum SnapshotCommand {
    /// Save the state of the running cluster, or of this stopped node, to a file
    Save {
        /// Output file; it contains the secrets of the dynamic configuration and is readable only
        /// by its owner
        file: PathBuf,
        /// The configuration file of any node, from the `-c` option of `snapshot`
        #[arg(skip)]
        config: PathBuf,
    },
    /// Print the contents of a snapshot, without secrets
    Show {
        /// Snapshot file
        file: PathBuf,
    },
    /// Start a new cluster from a snapshot on this stopped node, which must have no cluster state
    Restore {
        /// Snapshot file
        file: PathBuf,
        /// The node's configuration file, from the `-c` option of `snapshot`
        #[arg(skip)]
        config: PathBuf,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

/// Runs `surus snapshot` and returns the exit code.
pub fn run(command: &SnapshotCommand) -> i32 {
    ctl::exit_code(match command {
        SnapshotCommand::Save { file, config } => save(file, config),
        SnapshotCommand::Show { file } => read(file).map(|saved| show(&saved)).map_err(Into::into),
        SnapshotCommand::Restore { file, config, yes } => restore(file, config, *yes),
    })
}

// ---- save

fn save(file: &Path, config: &Path) -> ctl::Outcome {
    let client = Client::of(client::load_named(config)?);
    let ask = || client.any("/snapshot");
    let saved = match ask() {
        Ok(answer) => with_key(answer, ask)?,
        Err(request_error) => from_stopped_node(client.config.as_ref()).map_err(|why| {
            problem!("could not get the state from any member ({request_error}), and {why}")
        })?,
    };
    let text =
        serde_json::to_string_pretty(&saved.sealed()).context("could not serialize the state")?;
    private_file::write_durably(file, &text).context(file.display())?;
    table::line(&format!("Saved the state of {} to {}.", saved.scope, file.display()));
    if !saved.has_key() {
        table::line(MISSING_KEY_WARNING);
    }
    Ok(())
}

/// Returns the snapshot from a member's response, repeating the request until the snapshot includes
/// its key.
fn with_key(
    first: Response,
    retry: impl Fn() -> Result<Response, Problem>,
) -> Result<Saved, Problem> {
    let read = |answer: Response| Saved::read(&parse(answer)?.to_string());
    let mut saved = read(first)?;
    for _ in 1..REQUESTS_MAX {
        if saved.has_key() {
            break;
        }
        saved = retry().and_then(read).unwrap_or(saved);
    }
    Ok(saved)
}

fn from_stopped_node(config: Option<&Config>) -> Result<Saved, Problem> {
    let config = config.ok_or("there is no configuration")?;
    let path = config.raft.data_dir.join(state_files::LOG);
    let loaded =
        SledLog::read_stopped(&path).context(format_args!("could not read {}", path.display()))?;
    let cluster_id = founding_record_of(&loaded)?.cluster_id.unwrap_or_default();
    let key =
        OwnKeys::new(&loaded.keys).and_then(|own| own.generate_snapshot_key(&cluster_id)).ok();
    let names = (config.qualified_scope(), cluster_id);
    let saved = Saved::new(&last_state(&restored(&loaded)?)?, names, clock::wall())?;
    Ok(saved.with_key(key))
}

// ---- show

fn read(file: &Path) -> Result<Saved, Problem> {
    Saved::read(&read_json(file, RECORDING_BYTES_MAX)?).context(file.display())
}

fn show(saved: &Saved) {
    table::line(&table::yaml(&summary(saved)));
}

/// Returns a summary of the snapshot for the operator, without secrets. `timeline` is the newest
/// recorded timeline, or null if the leader has never changed.
fn summary(saved: &Saved) -> Value {
    let state = &saved.state;
    let names: Vec<&str> = state.members.values().map(|member| member.name.as_str()).collect();
    json!({
        "scope": saved.scope,
        "saved_at": saved.at,
        "surus": saved.surus,
        "system_identifier": state.system_identifier(),
        "members": names,
        "leader": state.leader(),
        "timeline": state.timelines.newest(),
        "config": state.config.as_ref().map(public::dynamic),
    })
}

// ---- restore

fn restore(file: &Path, config: &Path, yes: bool) -> ctl::Outcome {
    let config = client::load_node(config)?;
    let saved = read(file)?;
    check(&saved, &config).context(file.display())?;
    if let Some(at) = find_running_node(&saved, &config) {
        let text = format!(
            "{at} is responding; stop Surus on every node first, or the old cluster will keep \
             running alongside the new one"
        );
        return Err(text.into());
    }
    show(&saved);
    if !yes {
        let question = "No node of the old cluster is responding. Are the lost nodes shut down, and will \
             they stay down until you have run `surus rejoin` on them? Continue?";
        prompt::confirm(question)?;
    }
    let state_dir = &config.raft.data_dir;
    create_state_dir(state_dir).context(format_args!("raft.data_dir: {}", state_dir.display()))?;
    let id = random_id();
    let restoration = saved.restore(id, member_of(&config), &clock::wall());
    write_restored_log(state_dir, id, &restoration)?;
    table::line(
        "Restore complete. Start the daemon on this node; it becomes the leader automatically, \
         and the other nodes then join it. On a node that still has its old Raft state, run `surus \
         rejoin` first.",
    );
    Ok(())
}

/// Checks that the snapshot belongs to this cluster, and that this node has the cluster's data but
/// no cluster state.
fn check(saved: &Saved, config: &Config) -> Result<(), Problem> {
    let (theirs, ours) = (&saved.scope, config.qualified_scope());
    if *theirs != ours {
        return Err(problem!(
            "the snapshot belongs to cluster {theirs}, but this node belongs to {ours}"
        ));
    }
    let Some(postgresql) = &config.postgresql else {
        return Err("a witness has no data; restore on a node that has PostgreSQL".into());
    };
    let dir = &config.raft.data_dir;
    if decommission::state_exists(dir)? {
        return Err(problem!(
            "{} already contains cluster state; stop Surus on this node and move that directory \
             aside first. If the state is intact, start the nodes unchanged, or see `surus \
             recover`",
            dir.display()
        ));
    }
    let (own, saved) = (system_identifier(postgresql)?, saved.state.system_identifier());
    let data_dir = postgresql.data_dir.display();
    match own {
        None => Err(problem!(
            "{data_dir} contains no PostgreSQL cluster; restore the data first, or use a node that \
             has the data"
        )),
        Some(own) if saved != Some(own.as_str()) => Err(problem!(
            "the snapshot has system identifier {}, but the data in {data_dir} has {own}",
            saved.unwrap_or("(none)")
        )),
        Some(_) => Ok(()),
    }
}

/// Returns an address of the old cluster that accepts connections, taken from the snapshot or from
/// this node's configuration.
fn find_running_node(saved: &Saved, config: &Config) -> Option<String> {
    let members = saved.state.members.values();
    let known = members.flat_map(|at| [client::base(&at.api_url), at.raft_addr.clone()]);
    let partners = config.raft.partner_addrs.iter().map(ToString::to_string);
    let endpoints = client::configured_endpoints(config).into_iter().chain(known).chain(partners);
    Client::new(Some(config.clone()), endpoints.collect()).listening().next()
}

/// Reads the system identifier: the first eight bytes of `pg_control`, in native byte order (see
/// PostgreSQL's `pg_control.h`).
fn system_identifier(config: &Postgresql) -> Result<Option<String>, Problem> {
    let account = Account::for_data_dir(&config.data_dir)?;
    let path = config.data_dir.join("global/pg_control");
    let bytes = Files::of(account.as_ref()).read_bytes(&path)?;
    let first = bytes.as_ref().and_then(|bytes| bytes.first_chunk());
    Ok(first.map(|first| u64::from_ne_bytes(*first).to_string()))
}

/// Recreates a state directory that was moved aside, with the same owner as its parent directory.
fn create_state_dir(state_dir: &Path) -> io::Result<()> {
    let Some(parent) = state_dir.parent().filter(|_| !state_dir.exists()) else { return Ok(()) };
    DirBuilder::new().mode(0o700).create(state_dir)?;
    let owner = fs::metadata(parent)?;
    lchown(state_dir, Some(owner.uid()), Some(owner.gid()))
}

/// Writes the new cluster's Raft log atomically. The log is checked again under its lock, because a
/// daemon may have been started since the confirmation prompt.
fn write_restored_log(state_dir: &Path, id: u64, restoration: &Restoration) -> Result<(), Problem> {
    let path = state_dir.join(state_files::LOG);
    let (mut log, found) = SledLog::open(&path).context(path.display())?;
    if found != Loaded::default() {
        return Err(problem!(
            "{}: a daemon was started on this node in the meantime, so nothing was changed; stop \
             the daemon and keep it stopped first",
            path.display()
        ));
    }
    let journal = state_dir.join(state_files::JOURNAL);
    if let Some(aside) = Journal::move_aside_if_used(&journal).context(journal.display())? {
        table::line(&format!("The journal of the old state was moved to {}.", aside.display()));
    }
    let (record, key) = (&restoration.founding_record, restoration.key.as_ref());
    let keys = key.map(keys_with).transpose().context("could not generate a key")?;
    let bytes = |message: &dyn protobuf::Message| {
        message.write_to_bytes().expect("the message fits in memory")
    };
    log.write(LogWrite {
        snapshot: Some(bytes(&restoration.snapshot)),
        hard_state: Some(bytes(&restoration.hard_state)),
        identity: Some(Identity {
            raft_id: id,
            cluster_id: record.cluster_id.clone(),
            cluster_epoch: record.cluster_epoch,
            voucher: key.map(|key| key.voucher.clone()),
        }),
        genesis: Some(serde_json::to_value(record).expect("the record is serializable")),
        keys,
        ..LogWrite::default()
    })
    .context(path.display())?;
    drop(log);
    let knowledge = json!({"raft_id": id, "cluster_id": record.cluster_id});
    record_in_journal(state_dir, ("state_lost", "restored"), "surus snapshot restore", &knowledge)
        .and_then(|()| keep_owner(state_dir))
        .and_then(|()| File::open(state_dir)?.sync_all())
        .context(format_args!(
            "the restore succeeded, but could not finish updating {}",
            state_dir.display()
        ))
}

/// Returns a new key for this node followed by the snapshot's key. The node authenticates with
/// both.
fn keys_with(key: &SnapshotKey) -> io::Result<Vec<PrivateKey>> {
    Ok(vec![PrivateKey::generate()?, PrivateKey(key.secret)])
}

#[cfg(test)]
mod tests;
