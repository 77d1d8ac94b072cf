//! `surus recover`: makes a stopped node the only voter of a cluster that has lost its majority.
//!
//! The command operates directly on the node's files, and the store's lock prevents it from running
//! while the daemon is running. All changes are made in one atomic, durable write. An audit entry
//! is added to the journal. `--plan` reads a copy of the files, so it needs no lock.
mod survivors;

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
use rustix::fs::{AtFlags, Dir, Gid, Mode, OFlags, Uid, chownat, openat};
use serde_json::{Value, json};

use crate::ctl::config_file::ConfigOption;
use crate::ctl::render::table::line;
use crate::ctl::{self, client, prompt};
use surus_host::config::missing_wal;
use surus_host::os::clock;
use surus_host::state_files;
use surus_host::storage::journal::Journal;
use surus_host::storage::load::{founding_record_of, restored};
use surus_host::storage::raft_log::{Identity, Loaded, LogStore, LogWrite, SledLog};
use surus_pure::cluster::RaftId;
use surus_pure::config::Config;
use surus_pure::consensus::recovery::quorum_loss::{Recovery, cutover_obstacle, recover};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Name of the journal that holds the audit entry.
pub const MACHINE: &str = "recover";

/// Arguments of `surus recover`.
#[derive(Args, Debug)]
pub struct RecoverArgs {
    #[command(flatten)]
    config: ConfigOption,
    /// Only show the recovery plan and the state of the reachable members; the daemon may be
    /// running
    #[arg(long, conflicts_with = "yes")]
    plan: bool,
    /// Proceed even though this member is reachable and has newer state, or its state cannot be
    /// read; anything stored only on that member is lost
    #[arg(long, value_name = "NAME")]
    give_up: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Runs `surus recover` and returns the exit code.
pub fn run(args: &RecoverArgs) -> i32 {
    ctl::exit_code(perform(args))
}

fn perform(args: &RecoverArgs) -> ctl::Outcome {
    let config = client::load_node(&args.config.find()?)?;
    if config.postgresql.is_none() {
        return Err(ctl::Stop::Error(String::from(
            "a witness has no data; run the recovery on a surviving node that has PostgreSQL",
        )));
    }
    if args.plan {
        let (identity, recovery) = preview(&config.raft.data_dir)?;
        line(&describe(&config.name, identity.raft_id, &recovery));
        warn_of_missing_wal(&config, &identity);
        running_daemon_note(&config).into_iter().for_each(line);
        return Ok(compare_with_survivors(&config, &recovery, &args.give_up)?);
    }
    let prepared = prepare(&config.raft.data_dir)?;
    line(&prepared.text(&config.name));
    warn_of_missing_wal(&config, &prepared.identity);
    compare_with_survivors(&config, &prepared.recovery, &args.give_up)?;
    if !args.yes {
        prompt::confirm("Are the lost nodes shut down, and will they stay down? Continue?")?;
    }
    let next = match cutover_obstacle(&prepared.recovery) {
        Some(_) => "`surus ctl why` then names the command that makes it the leader",
        None => "it becomes the leader automatically",
    };
    prepared.write()?;
    line(&format!(
        "Recovery complete. Start the daemon on this node; {next}. Then run `surus rejoin` on \
         every other node before you start its daemon."
    ));
    Ok(())
}

fn warn_of_missing_wal(config: &Config, identity: &Identity) {
    if let Some(text) = missing_wal(config, identity.cluster_id.as_deref()) {
        line(&format!("WARNING: {text}"));
    }
}

/// Prints the state of the other reachable members. Fails if one may be more up to date.
fn compare_with_survivors(
    config: &Config,
    recovery: &Recovery,
    given_up: &[String],
) -> Result<(), Problem> {
    let survivors = survivors::query_survivors(config);
    survivors::lines(&survivors).iter().for_each(|text| line(text));
    survivors::check(&survivors, (recovery.last_term, recovery.last_index), given_up)
}

/// Returns advice for the reader of a plan if this node's daemon responds.
fn running_daemon_note(config: &Config) -> Option<&'static str> {
    let client = client::Client::of(config.clone());
    let mut endpoints = client::local_endpoints(config).into_iter();
    let body = endpoints.find_map(|at| client.get(&at, "/cluster").and_then(client::parse).ok())?;
    Some(match body["surus"]["quorum"] == true {
        true => "The daemon is running and has a quorum, so this cluster needs no recovery.",
        false => {
            "The daemon is running, so this plan can still change. Stop it before you recover."
        }
    })
}

