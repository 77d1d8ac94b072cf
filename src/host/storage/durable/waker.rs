//! Wakes a sled `flush` that is waiting for a write that has failed.
//!
//! In sled 0.34.7, if a background thread cannot write, a `flush` that waits for that thread blocks
//! forever (`Log::exit_reservation` stores the error without notifying the waiters). Any later call
//! finds the error and wakes all waiters, so a helper thread makes such a call.
//!
//! sled has one lock for all databases in a process. A waiting flush holds that lock, and a batch
//! for another database that queues for it blocks the helper's call. Therefore only one database
//! writes at a time; the sync to disk happens outside this critical section.
use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use sled::{Config, Db};

use crate::os::timer_slack::with_long_slack;

/// Interval between checks for an error while a write is in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Lock held by the database that is writing.
static WRITE_LOCK: Mutex<()> = Mutex::new(());

const IDLE: u8 = 0;
const WRITING: u8 = 1;
const CLOSED: u8 = 2;

/// The helper thread of one database. It is parked while no write is in progress.
pub struct Waker {
    state: Arc<AtomicU8>,
    /// Always `Some` until `drop` takes it.
    thread: Option<JoinHandle<()>>,
}

impl Waker {
    /// Starts the helper thread. `config` must be the configuration that `db` was opened with,
    /// because sled stores the error there.
    pub fn start(db: Db, config: Config) -> io::Result<Waker> {
        let state = Arc::new(AtomicU8::new(IDLE));
        let shared = state.clone();
        let thread = thread::Builder::new().name("sled-waker".to_owned());
        let thread = thread.spawn(move || wake_on_error(&db, &config, &shared))?;
        Ok(Waker { state, thread: Some(thread) })
    }

    /// Calls `write` once no other database in this process is writing. If a disk write fails,
    /// calls inside `write` are woken instead of blocking forever.
    pub fn watch<T>(&self, write: impl FnOnce() -> T) -> T {
        let _lock = WRITE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        self.enter(WRITING);
        // This may be the call that starts sled's threads.
        let result = with_long_slack(write);
        self.state.store(IDLE, Ordering::Release);
        result
    }

    fn enter(&self, state: u8) {
        self.state.store(state, Ordering::Release);
        self.thread.iter().for_each(|thread| thread.thread().unpark());
    }
}

/// Joins the thread, because its handle would keep the database open and its files in use.
impl Drop for Waker {
    fn drop(&mut self) {
        self.enter(CLOSED);
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}

fn wake_on_error(db: &Db, config: &Config, state: &AtomicU8) {
    loop {
        match state.load(Ordering::Acquire) {
            CLOSED => return,
            WRITING => thread::park_timeout(POLL_INTERVAL),
            _ => thread::park(),
        }
        if config.global_error().is_err() {
            db.flush().ok();
        }
    }
}
