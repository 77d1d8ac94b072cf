//! Decides where a standby gets its WAL. The daemon writes the result into PostgreSQL's
//! configuration, and the simulated standby obeys it.
use crate::cluster::Millis;
use crate::cluster::standby_cluster::choice::Preference;
use crate::cluster::standby_cluster::remote_slot::SlotVerdict;
use crate::config::{Dynamic, Tags};
use crate::operation::Source;
use crate::postgres::guc::inherited::RESTORE_COMMAND;
use crate::postgres::guc::settings::Parameters;

/// The interval at which a standby retries a lost connection.
pub const RECONNECT_INTERVAL_MS: Millis = 500;

/// The sources from which a standby may obtain WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalSources {
    /// The server to stream from. The hosts of a remote are in the order in which they are tried.
    pub upstream: Option<Source>,
    pub slot: Slot,
    pub archive: Archive,
    /// The fixed recovery_target_timeline, or `None` for `latest`. It applies only to a start.
    pub target_timeline: Option<u32>,
    /// The default of wal_retrieve_retry_interval, or `None` for PostgreSQL's own 5 s. A setting of
    /// the operator overrides it.
    pub retry_interval_ms: Option<Millis>,
}

/// The replication slot that a standby uses on its upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slot {
    None,
    Named(String),
    /// A slot that lasts as long as the connection, because the configured slot cannot be used.
    Temporary,
}

/// A standby's restore_command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Archive {
    /// Surus sets no command, so a command among the parameters or in an included file applies.
    Unmanaged,
    Command(String),
    /// The command is empty, regardless of any other setting.
    Disabled,
}

/// The restore commands that a standby could use, in descending order of precedence.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreCommands<'a> {
    /// The command of a formerly followed site, while that site's archive may have needed WAL.
    pub former_site: Option<&'a str>,
    /// The command of `standby_cluster`, or else of `postgresql.recovery_conf`.
    pub configured: Option<&'a str>,
    /// The command that came with this copy, if the configuration has none.
    pub from_copy: Option<&'a str>,
}

/// The findings that restrict a standby's sources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// The standby has WAL that the primary lacks, and any source would overwrite it.
    pub protects_wal: bool,
    /// restore_command hangs, makes PostgreSQL exit, or returns another server's history file.
    pub bypasses_archive: bool,
    /// The cluster's data was restored or upgraded, and the archive has no WAL for it yet.
    pub awaits_first_promotion: bool,
    /// The newest timeline that the standby may follow, if a newer one belongs to another server.
    pub last_timeline: Option<u32>,
    /// The standby has been unable to stream for so long that frequent retries cost too much.
    pub retries_slowly: bool,
}

/// Everything on which a standby's sources depend.
#[derive(Clone, Copy, Debug)]
pub struct SourceInputs<'a> {
    /// The upstream that the `node` flow has selected.
    pub upstream: Option<&'a Source>,
    /// The preferred hosts of a standby cluster's remote.
    pub preference: &'a Preference,
    pub dynamic: &'a Dynamic,
    pub tags: &'a Tags,
    /// The state of the slot on a standby cluster's remote.
    pub remote_slot: SlotVerdict,
    pub commands: RestoreCommands<'a>,
    pub restrictions: Restrictions,
}

impl WalSources {
    /// Returns the sources of a replica or a standby leader.
    pub fn decide(inputs: SourceInputs) -> WalSources {
        WalSources {
            upstream: upstream(inputs),
            slot: slot(inputs),
            archive: archive(inputs),
            target_timeline: inputs.restrictions.last_timeline,
            retry_interval_ms: retry_interval_ms(inputs),
        }
    }

    /// Sets the slot and the archive in a standby's recovery settings.
    pub fn apply_to(&self, recovery: &mut Parameters) {
        let mut set = |name: &str, value: &str| recovery.insert(name.into(), value.into());
        match &self.slot {
            Slot::None => set("primary_slot_name", ""),
            Slot::Named(name) => set("primary_slot_name", name),
            Slot::Temporary => {
                set("primary_slot_name", "");
                set("wal_receiver_create_temp_slot", "on")
            }
        };
        match &self.archive {
            Archive::Unmanaged => recovery.remove(RESTORE_COMMAND),
            Archive::Command(command) => set(RESTORE_COMMAND, command),
            Archive::Disabled => set(RESTORE_COMMAND, ""),
        };
    }

    /// Returns the postmaster's argument for a fixed target timeline. On the command line, the value
    /// reaches neither a backup nor the next start.
    pub fn target_argument(&self) -> Option<String> {
        self.target_timeline.map(|timeline| format!("--recovery_target_timeline={timeline}"))
    }
}

fn upstream(inputs: SourceInputs) -> Option<Source> {
    if inputs.restrictions.protects_wal {
        return None;
    }
    let mut upstream = inputs.upstream?.clone();
    if upstream.is_remote() {
        upstream.host = inputs.preference.hosts(&upstream.host);
    }
    Some(upstream)
}

