//! `surus pgbackrest`: the backup jobs that systemd starts on every database host.
mod roll_call;
mod schedule;
#[cfg(test)]
mod tests;
mod tool;

use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, anyhow, bail};
use clap::Subcommand;
use jiff::ZonedDateTime;
use surus_host::state_files::{LAST_BACKUP, SERVER};
use surus_pure::api::bodies::cluster::Cluster;

use self::roll_call::RollCall;
use self::schedule::{Kind, Member};
pub(crate) use self::tool::Tool;
use crate::ctl::client::{Client, decode, load_node, local_endpoints, parse};
use crate::ctl::render::table::line;
use crate::ctl::{Outcome, Stop};

/// The limits of the delay between two attempts of `first`.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(600);

#[derive(Subcommand, Debug)]
pub(crate) enum Job {
    /// Wait until this host sees a backup; on the primary, take the first one when every database
    /// host has reached the repository
    First,
    /// On the primary, take a backup and expire old ones; elsewhere, check that this host sees a
    /// backup
    Daily,
    /// Exit with status 0 only if this host has the primary
    IsPrimary,
}

pub(crate) fn run(job: &Job, config: &std::path::Path) -> Outcome {
    let config = load_node(config)?;
    let tool = Tool::of(&config).ok_or(
        "no entry of postgresql.create_replica_methods runs pgbackrest with the option --stanza",
    );
    let last_backup = config.raft.data_dir.join(SERVER).join(LAST_BACKUP);
    let client = Client::new(Some(config.clone()), local_endpoints(&config));
    let observe = || observe(&client);
    let failure = |error: anyhow::Error| Stop::Error(format!("{error:#}"));
    if matches!(job, Job::IsPrimary) {
        return if observe().map_err(failure)?.is_primary { Ok(()) } else { Err(Stop::Code(1)) };
    }
    let data_dir = config.postgresql.map(|it| it.data_dir).unwrap_or_default();
    let host = Host { tool: tool?, observe: &observe, last_backup, data_dir };
    match job {
        Job::First => host.wait_for_backup(),
        _ => line(&host.daily(&ZonedDateTime::now()).map_err(failure)?),
    }
    Ok(())
}

/// Asks this host's daemon, and never another member.
fn observe(client: &Client) -> anyhow::Result<Member> {
    let mut error = anyhow!("the configuration has no REST address");
    for endpoint in client.endpoints() {
        let state = client.get(endpoint, "/primary").and_then(|primary| {
            let cluster: Cluster =
                client.get(endpoint, "/cluster").and_then(parse).and_then(decode)?;
            Ok(Member::of(cluster, primary.code == 200))
        });
        match state {
            Ok(member) => return Ok(member),
            Err(problem) => error = anyhow!("could not ask this host's daemon: {problem}"),
        }
    }
    Err(error)
}

struct Host<'a> {
    tool: Tool,
    observe: &'a dyn Fn() -> anyhow::Result<Member>,
    /// The file whose modification time the daemon reports as the time of the last backup.
    last_backup: PathBuf,
    data_dir: PathBuf,
}

impl Host<'_> {
    /// Repeats [`Host::first`] at a decreasing rate, and prints each new result.
    fn wait_for_backup(&self) {
        let (mut since, mut reported) = (Instant::now(), String::new());
        loop {
            let (mut delay, result) = (since.elapsed() / 4, self.first());
            let text = match &result {
                Ok(None) => return line("This host sees a backup of the cluster."),
                Ok(Some(awaited)) => format!("Waiting for {awaited}."),
                Err(error) => format!("Error: {error:#}"),
            };
            if text != reported {
                line(&text);
                reported = text;
                // An error may have another text at each attempt.
                if result.is_ok() {
                    (since, delay) = (Instant::now(), DELAY_MIN);
                }
            }
            let limit = if result.is_ok() { DELAY_MAX / 10 } else { DELAY_MAX };
            std::thread::sleep(delay.clamp(DELAY_MIN, limit));
        }
    }

    /// Does what this host can do for the first backup. Returns what is still awaited.
    ///
    /// Archiving succeeds as soon as the stanza exists. A stanza in a directory that only one host
    /// sees would therefore split the archive at the next failover, without an error.
    fn first(&self) -> anyhow::Result<Option<String>> {
        let member = (self.observe)()?;
        let Some(system) = &member.system else { return Ok(Some("the cluster's creation".into())) };
        let listing = self.tool.listing(system)?;
        if listing.has_backup {
            return Ok(None);
        }
        let call = RollCall { tool: &self.tool, system, repositories: &listing.repositories };
        let mut seen = call.members()?;
        if !listing.has_stanza && !seen.contains(&member.name) {
            let control = self.data_dir.join("global/pg_control");
            if !control.try_exists().context("could not check for the data directory")? {
                return Ok(Some(
                    "this host's data; if only a backup can provide it, run `pgbackrest \
                     stanza-create` on the primary"
                        .into(),
                ));
            }
            call.answer(&member.name, &self.last_backup.with_file_name("roll-call.tmp"))?;
            seen = call.members()?;
        }
        if !member.may_back_up() {
            return Ok(Some(
                "the primary's first backup; if there is one, this host has another repository"
                    .into(),
            ));
        }
        if !listing.has_stanza {
            let missing = Vec::from_iter(member.servers.iter().filter(|it| !seen.contains(it)));
            if !missing.is_empty() {
                let names = Vec::from_iter(missing.iter().map(|it| it.as_str())).join(", ");
                return Ok(Some(format!(
                    "{names} to write to this repository; every database host must see the same \
                     repository, and run surus-first-backup"
                )));
            }
            if self.last_backup.try_exists().context("could not check for an earlier backup")? {
                bail!(
                    "the repository lacks this cluster's earlier backups; mount it, or run \
                     `pgbackrest stanza-create` if it is meant to be new"
                );
            }
            self.tool.run(&["stanza-create"])?;
        }
        self.back_up(Kind::Full).map(|()| None)
    }

    /// Returns a sentence on what was done.
    fn daily(&self, now: &ZonedDateTime) -> anyhow::Result<String> {
        let member = (self.observe)()?;
        let system = member.system.as_ref().context("the cluster does not exist yet")?;
        let listing = self.tool.listing(system)?;
        if !member.may_back_up() {
            if !listing.has_backup && !member.is_following_up {
                bail!("this host sees no backup of the cluster; check that it has the repository");
            }
            return Ok("No backup is due on this host.".into());
        }
        self.back_up(schedule::kind(listing.last_full, now))?;
        // A restore may have begun during the backup.
        if !(self.observe)()?.may_expire() {
            return Ok("Old backups stay until the restore or major upgrade is finished.".into());
        }
        self.tool.run(&["expire"]).map(|()| "The backup is complete.".into())
    }

    fn back_up(&self, kind: Kind) -> anyhow::Result<()> {
        let kind = if kind == Kind::Full { "--type=full" } else { "--type=diff" };
        self.tool.run(&[kind, "--no-expire-auto", "backup"])?;
        let file = File::options().create(true).append(true).open(&self.last_backup);
        file.and_then(|file| file.set_modified(SystemTime::now()))
            .with_context(|| format!("could not update {}", self.last_backup.display()))
    }
}
