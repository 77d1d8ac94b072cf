//! Decides whether a node may remove its data, which may be the cluster's last copy (promise P4).
use crate::cluster::Millis;
use crate::cluster::state::{Lease, Purpose};
use crate::config::{Dynamic, PostgresSettings};
use crate::operation::{REINITIALIZE, WipePermission};
use crate::view::View;

/// The maximum time in ms to wait for a newly elected or restarting leader to accept writes.
pub const LEADER_MS_MAX: Millis = 60_000;

/// The configuration keys that allow a rejoin to remove unrewindable or diverged data.
pub const ON_REWIND_FAILURE: &str = "remove_data_directory_on_rewind_failure";
pub const ON_DIVERGED_TIMELINES: &str = "remove_data_directory_on_diverged_timelines";

/// Returns true if the setting `key` currently permits a removal. Any other name returns false.
pub fn is_permitted_by(key: &str, settings: &PostgresSettings, dynamic: &Dynamic) -> bool {
    let value = match key {
        ON_REWIND_FAILURE => settings.remove_data_directory_on_rewind_failure,
        // Data that diverged from a remote cluster is left for the operator to evaluate.
        ON_DIVERGED_TIMELINES if dynamic.standby_cluster.is_none() => {
            settings.remove_data_directory_on_diverged_timelines
        }
        _ => None,
    };
    value == Some(true)
}

/// Returns true if the diverged WAL must be saved before a removal with this permission. A key in
/// the configuration permits deleting the directory, but confirms the loss of no particular commit.
pub fn must_save_wal(permission: &WipePermission) -> bool {
    matches!(permission, WipePermission::Operator { what } if what != REINITIALIZE)
}

/// The decision about removing the local data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clearing {
    /// Another copy is the leader, or the local data is not a complete copy.
    Permitted,
    /// Another member holds the lease but does not accept writes yet, because it is being promoted
    /// or restarted. The data is kept unless that completes within [`LEADER_MS_MAX`].
    Awaited,
    /// The data must be kept.
    Refused,
}

impl Clearing {
    /// Returns the decision based on this node's view at `now`, in ms on its clock.
    pub fn of(
        permission: &WipePermission,
        view: &View,
        dynamic: &Dynamic,
        now: Millis,
    ) -> Clearing {
        let is_attested = match permission {
            WipePermission::OwnLeftovers => return Clearing::Permitted,
            WipePermission::Operator { .. } => true,
            WipePermission::NewerCopyElsewhere { epoch, .. } => view.cluster.epoch == *epoch,
        };
        let lease = view.cluster.lease.as_ref().filter(|lease| lease.purpose == Purpose::Lead);
        let Some(lease) = lease else { return Clearing::Refused };
        // Nothing attests a backup, so only the operator can replace a standby leader with one.
        let restores_backup = view.lease.held
            && dynamic.standby_cluster.is_some()
            && matches!(permission, WipePermission::Operator { what } if what == REINITIALIZE);
        match restores_backup || another_copy_leads(view, lease, dynamic, now) {
            true if is_attested => Clearing::Permitted,
            false if lease.holder != view.own_id => Clearing::Awaited,
            _ => Clearing::Refused,
        }
    }
}

/// Returns true if another member is the leader and has reported recently. It must accept writes,
/// or follow a standby cluster's remote. For a standby leader, the other copy is the remote.
fn another_copy_leads(view: &View, lease: &Lease, dynamic: &Dynamic, now: Millis) -> bool {
    let remote = dynamic.standby_cluster.as_ref();
    if lease.holder == view.own_id {
        return view.lease.held && remote.is_some_and(|remote| remote.host.is_some());
    }
    view.reports(now, dynamic.ttl_ms).get(lease.holder).is_some_and(|facts| {
        remote.is_some() || facts.sql.as_ref().is_some_and(|sql| !sql.in_recovery)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::Facts;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::view::ReceivedFacts;

    /// Returns node 1's view of a cluster in which `holder` has lease 3 and its PostgreSQL
    /// responded at 50,000 ms.
    fn view_with_leader(holder: u64, in_recovery: bool) -> View {
        let sql = Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        let facts = Facts { raft_id: holder, sql, ..Facts::default() }.into();
        let mut view = View { own_id: 1, ..View::default() };
        view.facts = [(holder, ReceivedFacts { facts, heard_at: 50_000 })].into();
        view.cluster.lease = Some(Lease::new(holder, 3, 30_000, Purpose::Lead));
        (view.cluster.epoch, view.lease.held) = (3, holder == 1);
        view
    }

    fn decision(view: &View, now: Millis) -> Clearing {
        let permission = WipePermission::Operator { what: "reinitialize".into() };
        Clearing::of(&permission, view, &Dynamic::default(), now)
    }

    #[test]
    fn removal_is_permitted_once_another_member_accepts_writes() {
        assert_eq!(decision(&view_with_leader(2, false), 50_001), Clearing::Permitted);
        assert_eq!(
            decision(&view_with_leader(2, true), 50_001),
            Clearing::Awaited,
            "the leader is being promoted"
        );
        assert_eq!(
            decision(&view_with_leader(1, false), 50_001),
            Clearing::Refused,
            "the data is the leader's"
        );
        assert_eq!(decision(&View::default(), 50_001), Clearing::Refused, "there is no leader");
    }

    /// The leader may be permanently lost, and with it the only other copy.
    #[test]
    fn silent_leader_does_not_permit_removal() {
        assert_eq!(decision(&view_with_leader(2, false), 55_000), Clearing::Awaited);
    }

    /// The leader of a later lease may lack WAL that this copy has.
    #[test]
    fn newer_copy_applies_only_under_attesting_lease() {
        let (view, dynamic) = (view_with_leader(2, false), Dynamic::default());
        let decision = |epoch: u64| {
            let permission = WipePermission::NewerCopyElsewhere { leader: "n2".into(), epoch };
            Clearing::of(&permission, &view, &dynamic, 50_001)
        };
        assert_eq!((decision(2), decision(3)), (Clearing::Refused, Clearing::Permitted));
    }

    #[test]
    fn leader_that_follows_archive_is_cleared_only_by_reinit() {
        let config = serde_json::json!({"standby_cluster": {"restore_command": "fetch"}});
        let (view, dynamic) = (view_with_leader(1, true), Dynamic::from_value(Some(&config)));
        let decisions = [REINITIALIZE, ON_REWIND_FAILURE].map(|what| {
            Clearing::of(&WipePermission::Operator { what: what.into() }, &view, &dynamic, 50_001)
        });
        assert_eq!(decisions, [Clearing::Permitted, Clearing::Refused]);
    }

    #[test]
    fn standby_leader_relies_on_remote_copy() {
        let config = serde_json::json!({"standby_cluster": {"host": "elsewhere"}});
        let dynamic = Dynamic::from_value(Some(&config));
        let permission = WipePermission::Operator { what: "reinitialize".into() };
        let decision = |view: &View| Clearing::of(&permission, view, &dynamic, 50_001);
        assert_eq!(decision(&view_with_leader(1, true)), Clearing::Permitted);
        assert_eq!(
            decision(&view_with_leader(2, true)),
            Clearing::Permitted,
            "a standby leader never accepts writes"
        );
    }
}
