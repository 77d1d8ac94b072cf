//! Writes a member's health into its report, and reads it from the report of any version.
//!
//! Version 0.6.0 has one flag per [`Component`], and otherwise only text. No other file decodes
//! that text.
use crate::cluster::facts::Facts;
use crate::cluster::facts::outage::{Component, Outage, Symptom};

/// Adds an outage to a finished report, together with the flag and the notice that earlier versions
/// read.
pub fn add_outage(facts: &mut Facts, outage: Outage) {
    match outage.symptom.component() {
        Component::Storage => facts.disk_hangs = true,
        Component::Server => facts.postmaster_hangs = true,
    }
    facts.remarks.push(outage.notice());
    facts.outages.push(outage);
}

/// Returns the member's first outage of this component. Version 0.5.0 describes none, although
/// [`Facts::has_outage`] may be true.
pub(crate) fn outage(facts: &Facts, component: Component) -> Option<Outage> {
    let matches = |it: &Outage| it.symptom.component() == component;
    let reported = facts.outages.iter().find(|it| matches(it)).cloned();
    reported.or_else(|| facts.remarks.iter().filter_map(|it| decode(it)).find(matches))
}

fn decode(notice: &str) -> Option<Outage> {
    // Of two symptoms with the same text, the later one is the more general.
    Symptom::ALL.into_iter().rev().find_map(|symptom| {
        let rest = notice.strip_prefix(&Outage { symptom, error: String::new() }.notice())?;
        Some(Outage { symptom, error: rest.strip_prefix(": ").unwrap_or(rest).to_owned() })
    })
}

/// Returns the SQLSTATE with which the member's monitoring query failed, if there is one.
pub(crate) fn sqlstate(facts: &Facts) -> Option<&str> {
    let text = &facts.sql_failure.as_ref()?.text;
    let decoded = || text.rsplit_once("(SQLSTATE ")?.1.get(..5);
    facts.sqlstate.as_deref().or_else(decoded)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::sql::SqlFailure;

    /// Returns the report as it is read if the sender or a relay does not know `key`.
    fn without(facts: &Facts, key: &str) -> Facts {
        let mut sent = json!(facts);
        sent.as_object_mut().expect("an object").shift_remove(key).expect("the key is sent");
        serde_json::from_value(sent).expect("the report is readable")
    }

    #[test]
    fn outage_is_read_from_report_of_either_version() {
        for symptom in Symptom::ALL {
            let (sent, mut facts) = (Outage { symptom, error: "a: b".into() }, Facts::default());
            add_outage(&mut facts, sent.clone());
            let read: Facts = serde_json::from_value(json!(facts)).expect("the report is readable");
            assert_eq!(outage(&read, symptom.component()), Some(sent.clone()));
            let older = without(&facts, "outages");
            assert!(older.has_outage(symptom.component()));
            let decoded = outage(&older, symptom.component()).map(|it| it.to_string());
            assert_eq!(decoded, Some(sent.to_string()));
        }
    }

    #[test]
    fn report_has_the_flag_and_the_notice_of_version_0_6() {
        let sent = |symptom, error: &str| {
            let mut facts = Facts::default();
            add_outage(&mut facts, Outage { symptom, error: error.into() });
            (facts.disk_hangs, facts.postmaster_hangs, facts.remarks.concat())
        };
        let disk = "storage failure: the disk of a tablespace does not respond";
        assert_eq!(sent(Symptom::TablespaceHangs, ""), (true, false, disk.into()));
        let login = "clients cannot work: new clients get no session: FATAL";
        assert_eq!(sent(Symptom::LoginFails, "FATAL"), (false, true, login.into()));
    }

    #[test]
    fn symptom_of_later_version_is_skipped() {
        let mut sent = json!(Facts::default());
        sent["outages"] = json!([{"symptom": "flood"}, {"symptom": "log_hangs"}]);
        let read: Facts = serde_json::from_value(sent).expect("the report is readable");
        let known = Outage { symptom: Symptom::LogHangs, error: String::new() };
        assert_eq!(read.outages, [known]);
    }

    #[test]
    fn sqlstate_is_taken_from_the_text_only_if_the_report_has_none() {
        let failure = SqlFailure { text: "FATAL: no (SQLSTATE 28P01)".into(), denied: true };
        let mut facts = Facts { sql_failure: Some(failure), ..Facts::default() };
        facts.sqlstate = Some("53300".into());
        assert_eq!(sqlstate(&facts), Some("53300"));
        assert_eq!(sqlstate(&without(&facts, "sqlstate")), Some("28P01"));
    }
}
