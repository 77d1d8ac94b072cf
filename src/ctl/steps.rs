//! Prints the members' long steps while a command waits, and tells it when to give up (P9).
use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::client::{ACTION_WAIT, Client, Endpoint, Response, listing};
use super::render::terminal;
use surus_pure::api::bodies::cluster::Cluster;
use surus_pure::cluster::progress::StepReport;
use surus_pure::problem::{Problem, problem};

/// The timeout for a request whose wait is limited by [`watching`].
pub const NO_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);
/// How long a command without a timeout waits while no step makes progress.
const STANDSTILL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const PRINT_INTERVAL: Duration = Duration::from_secs(10);
/// A step that begins more often than this keeps failing, so its progress extends no wait.
const RUNS_MAX: u32 = 2;

/// The long steps that one waiting command has seen.
pub struct StepWatch {
    began: Instant,
    polled_at: Instant,
    printed_at: Option<Instant>,
    progressed_at: Instant,
    /// The last elapsed time in seconds and the number of runs, by member and name of the step.
    runs: BTreeMap<(String, &'static str), (u64, u32)>,
}

impl StepWatch {
    pub fn begin() -> StepWatch {
        let now = Instant::now();
        StepWatch {
            began: now,
            polled_at: now,
            printed_at: None,
            progressed_at: now,
            runs: BTreeMap::new(),
        }
    }

    /// Like [`StepWatch::observe`], for a command that does not read `/cluster` itself.
    pub fn poll(&mut self, client: &Client) {
        if self.polled_at.elapsed() >= POLL_INTERVAL {
            listing(client).iter().for_each(|cluster| self.observe(cluster));
            self.polled_at = Instant::now();
        }
    }

    /// Records the steps of all members, and prints them to standard error every 10 s.
    pub fn observe(&mut self, cluster: &Cluster) {
        self.observe_members(cluster, |_| true);
    }

    /// Like [`StepWatch::observe`], for the members whose name passes `is_awaited`.
    pub fn observe_members(&mut self, cluster: &Cluster, is_awaited: impl Fn(&str) -> bool) {
        let members = cluster.surus.members.iter().filter(|(name, _)| is_awaited(name));
        let steps = members.filter_map(|(name, member)| {
            Some((name.as_str(), member.step?, member.build.as_ref().map(|it| it.method.as_str())))
        });
        for text in self.record(steps, Instant::now()) {
            eprintln!("{}", terminal::printable(&text));
        }
    }

    /// Returns the time since a step last made progress, or else since the wait began.
    pub fn idle(&self) -> Duration {
        self.progressed_at.elapsed()
    }

    /// Returns the remaining time of the operator's `timeout`, or else of the default standstill.
    pub fn time_left(&self, timeout: Option<Duration>) -> Duration {
        match timeout {
            Some(timeout) => timeout.saturating_sub(self.began.elapsed()),
            None => STANDSTILL.saturating_sub(self.idle()),
        }
    }

    /// Returns the lines that are due.
    fn record<'a>(
        &mut self,
        steps: impl Iterator<Item = (&'a str, StepReport, Option<&'a str>)>,
        now: Instant,
    ) -> Vec<String> {
        let is_due = self.printed_at.is_none_or(|at| now >= at + PRINT_INTERVAL);
        let mut lines = Vec::new();
        for (name, step, method) in steps {
            let key = (name.to_owned(), step.step.name());
            let (elapsed_s, runs) = self.runs.entry(key).or_insert((0, 1));
            // Successive responses can come from members whose reports differ in age.
            *runs += u32::from(step.elapsed_s < *elapsed_s / 2);
            *elapsed_s = step.elapsed_s;
            if step.is_progressing() && *runs <= RUNS_MAX {
                self.progressed_at = now;
            }
            if is_due && step.is_long() {
                lines.push(format!("{name}: {}", step.text_with_method(method)));
                self.printed_at = Some(now);
            }
        }
        lines
    }
}

/// Sends a POST request that the member answers after its work, and prints the steps meanwhile.
///
/// # Errors
/// Returns an error if the request fails, or if no step progresses for [`ACTION_WAIT`].
pub fn post(
    client: &Client,
    to: impl Into<Endpoint>,
    path: &str,
    body: &Value,
) -> Result<Response, Problem> {
    let (to, path, body) = (to.into(), path.to_owned(), body.clone());
    watching(client, ACTION_WAIT, move |client| {
        client.call("POST", to, &path, Some(&body), NO_TIMEOUT)
    })?
}

/// Runs `requests` on another thread, and prints the steps until it returns.
///
/// # Errors
/// Abandons the thread and returns an error if no step progresses for `standstill`.
pub fn watching<T: Send + 'static>(
    client: &Client,
    standstill: Duration,
    requests: impl FnOnce(&Client) -> T + Send + 'static,
) -> Result<T, Problem> {
    let ((sender, receiver), own_client) = (mpsc::channel(), client.clone());
    thread::spawn(move || sender.send(requests(&own_client)).ok());
    let mut steps = StepWatch::begin();
    loop {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(result) => return Ok(result),
            Err(RecvTimeoutError::Timeout) if steps.idle() < standstill => steps.poll(client),
            Err(_) => {
                return Err(problem!(
                    "no response and no progress for {} s; the operation may still be running, see \
                     `surus ctl list`",
                    steps.idle().as_secs()
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ctl::testing::{self, typed};

    fn rewind(elapsed_s: u64, idle_s: u64) -> Value {
        json!({"step": "rewind", "elapsed_s": elapsed_s, "idle_s": idle_s})
    }

    /// Returns whether each report extends the wait, and the number of its lines.
    fn watch(reports: &[(u64, u64)]) -> Vec<(bool, usize)> {
        let (mut steps, mut now) = (StepWatch::begin(), Instant::now());
        let record = |&(elapsed_s, idle_s): &(u64, u64)| {
            now += PRINT_INTERVAL / 2;
            let lines =
                steps.record([("pg1", typed(&rewind(elapsed_s, idle_s)), None)].into_iter(), now);
            (steps.progressed_at == now, lines.len())
        };
        reports.iter().map(record).collect()
    }

    /// Promise P9.
    #[test]
    fn only_progress_extends_wait() {
        let seen = watch(&[(1, 0), (6, 0), (11, 1), (900, 600)]);
        assert_eq!(seen, [(false, 0), (true, 1), (true, 0), (false, 1)]);
    }

    #[test]
    fn step_that_keeps_beginning_again_extends_no_wait() {
        let seen = watch(&[(20, 0), (19, 0), (0, 0), (20, 0), (0, 0), (20, 0)]);
        let extends: Vec<bool> = seen.into_iter().map(|(extends, _)| extends).collect();
        assert_eq!(extends, [true, true, false, true, false, false]);
    }

    #[test]
    fn request_is_abandoned_without_progress() {
        let client = testing::client(|_| Some(json!([])));
        let (_sender, never) = mpsc::channel::<()>();
        let abandoned = watching(&client, Duration::ZERO, move |_| never.recv());
        assert!(abandoned.is_err_and(|problem| problem.to_string().contains("no progress")));
        assert!(post(&client, &client.endpoints()[0], "/restart", &json!({})).is_ok());
    }
}
