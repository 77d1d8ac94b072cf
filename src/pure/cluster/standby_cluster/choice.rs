//! Chooses the server that represents the other site, among the hosts of a list.
use std::cmp::Reverse;

use super::remote::RemoteRelation;
use crate::cluster::facts::RemoteFacts;

/// Returns the best of the `answers`, which are in the order of the list. A server of this cluster
/// comes first, then one that accepts writes, then the newest timeline, then the most WAL.
pub fn best<'a>(answers: &'a [RemoteFacts], identity: Option<&str>) -> Option<&'a RemoteFacts> {
    answers.iter().min_by_key(|answer| {
        let writes = answer.accepts_writes == Some(true);
        // Two primaries on one timeline would otherwise take turns.
        let position = (!writes).then_some(answer.position);
        let is_same = answer.relation(identity) == RemoteRelation::Same;
        Reverse((is_same, writes, answer.timeline, position))
    })
}

/// Like [`best`], but keeps the standby of the `previous` poll while it receives WAL. The standbys
/// of a busy site would otherwise take turns, and each change interrupts streaming.
pub fn next<'a>(
    answers: &'a [RemoteFacts],
    identity: Option<&str>,
    previous: Option<&RemoteFacts>,
) -> Option<&'a RemoteFacts> {
    let best = best(answers, identity)?;
    let Some(previous) = previous.filter(|_| is_standby(best, identity)) else { return Some(best) };
    let kept = answers.iter().find(|it| {
        let keeps_up = it.position > previous.position || it.position == best.position;
        let is_previous = it.answered_by == previous.answered_by && is_standby(it, identity);
        is_previous && it.timeline == best.timeline && keeps_up
    });
    kept.or(Some(best))
}

/// Returns true if `answer` is from a server of this cluster that accepts no writes.
pub fn is_standby(answer: &RemoteFacts, identity: Option<&str>) -> bool {
    answer.accepts_writes == Some(false) && answer.relation(identity) == RemoteRelation::Same
}

/// The hosts in the standby leader's `primary_conninfo`. Of several hosts, libpq takes the first
/// that accepts writes. It takes a single host in any role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Preference {
    /// The configured list.
    #[default]
    Listed,
    /// The configured list, with this host at its start.
    First(String),
    /// Only this standby, because no listed host accepts writes.
    Only(String),
}

impl Preference {
    /// Returns the preference with which PostgreSQL streams from `host`, whose answer is `chosen`.
    pub fn of(
        answers: &[RemoteFacts],
        identity: Option<&str>,
        chosen: &RemoteFacts,
        host: String,
    ) -> Preference {
        match answers.iter().find(|answer| answer.accepts_writes == Some(true)) {
            _ if is_standby(chosen, identity) => Preference::Only(host),
            Some(first) if first != chosen => Preference::First(host),
            _ => Preference::Listed,
        }
    }

    /// Applies the result of a poll. A changed order is kept, because restoring the configured
    /// order would interrupt streaming, and the wrong primary may respond again.
    pub fn update(&mut self, polled: Preference) {
        if !matches!((&*self, &polled), (Preference::First(_), Preference::Listed)) {
            *self = polled;
        }
    }

    /// Returns the value of `host` for the comma-separated `list`.
    pub fn hosts(&self, list: &str) -> String {
        let mut hosts: Vec<&str> = list.split(',').map(str::trim).collect();
        match self {
            Preference::Only(host) if hosts.contains(&host.as_str()) => host.clone(),
            Preference::First(first) => {
                hosts.sort_by_key(|host| host != first);
                hosts.join(",")
            }
            _ => list.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    fn host(name: &str, identity: &str, writes: bool, timeline: u32, lsn: u64) -> RemoteFacts {
        RemoteFacts {
            answered_by: Some(name.into()),
            accepts_writes: Some(writes),
            position: Lsn(lsn),
            ..RemoteFacts::of_primary(identity, timeline)
        }
    }

    fn hosts(answers: &[RemoteFacts], previous: Option<&RemoteFacts>) -> String {
        let chosen = next(answers, Some("771"), previous).expect("a host responded");
        let name = chosen.answered_by.clone().unwrap_or_default();
        Preference::of(answers, Some("771"), chosen, name).hosts("a, b")
    }

    #[test]
    fn primary_of_this_cluster_on_newest_timeline_is_chosen() {
        let beside_primary = |first| hosts(&[first, host("b", "771", true, 2, 50)], None);
        assert_eq!(beside_primary(host("a", "771", false, 3, 90)), "a, b");
        assert_eq!(beside_primary(host("a", "771", true, 1, 90)), "b,a");
        assert_eq!(beside_primary(host("a", "772", true, 9, 90)), "b,a");
        assert_eq!(beside_primary(host("a", "771", true, 2, 10)), "a, b");
        assert_eq!(best(&[], None), None);
    }

    /// Promise P11.
    #[test]
    fn standby_with_most_wal_is_followed_while_it_receives_wal() {
        let standby = |name, lsn| host(name, "771", false, 2, lsn);
        let answers = [standby("a", 10), standby("b", 20)];
        assert_eq!(hosts(&answers, None), "b");
        assert_eq!(hosts(&answers, Some(&standby("a", 5))), "a");
        assert_eq!(hosts(&answers, Some(&standby("a", 10))), "b");
        let promoted = [standby("a", 10), host("b", "771", true, 2, 20)];
        assert_eq!(hosts(&promoted, Some(&standby("a", 5))), "a, b");
        assert_eq!(Preference::Only("c".into()).hosts("a,b"), "a,b", "the list has changed");
    }
}
