//! Deletes the outdated pods that cannot start, while this member waits for them.
use std::thread;
use std::time::Instant;

use serde_json::Value;

use super::api::{Api, Object};
use super::health::Member;
use super::{COMPARE_INTERVAL, log};
use surus_pure::problem::{Problem, ResultExt};
use surus_pure::stuck_pods::{Pod, QUORUM_WAIT_MS, is_stuck};

/// The container that runs the daemon.
const DAEMON_CONTAINER: &str = "postgres";

pub(super) struct StuckPods<'a> {
    /// This pod's name, which is that of the StatefulSet followed by a number.
    pod: &'a str,
    member: &'a Member,
    api: &'a Api,
    /// The time since which the member has reported in every round that it has no quorum.
    without_quorum_since: Option<Instant>,
}

impl<'a> StuckPods<'a> {
    pub(super) fn new(pod: &'a str, member: &'a Member, api: &'a Api) -> StuckPods<'a> {
        StuckPods { pod, member, api, without_quorum_since: None }
    }

    pub(super) fn run(mut self) -> ! {
        let mut logged = None;
        loop {
            let error = self.round(Instant::now()).err().map(|problem| problem.to_string());
            if let Some(message) = error.as_ref().filter(|_| error != logged) {
                log("WARNING", message);
            }
            logged = error;
            thread::sleep(COMPARE_INTERVAL);
        }
    }

    /// Sends no request to the API server while the member has a quorum or does not respond.
    pub(super) fn round(&mut self, now: Instant) -> Result<(), Problem> {
        let since = self.without_quorum_since.unwrap_or(now);
        self.without_quorum_since = self.member.reports_no_quorum().then_some(since);
        let waited_ms = self.without_quorum_since.map_or(0, |at| (now - at).as_millis() as u64);
        if waited_ms < QUORUM_WAIT_MS {
            return Ok(());
        }
        let Some((name, _)) = self.pod.rsplit_once('-') else { return Ok(()) };
        let Some(set) = self.find(&Object::stateful_set(name))? else { return Ok(()) };
        let is_observed = set["status"]["observedGeneration"] == set["metadata"]["generation"];
        let revision = set["status"]["updateRevision"].as_str().filter(|_| is_observed);
        let (Some(revision), Some(own)) = (revision, self.find(&Object::pod(self.pod))?) else {
            return Ok(());
        };
        for number in 0..set["spec"]["replicas"].as_u64().unwrap_or_default() {
            let object = Object::pod(&format!("{name}-{number}"));
            let Some(other) = self.find(&object)? else { continue };
            if !is_stuck(describe(&own, revision), waited_ms, describe(&other, revision)) {
                continue;
            }
            let deleted = self.api.delete(&object, &other);
            if deleted.context(format_args!("could not delete the outdated {object}"))? {
                log("INFO", &format!("deleted {object}, which is outdated and does not run"));
            }
        }
        Ok(())
    }

    fn find(&self, object: &Object) -> Result<Option<Value>, Problem> {
        self.api.find(object).context(format_args!("could not read {object}"))
    }
}

/// Returns the state of a pod, given the StatefulSet's latest revision.
fn describe(pod: &Value, revision: &str) -> Pod {
    let status = &pod["status"];
    let containers = |field: &str| status[field].as_array().into_iter().flatten();
    let is_running = |container: &Value| container["state"]["running"].is_object();
    let daemon = containers("containerStatuses").find(|it| it["name"] == DAEMON_CONTAINER);
    Pod {
        is_updated: pod["metadata"]["labels"]["controller-revision-hash"] == revision,
        // A pod that no node has accepted has no status of its containers.
        may_be_running: daemon.map_or(status["phase"] != "Pending", is_running)
            || containers("initContainerStatuses").any(is_running),
        is_terminating: !pod["metadata"]["deletionTimestamp"].is_null(),
    }
}
