//! Combines the findings of all members, for `surus doctor` and the web view.
use std::collections::BTreeMap;

use super::order::arrange;
use super::{Finding, Severity, warning};

/// Returns the finding for a member that could not be queried, so that it never appears healthy.
pub fn query_failed(member: &str, error: &str) -> Finding {
    let remedy = "fix the reported error; if the member does not respond, start its daemon or restore \
         connectivity to restapi.connect_address";
    Finding {
        severity: Severity::Warning,
        member: Some(member.into()),
        id: "unasked".into(),
        sentence: format!("could not get findings from the member's REST API: {error}"),
        remedy: remedy.into(),
    }
}

/// Adapts the `report` of a member that responds over REST, but that `observer` does not reach over
/// Raft. Its findings about the rest of the cluster are dropped, because its view is outdated.
/// `awaited` is what prevents the member from joining, if it knows that.
pub fn without_raft(
    (member, address): (&str, &str),
    observer: &str,
    awaited: Option<&str>,
    mut report: Vec<Finding>,
) -> Vec<Finding> {
    let mut text = format!(
        "the member's daemon responds on its REST port, but has no working Raft connection to \
         {observer}"
    );
    text.extend(awaited.map(|it| format!("; it is waiting for {it}")));
    let remedy = format!(
        "check that the firewall and the network allow Raft traffic in both directions, and that \
         {address} is still the address of {member} (raft.self_addr); the daemons' logs have the \
         connection errors"
    );
    report.retain(|finding| finding.member.as_deref() == Some(member));
    report.push(warning("raft_unreachable", text, remedy).of(member));
    report
}

/// Merges the members' reports, whose wording and numbers can differ. A rule can give several
/// findings about one member, so all of them are taken from the report with the most severe one.
pub fn merged(reports: &[Vec<Finding>]) -> Vec<Finding> {
    let mut numbered: Vec<(usize, &Finding)> = (0..)
        .zip(reports)
        .flat_map(|(number, report)| report.iter().map(move |finding| (number, finding)))
        .collect();
    numbered.sort_by_key(|(number, finding)| (finding.severity, *number));
    let mut chosen = BTreeMap::new();
    numbered
        .retain(|&(number, one)| *chosen.entry((&one.member, &one.id)).or_insert(number) == number);
    arrange(&Vec::from_iter(numbered.into_iter().map(|(_, finding)| finding.clone())))
}
