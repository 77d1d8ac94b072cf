//! Ends the wait for a write that has failed.
//!
//! sled 0.34.7 does not: when one of its own threads cannot write, a `flush` that waits for it
//! waits for ever (`Log::exit_reservation` keeps the error without a notification). Any later call
//! finds the error and wakes them all, so this thread makes one.
//!
//! sled has one lock for all databases of a process. A flush that waits holds it, and a batch for another database that
//! wants it keeps the later call out. So no two databases write at the same time; the disk is flushed outside.
use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use sled::{Config, Db};

/// How often it looks for an error while a write is waited for.
const LOOKS_EVERY: Duration = Duration::from_millis(50);

/// Held by the database that writes.
static WRITES: Mutex<()> = Mutex::new(());

const IDLE: u8 = 0;
const WRITING: u8 = 1;
const CLOSED: u8 = 2;

/// The thread that does it for one database. It sleeps while nothing is written.
pub struct Waker {
    state: Arc<AtomicU8>,
    /// Taken by the drop alone.
    thread: Option<JoinHandle<()>>,
}

impl Waker {
    /// `config` is the one that `db` was opened with: it holds the error.
    pub fn start(db: Db, config: Config) -> io::Result<Waker> {
        let state = Arc::new(AtomicU8::new(IDLE));
        let shared = state.clone();
        let thread = thread::Builder::new().name("sled-waker".to_owned());
        let thread = thread.spawn(move || work(&db, &config, &shared))?;
        Ok(Waker { state, thread: Some(thread) })
    }

    /// Calls `write` when no other database of this process writes, and lets nothing in it wait for ever once a write has
    /// failed.
    pub fn watch<T>(&self, write: impl FnOnce() -> T) -> T {
        let _only = WRITES.lock().unwrap_or_else(PoisonError::into_inner);
        self.enter(WRITING);
        let result = write();
        self.state.store(IDLE, Ordering::Release);
        result
    }

    fn enter(&self, state: u8) {
        self.state.store(state, Ordering::Release);
        self.thread.iter().for_each(|thread| thread.thread().unpark());
    }
}

/// Waits for the thread: its handle would keep the database open, and its files in use.
impl Drop for Waker {
    fn drop(&mut self) {
        self.enter(CLOSED);
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}

fn work(db: &Db, config: &Config, state: &AtomicU8) {
    loop {
        match state.load(Ordering::Acquire) {
            CLOSED => return,
            WRITING => thread::park_timeout(LOOKS_EVERY),
            _ => thread::park(),
        }
        if config.global_error().is_err() {
            db.flush().ok();
        }
    }
}
