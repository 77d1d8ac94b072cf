//! Slows down the checkpoints, recoveries and copies of a cluster (`slow_io.c`).
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::Duration;

use crate::disk::{run, text};
use crate::harness::cluster::Cluster;

/// The file that holds the delay.
pub struct SlowIo(File);

impl SlowIo {
    /// Preloads the library into the nodes that are started from now on. There is no delay yet.
    pub fn of(cluster: &mut Cluster) -> SlowIo {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/scale/slow_io.c");
        let (library, delay) = (cluster.root().join("slow_io.so"), cluster.root().join("delay"));
        run("cc", &["-shared", "-fPIC", "-O1", "-o", text(&library), source]).expect("cc succeeds");
        fs::write(&delay, 0_u32.to_ne_bytes()).expect("the directory is writable");
        let variables = [("LD_PRELOAD", &library), ("PAGE_DELAY", &delay)];
        for node in &mut cluster.nodes {
            node.prefix.push(String::from("env"));
            node.prefix.extend(variables.map(|(name, path)| format!("{name}={}", text(path))));
        }
        SlowIo(File::options().write(true).open(delay).expect("the file exists"))
    }

    /// Sets the time that each page takes, also in the processes that are running.
    pub fn set(&self, page_delay: Duration) {
        let micros = u32::try_from(page_delay.as_micros()).expect("the delay is short");
        self.0.write_all_at(&micros.to_ne_bytes(), 0).expect("the file is writable");
    }
}
