//! Generates random IDs.
use super::clock;

/// Returns a nonzero random ID below 2^63, so that it fits a signed 64-bit integer in JSON.
pub fn random_id() -> u64 {
    let mut bytes = [0u8; 8];
    let filled = rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::empty());
    let id = u64::from_ne_bytes(bytes) >> 1;
    if filled.is_ok() && id != 0 { id } else { clock::now() | 1 }
}
