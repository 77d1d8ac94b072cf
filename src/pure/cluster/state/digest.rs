//! A digest of the replicated state, equal on members that have applied the same entries (CON-17).
use sha2::{Digest, Sha256};

use super::ClusterState;

/// Digest length in bytes: long enough to distinguish states and short enough to read aloud.
const BYTES: usize = 8;

impl ClusterState {
    /// Returns a hash of the complete state.
    pub fn digest(&self) -> String {
        let bytes = serde_json::to_vec(self).expect("the state can be serialized");
        Sha256::digest(&bytes).iter().take(BYTES).map(|byte| format!("{byte:02x}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_equal_only_for_equal_states() {
        let of = |epoch| ClusterState { epoch, ..ClusterState::default() }.digest();
        assert_eq!((of(1), of(1).len()), (of(1), 2 * BYTES));
        assert_ne!(of(1), of(2));
    }
}
