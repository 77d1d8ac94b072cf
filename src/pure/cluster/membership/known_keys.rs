//! Maps members to their keys according to the Raft log. A peer connection stays open only while
//! each end recognizes the key of the other end.
//!
//! A member registers its own key over a connection that was authenticated by password. From then
//! on only that key can act as the member, regardless of who knows the password. A node that loses
//! its state directory loses its Raft ID together with its key. It joins as a new member, so no
//! other node has to be notified.
use std::collections::BTreeMap;

use super::node_key::NodeKey;
use super::tokens::{self, IssuedToken};
use crate::cluster::RaftId;
use crate::cluster::state::{ClusterState, REMOVED_MAX};
use crate::problem::{Problem, problem};

/// The keys of current and removed members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KnownKeys {
    /// Name and key of each member. The key is `None` until the member has registered it.
    members: BTreeMap<RaftId, (String, Option<NodeKey>)>,
    /// Members that are known only from another member's address book, which contains no names.
    nameless: Vec<RaftId>,
    removed: Vec<RaftId>,
    revoked: Vec<NodeKey>,
    tokens: Vec<IssuedToken>,
}

impl KnownKeys {
    /// Adds a member that a peer reported but the local Raft log, which takes precedence, lacks.
    pub fn add_reported_member(&mut self, id: RaftId, addr: &str, key: NodeKey) {
        if !self.removed.contains(&id) && !self.is_member(id) {
            self.members.insert(id, (addr.to_owned(), Some(key)));
            self.nameless.push(id);
        }
    }

    /// Returns the name of this member in the Raft log, or `None` if the log does not contain it.
    pub fn name(&self, id: RaftId) -> Option<&str> {
        let named = self.members.get(&id).filter(|_| !self.nameless.contains(&id));
        named.map(|(name, _)| name.as_str())
    }

    pub fn is_member(&self, id: RaftId) -> bool {
        self.members.contains_key(&id)
    }

    /// Returns true if the member's registered key is among the authenticated keys in `proved`.
    pub fn is_authenticated(&self, id: RaftId, proved: &[NodeKey]) -> bool {
        let known = self.members.get(&id).and_then(|(_, key)| *key);
        known.is_some_and(|known| proved.contains(&known))
    }

    /// Returns true if `key` belongs to a member.
    pub fn is_member_key(&self, key: NodeKey) -> bool {
        self.members.values().any(|(_, known)| *known == Some(key))
    }

    /// Returns the member whose key satisfies the predicate, if any.
    pub fn find_member_by_key(&self, predicate: impl Fn(NodeKey) -> bool) -> Option<RaftId> {
        let mut members = self.members.iter();
        members.find(|(_, (_, key))| key.is_some_and(&predicate)).map(|(id, _)| *id)
    }

    /// Returns true if a node could be admitted without a password, that is, if other members have
    /// keys or join tokens exist.
    pub fn may_admit(&self) -> bool {
        let keys = self.members.values().filter(|(_, key)| key.is_some());
        !self.tokens.is_empty() || keys.count() > 1
    }

    /// Checks a node that has not authenticated by password. A member is admitted by its key, and
    /// any other node by the join token that it authenticated with.
    ///
    /// # Errors
    /// Returns an error if the node is not a member and has no valid token. Both nodes log the
    /// message.
    pub fn admit(
        &self,
        id: RaftId,
        proved: &[NodeKey],
        token: Option<NodeKey>,
        now_s: u64,
    ) -> Result<(), Problem> {
        match token {
            _ if self.is_authenticated(id, proved) => Ok(()),
            Some(token) => tokens::usable(&self.tokens, token, now_s).map(drop),
            None => Err(
                "the two nodes have no raft.password in common, and no member in the Raft log has \
                 this key; configure the cluster's password on the node, or give it a token \
                 (`surus ctl token new`)"
                    .into(),
            ),
        }
    }

