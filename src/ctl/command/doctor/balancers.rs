//! Checks the load balancer health checks that the members have observed. A load balancer that
//! never checks a member finds no leader when that member becomes the leader.
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde_json::Value;

use crate::ctl::select::Member;
use surus_pure::doctor::{Finding, Severity};

/// Longest acceptable health check interval. A slower load balancer detects a new leader late.
const CHECK_INTERVAL_MAX_MS: u64 = 10_000;

/// The load balancers that send leader health checks to one member.
pub struct HealthChecks {
    member: String,
    /// The health check interval in ms, keyed by load balancer address.
    intervals_ms: BTreeMap<IpAddr, u64>,
}

impl HealthChecks {
    /// Parses a member's response. Returns `None` if the member can never lead or does not report
    /// its load balancers. A member reports them only after its first minute, and only to an admin.
    pub fn of(member: &Member, answer: &Value) -> Option<HealthChecks> {
        let rows = answer["balancers"].as_array()?;
        // A client on the member's own host may connect through the member's advertised address.
        let own = member.base.url.rsplit('/').next().and_then(|at| at.parse::<SocketAddr>().ok());
        let balancer = |row: &Value| {
            let address = row["address"].as_str()?.parse::<IpAddr>().ok()?;
            let is_own = own.is_some_and(|own| own.ip() == address);
            let address = if is_own { Ipv4Addr::LOCALHOST.into() } else { address };
            Some((address, row["every_ms"].as_u64()?))
        };
        let may_lead = !member.row.nofailover();
        let intervals_ms = rows.iter().filter_map(balancer).collect();
        may_lead.then(|| HealthChecks { member: member.name.clone(), intervals_ms })
    }
}

pub fn findings(members: &[HealthChecks]) -> Vec<Finding> {
    let unasked = members.iter().filter_map(|member| unchecked_member(member, members));
    unasked.chain(slow_balancers(members)).collect()
}

/// Returns a finding if load balancers check other members but not `member`. A client that checks
/// only one member may be a script dedicated to that member, so that case is only informational.
fn unchecked_member(member: &HealthChecks, members: &[HealthChecks]) -> Option<Finding> {
    // A load balancer on the member's own host may use a different address for this member.
    if member.intervals_ms.keys().any(IpAddr::is_loopback) {
        return None;
    }
    let mut others: BTreeMap<IpAddr, usize> = BTreeMap::new();
    for address in members.iter().flat_map(|other| other.intervals_ms.keys()) {
        if !address.is_loopback() && !member.intervals_ms.contains_key(address) {
            *others.entry(*address).or_default() += 1;
        }
    }
    let severity = match others.values().max()? {
        1 => Severity::Info,
        _ => Severity::Warning,
    };
    let names: Vec<String> = others.keys().map(IpAddr::to_string).collect();
    Some(Finding {
        severity,
        member: Some(member.member.clone()),
        id: "balancer_unaware".into(),
        sentence: format!(
            "these load balancers send leader health checks to other members but not to this one, \
             so clients would not find it after a promotion: {}",
            names.join(", ")
        ),
        remedy: "add this member to the load balancer configuration".into(),
    })
}

fn slow_balancers(members: &[HealthChecks]) -> Option<Finding> {
    let all =
        members.iter().flat_map(|member| &member.intervals_ms).filter(|(at, _)| !at.is_loopback());
    let slow: BTreeMap<&IpAddr, u64> = all
        .filter(|(_, every)| **every > CHECK_INTERVAL_MAX_MS)
        .map(|(at, every)| (at, *every))
        .collect();
    let reported = slow.iter().map(|(at, every)| format!("{at} every {} s", every / 1000));
    let reported: Vec<String> = reported.collect();
    (!reported.is_empty()).then(|| Finding {
        severity: Severity::Info,
        member: None,
        id: "balancer_slow".into(),
        sentence: format!(
            "these load balancers have a long health check interval and detect a new leader late: \
             {}",
            reported.join(", ")
        ),
        remedy:
            "set the health check interval to one or two seconds (`inter 1s fall 2` in HAProxy)"
                .into(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ctl::testing::typed;

    /// Returns the findings for members that observed the given load balancers and intervals (ms).
    fn found(seen: &[&[(&str, u64)]]) -> Vec<(Severity, Option<String>, String)> {
        let members: Vec<HealthChecks> =
            seen.iter().enumerate().map(|(at, seen)| health_checks(at, seen)).collect();
        let found = findings(&members).into_iter();
        found.map(|one| (one.severity, one.member, one.id)).collect()
    }

    fn health_checks(at: usize, seen: &[(&str, u64)]) -> HealthChecks {
        let row =
            |(address, every_ms): &(&str, u64)| json!({"address": address, "every_ms": every_ms});
        let rows: Vec<Value> = seen.iter().map(row).collect();
        let base = (&format!("http://10.0.0.{at}:8008")).into();
        let member = Member { name: format!("n{at}"), base, row: Default::default() };
        HealthChecks::of(&member, &json!({ "balancers": rows }))
            .expect("the member can become the leader")
    }

    /// n2 was added to the cluster but not to the HAProxy configuration.
    /// Spec: CON-18.
    #[test]
    fn member_unchecked_by_balancer_is_reported() {
        let (balancer, other) = (("10.0.0.9", 2_000), ("10.0.0.8", 2_000));
        assert_eq!(found(&[&[balancer], &[balancer], &[balancer]]), []);
        let unaware =
            |severity| (severity, Some(String::from("n2")), String::from("balancer_unaware"));
        assert_eq!(found(&[&[balancer], &[balancer], &[]]), [unaware(Severity::Warning)]);
        assert_eq!(found(&[&[balancer, other], &[balancer, other], &[other]]).len(), 1);
        assert_eq!(
            found(&[&[balancer], &[balancer], &[("127.0.0.1", 9)]]),
            [],
            "the load balancer is on the member's host"
        );
        let own = [("10.0.0.0", 30_000), ("10.0.0.1", 30_000)];
        assert_eq!(found(&[&own[..1], &own[1..]]), [], "each member is checked from its own host");
        let slow = (Severity::Info, None, String::from("balancer_slow"));
        assert_eq!(found(&[&[("10.0.0.9", 30_000)]]), [slow]);
    }

    #[test]
    fn nofailover_and_non_reporting_members_are_skipped() {
        let member = |row| Member { name: "n1".into(), base: Default::default(), row };
        let reported = json!({"balancers": []});
        assert!(
            HealthChecks::of(&member(typed(&json!({}))), &json!({"balancers": null})).is_none()
        );
        assert!(HealthChecks::of(&member(typed(&json!({}))), &reported).is_some());
        assert!(
            HealthChecks::of(&member(typed(&json!({"tags": {"nofailover": true}}))), &reported)
                .is_none()
        );
    }
}
