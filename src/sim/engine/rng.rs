//! A seeded random generator, and clocks that drift from real time.
use surus_pure::cluster::Millis;
use surus_pure::random;

/// A pseudorandom generator. The same seed always produces the same sequence.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        Rng(seed ^ 0x5EED_0F5A_11AD_0001)
    }

    pub fn any(&mut self) -> u64 {
        random::next(&mut self.0)
    }

    /// Returns a number from `low` to `high`, inclusive, or `low` if `high` is less.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.any() % (high.saturating_sub(low) + 1)
    }

    /// Returns a random index into a list of this length.
    pub fn below(&mut self, length: usize) -> usize {
        (self.any() % length as u64) as usize
    }

    /// Returns true with a probability of `times` per thousand.
    pub fn in_thousand(&mut self, times: u64) -> bool {
        self.any() % 1000 < times
    }
}

/// A running hash of everything that happens in a run, which tells different runs apart.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    /// Mixes a number into the hash.
    pub fn add(&mut self, number: u64) {
        let mixed = (self.0 ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.0 = mixed ^ mixed >> 32;
    }

    /// Mixes a text into the hash, eight bytes at a time.
    pub fn add_text(&mut self, text: &str) {
        let word = |bytes: &[u8]| bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
        text.as_bytes().chunks(8).for_each(|bytes| self.add(word(bytes)));
        self.add(text.len() as u64);
    }
}

/// A host's CLOCK_BOOTTIME, defined by an offset and a rate relative to real time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The clock's reading at the start of the run, in ms.
    pub offset: Millis,
    /// The drift in parts per million; positive if the clock runs fast.
    pub ppm: i64,
}

/// The maximum drift of one clock. Two clock rates then differ by just under the tolerated 1%.
pub const PPM_MAX: i64 = 4900;

impl Clock {
    /// Returns the clock's reading at this real time, in ms.
    pub fn at(&self, real: Millis) -> Millis {
        let drift = real.cast_signed() * self.ppm / 1_000_000;
        (self.offset + real)
            .checked_add_signed(drift)
            .expect("the clock's offset exceeds its drift")
    }

    /// Returns the first real time at which the clock reads at least `shown`.
    pub fn when(&self, shown: Millis) -> Millis {
        let rate = 1_000_000_u64.saturating_add_signed(self.ppm);
        let mut real = shown.saturating_sub(self.offset) * 1_000_000 / rate;
        while real > 0 && self.at(real - 1) >= shown {
            real -= 1;
        }
        while self.at(real) < shown {
            real += 1;
        }
        real
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_runs_have_different_fingerprints() {
        let of = |texts: [&str; 2]| {
            let mut fingerprint = Fingerprint::default();
            texts.iter().for_each(|text| fingerprint.add_text(text));
            fingerprint.0
        };
        let all = [["a", "b"], ["b", "a"], ["ab", ""], ["", "ab"], ["eight by", "tes"], ["a", "c"]];
        let different: std::collections::BTreeSet<u64> = all.map(of).into();
        assert_eq!((different.len(), of(all[0])), (all.len(), of(["a", "b"])));
    }

    #[test]
    fn when_returns_first_time_with_that_reading() {
        for ppm in [-PPM_MAX, -17, 0, 250, PPM_MAX] {
            let clock = Clock { offset: 5000, ppm };
            for shown in [5000, 5001, 9_999, 123_456] {
                let real = clock.when(shown);
                assert!(clock.at(real) >= shown, "ppm {ppm} shown {shown}");
                assert!(real == 0 || clock.at(real - 1) < shown, "ppm {ppm} shown {shown}");
            }
        }
    }
}
