//! Implements `surus kubernetes`, the sidecar that directs the Helm chart's Services and deletes
//! the pods that block an update.
//!
//! The sidecar only reads its member's state, so its failure cannot affect the daemon or
//! PostgreSQL. It never exits because of an error.
mod api;
mod health;
mod stuck_pods;
mod targets;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;

use self::api::{Api, Object};
use self::health::Member;
use self::stuck_pods::StuckPods;
use self::targets::{ReplicaLabel, Selector, Target};
use crate::ctl::render::terminal::printable;
use surus_host::os::clock;
use surus_pure::problem::Problem;

/// Interval between health checks. It adds to the write pause of a leader change.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between comparisons with the API server while the member's role does not change.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// Delay after a failed request to the API server.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
pub(crate) struct KubernetesArgs {
    /// The namespace of the pod and the Service
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    namespace: String,
    /// This pod; it has the label surus/role=replica while the member passes /replica
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    pod: String,
    /// The Service that selects this pod while the member is the primary or the standby leader
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    service: String,
    /// The address of the member's REST API
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8008")]
    member: String,
    /// The directory with the files token and ca.crt for the API server
    #[arg(long, value_name = "DIR", default_value = "/run/secrets/kubernetes.io/serviceaccount")]
    credentials: PathBuf,
}

/// Accepts only names that need no escaping in a URL.
fn object_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match !text.is_empty() && text.chars().all(is_allowed) {
        true => Ok(text.to_owned()),
        false => Err("a name consists of lowercase letters, digits and `-`"),
    }
}

/// Runs until a signal ends the process. Returns only if it does not run in a pod.
pub(crate) fn run(args: &KubernetesArgs) -> i32 {
    let api = match Api::in_pod(&args.credentials, &args.namespace) {
        Ok(api) => api,
        Err(problem) => {
            log("ERROR", &problem.to_string());
            return 1;
        }
    };
    exit_on_signals();
    let member = Member::at(&args.member);
    let selector = Selector { service: Object::service(&args.service), pod: args.pod.clone() };
    let label = ReplicaLabel { pod: Object::pod(&args.pod) };
    // Each target has a thread, so that a slow request for the label cannot delay the Service.
    thread::scope(|scope| {
        scope.spawn(|| Follower::new(&label, &member, &api).run());
        scope.spawn(|| StuckPods::new(&args.pod, &member, &api).run());
        Follower::new(&selector, &member, &api).run()
    })
}

/// Installs handlers, because the first process of a container has no default action for a signal.
fn exit_on_signals() {
    extern "C" fn exit(_: libc::c_int) {
        // SAFETY: `_exit` is async-signal-safe.
        unsafe { libc::_exit(0) }
    }
    for signal in [libc::SIGTERM, libc::SIGINT] {
        // SAFETY: the handler only exits.
        unsafe { libc::signal(signal, exit as *const () as libc::sighandler_t) };
    }
}

fn log(level: &str, message: &str) {
    eprintln!("{} {level}: {}", clock::wall(), printable(message));
}

/// Keeps one object in Kubernetes consistent with the member's role.
struct Follower<'a, T: Target> {
    target: &'a T,
    member: &'a Member,
    api: &'a Api,
    /// The role with which the object was last compared, and the time of the comparison.
    compared: Option<(T::Role, Instant)>,
    /// The last logged error, until a round succeeds.
    error: Option<String>,
}

impl<'a, T: Target> Follower<'a, T> {
    fn new(target: &'a T, member: &'a Member, api: &'a Api) -> Follower<'a, T> {
        Follower { target, member, api, compared: None, error: None }
    }

    fn run(mut self) -> ! {
        loop {
            thread::sleep(self.round(Instant::now()));
        }
    }

    /// Checks the member, updates the object if necessary, and returns the time to sleep. A member
    /// that does not respond has no known role, so the object then stays as it is.
    fn round(&mut self, now: Instant) -> Duration {
        let (outcome, delay) = match T::role(self.member) {
            Ok(role) => (self.compare(role, now), RETRY_INTERVAL),
            Err(problem) => (Err(problem), POLL_INTERVAL),
        };
        let object = self.target.object();
        let error = outcome.err().map(|problem| format!("could not update {object}: {problem}"));
        match &error {
            _ if error == self.error => {}
            Some(message) => log("WARNING", message),
            None => log("INFO", &format!("{object} can be updated again")),
        }
        self.error = error;
        if self.error.is_none() {
            return POLL_INTERVAL;
        }
        self.compared = None;
        delay
    }

    /// Reads the object and patches it, unless it was recently compared with the same role.
    ///
    /// The role is checked again after the read, and the patch names the version that was read. A
    /// request that is delayed until another member has changed the object therefore fails.
    fn compare(&mut self, role: T::Role, now: Instant) -> Result<(), Problem> {
        if self.compared.is_some_and(|(last, at)| last == role && now < at + COMPARE_INTERVAL) {
            return Ok(());
        }
        self.compared = None;
        let current = self.api.get(self.target.object())?;
        if let Some(change) = self.target.change(role, &current) {
            if T::role(self.member)? != role
                || !self.api.patch(self.target.object(), &current, change.patch)?
            {
                return Ok(());
            }
            log("INFO", &format!("{} {}", self.target.object(), change.result));
        }
        self.compared = Some((role, now));
        Ok(())
    }
}
