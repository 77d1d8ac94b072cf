//! Generates individual random faults.
use super::{Fault, Tag, Target};
use crate::engine::rng::Rng;
use crate::model::disk::JournalFate;
use crate::plan::config_changes::Settings;
use surus_pure::cluster::Millis;

/// Generates a fault of one of these kinds, or of any kind if none is given.
pub fn generate_of_kind(kinds: &[String], rng: &mut Rng, nodes: usize, ttl_ms: Millis) -> Fault {
    loop {
        let fault = generate(rng, nodes, ttl_ms);
        if fault.is_one_of(kinds) || !kinds.iter().any(|kind| BASIC_KINDS.contains(&kind.as_str()))
        {
            return fault;
        }
    }
}

/// The kinds that [`generate`] generates. Faults of the other site are generated elsewhere.
pub const BASIC_KINDS: [&str; 11] = [
    "kill_daemon",
    "freeze",
    "power_cut",
    "kill_postgres",
    "cut_one_way",
    "isolate",
    "stick_disk",
    "journal",
    "switchover",
    "stop",
    "reinitialize",
];

/// The kinds that plan generation adds separately: faults of a standby cluster's remote site, lag
/// and operator actions. The last two kinds in the list are generated only on request.
pub const FURTHER_KINDS: [&str; 24] = [
    "order",
    "patch",
    "pause",
    "promote_by_hand",
    "start_by_hand",
    "tag",
    "sites_change",
    "remote_down",
    "remote_replaced",
    "section_slips",
    "stall_streams",
    "restart",
    "cancel_build",
    "fail_operations",
    "hang_operations",
    "remove_data",
    "sleep",
    "wipe_state",
    "replace",
    "comes_late",
    "stranger",
    "both_sites_write",
    "remove_alive",
    "move_node",
];

/// The requests for a rolling restart, which are generated only on request.
pub(crate) const ROLLOUT_KINDS: [&str; 2] = ["rolling_restart", "cancel_rolling_restart"];

/// Generates one fault. Long faults outlast the lease.
pub fn generate(rng: &mut Rng, nodes: usize, ttl_ms: Millis) -> Fault {
    let ms = match rng.below(4) {
        3 => rng.between(ttl_ms * 95 / 100, ttl_ms * 120 / 100), // ends at about the lease expiry
        0 => rng.between(20, ttl_ms / 2),
        1 => rng.between(ttl_ms / 2, 2 * ttl_ms),
        _ => rng.between(ttl_ms, 5 * ttl_ms),
    };
    let target = Target::random(rng, nodes);
    let (from, to) = (rng.below(nodes), rng.below(nodes));
    match rng.below(18) {
        0..=2 => Fault::KillDaemon { target, back_ms: ms },
        3..=4 => Fault::Freeze { target, ms },
        5..=6 => Fault::PowerCut { target, ms },
        7..=8 => Fault::KillPostgres { target },
        9 => Fault::CutOneWay { from, to: if to == from { (from + 1) % nodes } else { to }, ms },
        10..=12 => Fault::Isolate { target, ms },
        13 => Fault::StickDisk { target, ms },
        14 => Fault::Journal { target, fate: fate(rng) },
        15 => Fault::Switchover,
        16 => Fault::Stop { target, ms },
        _ => Fault::Reinitialize { target },
    }
}

fn fate(rng: &mut Rng) -> JournalFate {
    match rng.below(5) {
        0 | 1 => JournalFate::DiesBefore,
        2 | 3 => JournalFate::DiesAfter,
        _ => JournalFate::Refuses,
    }
}

/// Generates a switchover or failover to a member. Most are scheduled for later.
pub fn order(rng: &mut Rng, nodes: usize) -> Fault {
    let target = Target::Node(rng.below(nodes));
    let failover = rng.in_thousand(300);
    let in_ms = [0, 2_000, 600_000][rng.below(3)];
    Fault::Order { target, failover, in_ms }
}

/// Generates a change of one or two settings.
pub fn patch(rng: &mut Rng, standby: bool) -> Fault {
    Fault::Patch(Settings::random(rng, standby))
}

/// Generates a tag change for one member.
pub fn tag(rng: &mut Rng, nodes: usize) -> Fault {
    Fault::Tag { target: Target::random(rng, nodes), tag: Tag::random(rng) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The kinds that a user may request are exactly the kinds that can be generated.
    #[test]
    fn listed_kinds_equal_generated_kinds() {
        let mut rng = Rng::new(1);
        let generated: BTreeSet<String> =
            (0..2000).map(|_| generate(&mut rng, 3, 3000).kind()).collect();
        assert_eq!(generated, BASIC_KINDS.iter().map(|kind| kind.to_string()).collect());
    }
}
