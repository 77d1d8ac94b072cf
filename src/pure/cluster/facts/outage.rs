//! Defines the outages that a member reports. `failover::health` decides when a symptom is one.
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The result of a probe that did not succeed. Reports contain the serialized names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// The disk of the data or the WAL is read-only or returns I/O errors. A full disk is no symptom,
    /// because PostgreSQL may continue within its existing files.
    DiskFails,
    /// A write to one of these disks has not returned.
    DiskHangs,
    TablespaceFails,
    TablespaceHangs,
    /// The pipe to the logging collector is full, and the collector does no work.
    LogHangs,
    /// A new connection has no response, and the postmaster does no work.
    PostmasterHangs,
    /// A login failed because a disk is full.
    LoginLacksSpace,
    /// A login failed because of the memory, an I/O error or damaged data.
    LoginFails,
    /// A login has not completed. The cause may be a lock or a saturated host.
    LoginHangs,
}

/// The part of a member that has an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    /// A disk of PostgreSQL. The server may still serve reads.
    Storage,
    /// The postmaster, the logging collector or the logins.
    Server,
}

impl Symptom {
    pub const ALL: [Symptom; 9] = [
        Symptom::DiskFails,
        Symptom::DiskHangs,
        Symptom::TablespaceFails,
        Symptom::TablespaceHangs,
        Symptom::LogHangs,
        Symptom::PostmasterHangs,
        Symptom::LoginLacksSpace,
        Symptom::LoginFails,
        Symptom::LoginHangs,
    ];

    pub fn component(self) -> Component {
        use Symptom::*;
        match self {
            DiskFails | DiskHangs | TablespaceFails | TablespaceHangs => Component::Storage,
            LogHangs | PostmasterHangs | LoginLacksSpace | LoginFails | LoginHangs => {
                Component::Server
            }
        }
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Symptom::DiskFails => "the disk of the data directory does not accept writes",
            Symptom::DiskHangs => "writes to the disk of the data directory are hanging",
            Symptom::TablespaceFails => "the disk of a tablespace does not accept writes",
            Symptom::TablespaceHangs => "the disk of a tablespace does not respond",
            Symptom::LogHangs => "the logging collector blocks every session that logs",
            Symptom::PostmasterHangs => "the postmaster does not respond to new connections",
            Symptom::LoginLacksSpace | Symptom::LoginFails => "new clients get no session",
            Symptom::LoginHangs => "logins do not complete",
        }
    }
}

/// A symptom because of which the clients of a running server cannot work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub symptom: Symptom,
    /// The probe's error message, or empty if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

impl Outage {
    /// Returns the line for the log and the member list.
    pub fn notice(&self) -> String {
        match self.symptom.component() {
            Component::Storage => format!("storage failure: {self}"),
            Component::Server => format!("clients cannot work: {self}"),
        }
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.error.is_empty() { "" } else { ": " };
        write!(f, "{}{separator}{}", self.symptom.text(), self.error)
    }
}

/// Reads a list of outages. Unknown kinds are skipped, so that later versions can add kinds.
pub(super) fn known<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Outage>, D::Error> {
    let all = Vec::<Value>::deserialize(from)?;
    Ok(all.iter().filter_map(|it| Deserialize::deserialize(it).ok()).collect())
}
