//! Deletes the outdated pods that cannot start, while this member waits for them.
use std::thread;
use std::time::Instant;

use jiff::Timestamp;
use serde_json::Value;

use super::api::{Api, Object};
use super::health::Member;
use super::{COMPARE_INTERVAL, log};
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::quoting::CommandLine;
use surus_pure::stuck_pods::{Pod, QUORUM_WAIT_MS, is_stuck, may_delete};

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
        let mut pods = Vec::new();
        for number in 0..set["spec"]["replicas"].as_u64().unwrap_or_default() {
            let name = format!("{name}-{number}");
            let Some(found) = self.find(&Object::pod(&name))? else { continue };
            pods.push((name, describe(&found, revision), found));
        }
        let own = describe(&own, revision);
        let stuck: Vec<_> = pods.iter().filter(|it| is_stuck(own, waited_ms, it.1)).collect();
        if stuck.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = stuck.iter().map(|it| it.0.as_str()).collect();
        let began = self.update_began(revision).map_err(|it| self.advice(&names, &it))?;
        if !may_delete(pods.iter().map(|it| it.1), began) {
            let reason = problem!("the earlier values may have worked since the update began");
            return Err(self.advice(&names, &reason));
        }
        for (name, _, found) in stuck {
            let object = Object::pod(name);
            let deleted = self.api.delete(&object, found);
            if deleted.context(format_args!("could not delete the outdated {object}"))? {
                log("INFO", &format!("deleted {object}, which is outdated and does not run"));
            }
        }
        Ok(())
    }

    /// Returns the time at which `revision` became the latest one. For a rollback, the controller
    /// gives an existing revision a new number.
    fn update_began(&self, revision: &str) -> Result<Timestamp, Problem> {
        let object = Object::controller_revision(revision);
        let found = self.find(&object)?.unwrap_or_default();
        let mut writes = found["metadata"]["managedFields"].as_array().into_iter().flatten();
        let numbered = writes.find(|write| write["fieldsV1"]["f:revision"].is_object());
        let time = numbered.map_or(&found["metadata"]["creationTimestamp"], |write| &write["time"]);
        timestamp(time).ok_or_else(|| problem!("could not find the time of {object}"))
    }

    /// Tells the operator how to proceed with the `stuck` pods, which are kept for `reason`.
    fn advice(&self, stuck: &[&str], reason: &Problem) -> Problem {
        let delete =
            CommandLine::new("kubectl delete pod").option("--namespace", &self.api.namespace);
        let (delete, stuck) = (stuck.iter().fold(delete, CommandLine::operand), stuck.join(" "));
        problem!(
            "this member has no quorum, and these outdated pods do not run: {stuck}. They are \
                  not deleted automatically: {reason}. If they need the new values, run \
                  `{delete}`. If the new values are wrong, apply the earlier ones"
        )
    }

    fn find(&self, object: &Object) -> Result<Option<Value>, Problem> {
        self.api.find(object).context(format_args!("could not read {object}"))
    }
}

/// Returns the state of a pod, given the StatefulSet's latest revision.
fn describe(pod: &Value, revision: &str) -> Pod {
    let status = &pod["status"];
    let list = |field: &str| status[field].as_array().into_iter().flatten();
    let is_running = |container: &Value| container["state"]["running"].is_object();
    let daemon = list("containerStatuses").find(|it| it["name"] == DAEMON_CONTAINER);
    let ready = list("conditions").find(|condition| condition["type"] == "Ready");
    let unready_since = match ready {
        Some(ready) if ready["status"] == "False" => timestamp(&ready["lastTransitionTime"]),
        None if status["phase"] == "Pending" => timestamp(&pod["metadata"]["creationTimestamp"]),
        _ => None,
    };
    Pod {
        unready_since,
        is_updated: pod["metadata"]["labels"]["controller-revision-hash"] == revision,
        // A pod that no node has accepted has no status of its containers.
        may_be_running: daemon.map_or(status["phase"] != "Pending", is_running)
            || list("initContainerStatuses").any(is_running),
        is_terminating: !pod["metadata"]["deletionTimestamp"].is_null(),
    }
}

fn timestamp(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}
