//! Disks for the Raft log and the journal that a test may freeze, and for whole nodes, whose power it may cut.
use std::os::unix::fs::symlink;

use super::cluster::Cluster;
use crate::disk::{Loop, make_image, or_skipped, own_mounts, run, text};

/// A disk of its own for the state directory of every node; `None` where there are no loop devices.
pub fn state_disks(cluster: &Cluster) -> Option<Vec<Loop>> {
    let attach = |k: usize| {
        let image = cluster.nodes[k].dir.join("disk");
        let disk =
            make_image(&image, 64).and_then(|()| Loop::attach(&image, cluster.nodes[k].state()))?;
        cluster.give_away(&disk.mount);
        Ok(disk)
    };
    let disks: Result<Vec<Loop>, String> = cluster.numbers().into_iter().map(attach).collect();
    or_skipped(disks, "no disk can be frozen here")
}

/// A disk of its own below the whole directory of every node, without the log, which is for people; `None` where there
/// are no loop devices. Nothing may run yet.
pub fn node_disks(cluster: &Cluster) -> Option<Vec<Loop>> {
    let attach = |k: usize| attach_below(cluster, k);
    let disks = own_mounts().and_then(|()| cluster.numbers().into_iter().map(attach).collect());
    or_skipped(disks, "no power can be cut here")
}

/// The node's files are on the disk then, and below its mount as before: there the log is found when the disk is gone.
fn attach_below(cluster: &Cluster, k: usize) -> Result<Loop, String> {
    let home = &cluster.nodes[k].dir;
    let [image, files, log] = ["disk", "files", "log"].map(|end| home.with_extension(end));
    symlink(log, cluster.nodes[k].log()).map_err(|e| e.to_string())?;
    run("cp", &["-a", text(home), text(&files)])?;
    make_image(&image, 600)?;
    let disk = Loop::attach(&image, home.clone())?;
    run("cp", &["-a", &format!("{}/.", text(&files)), text(home)])?;
    run("sync", &["-f", text(home)])?;
    Ok(disk)
}
