//! The queue of what happens next: by time, and at one time in the order in which it was scheduled.
//!
//! Most events are due within a second. They stand in a row for each ms, where nothing has to be sorted; a heap
//! has the later ones until their time comes near.
use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::event::Event;
use surus_pure::cluster::Millis;

/// Rows, each for one ms from the present on.
const ROWS: usize = 1024;

/// The place behind the last one of a row.
const END: usize = usize::MAX;

/// Events that are to happen.
pub struct Queue {
    /// The time of the event that was taken last, in ms.
    now: Millis,
    /// The first and the last place of each row that is not empty.
    rows: Vec<(usize, usize)>,
    /// One bit for each row; set: it is not empty.
    filled: [u64; ROWS / 64],
    /// Time, number and place of each event behind the rows.
    later: BinaryHeap<Reverse<(Millis, u64, usize)>>,
    /// Each event, and the place of the next one in its row.
    places: Vec<(Option<Event>, usize)>,
    free: Vec<usize>,
    scheduled: u64,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue {
            now: 0,
            rows: vec![(END, END); ROWS],
            filled: [0; ROWS / 64],
            later: BinaryHeap::new(),
            places: Vec::new(),
            free: Vec::new(),
            scheduled: 0,
        }
    }
}

impl Queue {
    /// Adds an event that happens at this real time, in ms.
    pub fn push(&mut self, at: Millis, event: Event) {
        let place = self.free.pop().unwrap_or(self.places.len());
        match self.places.get_mut(place) {
            Some(free) => *free = (Some(event), END),
            None => self.places.push((Some(event), END)),
        }
        if at < self.now + ROWS as Millis {
            return self.append(at.max(self.now), place);
        }
        self.scheduled += 1;
        self.later.push(Reverse((at, self.scheduled, place)));
    }

    /// The time of the next event; `None` without one.
    pub fn next_at(&self) -> Option<Millis> {
        let from = self.now as usize % ROWS;
        let ahead = |row: usize| self.now + ((row + ROWS - from) % ROWS) as Millis;
        let later = || self.later.peek().map(|Reverse((at, ..))| *at);
        self.next_row(from).map(ahead).or_else(later)
    }

    /// Takes the next event, with its time.
    pub fn pop(&mut self) -> Option<(Millis, Event)> {
        self.now = self.next_at()?;
        self.bring_near();
        let row = self.now as usize % ROWS;
        let place = self.rows[row].0;
        let (event, next) = &mut self.places[place];
        self.rows[row].0 = *next;
        if *next == END {
            self.filled[row / 64] &= !(1_u64 << (row % 64));
        }
        self.free.push(place);
        event.take().map(|event| (self.now, event))
    }

    /// The first row that is not empty, from this one on and round.
    fn next_row(&self, from: usize) -> Option<usize> {
        let (word, words) = (from / 64, self.filled.len());
        let row = |word: usize, bits: u64| word * 64 + bits.trailing_zeros() as usize;
        let rest = self.filled[word] & (u64::MAX << (from % 64));
        if rest != 0 {
            return Some(row(word, rest));
        }
        let mut others = (1..=words).map(|ahead| (word + ahead) % words);
        others.find(|at| self.filled[*at] != 0).map(|at| row(at, self.filled[at]))
    }

    /// Puts the events into their rows for which there is one now: before any that is scheduled from now on.
    fn bring_near(&mut self) {
        while let Some(Reverse((at, _, place))) = self.later.peek().copied() {
            if at >= self.now + ROWS as Millis {
                return;
            }
            self.later.pop();
            self.append(at, place);
        }
    }

    fn append(&mut self, at: Millis, place: usize) {
        let row = at as usize % ROWS;
        let (word, bit) = (&mut self.filled[row / 64], 1_u64 << (row % 64));
        let (first, last) = &mut self.rows[row];
        if *word & bit == 0 {
            *first = place;
        } else {
            self.places[*last].1 = place;
        }
        *last = place;
        *word |= bit;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::engine::rng::Rng;

    #[test]
    fn events_of_one_time_keep_their_order() {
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

    /// Some are far behind the rows when they are scheduled, and meet there others that are not.
    #[test]
    fn near_and_far_events_come_in_one_order() {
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
