//! Tests when the guard is armed, and for which lease.
use std::time::Duration;

use rustix::process::Signal;
use surus_host::daemon::run;
use surus_host::guard::deadline::lock;
use surus_host::operations::guard;
use surus_pure::operation::Operation;

use crate::contract::Site;
use crate::harness::{Fixture, kill};
use crate::operations::RealNode;

/// Returns a daemon without a server, and the epoch of the lease for which its guard is armed.
pub async fn armed(fixture: &Fixture) -> (RealNode, u64) {
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    daemon.execute(Operation::ArmGuard { epoch }).await.expect("armed");
    (daemon, epoch)
}

/// Once this lease has expired, another node may hold the next one (promise P1).
#[actix::test]
async fn guard_is_not_armed_if_lease_expires_while_arming() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    let deadline = || lock(&daemon.0.guarding.deadline);
    while deadline().deadline_of(epoch).is_none() {
        daemon.0.until_view_changes(Duration::from_millis(50)).await;
    }
    let expire_lease = async || {
        for _ in 0..u32::MAX {
            deadline().deadline = None;
            tokio::task::yield_now().await;
        }
    };
    // Every renewal sets the deadline again, occasionally during the attempt. Retry in that case.
    let mut refused = None;
    for _ in 0..20 {
        guard::disarm_guard(&daemon.0).await.expect("no server is accepting writes");
        let armed = tokio::select! {
            biased;
            armed = guard::arm_guard(&daemon.0, epoch) => armed,
            () = expire_lease() => panic!("the expiry loop finished first"),
        };
        refused = refused.or(armed.err());
        if refused.is_some() {
            break;
        }
    }
    let refused = refused.expect("arming fails because the lease has expired");
    assert!(refused.says("ended before its guard was armed"), "{refused}");
    assert!(guard::must_be_armed(&daemon.0, epoch).is_err());
}

/// Without a daemon, only the guard can terminate the server at the deadline (promise P1).
#[actix::test]
async fn armed_guard_outlives_its_daemon() {
    let Some(fixture) = Fixture::new() else { return };
    let (daemon, _) = armed(&fixture).await;
    let process = daemon.0.guarding.process.borrow().clone().expect("the guard is running");
    run::send_leaving(&daemon.0).await;
    assert!(process.is_alive() && process.armed().is_some());
    guard::disarm_guard(&daemon.0).await.expect("no server is accepting writes");
    run::send_leaving(&daemon.0).await;
    assert!(!process.is_alive());
}

/// The flow has stopped PostgreSQL and is starting it again under this lease (promise P1).
#[actix::test]
async fn guard_rearmed_by_flow_during_replacement_stays_armed() {
    let Some(fixture) = Fixture::new() else { return };
    let (daemon, epoch) = armed(&fixture).await;
    kill_guard(&daemon).await;
    let flow = async {
        guard::disarm_guard(&daemon.0).await.expect("no server is accepting writes");
        guard::arm_guard(&daemon.0, epoch).await.expect("armed");
    };
    tokio::join!(guard::replace_dead_guard(&daemon.0), flow);
    assert_eq!(guard::must_be_armed(&daemon.0, epoch), Ok(()));
}

/// A rearmed guard would terminate the next server, which is started under another lease.
#[actix::test]
async fn guard_disarmed_by_flow_during_replacement_is_not_rearmed() {
    let Some(fixture) = Fixture::new() else { return };
    let (daemon, epoch) = armed(&fixture).await;
    kill_guard(&daemon).await;
    let flow = guard::disarm_guard(&daemon.0);
    let ((), disarmed) = tokio::join!(guard::replace_dead_guard(&daemon.0), flow);
    disarmed.expect("no server is accepting writes");
    assert!(guard::must_be_armed(&daemon.0, epoch).is_err());
}

pub async fn kill_guard(daemon: &RealNode) {
    let guard = daemon.0.guarding.process.borrow().clone().expect("the guard is running");
    kill(guard.pid().cast_signed(), Signal::KILL);
    while guard.is_alive() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