/// A recovery that has been planned but not yet written.
pub struct Prepared {
    /// Raft ID of this node, which is the only voter after the recovery.
    pub id: RaftId,
    /// The new Raft log and the state before the recovery.
    pub recovery: Recovery,
    identity: Identity,
    state_dir: PathBuf,
    log: SledLog,
}

/// Opens a stopped node's state directory and plans its recovery without changing anything.
///
/// # Errors
/// Returns an error if a daemon is using the directory, or if the state is missing, corrupt or does
/// not belong to a cluster.
pub fn prepare(state_dir: &Path) -> Result<Prepared, Problem> {
    let path = log_path(state_dir)?;
    let (log, loaded) = SledLog::open(&path).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => {
            format!("the daemon of this node is running; stop it first ({error})")
        }
        _ => error.to_string(),
    })?;
    let (identity, recovery) = plan(&path, &loaded)?;
    Ok(Prepared { id: identity.raft_id, recovery, identity, state_dir: state_dir.to_owned(), log })
}

/// Plans the recovery from a copy of the Raft log. The copy of a running daemon's log may lack the
/// newest entries, so the result must never be written.
fn preview(state_dir: &Path) -> Result<(Identity, Recovery), Problem> {
    let path = log_path(state_dir)?;
    let loaded = SledLog::read_stopped(&path)
        .context(format_args!("could not read a copy of {}", path.display()))?;
    plan(&path, &loaded)
}

fn log_path(state_dir: &Path) -> Result<PathBuf, Problem> {
    let path = state_dir.join(state_files::LOG);
    if !path.join("db").try_exists().context(path.display())? {
        return Err(problem!(
            "{}: no Raft log found; check that raft.data_dir is correct",
            path.display()
        ));
    }
    Ok(path)
}

fn plan(path: &Path, loaded: &Loaded) -> Result<(Identity, Recovery), Problem> {
    let identity = loaded.identity.clone();
    let identity = identity
        .ok_or_else(|| problem!("{}: the Raft log contains no node identity", path.display()))?;
    let founding_record = founding_record_of(loaded)?;
    let recovery = recover(identity.raft_id, &restored(loaded)?, &founding_record, &clock::wall())?;
    Ok((identity, recovery))
}

fn describe(name: &str, id: RaftId, recovery: &Recovery) -> String {
    let Recovery { term, last_index, last_term, voters_before, .. } = recovery;
    let Recovery { learners_before, founding_record, .. } = recovery;
    let mut lines = vec![
        format!("node           {name} ({id:016x})"),
        format!("term           {term}, last index {last_index} of term {last_term}"),
        format!("voters before  {}", names(voters_before)),
        format!("voters after   {name} ({id:016x})"),
        format!(
            "cluster epoch  {} becomes {}",
            founding_record.cluster_epoch - 1,
            founding_record.cluster_epoch
        ),
    ];
    if !learners_before.is_empty() {
        lines.push(format!("non-voters     {}", names(learners_before)));
    }
    if let Some(set) = &recovery.not_synchronous {
        let reason = match set.iter().any(|member| member == name) {
            true => "commits needed only some of the synchronous standbys",
            false => "this node was not a synchronous standby",
        };
        lines.push(format!(
            "WARNING: {reason} (synchronous: {}); acknowledged transactions may be missing on \
             this node",
            set.join(", ")
        ));
    }
    lines.extend(cutover_obstacle(recovery).map(|why| format!("WARNING: {why}")));
    lines.push(String::from(
        "Run this on one node only: the node with the most data. A lost node that is still \
         running would continue to accept clients. A lost node that returns is rejected until \
         you run `surus rejoin` on it.",
    ));
    lines.join("\n")
}

impl Prepared {
    /// Describes the planned changes for the operator.
    pub fn text(&self, name: &str) -> String {
        describe(name, self.id, &self.recovery)
    }

