//! Runs many seeds in parallel on all cores.
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;

use super::run::{Failure, Summary};

pub type Outcome<T = Summary, E = Box<Failure>> = Result<T, E>;

pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(2, usize::from)
}

/// Runs each seed and passes the outcomes to `receive` in completion order. If `receive` returns
/// false, no further run starts, but runs in progress still finish and are passed on.
pub fn seeds<T: Send, E: Send>(
    seeds: Range<u64>,
    threads: usize,
    run: &(dyn Fn(u64) -> Outcome<T, E> + Sync),
    receive: &mut dyn FnMut(Outcome<T, E>) -> bool,
) {
    let (next, should_stop) = (AtomicU64::new(seeds.start), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        for _ in 0..threads.max(1) {
            let (sender, next, should_stop) = (sender.clone(), &next, &should_stop);
            scope.spawn(move || {
                while !should_stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || sender.send(run(seed)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for outcome in outcomes {
            if !receive(outcome) {
                should_stop.store(true, Ordering::Relaxed);
            }
        }
    });
}
