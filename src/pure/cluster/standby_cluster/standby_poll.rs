//! Evaluates a poll of the other site for evidence that postpones this site's promotion.
//!
//! The poll has two parts. [`StandbyPoll::observe`] examines the WAL position of the host that has
//! responded. The driver may then have to search for an unlisted primary, and [`conclude`] combines
//! both results.
use super::activity::{Activity, Search, UnlistedPrimary, Watch};
use super::choice::is_standby;
use crate::cluster::Millis;
use crate::cluster::facts::RemoteFacts;
use crate::cluster::facts::sql::SqlFacts;
use crate::config::StandbyCluster;

/// A standby leader's poll of the hosts in `standby_cluster.host`.
#[derive(Clone, Copy)]
pub struct StandbyPoll<'a> {
    pub section: &'a StandbyCluster,
    pub remote: &'a RemoteFacts,
    /// The facts of the local server, if it responds.
    pub own: Option<&'a SqlFacts>,
    pub system_identifier: Option<&'a str>,
    /// Whether the promotion of this cluster has been requested.
    pub leaves_standby: bool,
    /// The timeline of a handover between the sites, if one is in progress.
    pub handover_timeline: Option<u32>,
    pub now: Millis,
}

/// The result of the first part of a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The activity that the WAL positions show.
    pub activity: Option<Activity>,
    /// Whether the driver must search for an unlisted primary. If not, that primary is absent.
    pub needs_search: bool,
}

impl StandbyPoll<'_> {
    /// Records the positions in `watch`. `unlisted` is the result of the earlier searches.
    pub fn observe(self, watch: &mut Watch, unlisted: &UnlistedPrimary) -> Observed {
        let StandbyPoll { remote, own, .. } = self;
        // The standbys may be receiving this cluster's own WAL.
        let writes = own.is_some_and(|sql| !sql.in_recovery);
        let has_standby = !writes && is_standby(remote, self.system_identifier);
        let activity = if has_standby {
            let own = own.map(|sql| (sql.timeline, sql.position())).unwrap_or_default();
            watch.observe(self.now, (remote.timeline, remote.position), own)
        } else {
            *watch = Watch::default();
            None
        };
        // A single host may be a standby on purpose.
        let is_wanted = self.section.hosts().len() > 1 || self.leaves_standby;
        let is_settled = !matches!(activity, Some(Activity::Unconfirmed | Activity::Sending));
        let is_due = match unlisted.address() {
            Some(_) => has_standby || remote.answered_by.is_none(),
            None => has_standby && is_settled,
        };
        let is_handover = self.handover_timeline == Some(remote.timeline);
        Observed { activity, needs_search: is_wanted && is_due && !is_handover }
    }
}

/// Records the `search`, and returns the activity of the other site. A primary outranks the
/// evidence of the positions.
pub fn conclude(
    observed: Observed,
    search: Search,
    unlisted: &mut UnlistedPrimary,
    now: Millis,
) -> Option<Activity> {
    unlisted.record(now, search);
    unlisted.address().map(|at| Activity::Primary(at.to_string())).or(observed.activity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::standby_cluster::activity::CONFIRMATION_MS;
    use crate::config::HostPort;

    /// Returns the result of two polls that are one confirmation time apart.
    fn observe_twice(poll: StandbyPoll, unlisted: &UnlistedPrimary) -> [Observed; 2] {
        let mut watch = Watch::default();
        [0, CONFIRMATION_MS].map(|now| StandbyPoll { now, ..poll }.observe(&mut watch, unlisted))
    }

    fn section(hosts: &str) -> StandbyCluster {
        StandbyCluster { host: Some(hosts.into()), ..StandbyCluster::default() }
    }

    fn standby() -> RemoteFacts {
        let answered_by = Some(String::from("a:5432"));
        RemoteFacts { answered_by, accepts_writes: Some(false), ..RemoteFacts::default() }
    }

    fn poll<'a>(section: &'a StandbyCluster, remote: &'a RemoteFacts) -> StandbyPoll<'a> {
        StandbyPoll {
            section,
            remote,
            own: None,
            system_identifier: None,
            leaves_standby: false,
            handover_timeline: None,
            now: 0,
        }
    }

    /// Promise P11.
    #[test]
    fn primary_is_searched_once_the_wal_of_the_standbys_has_ended() {
        let (several, single, remote) = (section("a,b"), section("a"), standby());
        let searches =
            |poll| observe_twice(poll, &UnlistedPrimary::default()).map(|it| it.needs_search);
        let (several, single) = (poll(&several, &remote), poll(&single, &remote));
        assert_eq!(searches(several), [false, true]);
        assert_eq!(searches(single), [false, false]);
        assert_eq!(searches(StandbyPoll { leaves_standby: true, ..single }), [false, true]);
        let handover_timeline = Some(remote.timeline);
        assert_eq!(searches(StandbyPoll { handover_timeline, ..several }), [false, false]);
    }

    #[test]
    fn standbys_show_no_activity_while_this_cluster_accepts_writes() {
        let (section, remote, primary) = (section("a,b"), standby(), SqlFacts::default());
        let poll = poll(&section, &remote);
        let first = |poll| observe_twice(poll, &UnlistedPrimary::default())[0].activity.clone();
        assert_eq!(first(poll), Some(Activity::Unconfirmed));
        assert_eq!(first(StandbyPoll { own: Some(&primary), ..poll }), None);
    }

    /// Promise P11.
    #[test]
    fn known_primary_is_searched_although_no_listed_host_responds() {
        let (section, silent) = (section("a,b"), RemoteFacts::default());
        let mut unlisted = UnlistedPrimary::default();
        let [observed, _] = observe_twice(poll(&section, &silent), &unlisted);
        assert!(!observed.needs_search);

        let activity = conclude(observed, Search::Found(HostPort::default()), &mut unlisted, 0);
        assert!(matches!(activity, Some(Activity::Primary(_))));
        let [observed, _] = observe_twice(poll(&section, &silent), &unlisted);
        assert!(observed.needs_search);
        assert_eq!(conclude(observed, Search::Absent, &mut unlisted, 0), None);
    }
}
