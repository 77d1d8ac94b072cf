//! Tracks the free space on the disks that this node writes to, and the rate at which it shrinks.
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::node::state::local::FreeSpaceHistory;
use crate::node::task::{Schedule, Scope, Task};
use crate::os::fs::Files;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::storage::durable::reserve;
use surus_pure::api::metrics::storage::DirectorySpace;
use surus_pure::cluster::slots::retention::Space;
use surus_pure::config::Config;
use surus_pure::doctor::disk::{DATA, RAFT, WAL, full_notice};
use surus_pure::doctor::{Disk, Trend};
use surus_pure::problem::Problem;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// The interval is short because the daemon may exit soon after raft.data_dir is full.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while every disk has [`AMPLE_BYTES`] free, which takes about as long to write.
const RELAXED_INTERVAL: Duration = Duration::from_secs(10);
const AMPLE_BYTES: u64 = 10 << 30;

/// Records the free space and refills the reserve once per minute, and publishes a notice while a
/// disk is full.
#[derive(Default)]
pub(crate) struct FreeSpace {
    interval: Option<Duration>,
    sampled_at: Option<Instant>,
}

impl Task for FreeSpace {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(self.interval.unwrap_or(CHECK_INTERVAL))
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        self.interval = Some(publish_full_disks(context).await);
        if self.sampled_at.get_or_insert_with(Instant::now).elapsed() >= SAMPLE_INTERVAL {
            self.sampled_at = Some(Instant::now());
            record_free_space(context).await;
            let state_dir = context.config().raft.data_dir.clone();
            blocking(move || reserve::refill(&state_dir)).await.ok();
        }
        Ok(())
    }
}

/// Frees space for the files of a configuration change if the disk of `raft.data_dir` is full.
pub(crate) async fn make_room_for_settings(context: &NodeContext) {
    let state_dir = context.config().raft.data_dir.clone();
    // The write that lacks the space reports the error.
    blocking(move || reserve::lend(&state_dir)).await.ok();
}

/// Publishes or withdraws the notice, and returns the interval until the next check.
async fn publish_full_disks(context: &NodeContext) -> Duration {
    let (config, server) = (context.config(), context.server().ok());
    let check = move || {
        let found = Vec::from_iter(disks(&config, server.as_ref()).into_values());
        let wal = found.iter().find(|disk| disk.holds.contains(&WAL));
        let space = wal.map(|disk| Space { free: disk.free, size: disk.size });
        (full_notice(&config, &found), check_interval(&found), space, found)
    };
    let Ok((notice, interval, space, found)) = blocking(check).await else { return CHECK_INTERVAL };
    context.rest.handle.files().spaces = directory_spaces(&found);
    let mut seen = context.seen.borrow_mut();
    if seen.remarks.full_disk.is_some() != notice.is_some() {
        context.wake.poll.notify_one();
    }
    seen.remarks.full_disk = notice;
    seen.wal_space = space;
    interval
}

fn directory_spaces(disks: &[Disk]) -> Vec<DirectorySpace> {
    let space = |(name, content)| {
        let disk = disks.iter().find(|disk| disk.holds.contains(&content))?;
        Some(DirectorySpace { name, free: disk.free, size: disk.size })
    };
    [("data", DATA), ("wal", WAL), ("raft", RAFT)].into_iter().filter_map(space).collect()
}

fn check_interval(disks: &[Disk]) -> Duration {
    match disks.iter().map(|disk| disk.free).min() {
        Some(AMPLE_BYTES..) => RELAXED_INTERVAL,
        _ => CHECK_INTERVAL,
    }
}

/// Records the free space only while PostgreSQL is running. A base backup also fills the disk, but
/// it was already checked to fit.
async fn record_free_space(context: &NodeContext) {
    let (config, server) = (context.config(), context.server().ok());
    let found = blocking(move || disks(&config, server.as_ref())).await.unwrap_or_default();
    let seen = &mut *context.seen.borrow_mut();
    if !seen.server.postmaster_alive {
        return seen.room.clear();
    }
    for (device, disk) in found {
        seen.room.entry(device).or_default().record(disk.free);
    }
}

/// Returns each disk once. Blocks without a timeout until the disks respond.
pub fn disk_usage(config: &Config, server: Option<&Server>, space: &FreeSpaceHistory) -> Vec<Disk> {
    let found = disks(config, server).into_iter();
    let fills = |device: u64| space.get(&device).map_or(0, Trend::decrease_per_minute);
    found.map(|(device, disk)| Disk { fills: fills(device), ..disk }).collect()
}

fn disks(config: &Config, server: Option<&Server>) -> BTreeMap<u64, Disk> {
    let data = server
        .map(|server| [(DATA, server.data_dir.clone()), (WAL, server.data_dir.join("pg_wal"))]);
    let places = data.into_iter().flatten();
    let files = Files::of(server.and_then(|server| server.run_as.as_ref()));
    let mut found: BTreeMap<u64, Disk> = BTreeMap::new();
    for (name, dir) in places.chain([(RAFT, config.raft.data_dir.clone())]) {
        let Ok(space) = files.disk_space(&dir) else { continue };
        let disk = found.entry(space.device).or_default();
        (disk.free, disk.size) = (space.free, space.used.saturating_add(space.free));
        disk.holds.push(name);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::diagnostics::host;
    use crate::node::testing::FakeNode;

    #[test]
    fn checks_are_less_frequent_only_while_every_disk_has_ample_space() {
        let disks = [AMPLE_BYTES, AMPLE_BYTES - 1].map(|free| Disk { free, ..Disk::default() });
        assert_eq!(check_interval(&disks[..1]), RELAXED_INTERVAL);
        assert_eq!(check_interval(&disks), CHECK_INTERVAL);
        assert_eq!(check_interval(&[]), CHECK_INTERVAL, "no disk could be checked");
    }

    /// Spec: CON-18.
    #[actix::test]
    async fn disk_fill_rate_is_tracked_only_while_postgres_runs() {
        let node = FakeNode::new("");
        let readings = async |is_running| {
            node.context.seen.borrow_mut().server.postmaster_alive = is_running;
            record_free_space(&node.context).await;
            node.context.seen.borrow().room.len()
        };
        assert_eq!(
            [readings(true).await, readings(false).await],
            [1, 0],
            "a base backup may be running"
        );
        assert_eq!(readings(true).await, 1);
        let mut trend = Trend::default();
        (0..=10).for_each(|minute| trend.record(1_000 - 7 * minute));
        node.context.seen.borrow_mut().room.values_mut().for_each(|known| *known = trend.clone());
        node.context.seen.borrow_mut().server.postmaster_alive = false;
        assert_eq!(host::collect_host_facts(&node.context).await.disks[0].fills, 7);
    }

    /// Slots are dropped when this space is low. /proc reports no free space.
    #[actix::test]
    async fn wal_space_is_measured_on_disk_of_pg_wal() {
        let node = FakeNode::new("");
        let has_space = async || {
            publish_full_disks(&node.context).await;
            node.context.seen.borrow().wal_space.map(|space| space.free > 0)
        };
        assert_eq!(has_space().await, Some(true));
        let wal = node.dir.path().join("data/pg_wal");
        std::fs::remove_dir_all(&wal).expect("pg_wal exists");
        std::os::unix::fs::symlink("/proc/sys", &wal).expect("a symlink");
        assert_eq!(has_space().await, Some(false));
    }
}
