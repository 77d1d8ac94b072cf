//! Shows the phases of a leader change while a command waits for it to finish.
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::ctl::client::{Client, listing};

const POLL: Duration = Duration::from_millis(200);

/// Prints the phases to standard error until dropped, but only if standard error is a terminal.
pub struct Steps(Arc<AtomicBool>);

impl Steps {
    /// Starts printing on its own thread, so that an unresponsive member cannot block the command.
    pub fn show(client: &Client) -> Steps {
        let stopped = Arc::new(AtomicBool::new(!io::stderr().is_terminal()));
        let thread_client = client.clone();
        let thread_stopped = stopped.clone();
        thread::spawn(move || watch(&thread_client, &thread_stopped));
        Steps(stopped)
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn watch(client: &Client, stopped: &AtomicBool) {
    let (started, mut last) = (Instant::now(), None);
    while !stopped.load(Ordering::Relaxed) {
        let step = listing(client).ok().and_then(|body| Some(body.surus.switchover?.phase));
        if let Some(step) =
            step.as_ref().filter(|_| step != last && !stopped.load(Ordering::Relaxed))
        {
            eprintln!("{:5.1} s  {step}", started.elapsed().as_secs_f32());
        }
        last = step;
        thread::sleep(POLL);
    }
}
