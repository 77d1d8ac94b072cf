//! Causes and repairs the faults of the table.
use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use super::lab::Lab;
use crate::disk::{mount_volume, run, text, unshare_mounts};
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::process;
use crate::harness::sql::PASSWORD;
use crate::prerequisite::require;

const UNREADABLE: &str = "global/pg_control.saved";

/// The former primary retains the segments, and the new primary's archiver fails too.
pub(super) fn switch_over_without_archive(lab: &mut Lab) {
    lab.start();
    lab.break_script("archive");
    lab.write_segments(30);
    lab.cluster().switch_over();
    lab.faulty = 1 - lab.cluster().wait_settled(180);
}

pub(super) fn need_segment_from_failing_archive(lab: &mut Lab) {
    lab.start();
    lab.offline(|lab| {
        lab.write_segments(3);
        lab.other().column("CHECKPOINT").expect("a checkpoint");
        wait_until("the archive", 60, || lab.has_archived_segments());
        let segment = lab.other().data().join("pg_wal").join(&lab.segments[1]);
        fs::remove_file(segment).expect("the slot has retained the segment");
        lab.break_script("restore");
    });
}

pub(super) fn build_with_failing_method(lab: &mut Lab) {
    lab.start();
    let program = bin_dir().expect("the binaries were found").join("pg_basebackup");
    let action = format!(
        "for a; do case $a in --datadir=*) to=${{a#*=}};; --connstring=*) from=${{a#*=}};; esac; \
         done\nexec {} -N -c fast -d \"$from\" -D \"$to\"",
        program.display()
    );
    let method = json!({"command": lab.script("fetch", &action)});
    lab.edit_all(&json!({"postgresql": {"create_replica_methods": ["fetch"], "fetch": method}}));
    lab.break_script("fetch");
    lab.offline(|lab| lab.node().wipe_data());
}

/// The last step of a bootstrap fails, so that each attempt leaves a complete data directory.
pub(super) fn fail_post_bootstrap(lab: &mut Lab) {
    lab.edit_all(&json!({"bootstrap": {"post_bootstrap": lab.script("post_bootstrap", "true")},
        "postgresql": {"parameters": {"archive_mode": "off"}}}));
    lab.break_script("post_bootstrap");
    lab.start_daemons();
    wait_until("an attempt", 180, || lab.runs().contains(&"post_bootstrap".into()));
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("chmod");
}

pub(super) fn diverge_from_unreadable_source(lab: &mut Lab) {
    lab.edit_all(&json!({"postgresql": {"parameters": {"archive_mode": "off"}}}));
    lab.start();
    let path = lab.other().data().join(UNREADABLE);
    fs::write(&path, "saved").expect("written");
    set_mode(&path, 0o000);
    lab.node().sql("SELECT pg_promote(false)").expect("the request is accepted");
}

pub(super) fn remove_unreadable_file(lab: &mut Lab) {
    fs::remove_file(lab.other().data().join(UNREADABLE)).expect("removed");
}

pub(super) fn restart_with_failing_callbacks(lab: &mut Lab) {
    lab.start();
    lab.offline(|lab| lab.break_script("callback"));
}

pub(super) fn stop_primary_with_failing_pre_promote(lab: &mut Lab) {
    lab.edit_all(&json!({"postgresql": {"pre_promote": lab.script("pre_promote", "true")}}));
    lab.start();
    lab.break_script("pre_promote");
    assert_eq!(lab.mounted.cluster.nodes[1 - lab.faulty].stop(60), Some(0));
    wait_until("an attempt", 120, || lab.node().log_count("pre_promote failed") > 0);
}

fn table_file(lab: &Lab) -> PathBuf {
    lab.node().data().join(lab.other().sql("SELECT pg_relation_filepath('acked')").expect("a path"))
}

/// Replay fails at the same record in every start.
pub(super) fn crash_with_unwritable_table(lab: &mut Lab) {
    lab.start();
    lab.write_segments(2);
    wait_until("the row", 60, || !lab.cluster().stored(lab.faulty).is_empty());
    set_mode(&table_file(lab), 0o400);
    process::signal(lab.node().postmaster().expect("it is running"), Signal::QUIT);
}

