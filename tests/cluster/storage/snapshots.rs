//! Tests the restore of all hosts from snapshots, as docs/disaster-recovery.md describes it.
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::Command;

use serde_json::json;

use crate::admin::shutdown::voters;
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};

fn start(nodes: usize) -> Option<Cluster> {
    let mut cluster = Cluster::plan(Spec { nodes, ttl_s: 12, ..Spec::default() })?;
    let archive = cluster.root().join("archive");
    std::fs::create_dir(&archive).expect("the archive is created");
    std::fs::set_permissions(&archive, PermissionsExt::from_mode(0o777)).expect("chmod");
    let file = format!("{}/%f", archive.display());
    let store = format!("test ! -e {file} && cp %p {file}.new && mv {file}.new {file}");
    let postgresql = json!({
        "parameters": {"archive_mode": "on", "archive_command": format!("{store} || cmp %p {file}")},
        "recovery_conf": {"restore_command": format!("cp {file} %p")},
    });
    for k in cluster.numbers() {
        cluster.edit(k, &json!({ "postgresql": postgresql }));
        cluster.start(k);
    }
    cluster.wait_settled(90);
    cluster.make_table();
    Some(cluster)
}

/// Runs a script in the cluster's directory, with the member's data and state as `$1` and `$2`.
#[track_caller]
fn shell(cluster: &Cluster, k: usize, script: &str) {
    let mut command = Command::new("sh");
    command.args(["-ec", script, "sh"]).args([cluster.nodes[k].data(), cluster.nodes[k].state()]);
    assert!(command.current_dir(cluster.root()).status().expect("sh").success(), "{script}");
}

fn take_snapshot(cluster: &Cluster, k: usize) {
    shell(cluster, k, "for dir; do cp -a $dir $dir-snapshot; done");
}

fn revert_all(cluster: &mut Cluster) {
    for k in cluster.numbers() {
        cluster.nodes[k].kill();
        shell(cluster, k, "for dir; do rm -r $dir; cp -a $dir-snapshot $dir; done");
    }
}

fn archive_row(cluster: &Cluster, id: u64) {
    let node = &cluster.nodes[cluster.wait_settled(90)];
    node.column(&format!("INSERT INTO acked VALUES ({id}, 0)")).expect("the node accepts writes");
    let segment = node.sql("SELECT pg_walfile_name(pg_switch_wal())").expect("a segment");
    let done = node.data().join(format!("pg_wal/archive_status/{segment}.done"));
    wait_until("the segment to be archived", 30, || done.exists());
}

#[track_caller]
fn succeed(cluster: &Cluster, k: usize, args: &[&str]) {
    let (code, output) = cluster.surus(args, k);
    assert_eq!(code, 0, "{args:?}: {output}");
}

fn wait_for_doctor(cluster: &Cluster, k: usize, text: &str) {
    wait_until(text, 60, || {
        let output = cluster.ctl(k, &["doctor"]).1;
        output.split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
    });
}

#[test]
fn primary_keeps_its_timeline_unless_archive_has_later_wal() {
    let Some(mut cluster) = start(1) else { return };
    // In a pause, the lease outlasts the reboot.
    let boot = |cluster: &mut Cluster| {
        cluster.start(0);
        wait_until("the end of the pause", 60, || cluster.ctl(0, &["resume"]).0 == 0);
    };
    archive_row(&cluster, 1);
    assert_eq!(cluster.ctl(0, &["pause", "--wait"]).0, 0);
    cluster.nodes[0].kill();
    take_snapshot(&cluster, 0);
    boot(&mut cluster);
    archive_row(&cluster, 2);
    assert_eq!(cluster.timeline(0), 1);

    revert_all(&mut cluster);
    boot(&mut cluster);
    archive_row(&cluster, 3);
    assert_eq!(cluster.stored(0), [1, 2, 3].into());
    wait_until("a checkpoint on a new timeline", 30, || cluster.timeline(0) > 1);
}

#[test]
fn cold_copies_roll_forward_or_return_to_their_time() {
    let Some(mut cluster) = start(2) else { return };
    archive_row(&cluster, 1);
    let chosen = cluster.leader();
    let other = cluster.others(chosen)[0];
    // The first stop moves the primary to the other member, and the second one moves it back.
    for k in [chosen, other] {
        // The only voter would keep its vote, and could elect itself after the revert.
        wait_until("two voters", 60, || voters(&cluster, k) == 2);
        assert_eq!(cluster.nodes[k].stop(60), Some(0));
        take_snapshot(&cluster, k);
        cluster.start(k);
        cluster.wait_settled(90);
    }
    archive_row(&cluster, 2);
    revert_all(&mut cluster);
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    wait_for_doctor(&cluster, chosen, "uses `surus recover`");

    for (rolls_forward, rows) in [(true, &[1, 2, 3][..]), (false, &[1, 3])] {
        revert_all(&mut cluster);
        if !rolls_forward {
            shell(&cluster, chosen, "rm archive/*");
        }
        replay_archive(&cluster, chosen);
        succeed(&cluster, chosen, &["recover", "--yes", "-c"]);
        cluster.start(chosen);
        cluster.wait_writable(90);
        succeed(&cluster, other, &["rejoin", "--yes", "-c"]);
        cluster.start(other);
        archive_row(&cluster, 3);
        assert_eq!(Vec::from_iter(cluster.stored(chosen)), rows);
        cluster.assert_same_data();
    }

    shell(&cluster, chosen, "mv archive unmounted");
    cluster.nodes[chosen].column("DELETE FROM acked").expect("the node accepts writes");
    cluster.nodes[chosen].stop(90);
    wait_for_doctor(&cluster, other, "has not archived");
    shell(&cluster, chosen, "mv unmounted archive");
    cluster.start(chosen);
    cluster.wait_settled(90);
    wait_until("the gap to close", 60, || {
        !cluster.ctl(other, &["doctor", "-f", "json"]).1.contains("wal_not_archived")
    });
}

fn replay_archive(cluster: &Cluster, k: usize) {
    let script = "cd $1; rm -f postmaster.pid standby.signal; touch recovery.signal; \
                  chown --reference=. recovery.signal";
    shell(cluster, k, script);
    let data = cluster.nodes[k].data();
    let owner = data.metadata().expect("the data exists");
    let restore = format!("--restore_command=cp {}/archive/%f %p", cluster.root().display());
    let mut command = Command::new(bin_dir().expect("PostgreSQL is installed").join("postgres"));
    command
        .args(["--single", "-D", ".", "--hot_standby=off", &restore, "postgres"])
        .current_dir(data);
    let output = command.uid(owner.uid()).gid(owner.gid()).output().expect("postgres");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
