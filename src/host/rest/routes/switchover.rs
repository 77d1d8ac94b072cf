//! Validates a switchover or failover request, proposes it to the Raft log and awaits its outcome.
use std::time::Duration;

use serde_json::{Map, Value};
use tokio::time::{Instant, timeout_at};

use super::admin::propose;
use super::preflight::{check_candidates, refusal};
use super::time_zone;
use crate::os::clock;
use crate::rest::body::Body;
use crate::rest::handle::Handle;
use crate::rest::reply::Reply;
use crate::rest::snapshot;
use surus_pure::api::Answer;
use surus_pure::api::admin::switchover::{self, Accepted, Action};
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::config::POLL_MS_MAX;
use surus_pure::problem::Problem;

/// Time after which a request that has not appeared in any view is treated as finished. Views can
/// lag slightly behind the Raft log.
const REQUEST_VISIBLE_AFTER: Duration = Duration::from_secs(2);

/// Time within which a view reflects another node's log entries and reported facts.
const VIEW_LAG_MAX: Duration = Duration::from_millis(500);

pub async fn post(handle: &Handle, body: Body<'_>, action: Action) -> Reply {
    let mut body = match body.required().await {
        Ok(body) => body,
        Err(reply) => return reply,
    };
    time_zone::resolve(&mut body, "scheduled_at");
    let mut accepted = match validate(handle, action, &body).await {
        Ok(accepted) => accepted,
        Err(answer) => return answer.into(),
    };
    let site = switchover::site::requested(&body);
    let drained = match snapshot(handle, |it| switchover::requires_drain(it, &accepted, &body)) {
        Ok(drained) => drained,
        Err(answer) => return answer.into(),
    };
    // A failover request never waits for the preflight check, even if it names the leader.
    if action == Action::Switchover
        && let Some(answer) = refusal(&check_candidates(handle, &mut accepted, site).await)
    {
        return answer.into();
    }
    let leader = snapshot(handle, |snapshot| snapshot.view.cluster.leader().map(str::to_owned));
    let request = accepted.request.clone();
    let command = match (accepted.replaces.zip(request.candidate.clone()), site) {
        (Some((epoch, candidate)), _) => Command::ReplaceLeader { epoch, candidate },
        (None, site) if drained => {
            Command::SetDrainedSwitchover { request, site: site.map(str::to_owned) }
        }
        (None, Some(site)) => Command::SwitchToSite { request, site: site.to_owned() },
        (None, None) => Command::SetFailover { request },
    };
    if let Err(why) = done(propose(handle, command).await) {
        return Reply::text(503, format!("failed to write failover key into DCS: {why}"));
    }
    if accepted.request.scheduled_at.is_some() {
        return Reply::text(202, "Switchover scheduled");
    }
    watch(handle, &accepted, leader.as_deref()).await
}

/// Validates the request. If the cluster state forbids it, retries briefly, because a conflicting
/// schedule may just have been deleted on another node, or the candidate may just have returned.
async fn validate(
    handle: &Handle,
    action: Action,
    body: &Map<String, Value>,
) -> Result<Accepted, Answer> {
    // The operator may just have resumed replay, which only the standby's next report shows.
    let awaits_report = switchover::has_permanent_obstacle(&handle.view.borrow());
    let report = Duration::from_millis(if awaits_report { POLL_MS_MAX } else { 0 });
    let deadline = Instant::now() + VIEW_LAG_MAX + report;
    let mut views = handle.view.clone();
    loop {
        views.mark_unchanged();
        let now = clock::epoch_s();
        let answer = snapshot(handle, |snapshot| switchover::check(snapshot, action, body, now));
        let may_change = answer.as_ref().is_err_and(|answer| [409, 412].contains(&answer.code));
        if !may_change || !matches!(timeout_at(deadline, views.changed()).await, Ok(Ok(()))) {
            return answer;
        }
    }
}

fn done(answer: Result<Outcome, Problem>) -> Result<(), Problem> {
    match answer? {
        Outcome::Done => Ok(()),
        Outcome::Refused(why) => Err(why),
    }
}

