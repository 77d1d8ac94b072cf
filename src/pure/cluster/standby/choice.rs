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

/// Returns true if libpq would not connect to `chosen`, because it takes the first writable host.
pub fn differs_from_libpq(answers: &[RemoteFacts], chosen: &RemoteFacts) -> bool {
    let writes = |answer: &&RemoteFacts| answer.accepts_writes == Some(true);
    writes(&chosen) && answers.iter().find(writes) != Some(chosen)
}

/// Returns the comma-separated list `hosts` with `first` at its start, if the list contains it.
pub fn with_first(hosts: &str, first: &str) -> String {
    let mut hosts: Vec<&str> = hosts.split(',').map(str::trim).collect();
    hosts.sort_by_key(|host| *host != first);
    hosts.join(",")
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

    #[test]
    fn primary_of_this_cluster_on_newest_timeline_is_chosen() {
        let choice = |answers: &[RemoteFacts]| {
            let chosen = best(answers, Some("771")).expect("a host responded");
            (chosen.answered_by.clone().unwrap_or_default(), differs_from_libpq(answers, chosen))
        };
        let primary = || host("b", "771", true, 2, 50);
        assert_eq!(choice(&[host("a", "771", false, 3, 90), primary()]), ("b".into(), false));
        assert_eq!(choice(&[host("a", "771", true, 1, 90), primary()]), ("b".into(), true));
        assert_eq!(choice(&[host("a", "772", true, 9, 90), primary()]), ("b".into(), true));
        assert_eq!(choice(&[host("a", "771", true, 2, 10), primary()]), ("a".into(), false));
        let standbys = [host("a", "771", false, 2, 10), host("b", "771", false, 2, 20)];
        assert_eq!(choice(&standbys), ("b".into(), false));
        assert_eq!(best(&[], None), None);
        assert_eq!(with_first("a, b,c", "c"), "c,a,b");
    }
}
