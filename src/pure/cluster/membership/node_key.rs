//! Defines the key that identifies a node to its peers. The key is generated together with the Raft
//! ID and has the same lifetime.
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::problem::{Problem, problem};

/// The public key of a node (Ed25519). Its text form is 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct NodeKey(pub [u8; 32]);

// Formats four words instead of 32 bytes for speed, because the simulator formats keys after every
// event.
impl fmt::Display for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (parts, _) = self.0.as_chunks::<8>();
        parts.iter().try_for_each(|part| write!(f, "{:016x}", u64::from_be_bytes(*part)))
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<NodeKey> for String {
    fn from(key: NodeKey) -> String {
        key.to_string()
    }
}

impl TryFrom<String> for NodeKey {
    type Error = Problem;

    fn try_from(text: String) -> Result<NodeKey, Problem> {
        let invalid = || problem!("a node key must have 64 hexadecimal digits");
        if text.len() != 64 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(invalid());
        }
        let mut key = [0; 32];
        for (at, byte) in key.iter_mut().enumerate() {
            let digits = &text[2 * at..2 * at + 2];
            *byte = u8::from_str_radix(digits, 16).map_err(|_| invalid())?;
        }
        Ok(NodeKey(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_key_round_trips_through_text() {
        let key = NodeKey(std::array::from_fn(|at| at as u8 * 8));
        assert_eq!(NodeKey::try_from(key.to_string()), Ok(key));
        assert_eq!(format!("{key:?}"), String::from(key));
        for text in ["", "00", &"g".repeat(64), &"é".repeat(32), &"+f".repeat(32)] {
            assert!(NodeKey::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