    /// Validates the ID and name that a node claims in its handshake. `proved` contains the keys
    /// that the node authenticated with: its current key, followed by its previous keys.
    ///
    /// # Errors
    /// Returns an error if the node is not that member or was removed. Both nodes log the message.
    pub fn check(&self, id: RaftId, name: &str, proved: &[NodeKey]) -> Result<(), Problem> {
        if self.removed.contains(&id) || proved.iter().any(|key| self.revoked.contains(key)) {
            return Err(removed(id, name));
        }
        let Some(presented) = proved.first() else { return self.check_without_key(name) };
        match self.members.get(&id) {
            Some((name, Some(known))) if !proved.contains(known) => Err(problem!(
                "{name} ({id:016x}) has the key {known}, not {presented}: if its raft.data_dir was \
                 restored or copied, move that aside and restart the node so that it joins as a \
                 new member; otherwise someone who knows raft.password is impersonating it"
            )),
            _ => Ok(()),
        }
    }

    /// Rejects a node without a key once any key is registered. Keys are registered only after
    /// every member runs a version that presents its key.
    fn check_without_key(&self, name: &str) -> Result<(), Problem> {
        let in_use = self.members.values().any(|(_, key)| key.is_some());
        let message = "presents no key, like versions before 0.2.0; install the version that the other \
             members run";
        if in_use { Err(problem!("{name} {message}")) } else { Ok(()) }
    }
}

/// Returns the error for a removed member that has reconnected with its old state.
pub fn removed(id: RaftId, name: &str) -> Problem {
    problem!(
        "{name} ({id:016x}) was removed from the cluster: stop its daemon, run `surus rejoin`, \
         and start it again so that it joins as a new member"
    )
}

impl ClusterState {
    pub fn known_keys(&self) -> KnownKeys {
        let named = |(id, member): (&RaftId, &crate::cluster::state::Member)| {
            (*id, (member.name.clone(), member.key))
        };
        KnownKeys {
            members: self.members.iter().map(named).collect(),
            nameless: Vec::new(),
            removed: self.removed.clone(),
            revoked: self.revoked.clone(),
            tokens: self.tokens.clone(),
        }
    }

