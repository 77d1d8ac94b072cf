//! The thread that writes the Raft log. It writes in order, and keeps disk I/O off the reactor.
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{LogStore, LogWrite};
use crate::os::allocator::release_free_memory;

/// Passes writes to a dedicated thread. Dropping this value waits for all submitted writes.
pub struct LogWriter {
    jobs: Option<Sender<(u64, LogWrite)>>,
    thread: Option<JoinHandle<()>>,
}

impl LogWriter {
    /// Starts the thread. The callback runs on that thread once per write, in order. For a tokio
    /// channel, pass `move |number, result| { sender.send((number, result)).ok(); }`.
    pub fn start(
        store: impl LogStore + 'static,
        on_complete: impl FnMut(u64, io::Result<Duration>) + Send + 'static,
    ) -> io::Result<LogWriter> {
        let (jobs, receiver) = channel();
        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || write_loop(store, receiver, on_complete))?;
        Ok(LogWriter { jobs: Some(jobs), thread: Some(thread) })
    }

    /// Queues a write without blocking. The callback receives `number` together with the result.
    pub fn submit(&self, number: u64, write: LogWrite) {
        let jobs = self.jobs.as_ref().expect("the channel exists until drop");
        jobs.send((number, write)).expect("the writer thread runs until drop");
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            thread.join().ok();
        }
    }
}

fn write_loop(
    mut store: impl LogStore,
    jobs: Receiver<(u64, LogWrite)>,
    mut on_complete: impl FnMut(u64, io::Result<Duration>),
) {
    for (number, write) in jobs {
        let compacts = write.compact_to.is_some();
        let result = store.write(write);
        on_complete(number, result);
        if compacts {
            release_free_memory();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    /// A store whose writes block until the test permits them.
    struct Slow(mpsc::Receiver<io::Result<()>>);

    impl LogStore for Slow {
        fn write(&mut self, _: LogWrite) -> io::Result<Duration> {
            self.0.recv().expect("the test is running").map(|()| Duration::from_millis(1))
        }
    }

    #[test]
    fn writes_complete_in_order() {
        let (permit, wait) = channel();
        let (report, results) = channel();
        let writer = LogWriter::start(Slow(wait), move |number, result| {
            report.send((number, result.is_ok())).expect("the test is running");
        })
        .expect("a thread starts");
        writer.submit(1, LogWrite::default());
        writer.submit(2, LogWrite::default());
        permit.send(Ok(())).expect("the writer thread is running");
        assert_eq!(results.recv(), Ok((1, true)));
        permit.send(Err(io::Error::other("disk gone"))).expect("the writer thread is running");
        assert_eq!(results.recv(), Ok((2, false)));
    }

    /// The database is closed afterwards, so a still queued promise would be lost on exit.
    #[test]
    fn drop_waits_for_submitted_writes() {
        let (permit, wait) = channel();
        let (report, results) = channel();
        let on_complete = move |number, _| report.send(number).expect("the test is running");
        let writer = LogWriter::start(Slow(wait), on_complete).expect("a thread starts");
        writer.submit(1, LogWrite::default());
        writer.submit(2, LogWrite::default());
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(50));
            permit
                .send(Ok(()))
                .and_then(|()| permit.send(Ok(())))
                .expect("the writer thread is running");
        });
        drop(writer);
        assert_eq!(results.try_iter().collect::<Vec<u64>>(), [1, 2]);
    }
}
