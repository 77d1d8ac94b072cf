//! The properties of disks, servers and the network that make Surus drop a slot, close a connection
//! or end a restore.
use serde::{Deserialize, Serialize};
use surus_pure::cluster::Millis;
use surus_pure::postgres::restore::disk_space::FREE_BYTES_MIN;

use super::Plan;
use super::archive::Storage;
use super::other_site::OtherSite;
use crate::engine::rng::Rng;
use crate::postgres::smart_shutdown::SmartShutdown;

/// The default has unlimited disks and connections that resume at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Environment {
    /// The size of each server's WAL volume. A full volume does not stop the server.
    pub wal_volume_bytes: Option<u64>,
    /// The shortest interval between two checkpoints of a server.
    pub checkpoint_ms: Millis,
    /// The beginning and the end of a period in which the primary's archiver fails.
    pub archiver_fails_ms: Option<(Millis, Millis)>,
    /// The time for which each rewind fails before it changes the data.
    pub rewind_fails_ms: Millis,
    /// The beginning and the end of a period in which every request for a promotion fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion_fails_ms: Option<(Millis, Millis)>,
    /// The free space of a member before it restores a backup.
    pub restore_free_bytes: Option<u64>,
    /// Whether a replication connection stays silent after a partition, for as long as it lasted.
    pub tcp_backoff: bool,
    /// Whether `synchronous_commit` is `local`. Only scenario files set this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub local_commits: bool,
    /// Whether `remove_data_directory_on_diverged_timelines` is set. Only scenario files set this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removes_diverged_data: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_receiver: Option<SlowReceiver>,
    /// Only scenario files set this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing_replay: Option<FailingReplay>,
    /// Only scenario files set this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub smart_shutdown: Option<SmartShutdown>,
    /// The storage of the archives. Without it, this site's archive stays empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<Storage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_site: Option<OtherSite>,
}

/// A period in which a standby exits soon after each start, because its replay fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailingReplay {
    pub node: usize,
    pub at_ms: Millis,
    pub ms: Millis,
}

/// A WAL receiver that falls behind for a period, and catches up only afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowReceiver {
    /// The standby, or `None` for a stalled client of the primary, such as pg_receivewal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<usize>,
    pub at_ms: Millis,
    pub ms: Millis,
}

impl SlowReceiver {
    fn generate(plan: &Plan, rng: &mut Rng) -> SlowReceiver {
        let node = Some(rng.below(plan.nodes + 1)).filter(|node| !plan.is_witness(*node));
        let at_ms = rng.between(0, plan.heal_at / 2);
        SlowReceiver { node, at_ms, ms: plan.heal_at - at_ms }
    }
}

/// Generates the environment of a plan. It uses a separate random generator, so that the other
/// parts of the plan are unchanged.
pub(super) fn generate(plan: &Plan) -> Environment {
    let mut rng = Rng::new(plan.seed ^ 0xE2F1_2011);
    let (volume, checkpoint_ms) = (rng.between(8_000, 64_000), rng.between(2_000, 30_000));
    let (fails_at, ms) = (rng.between(0, plan.heal_at), rng.between(5_000, 60_000));
    let free = FREE_BYTES_MIN + rng.between(0, 60_000);
    let mut rewinds = Rng::new(plan.seed ^ 0x2E71_17D5);
    Environment {
        rewind_fails_ms: if rewinds.in_thousand(300) { rewinds.between(1, 50_000) } else { 0 },
        wal_volume_bytes: rng.in_thousand(300).then_some(volume),
        checkpoint_ms: if rng.in_thousand(300) { checkpoint_ms } else { 0 },
        archiver_fails_ms: rng.in_thousand(300).then_some((fails_at, fails_at + ms)),
        restore_free_bytes: rng.in_thousand(150).then_some(free),
        local_commits: false,
        removes_diverged_data: false,
        failing_replay: None,
        smart_shutdown: None,
        tcp_backoff: rng.in_thousand(250),
        slow_receiver: rng.in_thousand(250).then(|| SlowReceiver::generate(plan, &mut rng)),
        promotion_fails_ms: None,
        archive: Storage::generate(plan),
        other_site: OtherSite::generate(plan),
    }
}
