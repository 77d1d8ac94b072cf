//! A queue of log lines that a dedicated thread writes.
//!
//! A full pipe, a hung journald or a failed disk blocks the writer. The daemon must not block,
//! because its lease would expire and its guard would stop PostgreSQL. Lines are therefore queued,
//! and while the queue is full, further lines are dropped and counted.
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

/// Queue capacity in lines, equal to Patroni's default.
const LINES_MAX: usize = 1000;
/// Interval between checks that the queue has drained.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The destination of log lines.
pub type Sink = Box<dyn Write + Send>;

/// A handle to a log destination. The writer thread drains the queue and exits after the last drop.
#[derive(Clone)]
pub struct Queue {
    to: SyncSender<Vec<u8>>,
    waiting: Arc<AtomicU64>,
    dropped: Arc<AtomicU64>,
}

impl Queue {
    /// Starts the thread that writes to `sink`.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be created.
    pub fn to(sink: Sink) -> std::io::Result<Queue> {
        let (to, lines) = sync_channel(LINES_MAX);
        let queue = Queue { to, waiting: Arc::default(), dropped: Arc::default() };
        let (waiting, dropped) = (queue.waiting.clone(), queue.dropped.clone());
        let write = move || write_all(&lines, sink, &waiting, &dropped);
        thread::Builder::new().name("log".into()).spawn(write)?;
        Ok(queue)
    }

    /// Enqueues a complete line. Never blocks.
    pub fn put(&self, line: &[u8]) {
        self.waiting.fetch_add(1, SeqCst);
        if self.to.try_send(line.to_vec()).is_err() {
            self.waiting.fetch_sub(1, SeqCst);
            self.dropped.fetch_add(1, SeqCst);
        }
    }

    /// Waits up to `at_most` for all lines to be written.
    pub fn flush(&self, at_most: Duration) {
        let started = Instant::now();
        while self.waiting.load(SeqCst) > 0 && started.elapsed() < at_most {
            thread::sleep(FLUSH_POLL_INTERVAL);
        }
    }
}

fn write_all(lines: &Receiver<Vec<u8>>, mut sink: Sink, waiting: &AtomicU64, dropped: &AtomicU64) {
    for line in lines {
        // There is nowhere to report a failure.
        let _ = sink.write_all(&line).and_then(|()| sink.flush());
        waiting.fetch_sub(1, SeqCst);
        let lost = dropped.swap(0, SeqCst);
        if lost > 0 {
            // This warning is queued behind the waiting lines.
            tracing::warn!(lost, "dropped log lines because the log could not be written");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Mutex, PoisonError};

    use super::*;

    /// A sink that accepts one line per permit and stores it.
    struct Stuck(Receiver<()>, Arc<Mutex<Vec<u8>>>);

    impl Write for Stuck {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            self.1.lock().unwrap_or_else(PoisonError::into_inner).extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn blocked_sink_does_not_block_logging() {
        let (permit, permits) = sync_channel(0);
        let taken = Arc::new(Mutex::new(Vec::new()));
        let queue = Queue::to(Box::new(Stuck(permits, taken.clone()))).expect("a thread");
        let started = Instant::now();
        for number in 0..LINES_MAX + 100 {
            queue.put(format!("{number}\n").as_bytes());
        }
        queue.flush(Duration::from_millis(20));
        assert!(started.elapsed() < Duration::from_secs(5));
        // One line may be in the writer; the rest are queued.
        let dropped = queue.dropped.load(SeqCst);
        assert!((99..=100).contains(&dropped), "{dropped}");
        drop(permit);
        queue.flush(Duration::from_secs(10));
        let text = String::from_utf8(taken.lock().expect("unused").clone()).expect("text");
        assert!(text.starts_with("0\n1\n2\n") && text.lines().count() >= LINES_MAX);
    }

    /// A sink that signals when a write starts and completes the write when permitted.
    struct Watched(SyncSender<()>, Receiver<()>);

    impl Write for Watched {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.0.send(());
            let _ = self.1.recv();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// The last line contains the reason why the daemon exits.
    #[test]
    fn line_being_written_is_still_pending() {
        let ((start_sender, started), (permit, permits)) = (sync_channel(0), sync_channel(0));
        let queue = Queue::to(Box::new(Watched(start_sender, permits))).expect("a thread");
        queue.put(b"the reason\n");
        started.recv().expect("the write starts");
        assert_eq!(queue.waiting.load(SeqCst), 1);
        permit.send(()).expect("the writer is waiting");
        queue.flush(Duration::from_secs(10));
        assert_eq!(queue.waiting.load(SeqCst), 0);
    }
}
