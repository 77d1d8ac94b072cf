//! Join tokens in the replicated state. The operator issues and revokes them, and each joining node
//! consumes one use.
use super::node_key::NodeKey;
use super::tokens::{IssuedToken, TokenRole, usable};
use crate::cluster::RaftId;
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{ClusterState, Member};
use crate::problem::Problem;

/// Maximum number of stored tokens. Old tokens are kept so that a refusal can state its reason.
const TOKENS_MAX: usize = 100;

impl ClusterState {
    /// Checks that this node may join with the token that has this key.
    ///
    /// # Errors
    /// Returns the reason for the refusal, which is sent to that node.
    pub fn check_token(&self, key: NodeKey, member: &Member, now_s: u64) -> Result<(), Problem> {
        usable(&self.tokens, key, now_s)?.check_role(&member.name, member.witness)
    }

    /// Stores a token. This is idempotent.
    pub(crate) fn issue_token(&mut self, token: IssuedToken) -> Outcome {
        if self.tokens.iter().all(|known| known.key != token.key) {
            self.tokens.push(token);
        }
        let excess = self.tokens.len().saturating_sub(TOKENS_MAX);
        self.tokens.drain(..excess);
        Outcome::Done
    }

    pub(crate) fn revoke_token(&mut self, key: NodeKey) -> Outcome {
        match self.tokens.iter_mut().find(|token| token.key == key) {
            Some(token) => {
                token.revoked = true;
                Outcome::Done
            }
            None => Outcome::refused("there is no such token"),
        }
    }

    /// Applies the membership change that admits this node, and consumes one use of its join token.
    pub fn admit(&mut self, id: RaftId, member: Member, token: Option<NodeKey>) {
        self.admit_member(id, member);
        let spent = self.tokens.iter_mut().find(|known| Some(known.key) == token);
        let Some(spent) = spent else { return };
        spent.uses = spent.uses.saturating_sub(1);
        if spent.role == TokenRole::Learner {
            self.without_vote.insert(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::command::Command;

    fn token(key: u8, role: TokenRole) -> IssuedToken {
        IssuedToken { key: NodeKey([key; 32]), role, until_s: 1000, uses: 1, revoked: false }
    }

    fn member(name: &str, witness: bool) -> Member {
        Member { name: name.into(), witness, ..Member::default() }
    }

    /// Spec: SEC-12, SEC-14.
    #[test]
    fn each_unusable_token_reports_its_reason() {
        let mut state = ClusterState::default();
        for key in 1..=3 {
            let token = token(key, TokenRole::Any);
            assert_eq!(state.apply(1, Command::IssueToken { token }), Outcome::Done);
        }
        let key = |key: u8| NodeKey([key; 32]);
        state.admit(7, member("n7", false), Some(key(1)));
        assert_eq!(state.apply(2, Command::RevokeToken { key: key(2) }), Outcome::Done);
        let check = |number: u8, now_s| {
            let checked = state.check_token(key(number), &member("n8", false), now_s);
            checked.map_err(String::from)
        };
        let again = "create a new one with `surus ctl token new`";
        assert_eq!(check(1, 0), Err(format!("the token 01010101 was already used; {again}")));
        assert_eq!(check(2, 0), Err(format!("the token 02020202 was revoked; {again}")));
        assert_eq!(check(3, 999), Ok(()));
        let expired = format!("the token 03030303 expired at 1970-01-01T00:16:40Z; {again}");
        assert_eq!(check(3, 1000), Err(expired));
        assert!(check(4, 0).is_err_and(|why| why.starts_with("this cluster does not know")));
    }

    /// Spec: SEC-14.
    #[test]
    fn token_admits_only_matching_roles() {
        let mut state = ClusterState::default();
        let roles = [TokenRole::Any, TokenRole::Voter, TokenRole::Learner, TokenRole::Witness];
        for (key, role) in (0..).zip(roles) {
            state.issue_token(token(key, role));
        }
        let fits = |key: u8, witness| {
            state.check_token(NodeKey([key; 32]), &member("n", witness), 0).is_ok()
        };
        let with_data: Vec<bool> = (0..4).map(|key| fits(key, false)).collect();
        let witnesses: Vec<bool> = (0..4).map(|key| fits(key, true)).collect();
        assert_eq!(
            (with_data, witnesses),
            (vec![true, true, true, false], vec![true, false, false, true])
        );
        state.admit(9, member("n9", false), Some(NodeKey([2; 32])));
        assert!(
            state.without_vote.contains(&9),
            "a learner has no vote until the operator grants one"
        );
    }

    #[test]
    fn oldest_token_is_evicted_at_capacity() {
        let mut state = ClusterState::default();
        (0..=TOKENS_MAX as u8).for_each(|key| drop(state.issue_token(token(key, TokenRole::Any))));
        assert_eq!((state.tokens.len(), state.tokens[0].key), (TOKENS_MAX, NodeKey([1; 32])));
    }
}
