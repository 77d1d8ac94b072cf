//! The replicated state in one number: members that have applied the same entries have the same (CON-17).
use sha2::{Digest, Sha256};

use super::ClusterState;

/// Bytes of a digest: enough to tell states apart, and short enough to read out.
const BYTES: usize = 8;

impl ClusterState {
    /// Differs where anything of the state does.
    pub fn digest(&self) -> String {
        let bytes = serde_json::to_vec(self).expect("a state is plain data");
        Sha256::digest(&bytes).iter().take(BYTES).map(|byte| format!("{byte:02x}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_states_have_the_same_digest() {
        let of = |epoch| ClusterState { epoch, ..ClusterState::default() }.digest();
        assert_eq!((of(1), of(1).len()), (of(1), 2 * BYTES));
        assert_ne!(of(1), of(2));
    }
}
