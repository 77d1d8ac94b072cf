//! Decides who is an administrator if no login, allowlist or client certificate is configured.
//!
//! A configuration change can make every node run an arbitrary command. An address is not a
//! credential, because all OS users of a host share it.
use crate::api::Answer;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::membership::release;
use crate::cluster::state::ClusterState;
use crate::cluster::state::feature_level::SAFE_DEFAULTS;

const RULE: &str = "without restapi.authentication, only root and the daemon's OS user on a \
                    member's host may make changes or read secrets";

/// Where a TCP connection comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This host, with the UID that owns the client's socket. `None` if the lookup failed.
    ThisHost(Option<u32>),
    OtherHost,
}

/// What is known about the sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Sender<'a> {
    pub origin: Origin,
    /// Whether a proxy has forwarded the request, so that `origin` describes the proxy.
    pub is_forwarded: bool,
    /// The node keys that the sender has proved on this connection.
    pub keys: &'a [NodeKey],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The sender is the OS user of this host that has this UID.
    User(u32),
    /// The sender has the key of the member with this name.
    Member(String),
    /// The sender is admitted if its address is a member's, and otherwise gets this response.
    IfMemberHost(Answer),
    Refused(Answer),
}

/// Returns true if the OS user `uid` controls the daemon anyway.
pub fn is_privileged(uid: u32, daemon_uid: u32) -> bool {
    uid == 0 || uid == daemon_uid
}

/// Returns true if this version of Surus neither proves its key nor checks the recipient of a
/// REST request. Every release states its version.
pub fn is_unauthenticated_version(version: &str) -> bool {
    let version = release::parse(version);
    version != [0; 3] && version < SAFE_DEFAULTS
}

/// Decides whether the sender is an administrator.
pub fn decide(cluster: &ClusterState, daemon_uid: u32, sender: Sender<'_>) -> Admission {
    let refusal = |rest: &str| Answer::new(403, format!("{RULE}{rest}"));
    let is_proved = |key: NodeKey| sender.keys.contains(&key);
    if let Some(member) = cluster.members.values().find(|it| it.key.is_some_and(is_proved)) {
        return Admission::Member(member.name.clone());
    }
    if sender.is_forwarded {
        let rest = ", and not through a proxy; set restapi.authentication or restapi.allowlist";
        return Admission::Refused(refusal(rest));
    }
    match sender.origin {
        Origin::ThisHost(Some(uid)) if is_privileged(uid, daemon_uid) => Admission::User(uid),
        Origin::ThisHost(Some(uid)) => Admission::Refused(refusal(&format!(
            ", but the client has UID {uid}; use sudo, or set restapi.authentication"
        ))),
        Origin::ThisHost(None) => Admission::Refused(refusal(
            ", but the kernel did not report the client's OS user; use `sudo surus ctl`, or set \
             restapi.authentication",
        )),
        Origin::OtherHost => {
            let refusal = refusal(
                "; run `sudo surus ctl` on such a host, or set restapi.authentication or \
                 restapi.allowlist",
            );
            match is_upgrading(cluster) {
                true => Admission::IfMemberHost(refusal),
                false => Admission::Refused(refusal),
            }
        }
    }
}

/// Returns true while a member cannot prove its key. The recorded defaults alone do not decide
/// that, because they are also absent before the bootstrap and during a pause.
fn is_upgrading(cluster: &ClusterState) -> bool {
    let mut members = cluster.members.values();
    cluster.safe_defaults.is_none() && members.any(|it| is_unauthenticated_version(&it.version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Member;

    const DAEMON: u32 = 26;

    /// Returns a cluster in which member `n1` has the key 1, and `n2` runs `version` without a key.
    fn cluster(version: &str) -> ClusterState {
        let member = |name: &str, version: &str, key| Member {
            name: name.into(),
            version: version.into(),
            key,
            ..Member::default()
        };
        let first = member("n1", "0.11.0", Some(NodeKey([1; 32])));
        let members = [(1, first), (2, member("n2", version, None))].into();
        ClusterState { members, ..ClusterState::default() }
    }

    fn from(origin: Origin) -> Sender<'static> {
        Sender { origin, is_forwarded: false, keys: &[] }
    }

    fn is_refused(cluster: &ClusterState, sender: Sender<'_>) -> bool {
        matches!(decide(cluster, DAEMON, sender), Admission::Refused(Answer { code: 403, .. }))
    }

    /// Spec: SEC-23.
    #[test]
    fn local_client_must_be_root_or_the_daemon_user() {
        for cluster in [cluster("0.10.0"), cluster("0.11.0"), ClusterState::default()] {
            for uid in [0, DAEMON] {
                let sender = from(Origin::ThisHost(Some(uid)));
                assert_eq!(decide(&cluster, DAEMON, sender), Admission::User(uid));
                assert!(is_refused(&cluster, Sender { is_forwarded: true, ..sender }));
            }
            assert!(is_refused(&cluster, from(Origin::ThisHost(Some(1000)))));
            assert!(is_refused(&cluster, from(Origin::ThisHost(None))));
        }
        assert!(!is_privileged(DAEMON, 0));
    }

    /// Spec: SEC-23.
    #[test]
    fn remote_client_must_prove_the_key_of_a_current_member() {
        let mut cluster = cluster("0.11.0");
        let keys = [NodeKey([9; 32]), NodeKey([1; 32])];
        let member = Sender { keys: &keys, ..from(Origin::OtherHost) };
        assert_eq!(decide(&cluster, DAEMON, member), Admission::Member("n1".into()));
        assert!(is_refused(&cluster, from(Origin::OtherHost)));
        assert!(is_refused(&cluster, Sender { keys: &keys[..1], ..member }));
        cluster.members.remove(&1);
        assert!(is_refused(&cluster, member));
    }

    #[test]
    fn member_host_suffices_only_until_the_last_upgrade() {
        let (old, sender) = (cluster("0.10.0"), from(Origin::OtherHost));
        assert!(matches!(decide(&old, DAEMON, sender), Admission::IfMemberHost(_)));
        assert!(is_refused(&old, Sender { is_forwarded: true, ..sender }));
        assert!(is_refused(&cluster("0.11.0"), sender) && is_refused(&cluster(""), sender));
    }
}