    /// Revokes the key of a removed member, unless another member has the same key. Without this
    /// exception, a member could get another member's key revoked by claiming it.
    pub(crate) fn revoke(&mut self, key: NodeKey) {
        if self.members.values().all(|member| member.key != Some(key)) {
            self.revoked.push(key);
        }
        let excess = self.revoked.len().saturating_sub(REMOVED_MAX);
        self.revoked.drain(..excess);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::Member;

    fn key(number: u8) -> NodeKey {
        NodeKey([number; 32])
    }

    fn cluster(keys: [Option<NodeKey>; 3]) -> ClusterState {
        let member = |id: u64| Member {
            name: format!("n{id}"),
            key: keys[id as usize - 1],
            ..Member::default()
        };
        ClusterState {
            members: (1..4).map(|id| (id, member(id))).collect(),
            ..ClusterState::default()
        }
    }

    /// Spec: SEC-11.
    #[test]
    fn member_is_identified_by_key_once_registered() {
        let known = cluster([Some(key(1)), None, None]).known_keys();
        assert_eq!(known.check(1, "n1", &[key(1)]), Ok(()));
        assert_eq!(
            known.check(1, "n1", &[key(9), key(1)]),
            Ok(()),
            "the registered key is a previous key of the node"
        );
        let message = known.check(1, "x", &[key(9)]).expect_err("another").to_string();
        let both = format!("n1 (0000000000000001) has the key {}, not {}", key(1), key(9));
        assert!(message.starts_with(&both) && message.contains("move that aside"), "{message}");
        assert_eq!(
            known.check(2, "n2", &[key(9)]),
            Ok(()),
            "the first key that a member presents is accepted"
        );
        assert!(
            known.is_authenticated(1, &[key(9), key(1)]) && !known.is_authenticated(1, &[key(9)])
        );
        assert!(!known.is_authenticated(2, &[key(9)]), "the member has no registered key");
        assert_eq!(known.check(7, "n7", &[key(9)]), Ok(()), "an unknown node may ask to join");
    }

    /// Nodes without a key are admitted until every member presents one, and are rejected
    /// afterwards.
    /// Spec: SEC-17.
    #[test]
    fn node_without_key_is_admitted_until_a_key_is_registered() {
        assert_eq!(cluster([None; 3]).known_keys().check(2, "n2", &[]), Ok(()));
        let known = cluster([Some(key(1)), None, None]).known_keys();
        for id in [1, 2, 7] {
            assert!(
                known.check(id, "n", &[]).is_err_and(|message| message.says("presents no key")),
                "{id}"
            );
        }
    }

    /// Spec: SEC-16.
    #[test]
    fn removed_member_key_is_rejected_under_any_id() {
        let mut state = cluster([Some(key(1)), Some(key(2)), Some(key(3))]);
        state.forget_member(3);
        let known = state.known_keys();
        for (id, presented) in [(3, key(3)), (3, key(9)), (7, key(3))] {
            let message = known.check(id, "n3", &[presented]).expect_err("the member was removed");
            assert!(
                message.says("was removed from the cluster: stop its daemon, run `surus rejoin`"),
                "{message}"
            );
        }
        assert!(
            known.check(7, "n3", &[key(9), key(3)]).is_err(),
            "a previous key of the node is revoked"
        );
    }

    /// Spec: SEC-11, SEC-12.
    #[test]
    fn member_key_or_valid_token_admits_without_password() {
        let mut state = cluster([Some(key(1)), Some(key(2)), None]);
        assert!(state.known_keys().may_admit());
        let uses = [(5, 1), (6, 0)];
        state.tokens = uses
            .map(|(number, uses)| IssuedToken {
                key: key(number),
                role: tokens::TokenRole::Any,
                until_s: 10,
                uses,
                revoked: false,
            })
            .to_vec();
        let known = state.known_keys();
        let admits = |id, presented: u8, token: Option<u8>, now_s| {
            known.admit(id, &[key(presented)], token.map(key), now_s)
        };
        assert_eq!(admits(2, 2, None, 0), Ok(()));
        assert_eq!(
            admits(2, 2, Some(6), 99),
            Ok(()),
            "a member may present the token that it joined with"
        );
        assert!(admits(2, 9, None, 0).is_err() && admits(3, 3, None, 0).is_err());
        assert_eq!(admits(9, 9, Some(5), 9), Ok(()));
        assert!(admits(9, 9, Some(5), 10).is_err_and(|message| message.says("expired")));
        assert!(admits(9, 9, Some(6), 0).is_err_and(|message| message.says("was already used")));
        assert!(
            admits(9, 9, Some(7), 0).is_err_and(|message| message.says("does not know the token"))
        );
    }

    #[test]
    fn peers_can_report_members_missing_from_local_log() {
        let mut known = cluster([Some(key(1)), None, None]).known_keys();
        known.add_reported_member(1, "h:1", key(8));
        known.add_reported_member(9, "h:9", key(9));
        assert!(known.is_member_key(key(1)) && !known.is_member_key(key(8)));
        assert_eq!(known.admit(9, &[key(9)], None, 0), Ok(()));
        assert_eq!((known.name(1), known.name(9)), (Some("n1"), None), "an address is not a name");
    }

    /// Removing a member that claimed another member's key does not lock out the other member.
    #[test]
    fn key_shared_with_another_member_is_not_revoked() {
        let mut state = cluster([Some(key(1)), Some(key(1)), None]);
        state.forget_member(2);
        assert_eq!(state.known_keys().check(1, "n1", &[key(1)]), Ok(()));
    }

    #[test]
    fn key_admission_requires_other_members_or_tokens() {
        let mut state = cluster([Some(key(1)), None, None]);
        assert!(!state.known_keys().may_admit(), "the only key is this node's own");
        let role = tokens::TokenRole::Any;
        let token = IssuedToken { key: key(5), role, until_s: 10, uses: 1, revoked: false };
        state.tokens.push(token);
        assert!(state.known_keys().may_admit());
        state.forget_member(3);
        let mut known = state.known_keys();
        known.add_reported_member(3, "h:3", key(3));
        assert!(known.is_member(2) && !known.is_member(3), "the member was removed");
    }
}
