//! Loop devices for tests: freezable disks for the Raft log and journal, and disks for entire nodes
//! whose power can be cut.
use std::os::unix::fs::symlink;

use super::cluster::Cluster;
use crate::disk::{Loop, create_data_dir, make_image, run, text, unshare_mounts};
use crate::prerequisite::require;

/// Mounts a separate disk on every node's state directory. Returns `None` without loop devices.
pub fn state_disks(cluster: &Cluster) -> Option<Vec<Loop>> {
    let attach = |k: usize| {
        let image = cluster.nodes[k].dir.join("disk");
        let disk =
            make_image(&image, 64).and_then(|()| Loop::attach(&image, cluster.nodes[k].state()))?;
        cluster.chown_to_daemon_user(&disk.mount);
        Ok(disk)
    };
    let disks: Result<Vec<Loop>, String> = cluster.numbers().into_iter().map(attach).collect();
    require("loop-devices", disks)
}

/// Mounts a separate disk on every node's entire directory, except for the log file, which must
/// stay readable for debugging. Returns `None` without loop devices. No node may be running yet.
pub fn node_disks(cluster: &Cluster) -> Option<Vec<Loop>> {
    let attach = |k: usize| attach_below(cluster, k);
    let disks = unshare_mounts().and_then(|()| cluster.numbers().into_iter().map(attach).collect());
    require("loop-devices", disks)
}

/// Copies the node's files to the disk. The originals remain under the mount point, so the log file
/// can be found after the disk is detached.
fn attach_below(cluster: &Cluster, k: usize) -> Result<Loop, String> {
    let home = &cluster.nodes[k].dir;
    let [image, files, log] = ["disk", "files", "log"].map(|end| home.with_extension(end));
    symlink(log, cluster.nodes[k].log()).map_err(|e| e.to_string())?;
    run("cp", &["-a", text(home), text(&files)])?;
    make_image(&image, 600)?;
    let disk = Loop::attach(&image, home.clone())?;
    create_data_dir(&cluster.nodes[k].data())?;
    run("cp", &["-a", &format!("{}/.", text(&files)), text(home)])?;
    run("sync", &["-f", text(home)])?;
    Ok(disk)
}
