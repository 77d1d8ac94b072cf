//! Reproduces publicly reported outages of other clusters. Some are tested with the related fault
//! instead: `partition` has a session that keeps committing after a partition, and `rewind` has an
//! archive that contains the end of a dead leader's timeline.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::json;

use crate::disk::{Loop, make_image};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::process;
use crate::prerequisite::require;
use crate::replication::sync::synchronous;

/// Mounts a separate disk on this node's data directory. Returns `None` without loop devices.
fn data_disk(cluster: &Cluster, k: usize) -> Option<Loop> {
    let node = &cluster.nodes[k];
    let image = node.dir.join("disk");
    let disk = make_image(&image, 600).and_then(|()| Loop::attach(&image, node.data()));
    let disk = require("loop-devices", disk)?;
    fs::remove_dir(disk.mount.join("lost+found")).ok(); // Only ext4 creates it.
    cluster.chown_to_daemon_user(&disk.mount);
    fs::set_permissions(&disk.mount, fs::Permissions::from_mode(0o700)).expect("chmod");
    Some(disk)
}

/// The leader's storage hangs and its daemon dies. Its processes cannot be killed, and its
/// walsenders keep running. Another node must become leader, and the replicas must follow it.
#[test]
fn primary_with_dead_storage_is_replaced_and_rejoins() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    let disks: Option<Vec<Loop>> =
        cluster.numbers().into_iter().map(|k| data_disk(&cluster, k)).collect();
    let Some(disks) = disks else { return };
    (0..3).for_each(|k| cluster.start(k));
    cluster.wait_settled(60);
    cluster.make_table();
    run_storage_failure(&mut cluster, &disks, true);
    eprintln!("now the daemon stays alive, and PostgreSQL answers its queries from memory");
    run_storage_failure(&mut cluster, &disks, false);
    drop(cluster);
    drop(disks);
}

fn run_storage_failure(cluster: &mut Cluster, disks: &[Loop], kill_daemon_too: bool) {
    let old = cluster.wait_settled(60);
    let writers = cluster.resume_writers(old);
    wait_until("some writes", 10, || writers.acked().len() > 50);
    let died = Instant::now();
    let frozen = disks[old].freeze().expect("freeze the disk");
    if kill_daemon_too {
        cluster.nodes[old].kill_daemon();
    }
    let others = cluster.others(old);
    let leads =
        |k: &usize| cluster.nodes[*k].sql("SELECT pg_is_in_recovery()").as_deref() == Some("f");
    wait_until("another node to become leader", 30, || others.iter().any(leads));
    let new = *others.iter().find(|k| leads(k)).expect("the new leader was just observed");
    eprintln!("another node accepts writes after {:?}", died.elapsed());
    wait_until("the replica to follow the new leader", 30, || {
        !cluster.streaming_from(new).is_empty()
    });
    drop(frozen);
    if kill_daemon_too {
        cluster.start(old);
    }
    assert_ne!(cluster.wait_settled(60), old);
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
    cluster.wait_same_rows();
}

/// Backup tools expect their credentials in the service's environment. Replicas that used them
/// would all be rejected. Source: fly-apps/postgres-ha#94, patroni/patroni#1489.
#[test]
fn standbys_ignore_credentials_in_service_environment() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    let login = [("PGPASSWORD", "of-a-backup-tool"), ("PGHOSTADDR", "127.0.0.9")];
    (0..3).for_each(|k| cluster.start_with(k, &login));
    cluster.wait_settled(60);
}

/// A new leader in strict synchronous mode commits nothing until a standby streams, but the only
/// eligible standby must first be rewound from that leader.
#[test]
fn strict_leader_recovers_when_only_standby_needs_rewind() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    cluster.edit(2, &json!({"tags": {"nofailover": true, "nosync": true}}));
    (0..3).for_each(|k| cluster.start(k));
    let old = cluster.wait_settled(60);
    cluster.make_table();
    cluster.configure(old, &json!({"synchronous_mode": true, "synchronous_mode_strict": true}));
    wait_until("a synchronous standby", 20, || synchronous(&cluster, old).len() == 1);
    for pid in process::of(&cluster.nodes[old].data()) {
        if process::title(pid).contains("walsender") {
            process::signal(pid, Signal::STOP);
        }
    }
    let unreplicated_insert = "SET synchronous_commit = local; INSERT INTO acked VALUES (1)";
    cluster.nodes[old].column(unreplicated_insert).expect("the leader accepts writes");
    cluster.nodes[old].kill();
    wait_until("another node to become leader", 30, || {
        cluster.writable().is_some_and(|k| k != old)
    });
    cluster.start(old);
    let new = cluster.wait_settled(60);
    wait_until("a commit", 20, || {
        cluster.nodes[new].sql("INSERT INTO acked VALUES (2) RETURNING id").as_deref() == Some("2")
    });
    cluster.wait_same_rows();
}