pub(super) fn restart_daemon_and_permit_writes(lab: &mut Lab) {
    let failures = lab.node().log_count("could not create file");
    lab.restart_daemon();
    wait_until("another failure", 120, || lab.node().log_count("could not create file") > failures);
    set_mode(&table_file(lab), 0o600);
}

fn set_password(lab: &Lab, role: &str, password: &str) {
    let change = json!({"postgresql": {"authentication": {role: {"password": password}}}});
    lab.cluster().edit(lab.faulty, &change);
}

pub(super) fn restart_with_wrong_password(lab: &mut Lab, role: &str) {
    let rules = ["host all all all md5", "host replication all all md5"];
    lab.edit_all(&json!({"postgresql": {"pg_hba": rules}}));
    lab.start();
    lab.offline(|lab| set_password(lab, role, "former-geheim"));
}

pub(super) fn correct_passwords(lab: &mut Lab) {
    set_password(lab, "superuser", PASSWORD);
    set_password(lab, "replication", "repl-geheim");
}

/// Moves a directory of the replica to a separate volume, and fills that volume.
fn fill_volume(lab: &mut Lab, dir: PathBuf) {
    lab.offline(|lab| {
        let earlier = dir.with_extension("earlier");
        run("cp", &["-a", text(&dir), text(&earlier)]).expect("copied");
        let mounted = unshare_mounts().and_then(|()| mount_volume(&dir, 128));
        lab.is_skipped = require("loop-devices", mounted).is_none();
        run("cp", &["-aT", text(&earlier), text(&dir)]).expect("copied");
    });
    if lab.is_skipped {
        return;
    }
    lab.mounted.mounts.push(dir.clone());
    lab.cluster().wait_settled(120);
    let (mut file, block) = (fs::File::create(dir.join("filler")).expect("created"), [0; 4096]);
    while file.write_all(&block).is_ok() {}
}

pub(super) fn fill_data_disk(lab: &mut Lab) {
    lab.start();
    fill_volume(lab, lab.node().data());
    lab.write_segments(10);
}

pub(super) fn fill_state_disk(lab: &mut Lab) {
    lab.start();
    fill_volume(lab, lab.node().state());
}

pub(super) fn free_disk(lab: &mut Lab) {
    fs::remove_file(lab.mounted.mounts[0].join("filler")).expect("removed");
}

/// The next daemon finds no fault, so a dump shows it only if it was stored on the full disk.
pub(super) fn restart_daemon_and_free_disk(lab: &mut Lab) {
    lab.mounted.cluster.nodes[lab.faulty].signal(Signal::STOP);
    free_disk(lab);
    lab.restart_daemon();
}

pub(super) fn stop_source_site(lab: &mut Lab) {
    let mut source = Cluster::start_all(Spec { nodes: 1, ..Spec::steady() }).expect("a cluster");
    let (host, port) = (source.address(0).host.clone(), source.address(0).postgresql);
    let section = json!({"host": host, "port": port});
    lab.edit_all(&json!({"bootstrap": {"dcs": {"standby_cluster": section}}}));
    lab.start_daemons();
    let streams = |k: usize| lab.cluster().nodes[k].sql("SELECT 1 FROM pg_stat_wal_receiver");
    wait_until("the standby cluster", 180, || (0..2).all(|k| streams(k).is_some()));
    assert_eq!(source.nodes[0].stop(60), Some(0));
    let listener = TcpListener::bind((host, port)).expect("the port is free");
    listener.set_nonblocking(true).expect("the socket is valid");
    let connections = Arc::clone(&lab.source_connections);
    lab.source_listener = Some(thread::spawn(move || {
        // This thread exits when the test has dropped its reference to the counter.
        while Arc::strong_count(&connections) > 1 {
            match listener.accept() {
                Ok(_) => _ = connections.fetch_add(1, Ordering::Relaxed),
                Err(_) => thread::sleep(Duration::from_millis(20)),
            }
        }
    }));
    lab.source = Some(source);
}

pub(super) fn start_source_site(lab: &mut Lab) {
    lab.source_connections = Arc::default();
    lab.source_listener.take().expect("it was started").join().expect("it has not panicked");
    lab.source.as_mut().expect("a source").start(0);
}
