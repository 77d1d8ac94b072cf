//! Responses of the fake node to requests from the REST API.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use surus_host::rest::handle::Request;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;
use surus_pure::view::View;
use tokio::sync::{mpsc, watch};

/// Runs the fake node, which records and accepts or rejects each request, and performs switchovers.
pub async fn answer(
    mut queue: mpsc::Receiver<Request>,
    (view, outcome): (watch::Sender<Arc<View>>, Outcome),
    requests: Arc<Mutex<Vec<String>>>,
) {
    let record = |text: String| requests.lock().expect("the mutex is not poisoned").push(text);
    let mut is_scheduled = false;
    while let Some(request) = queue.recv().await {
        match request {
            Request::Propose { command: Command::NoteEvent { event }, reply } => {
                if outcome == Outcome::Done {
                    view.send_modify(|view| Arc::make_mut(view).cluster.events.push(event.into()));
                }
                let _ = reply.send(Ok(outcome.clone()));
            }
            Request::Propose { command, reply } => {
                record(format!("{command:?}"));
                let _ = reply.send(Ok(outcome.clone()));
                if let Command::SetFailover { request } = command
                    && request.scheduled_at.is_none()
                {
                    publish_delayed(&view, switch_over).await;
                }
            }
            Request::Vet { change, reply } => {
                if !change["standby_cluster"].is_null() {
                    record(format!("Vet {change}"));
                }
                reply.send(validate_change(&change)).ok();
            }
            Request::Restart { timeout_ms, reply } => {
                record(format!("Restart {timeout_ms:?}"));
                let _ = reply.send(Ok(()));
            }
            Request::CancelReinitialize { reply } => {
                record("CancelReinitialize".into());
                reply.send(Ok(true)).ok();
            }
            Request::Reinitialize { force, reinit, reply } => {
                record(format!("Reinitialize {force} {}", reinit.from_leader));
                let _ = reply.send(Ok(()));
            }
            Request::MoveArbiter { to } => record(format!("MoveArbiter {to}")),
            Request::MoveMember { id, addr } => {
                record(format!("MoveMember {id} {addr}"));
                view.send_modify(|view| connect(Arc::make_mut(view), id));
            }
            Request::Reload { reply } => {
                record("Reload".into());
                let _ = reply.send(Ok(vec![String::from("postgresql.listen needs a restart")]));
            }
            Request::ScheduleRestart { schedule, reply } => {
                record(format!("ScheduleRestart {schedule:?}"));
                let before = std::mem::replace(&mut is_scheduled, schedule.is_some());
                let _ = reply.send(Ok(before != is_scheduled));
                publish_delayed(&view, |view| schedule_restart(view, schedule)).await;
            }
            Request::Promise { request, reply } => {
                record(format!("Promise {} {}", request.from, request.epoch));
                reply.send(Ok(request.ttl_ms)).ok();
            }
            // Other requests get no reply.
            _ => {}
        }
    }
}

fn validate_change(change: &Value) -> Result<(), Problem> {
    let is_bad = change["postgresql"]["parameters"]["work_mem"] == "abc";
    if is_bad { Err("work_mem cannot be abc".into()) } else { Ok(()) }
}

/// Applies `change` after a short delay, because a real node publishes its facts asynchronously.
async fn publish_delayed(view: &watch::Sender<Arc<View>>, change: impl FnOnce(&mut View)) {
    tokio::time::sleep(Duration::from_millis(50)).await;
    view.send_modify(|view| change(Arc::make_mut(view)));
}

/// Makes member 2 the leader.
fn switch_over(view: &mut View) {
    view.cluster.lease.as_mut().expect("there is a leader").holder = 2;
    let next = &mut view.facts.get_mut(&2).expect("member 2 has reported facts").facts;
    next.state = PgState::Running;
    next.sql.get_or_insert_default().in_recovery = false;
}

fn schedule_restart(view: &mut View, schedule: Option<Value>) {
    let own = view.facts.get_mut(&view.own_id).expect("the node has its own facts");
    own.facts.scheduled_restart = schedule;
}

fn connect(view: &mut View, id: u64) {
    let peers = view.raft.peers.iter_mut();
    peers.filter(|peer| peer.id == id).for_each(|peer| peer.connected = true);
}
