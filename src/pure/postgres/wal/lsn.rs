//! The log sequence number (LSN), a byte position in the write-ahead log.
use std::fmt;
use std::str::FromStr;

use crate::problem::Problem;
use serde::{Deserialize, Serialize};

/// A byte position in the WAL, printed as two hexadecimal halves, such as `16/B374D848`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Lsn(pub u64);

impl fmt::Display for Lsn {
    /// Formats the LSN as Patroni and PostgreSQL do, in uppercase without zero padding.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & 0xFFFF_FFFF)
    }
}

impl FromStr for Lsn {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        let wrong = || format!("`{text}` is not an LSN such as 0/3000148");
        let (high, low) = text.trim().split_once('/').ok_or_else(wrong)?;
        let half = |s: &str| u32::from_str_radix(s, 16).map_err(|_| wrong());
        Ok(Lsn((u64::from(half(high)?) << 32) + u64::from(half(low)?)))
    }
}

impl Lsn {
    /// Returns the number of bytes from `other` to this LSN, or zero if `other` is ahead.
    pub fn since(self, other: Lsn) -> u64 {
        self.0.saturating_sub(other.0)
    }
}
