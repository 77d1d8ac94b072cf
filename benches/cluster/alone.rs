//! Measures PostgreSQL's share of a switchover: a shutdown followed immediately by a promotion.
use std::fs;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::cluster::Cluster;
use super::writers::WriteLog;
use super::{process, under_writes};

const STEP: Duration = Duration::from_millis(1);
const STOP_MAX: Duration = Duration::from_secs(60);

/// Changes the primary with signals while the cluster is paused and its daemons are frozen. The
/// cluster is unusable afterwards.
pub fn switchover(mut cluster: Cluster) -> WriteLog {
    let (code, output) = cluster.ctl(0, &["pause", "--wait"]);
    assert_eq!(code, 0, "{output}");
    let (write_log, _) = under_writes(&mut cluster, |cluster, leader| {
        let (old, new) = (&cluster.nodes[leader], &cluster.nodes[cluster.others(leader)[0]]);
        let [primary, standby] =
            [old, new].map(|node| node.postmaster().expect("the postmaster is running"));
        old.column("CHECKPOINT").expect("the primary responds");
        cluster.nodes.iter().for_each(|node| node.signal(Signal::STOP));
        process::signal(primary, Signal::INT);
        wait_for_exit(primary);
        fs::write(new.data().join("promote"), "").expect("write the promote file");
        process::signal(standby, Signal::USR1);
    });
    write_log
}

fn wait_for_exit(pid: i32) {
    let started = Instant::now();
    while fs::read_link(format!("/proc/{pid}/cwd")).is_ok() {
        assert!(started.elapsed() < STOP_MAX, "PostgreSQL did not stop in time");
        std::thread::sleep(STEP);
    }
}
