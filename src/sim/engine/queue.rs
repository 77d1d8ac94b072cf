//! The event queue, ordered by time and, for equal times, by scheduling order.
//!
//! Most events are due within a second. They are stored in one bucket per ms, which needs no
//! sorting. A heap holds later events until they are close enough for a bucket.
use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::event::Event;
use surus_pure::cluster::Millis;

/// The number of buckets, each for one ms starting at the current time.
const BUCKETS: usize = 1024;

/// The slot index that marks the end of a bucket's list.
const END: usize = usize::MAX;

pub struct Queue {
    /// The time of the most recently removed event, in ms.
    now: Millis,
    /// The first and last slot of each nonempty bucket.
    buckets: Vec<(usize, usize)>,
    /// One bit per bucket, which is set if the bucket is not empty.
    filled: [u64; BUCKETS / 64],
    /// The time, sequence number and slot of each event beyond the buckets.
    later: BinaryHeap<Reverse<(Millis, u64, usize)>>,
    /// The slots, each with an event and the index of the next slot in its bucket.
    slots: Vec<(Option<Event>, usize)>,
    free: Vec<usize>,
    scheduled: u64,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue {
            now: 0,
            buckets: vec![(END, END); BUCKETS],
            filled: [0; BUCKETS / 64],
            later: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            scheduled: 0,
        }
    }
}

impl Queue {
    /// Adds an event at this real time, in ms.
    pub fn push(&mut self, at: Millis, event: Event) {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        match self.slots.get_mut(slot) {
            Some(free) => *free = (Some(event), END),
            None => self.slots.push((Some(event), END)),
        }
        if at < self.now + BUCKETS as Millis {
            return self.append(at.max(self.now), slot);
        }
        self.scheduled += 1;
        self.later.push(Reverse((at, self.scheduled, slot)));
    }

    /// Returns the time of the next event, or `None` if the queue is empty.
    pub fn next_at(&self) -> Option<Millis> {
        let from = self.now as usize % BUCKETS;
        let ahead = |bucket: usize| self.now + ((bucket + BUCKETS - from) % BUCKETS) as Millis;
        let later = || self.later.peek().map(|Reverse((at, ..))| *at);
        self.next_bucket(from).map(ahead).or_else(later)
    }

    /// Removes the next event and returns it with its time.
    pub fn pop(&mut self) -> Option<(Millis, Event)> {
        self.now = self.next_at()?;
        self.refill_buckets();
        let bucket = self.now as usize % BUCKETS;
        let slot = self.buckets[bucket].0;
        let (event, next) = &mut self.slots[slot];
        self.buckets[bucket].0 = *next;
        if *next == END {
            self.filled[bucket / 64] &= !(1_u64 << (bucket % 64));
        }
        self.free.push(slot);
        event.take().map(|event| (self.now, event))
    }

    /// Returns the first nonempty bucket, starting at `from` and wrapping around.
    fn next_bucket(&self, from: usize) -> Option<usize> {
        let (word, words) = (from / 64, self.filled.len());
        let bucket = |word: usize, bits: u64| word * 64 + bits.trailing_zeros() as usize;
        let rest = self.filled[word] & (u64::MAX << (from % 64));
        if rest != 0 {
            return Some(bucket(word, rest));
        }
        let mut others = (1..=words).map(|ahead| (word + ahead) % words);
        others.find(|at| self.filled[*at] != 0).map(|at| bucket(at, self.filled[at]))
    }

    /// Moves events from the heap into their buckets once they are in range, ahead of any event
    /// that is scheduled later.
    fn refill_buckets(&mut self) {
        while let Some(Reverse((at, _, slot))) = self.later.peek().copied() {
            if at >= self.now + BUCKETS as Millis {
                return;
            }
            self.later.pop();
            self.append(at, slot);
        }
    }

    fn append(&mut self, at: Millis, slot: usize) {
        let bucket = at as usize % BUCKETS;
        let (word, bit) = (&mut self.filled[bucket / 64], 1_u64 << (bucket % 64));
        let (first, last) = &mut self.buckets[bucket];
        if *word & bit == 0 {
            *first = slot;
        } else {
            self.slots[*last].1 = slot;
        }
        *last = slot;
        *word |= bit;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::engine::rng::Rng;

    #[test]
    fn simultaneous_events_keep_scheduling_order() {
        let mut queue = Queue::default();
        let scheduled = [(5, Event::Heal), (3, Event::Client), (5, Event::Connections)];
        scheduled.into_iter().for_each(|(at, event)| queue.push(at, event));
        assert_eq!(queue.next_at(), Some(3));
        assert!(matches!(queue.pop(), Some((3, Event::Client))));
        queue.push(5, Event::HandOver);
        assert!(matches!(queue.pop(), Some((5, Event::Heal))));
        assert!(matches!(queue.pop(), Some((5, Event::Connections))));
        assert!(matches!(queue.pop(), Some((5, Event::HandOver))));
        assert!(queue.pop().is_none() && queue.next_at().is_none());
    }

    /// Some events start in the heap and later share a bucket with directly scheduled events.
    #[test]
    fn near_and_far_events_are_totally_ordered() {
        let (mut queue, mut rng) = (Queue::default(), Rng::new(3));
        let (mut waiting, mut now) = (BTreeSet::new(), 0);
        for number in 0..30_000 {
            if number < 20_000 && (number % 1_000 < 500 || rng.in_thousand(300)) {
                let ahead = [0, 1, 70, 1_023, 1_024, 9_000][rng.below(6)];
                let at = now + rng.between(ahead / 2, ahead);
                queue.push(at, Event::Watchdog { node: number });
                waiting.insert((at, number));
            } else {
                let next = waiting.pop_first();
                assert_eq!(queue.next_at(), next.map(|(at, _)| at));
                let taken = queue.pop().map(|(at, event)| match event {
                    Event::Watchdog { node } => (at, node),
                    other => panic!("{other:?} was never scheduled"),
                });
                assert_eq!(taken, next);
                now = next.map_or(now, |(at, _)| at);
            }
        }
        assert!(waiting.is_empty());
    }
}