/// Waits until the leader changes or the request disappears, checking each new view. The timeout
/// does not run during a long step of the old or the new leader.
async fn watch(handle: &Handle, accepted: &Accepted, leader: Option<&str>) -> Reply {
    let timeout_s = switchover::wait_timeout_s(handle.dynamic.borrow().loop_wait_ms);
    let (started, timeout) = (Instant::now(), Duration::from_secs(timeout_s));
    let mut deadline = started + timeout;
    let mut views = handle.view.clone();
    let mut seen = false;
    loop {
        let view = views.borrow_and_update().clone();
        let pending = view.cluster.failover.as_ref() == Some(&accepted.request);
        seen |= pending || started.elapsed() >= REQUEST_VISIBLE_AFTER;
        let settled = seen && !pending;
        if let Some(answer) = switchover::outcome(&view, accepted, leader, settled) {
            return with_reason(handle, answer, (accepted, leader)).await.into();
        }
        if snapshot(handle, switchover::step_of_holder).is_some() {
            deadline = Instant::now() + timeout;
        }
        let wake = if seen { deadline } else { deadline.min(started + REQUEST_VISIBLE_AFTER) };
        let woken = timeout_at(wake, views.changed()).await;
        let over = Instant::now() >= deadline;
        if over || matches!(woken, Ok(Err(_))) {
            let waited_s = (deadline - started).as_secs();
            return switchover::unknown(accepted.action, waited_s).into();
        }
    }
}

/// Adds the leader's reason to a failure. Its report can arrive after the request has disappeared.
async fn with_reason(
    handle: &Handle,
    answer: Answer,
    (accepted, leader): (&Accepted, Option<&str>),
) -> Answer {
    if answer.code == 200 {
        return answer;
    }
    tokio::time::sleep(VIEW_LAG_MAX * 2).await;
    let later = switchover::outcome(&handle.view.borrow(), accepted, leader, true);
    later.filter(|it| it.code != 200 && it.text.contains(':')).unwrap_or(answer)
}

/// Cancels a switchover that is scheduled or still waits for a slot or its checkpoint.
pub async fn delete(handle: &Handle) -> Reply {
    let is_preparing = snapshot(handle, |it| {
        switchover::is_awaiting_clients(it) || switchover::is_checkpointing(it)
    });
    let request = snapshot(handle, |snapshot| snapshot.view.cluster.failover.clone());
    let Some(request) = request.filter(|it| it.scheduled_at.is_some() || is_preparing) else {
        return Reply::text(404, "no switchover is scheduled");
    };
    let kind = if request.scheduled_at.is_some() { "scheduled" } else { "running" };
    let command = Command::ClearFailover { expected: Some(request) };
    match done(propose(handle, command).await) {
        Ok(()) => Reply::text(200, format!("{kind} switchover deleted")),
        Err(why) => Reply::error(409, &why),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use tokio::sync::watch;

    use super::*;
    use surus_pure::cluster::state::{Lease, Member, Purpose};
    use surus_pure::view::View;

    /// A client that learned of a leader change from one node may contact another that has not yet.
    #[tokio::test]
    async fn refusal_from_stale_view_is_revalidated() {
        let text = "scope: s\nname: a\nraft: {data_dir: /r, self_addr: '127.0.0.1:1'}\nrestapi: {listen: 'h:1'}\n";
        let (views, view) = watch::channel(Default::default());
        views.send_modify(|view: &mut Arc<View>| Arc::make_mut(view).raft.quorum_at = clock::now());
        let handle = Handle { view, ..Handle::fake(text) };
        let become_leader = async {
            tokio::task::yield_now().await; // validation has now seen the stale view
            views.send_modify(|view| {
                let cluster = &mut Arc::make_mut(view).cluster;
                cluster.members.insert(1, Member { name: "a".into(), ..Member::default() });
                cluster.lease = Some(Lease::new(1, 1, 2_000, Purpose::Lead));
            });
        };
        let body = json!({"leader": "a"}).as_object().cloned().expect("an object");
        let (answer, ()) =
            tokio::join!(validate(&handle, Action::Switchover, &body), become_leader);
        let refused = answer.map(|_| ()).expect_err("there is no other member");
        assert!(refused.text.ends_with("does not have members except leader"), "{refused:?}");
    }
}
