//! The ways in which a standby cluster follows the other site: through one host, a list of hosts or
//! an archive.
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use surus_pure::cluster::Millis;
use surus_pure::config::HostPort;

use super::{Plan, standby_section};
use crate::engine::rng::Rng;
use crate::fault::Fault;

/// The restore_command that reads the other site's archive.
const RESTORE_COMMAND: &str = "fetch other-site %f %p";

/// The behavior of the other site, if `standby_cluster.host` lists several hosts. The last host is
/// its leader, and the other hosts stream from that one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct OtherSite {
    /// Whether the site is itself a standby cluster, whose leader has a slot for this one.
    pub is_standby_cluster: bool,
    /// The beginning and the end of a period in which its leader is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_down_ms: Option<(Millis, Millis)>,
    /// The beginning and the end of a period in which another client uses this cluster's slot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slot_taken_ms: Option<(Millis, Millis)>,
}

impl OtherSite {
    /// Generates the behavior for a plan with several hosts. It uses a separate random generator.
    pub(super) fn generate(plan: &Plan) -> Option<OtherSite> {
        let mut rng = Rng::new(plan.seed ^ 0x07E2_517E);
        let (down_at, down_ms) = (rng.between(0, plan.heal_at), rng.between(2_000, 40_000));
        let taken_until = rng.between(0, plan.heal_at);
        plan.lists_hosts().then(|| OtherSite {
            is_standby_cluster: rng.in_thousand(300),
            leader_down_ms: Some((down_at, plan.heal_at.min(down_at + down_ms))),
            slot_taken_ms: rng.in_thousand(300).then_some((0, taken_until)),
        })
    }

    pub(crate) fn is_leader_down(&self, now: Millis) -> bool {
        self.leader_down_ms.is_some_and(|(from, until)| (from..until).contains(&now))
    }

    pub(crate) fn is_slot_taken(&self, now: Millis) -> bool {
        self.slot_taken_ms.is_some_and(|(from, until)| (from..until).contains(&now))
    }
}

impl Plan {
    /// Gives half of the standby clusters a restore_command or a list of hosts. It uses a separate
    /// random generator.
    pub(super) fn vary_source(&mut self) {
        if !self.standby {
            return;
        }
        let section = &mut self.config["standby_cluster"];
        match Rng::new(self.seed ^ 0xA2C4_F011).below(20) {
            0..3 => *section = json!({"restore_command": RESTORE_COMMAND}),
            3..6 => *section = json!({"host": "far1,far2,far3", "primary_slot_name": "site"}),
            6..10 => section["restore_command"] = RESTORE_COMMAND.into(),
            _ => {}
        }
        if !self.can_swap_roles() {
            self.faults.retain(|(_, fault)| !changes_section(fault));
        }
    }

    /// Returns false if the simulated operator removes `standby_cluster` only at the end. A cluster
    /// without a host cannot see whether the other site writes, so each removal promotes it. The
    /// model of a list of hosts has no role swap.
    pub(crate) fn can_swap_roles(&self) -> bool {
        !self.follows_only_archive() && !self.lists_hosts()
    }

    /// Returns the `standby_cluster` section with which this site follows the other site.
    pub(crate) fn section(&self) -> Value {
        match self.standby {
            true => self.config["standby_cluster"].clone(),
            false => standby_section(),
        }
    }

    /// Returns the address of the other site, if it has a single host.
    pub(crate) fn other_site_address(&self) -> Option<HostPort> {
        let section = &self.config["standby_cluster"];
        let port = section["port"].as_u64().map_or(Some(5432), |port| port.try_into().ok())?;
        Some(HostPort { host: section["host"].as_str()?.into(), port })
    }

    /// Returns true for a standby cluster that has a restore_command.
    pub(crate) fn reads_remote_archive(&self) -> bool {
        self.standby && self.config["standby_cluster"]["restore_command"].is_string()
    }

    /// Returns true for a standby cluster that has no connection to the other site.
    pub(crate) fn follows_only_archive(&self) -> bool {
        self.reads_remote_archive() && !self.config["standby_cluster"]["host"].is_string()
    }

    /// Returns true for a standby cluster that lists several hosts of the other site.
    pub(crate) fn lists_hosts(&self) -> bool {
        let hosts = self.config["standby_cluster"]["host"].as_str();
        self.standby && hosts.is_some_and(|hosts| hosts.contains(','))
    }
}

fn changes_section(fault: &Fault) -> bool {
    matches!(fault, Fault::SitesChange { .. } | Fault::BothSitesWrite | Fault::SectionSlips { .. })
}