fn slot(inputs: SourceInputs) -> Slot {
    let Some(upstream) = inputs.upstream else { return Slot::None };
    let Some(name) = &upstream.slot else { return Slot::None };
    match inputs.remote_slot {
        SlotVerdict::Taken if upstream.is_remote() => Slot::Temporary,
        SlotVerdict::Missing if upstream.is_remote() => Slot::None,
        _ => Slot::Named(name.clone()),
    }
}

fn archive(inputs: SourceInputs) -> Archive {
    let Restrictions { protects_wal, bypasses_archive, awaits_first_promotion, .. } =
        inputs.restrictions;
    if protects_wal || bypasses_archive || awaits_first_promotion {
        return Archive::Disabled;
    }
    let RestoreCommands { former_site, configured, from_copy } = inputs.commands;
    match former_site.or(configured).or(from_copy) {
        Some(command) => Archive::Command(command.to_owned()),
        None => Archive::Unmanaged,
    }
}

/// PostgreSQL runs restore_command at every retry, and an archive may charge for each request. A
/// standby that follows only the archive has no connection to retry.
fn retry_interval_ms(inputs: SourceInputs) -> Option<Millis> {
    let section = inputs.dynamic.standby_cluster.as_ref();
    let has_no_remote_host = section.is_some_and(|section| section.host.is_none());
    let follows_only_archive =
        inputs.upstream.is_none() && (inputs.tags.nostream() || has_no_remote_host);
    let is_slow = follows_only_archive || inputs.restrictions.retries_slowly;
    if is_slow { None } else { Some(RECONNECT_INTERVAL_MS) }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn decide(
        config: &Value,
        upstream: Option<&Source>,
        change: impl FnOnce(&mut SourceInputs),
    ) -> WalSources {
        let mut inputs = SourceInputs {
            upstream,
            preference: &Preference::default(),
            dynamic: &Dynamic::from_value(Some(config)),
            tags: &Tags::default(),
            remote_slot: SlotVerdict::Usable,
            commands: RestoreCommands { configured: Some("get"), ..RestoreCommands::default() },
            restrictions: Restrictions::default(),
        };
        change(&mut inputs);
        WalSources::decide(inputs)
    }

    fn member() -> Source {
        Source { member: "a".into(), host: "h".into(), port: 5432, slot: Some("b".into()) }
    }

    #[test]
    fn protected_wal_has_no_source() {
        let sources = decide(&json!({}), Some(&member()), |it| it.restrictions.protects_wal = true);
        assert_eq!((sources.upstream, sources.archive), (None, Archive::Disabled));
    }

    #[test]
    fn bypass_disables_only_archive() {
        let sources =
            decide(&json!({}), Some(&member()), |it| it.restrictions.bypasses_archive = true);
        assert_eq!((sources.upstream, sources.archive), (Some(member()), Archive::Disabled));
        assert_eq!(sources.slot, Slot::Named("b".into()));
    }

    #[test]
    fn former_site_precedes_configuration_and_copy() {
        let archive = |former_site, configured, from_copy| {
            let commands = RestoreCommands { former_site, configured, from_copy };
            decide(&json!({}), None, |it| it.commands = commands).archive
        };
        assert_eq!(archive(Some("a"), Some("b"), Some("c")), Archive::Command("a".into()));
        assert_eq!(archive(None, Some("b"), Some("c")), Archive::Command("b".into()));
        assert_eq!(archive(None, None, Some("c")), Archive::Command("c".into()));
        assert_eq!(archive(None, None, None), Archive::Unmanaged);
    }

    #[test]
    fn remote_slot_follows_its_verdict() {
        let config = json!({"standby_cluster": {"host": "r", "primary_slot_name": "s"}});
        let slot = |upstream: &Source, verdict| {
            decide(&config, Some(upstream), |it| it.remote_slot = verdict).slot
        };
        let remote = Source::remote("r", 5432, Some("s".into()));
        assert_eq!(slot(&remote, SlotVerdict::Usable), Slot::Named("s".into()));
        assert_eq!(slot(&remote, SlotVerdict::Taken), Slot::Temporary);
        assert_eq!(slot(&remote, SlotVerdict::Missing), Slot::None);
        assert_eq!(slot(&Source::remote("r", 5432, None), SlotVerdict::Taken), Slot::None);
        assert_eq!(slot(&member(), SlotVerdict::Missing), Slot::Named("b".into()));
    }

    #[test]
    fn standby_that_follows_only_archive_keeps_default_retry_interval() {
        let archive_only = json!({"standby_cluster": {"restore_command": "get"}});
        let with_host = json!({"standby_cluster": {"host": "r", "restore_command": "get"}});
        let interval = |config, upstream| decide(config, upstream, |_| ()).retry_interval_ms;
        let leader = member();
        assert_eq!(interval(&archive_only, None), None);
        assert_eq!(interval(&archive_only, Some(&leader)), Some(500));
        assert_eq!(interval(&with_host, None), Some(500));
    }
}
