//! Generates plans for a cluster whose nodes are spread over sites.
use std::fmt;
use std::str::FromStr;

use super::{Adopts, Plan, PlanConstraints};
use crate::engine::rng::Rng;
use crate::fault::{Fault, Target};
use surus_pure::problem::{Problem, problem};

/// The fault kinds that are generated only for a cluster with sites.
pub(crate) const SITE_KINDS: [&str; 2] = ["lose_site", "switch_to_site"];
const NODES_MAX: usize = 9;

/// The number of servers in each site, written as `2+2+1`. `2+2+witness` adds a site that has only
/// a witness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteLayout {
    servers: Vec<usize>,
    has_witness: bool,
}

impl FromStr for SiteLayout {
    type Err = Problem;

    fn from_str(text: &str) -> Result<SiteLayout, Problem> {
        let rest = text.strip_suffix("+witness");
        let count = |part: &str| part.parse().ok().filter(|n| (1..=NODES_MAX).contains(n));
        let servers: Option<Vec<usize>> = rest.unwrap_or(text).split('+').map(count).collect();
        let layout = servers.map(|servers| SiteLayout { servers, has_witness: rest.is_some() });
        layout.filter(|it| it.servers.len() > 1 && it.sites().len() <= NODES_MAX).ok_or_else(|| {
            problem!(
                "`{text}` is not a layout of at most {NODES_MAX} nodes with servers in several \
                 sites; use a form such as 2+2+1 or 2+2+witness"
            )
        })
    }
}

impl fmt::Display for SiteLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<String> = self.servers.iter().map(usize::to_string).collect();
        write!(f, "{}{}", counts.join("+"), if self.has_witness { "+witness" } else { "" })
    }
}

impl SiteLayout {
    /// Returns the site of each node.
    fn sites(&self) -> Vec<String> {
        let counts = self.servers.iter().copied().chain(self.has_witness.then_some(1));
        counts.zip(1..).flat_map(|(count, site)| vec![format!("dc{site}"); count]).collect()
    }

    /// Generates the plan of a seed, and adds sites, a `synchronous_cross_site` and their faults.
    pub(crate) fn plan(&self, seed: u64, wanted: &PlanConstraints) -> Plan {
        let sites = self.sites();
        let wanted = PlanConstraints { nodes: Some(sites.len()), ..wanted.clone() };
        let mut plan = Plan::generate_with(seed, &wanted);
        (plan.sites, plan.witnesses) = (sites, usize::from(self.has_witness));
        plan.adopts = Adopts::Nothing;
        let mut rng = Rng::new(seed ^ 0x517E_5EED);
        // A leader that is alone in its site would correctly never have a `local_only` standby.
        let local = if self.servers.contains(&1) { "prefer_local" } else { "local_only" };
        let values = ["any", local, "prefer_local", "remote_only", "prefer_remote", "balanced"];
        plan.config["synchronous_cross_site"] = values[rng.below(values.len())].into();
        for _ in 0..rng.between(1, 2) {
            let at = rng.between(8_000, plan.heal_at.max(8_001));
            let ms = rng.between(plan.ttl_ms / 2, 5 * plan.ttl_ms);
            let target = Target::random(&mut rng, plan.nodes);
            plan.faults.push((at, Fault::LoseSite { target, ms }));
            plan.heal_at = plan.heal_at.max(at + ms);
        }
        if rng.in_thousand(400) {
            let target = Target::Node(rng.below(plan.nodes));
            plan.faults.push((rng.between(8_000, plan.heal_at), Fault::SwitchToSite { target }));
        }
        plan.faults.retain(|(_, fault)| fault.is_one_of(&wanted.kinds));
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::run::run;

    #[test]
    fn invalid_layout_is_refused() {
        for text in ["", "3", "2+0", "2+witness", "witness+2+2", "5+5", "2+2+w"] {
            assert!(text.parse::<SiteLayout>().is_err(), "{text}");
        }
    }

    /// Spec: SIT-6.
    #[test]
    fn promises_hold_when_sites_are_lost() {
        for text in ["2+2+witness", "2+2+1"] {
            let layout: SiteLayout = text.parse().expect("a layout");
            assert_eq!((layout.to_string().as_str(), layout.sites().len()), (text, 5));
            for seed in 0..3 {
                if let Err(failure) = run(layout.plan(seed, &PlanConstraints::default()), false) {
                    panic!("{text}: {failure}");
                }
            }
        }
    }
}
