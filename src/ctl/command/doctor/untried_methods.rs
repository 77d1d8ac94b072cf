//! Reports replica creation methods that no member has used recently. Otherwise an unrestorable
//! backup would only be discovered when it is needed.
use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use surus_pure::doctor::{Finding, Severity};
use surus_pure::quoting::ctl;

/// The methods that a member has not used for 30 days, or `None` if it does not report them.
pub type Untried = Option<BTreeSet<String>>;

/// Extracts the untried methods from a member's `GET /doctor` response.
pub fn untried(answer: &Value) -> Untried {
    Deserialize::deserialize(&answer["untried_methods"]).ok()
}

/// Returns a finding for the methods that every member lists as untried. There is no finding if a
/// member does not report its methods, because it may have used any of them. A single-member
/// cluster creates no replicas and has no finding either.
pub fn finding(scope: &str, reports: Vec<Untried>) -> Option<Finding> {
    let reports =
        reports.into_iter().collect::<Option<Vec<_>>>().filter(|reports| reports.len() > 1)?;
    let untried_by_all = reports.into_iter().reduce(|one, other| &one & &other)?;
    let names: Vec<&str> = untried_by_all.iter().map(String::as_str).collect();
    let first = names.first()?;
    Some(Finding {
        severity: Severity::Info,
        member: None,
        id: "method_untried".into(),
        sentence: format!(
            "no replica was created with {} in the last 30 days, so it is not known whether that \
             works",
            names.join(" or ")
        ),
        remedy: format!(
            "test it with `{}` while another replica is streaming",
            ctl("reinit").operand(scope).operand("NAME").option("--method", first)
        ),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Spec: CON-18.
    #[test]
    fn method_untried_by_all_members_is_reported() {
        let reports = |answers: &[Value]| {
            let reports = answers.iter().map(|names| untried(&json!({ "untried_methods": names })));
            finding("main", reports.collect()).map(|one| (one.severity, one.sentence, one.remedy))
        };
        let [both, one, none] = [json!(["a", "b"]), json!(["b"]), json!([])];
        let (severity, message, remedy) =
            reports(&[both.clone(), one]).expect("b is untried on both members");
        assert_eq!(severity, Severity::Info, "a new cluster has not created a replica yet");
        assert!(message.starts_with("no replica was created with b in the last"), "{message}");
        assert!(remedy.contains("`surus ctl reinit main NAME --method b`"), "{remedy}");
        assert_eq!(reports(&[both.clone(), none]), None);
        assert_eq!(
            reports(&[both.clone(), Value::Null]),
            None,
            "one member does not report its methods"
        );
        assert_eq!(reports(&[both]), None, "a single member creates no replicas");
    }
}
