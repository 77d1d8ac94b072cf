//! Decides which host takes which backup, and when old backups may be deleted.
use jiff::ZonedDateTime;
use jiff::civil::Weekday;
use surus_pure::api::bodies::cluster::Cluster;

/// The age at which a full backup is overdue, because Sunday's was missed.
const FULL_AGE_MAX_S: i64 = 7 * 86400;

/// This host's member, and what it knows about the cluster.
#[derive(Clone, Default)]
pub struct Member {
    pub name: String,
    pub is_primary: bool,
    /// The system identifier, once the cluster exists.
    pub system: Option<String>,
    /// The names of all members with PostgreSQL, including those that are down.
    pub servers: Vec<String>,
    /// Whether a restore or major upgrade is unfinished.
    pub is_in_cutover: bool,
    /// Whether `on_cutover` may be running, which takes a backup itself.
    pub is_following_up: bool,
}

impl Member {
    pub fn of(cluster: Cluster, is_primary: bool) -> Member {
        let surus = cluster.surus;
        let servers = surus.members.into_iter().filter(|(_, details)| !details.witness);
        Member {
            name: surus.node,
            is_primary,
            system: surus.initialize.filter(|it| !it.is_empty()),
            servers: servers.map(|(name, _)| name).collect(),
            is_in_cutover: surus.cutover.as_ref().is_some_and(|it| it.is_active()),
            is_following_up: surus.cutover.is_some_and(|it| it.is_following_up),
        }
    }

    pub fn may_back_up(&self) -> bool {
        self.is_primary && !self.is_following_up
    }

    /// Until a cutover is finished, another attempt may need the old backups. Only the primary is
    /// certain to know of a cutover.
    pub fn may_expire(&self) -> bool {
        self.is_primary && !self.is_in_cutover
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Full,
    Differential,
}

/// Returns the kind of backup that is due. `last_full` is a Unix time.
pub fn kind(last_full: Option<i64>, now: &ZonedDateTime) -> Kind {
    let is_overdue = last_full.is_none_or(|at| now.timestamp().as_second() - at > FULL_AGE_MAX_S);
    if is_overdue || now.weekday() == Weekday::Sunday { Kind::Full } else { Kind::Differential }
}
