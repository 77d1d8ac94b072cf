//! Findings about sites: whether their loss is survivable, and settings that have no effect.
use std::collections::BTreeSet;

use super::{Finding, Severity, warning};
use crate::api::sites::{SiteLoss, losses};
use crate::api::snapshot::Snapshot;
use crate::cluster::state::Member;
use crate::config::SynchronousMode;

pub fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let members = || snapshot.view.cluster.members.values();
    let mut found = survivability(snapshot);
    found.extend(members().filter_map(|member| of_member(snapshot, member)));
    let sites: BTreeSet<&str> = members().filter_map(Member::site).collect();
    for (at, one) in sites.iter().enumerate() {
        let mut later = sites.iter().skip(at + 1);
        if let Some(other) = later.find(|other| other.to_lowercase() == one.to_lowercase()) {
            let text = format!("the sites {one} and {other} differ only in case, and count as two");
            found.push(warning("site_case", text, "use one spelling, and restart the daemons"));
        }
    }
    let rule = snapshot.dynamic.synchronous_cross_site;
    if !rule.is_any() && snapshot.dynamic.synchronous_mode == SynchronousMode::Off {
        let text = format!("synchronous_cross_site: {rule} has no effect without synchronous_mode");
        found.push(warning("cross_site_unused", text, "set synchronous_mode, or remove the key"));
    }
    found
}

/// Reports each site. A single site and a missing leader have their own findings.
fn survivability(snapshot: &Snapshot) -> Vec<Finding> {
    let losses = losses(snapshot);
    if losses.len() < 2 || snapshot.unlocked() {
        return Vec::new();
    }
    let is_asynchronous = snapshot.dynamic.synchronous_mode == SynchronousMode::Off;
    let finding = |loss: &SiteLoss| {
        let (severity, id, remedy) = match () {
            () if loss.survivable => (Severity::Info, "site_survivable", "no action is needed"),
            () if !loss.keeps_quorum => (Severity::Warning, "site_loss", MORE_VOTERS),
            () if loss.keeps_commits && !loss.keeps_candidate => {
                (Severity::Warning, "site_loss", "run `surus ctl why NAME` for a member elsewhere")
            }
            // The operator has accepted the loss of the last commits.
            () if is_asynchronous && loss.keeps_candidate => (Severity::Info, "site_loss", REMOTE),
            () if !loss.keeps_commits => (Severity::Warning, "site_loss", REMOTE),
            () => (Severity::Warning, "site_loss", MORE_STANDBYS),
        };
        Finding::new(severity, id, loss.describe(), remedy)
    };
    losses.iter().map(finding).collect()
}

const MORE_VOTERS: &str =
    "start the voters that are down, or add one in another site; a witness is sufficient";
const REMOTE: &str = "keep a replica streaming in another site, with synchronous_mode on and \
                      synchronous_cross_site: prefer_remote";
const MORE_STANDBYS: &str = "add a replica that synchronous_cross_site permits in another site, or \
                             use a value that permits more, such as prefer_remote";

/// Reports a member without a site if `synchronous_cross_site` needs one or others have one.
fn of_member(snapshot: &Snapshot, member: &Member) -> Option<Finding> {
    let (cluster, rule) = (&snapshot.view.cluster, snapshot.dynamic.synchronous_cross_site);
    let leads = cluster.leader() == Some(member.name.as_str());
    let could_lead = leads || !member.witness && !member.tags.nofailover();
    let set_site = "set `site` in its configuration file, and restart its daemon";
    let finding = if !rule.is_any() && could_lead && member.site().is_none() {
        let text = format!(
            "has no site, so synchronous_cross_site: {rule} is ignored while it is the leader"
        );
        warning("no_site", text, set_site)
    } else {
        let domains: BTreeSet<String> =
            cluster.members.values().filter_map(|it| it.tags.failure_domain()).collect();
        if domains.len() < 2 || member.tags.failure_domain().is_some() {
            return None;
        }
        warning("no_site", "has no site, so it is assumed to be lost with every site", set_site)
    };
    Some(finding.of(&member.name))
}

#[cfg(test)]
mod tests;
