//! Recognizes a list of hosts that is itself a standby cluster, as the source of a third site.
//!
//! No host of such a list accepts writes, and that is no fault. Its standby leader is the *relay*:
//! it streams from a server outside the list, and the other hosts stream from it.
use std::collections::BTreeMap;

use crate::cluster::facts::RemoteFacts;

/// The upstream of a listed standby. A member of this cluster is neither of these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Upstream {
    /// Another listed host, as `host:port`.
    Listed(String),
    Outside,
}

/// Returns the relay among the hosts whose `upstreams` are known. The `previous` relay remains one
/// while its replicas are down.
pub fn find(upstreams: &BTreeMap<String, Upstream>, previous: Option<&str>) -> Option<String> {
    let feeds_another = |host: &str| {
        upstreams.values().any(|upstream| matches!(upstream, Upstream::Listed(it) if it == host))
    };
    let relay = upstreams.iter().find(|(host, upstream)| {
        **upstream == Upstream::Outside && (feeds_another(host) || previous == Some(host))
    });
    relay.map(|(host, _)| host.clone())
}

/// Returns the answer of `relay` if it has all WAL of the `chosen` standby. The relay receives WAL
/// first, and has the permanent slots even if its replicas do not.
pub fn preferred<'a>(
    answers: &'a [RemoteFacts],
    relay: &str,
    chosen: &RemoteFacts,
) -> Option<&'a RemoteFacts> {
    let answer = answers.iter().find(|it| it.answered_by.as_deref() == Some(relay))?;
    (answer.timeline == chosen.timeline && answer.position >= chosen.position).then_some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn relay_feeds_another_listed_host_from_outside() {
        let of = |upstreams: &[(&str, Upstream)], previous| {
            find(
                &upstreams.iter().map(|(host, it)| ((*host).into(), it.clone())).collect(),
                previous,
            )
        };
        let (replica, leader) = (("a", Upstream::Listed("b".into())), ("b", Upstream::Outside));
        assert_eq!(of(&[replica.clone(), leader.clone()], None).as_deref(), Some("b"));
        let lacks_primary = [("a", Upstream::Outside), leader.clone()];
        assert_eq!(of(&lacks_primary, None), None, "both are replicas of an unlisted primary");
        assert_eq!(of(&[leader], Some("b")).as_deref(), Some("b"), "its replica is down");
        assert_eq!(of(&[replica], Some("b")), None, "it receives no WAL");
    }

    #[test]
    fn relay_is_preferred_unless_it_is_behind() {
        let standby = |host: &str, lsn| RemoteFacts {
            answered_by: Some(host.into()),
            position: Lsn(lsn),
            ..RemoteFacts::default()
        };
        let answers = [standby("b", 20)];
        assert_eq!(preferred(&answers, "b", &standby("a", 20)), answers.first());
        assert_eq!(preferred(&answers, "b", &standby("a", 21)), None);
    }
}
