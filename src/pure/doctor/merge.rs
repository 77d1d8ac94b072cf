//! Combines the findings of all members, for `surus doctor` and the web view.
use std::collections::BTreeMap;

use super::order::arrange;
use super::{Finding, Severity};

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