    /// Writes the recovery atomically and durably, and then adds an entry to the journal.
    ///
    /// # Errors
    /// Returns an error if a write fails. If the error concerns the journal, the recovery itself
    /// has succeeded.
    pub fn write(mut self) -> Result<(), Problem> {
        let recovery = &self.recovery;
        let bytes = |message: &dyn protobuf::Message| {
            message.write_to_bytes().expect("the message fits in memory")
        };
        let founding_record = &recovery.founding_record;
        let write = LogWrite {
            snapshot: Some(bytes(&recovery.snapshot)),
            entries: Vec::new(),
            hard_state: Some(bytes(&recovery.hard_state)),
            compact_to: Some(u64::MAX),
            // Keep the voucher. It is the only way for members from before a restored snapshot to
            // authenticate this node.
            identity: Some(Identity {
                cluster_id: founding_record.cluster_id.clone(),
                cluster_epoch: founding_record.cluster_epoch,
                ..self.identity.clone()
            }),
            genesis: Some(
                serde_json::to_value(founding_record).expect("the record is serializable"),
            ),
            keys: None,
        };
        self.log
            .write(write)
            .context("could not write the recovered Raft log; nothing was changed")?;
        let audited = self.record_in_journal();
        drop(self.log);
        keep_owner(&self.state_dir).context(self.state_dir.display())?;
        audited.context("the recovery succeeded but could not be recorded in the journal")
    }

    fn record_in_journal(&self) -> io::Result<()> {
        let recovery = &self.recovery;
        let knowledge = json!({
            "raft_id": self.id,
            "term": recovery.term,
            "last_index": recovery.last_index,
            "voters_before": recovery.voters_before,
            "learners_before": recovery.learners_before,
            "cluster_epoch": recovery.founding_record.cluster_epoch,
        });
        record_in_journal(
            &self.state_dir,
            ("majority_lost", "recovered"),
            "surus recover",
            &knowledge,
        )
    }
}

/// Records in a stopped node's journal what was done to its Raft log.
pub(super) fn record_in_journal(
    state_dir: &Path,
    (from, to): (&str, &str),
    cause: &str,
    knowledge: &Value,
) -> io::Result<()> {
    let (mut journal, aside) = Journal::open_or_recreate(&state_dir.join(state_files::JOURNAL))?;
    if let Some(message) = aside {
        line(&message);
    }
    let seq = journal.last(MACHINE)?.map_or(1, |(seq, _)| seq + 1);
    let record = json!({"seq": seq, "from": from, "to": to, "cause": cause, "wall": clock::wall(),
        "knowledge": knowledge});
    journal.append(MACHINE, seq, &record)
}

fn names(ids: &[(RaftId, String)]) -> String {
    let one = |(id, name): &(RaftId, String)| match name.as_str() {
        "" => format!("{id:016x}"),
        name => format!("{name} ({id:016x})"),
    };
    ids.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Changes the owner of files created by root to the owner of the state directory, which is the
/// daemon's OS user.
pub(super) fn keep_owner(state_dir: &Path) -> io::Result<()> {
    let dir = File::open(state_dir)?;
    let owner = dir.metadata()?;
    [state_files::LOG, state_files::JOURNAL]
        .into_iter()
        .try_for_each(|name| chown_tree(&dir, OsStr::new(name), &owner))
}

/// Opens one name at a time and follows no symlink, because the directory's owner could replace
/// entries while root changes their ownership.
fn chown_tree(parent: &File, name: &OsStr, owner: &Metadata) -> io::Result<()> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let found = File::from(openat(parent, name, flags, Mode::empty())?);
    let meta = found.metadata()?;
    if (meta.uid(), meta.gid()) != (owner.uid(), owner.gid()) {
        let (uid, gid) = (Uid::from_raw(owner.uid()), Gid::from_raw(owner.gid()));
        chownat(&found, "", Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
    }
    if meta.is_dir() {
        let flags = OFlags::DIRECTORY | OFlags::RDONLY | OFlags::CLOEXEC;
        for entry in Dir::new(openat(&found, ".", flags, Mode::empty())?)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name != "." && name != ".." {
                chown_tree(&found, name, owner)?;
            }
        }
    }
    Ok(())
}
