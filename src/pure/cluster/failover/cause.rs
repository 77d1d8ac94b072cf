//! Defines why a primary lost its lease, and describes each cause to operators.
use serde::{Deserialize, Serialize};

use crate::cluster::Millis;

/// Precedes an error message that may contain the output of PostgreSQL or of a script.
pub(crate) const OUTPUT: &str = " (error)";

/// States that the holder has not asked PostgreSQL to promote. Earlier versions read it as text.
const UNUSED_TIMELINE: &str = " (timeline unused)";

/// The cause of a change of primary. The serialized names are stored in the Raft log and shown in
/// REST responses, so they must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The cluster had no primary before.
    FirstStart,
    /// The lease expired, and the arbiter did not hear from its holder.
    Unreachable,
    /// The lease expired although its holder is reachable.
    NotRenewed,
    DiskHung,
    ServerHung,
    DaemonStopped,
    Switchover,
    ScheduledSwitchover,
    /// The operator requested a failover while the primary held the lease.
    Failover,
    /// The operator declared the primary down during a pause.
    DeclaredDown,
    /// PostgreSQL exited, and it could not be started again.
    StartFailed,
    DiskFull,
    /// The data directory is missing, broken or from another cluster.
    DataUnusable,
    /// The member was granted the lease but did not become the primary.
    PromotionFailed,
    WatchdogUnusable,
    /// The primary is not a member after `surus recover` or `surus snapshot restore`.
    Recovery,
    /// Another site was promoted in place of this cluster.
    TakenOver,
    #[default]
    #[serde(other)]
    Unknown,
}

impl Cause {
    /// Returns true if the primary handed over at an operator's request.
    pub(crate) fn is_handover(self) -> bool {
        matches!(self, Cause::Switchover | Cause::ScheduledSwitchover | Cause::Failover)
    }

    /// Returns true if an operator did not intend the change.
    pub(crate) fn is_failure(self) -> bool {
        let intended = [Cause::FirstStart, Cause::DaemonStopped, Cause::Recovery, Cause::Unknown];
        !self.is_handover() && self != Cause::TakenOver && !intended.contains(&self)
    }

    /// Describes what happened to the primary `name`, whose lease lasted `ttl_ms`.
    pub(crate) fn describe(self, name: &str, ttl_ms: Millis) -> String {
        let ttl = duration(ttl_ms);
        match self {
            Cause::FirstStart => "first start of the cluster".into(),
            Cause::Unreachable => format!("{name} was unreachable for {ttl}"),
            // The holder returned the lease itself, so it did not expire.
            Cause::NotRenewed if ttl_ms == 0 => format!(
                "{name} stopped writing, because its host or daemon was restarted or the cluster \
                 had no quorum"
            ),
            Cause::NotRenewed => format!("{name} did not renew its lease for {ttl}"),
            Cause::DiskHung => format!("writes to the data directory of {name} hung or failed"),
            Cause::ServerHung => format!("PostgreSQL on {name} could not serve its clients"),
            Cause::DaemonStopped => format!("the daemon on {name} was stopped"),
            Cause::Switchover => "an operator requested a switchover".into(),
            Cause::ScheduledSwitchover => "a scheduled switchover was due".into(),
            Cause::Failover => "an operator requested a failover".into(),
            Cause::DeclaredDown => format!("an operator declared {name} down during a pause"),
            Cause::StartFailed => format!("PostgreSQL on {name} exited and could not be restarted"),
            Cause::DiskFull => format!("the disk of {name} was full, and PostgreSQL could not run"),
            Cause::DataUnusable => {
                format!("the data directory of {name} was missing, broken or from another cluster")
            }
            Cause::PromotionFailed => format!("{name} could not be promoted"),
            Cause::WatchdogUnusable => format!("the required watchdog on {name} was unusable"),
            Cause::Recovery => format!("{name} was excluded by a recovery from quorum loss"),
            Cause::TakenOver => format!("{name} was stopped, because the other site took over"),
            Cause::Unknown => format!("{name} lost its lease, and the cause was not recorded"),
        }
    }

    /// Returns what the operator should do so that the former primary `name` rejoins.
    pub(crate) fn remedy(self, name: &str) -> Option<String> {
        let action = match self {
            Cause::Unreachable | Cause::DeclaredDown => {
                format!("check the host, network and daemon of {name}, and start the daemon")
            }
            Cause::NotRenewed => format!("look for a stall or a lost quorum in the log of {name}"),
            Cause::DiskHung => format!("check the storage and the kernel log of {name}"),
            Cause::ServerHung => format!("check the load and the PostgreSQL processes on {name}"),
            Cause::DaemonStopped => format!("start the daemon on {name}"),
            Cause::StartFailed | Cause::PromotionFailed => format!("fix the error on {name}"),
            Cause::DiskFull => format!("free disk space on {name}, but do not delete WAL files"),
            Cause::DataUnusable => {
                format!("restore the data directory of {name}, or reinitialize it")
            }
            Cause::WatchdogUnusable => format!("make the watchdog device on {name} usable"),
            Cause::Recovery => format!("run `surus rejoin` on {name} and start its daemon"),
            _ => return None,
        };
        Some(format!("{action}; it then rejoins automatically"))
    }
}

/// Adds [`UNUSED_TIMELINE`] to the reason of a release.
pub(crate) fn with_unused_timeline(reason: &str) -> String {
    let (text, error) = split_at_error(reason);
    format!("{text}{UNUSED_TIMELINE}{error}")
}

/// Returns true if [`with_unused_timeline`] returned this reason.
pub(crate) fn has_unused_timeline(reason: &str) -> bool {
    split_at_error(reason).0.ends_with(UNUSED_TIMELINE)
}

fn split_at_error(reason: &str) -> (&str, &str) {
    reason.split_at(reason.find(OUTPUT).unwrap_or(reason.len()))
}

/// Formats a ttl in seconds.
pub(crate) fn duration(ms: Millis) -> String {
    format!("{} s", ms as f64 / 1000.0)
}
