//! A cluster with small file systems, which are private to the test.
use std::fs;
use std::path::PathBuf;

use super::cluster::{Cluster, Node};
use crate::disk::{self, text, unshare_mounts};
use crate::prerequisite::require;

pub struct Mounted {
    pub cluster: Cluster,
    pub mounts: Vec<PathBuf>,
}

impl Mounted {
    /// Mounts a file system on each of these directories.
    pub fn new(cluster: Cluster, dirs: Vec<PathBuf>) -> Option<Mounted> {
        let mut mounted = Mounted { cluster, mounts: Vec::new() };
        require("loop-devices", unshare_mounts())?;
        for dir in dirs {
            fs::create_dir_all(&dir).expect("create the directory");
            require("loop-devices", disk::mount_volume(&dir, 350))?;
            mounted.cluster.chown_to_daemon_user(&dir);
            mounted.mounts.push(dir);
        }
        Some(mounted)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        self.cluster.nodes.iter_mut().for_each(Node::kill);
        for dir in &self.mounts {
            disk::run("umount", &["-l", text(dir)]).ok();
        }
    }
}
