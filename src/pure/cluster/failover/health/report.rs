//! Writes a member's outages into its report, and reads them from there.
use crate::cluster::facts::Facts;
use crate::cluster::facts::outage::{Component, Outage};

/// Adds an outage to a report, with the flag of its component and a notice for the member list.
pub fn add_outage(facts: &mut Facts, outage: Outage) {
    match outage.symptom.component() {
        Component::Storage => facts.disk_hangs = true,
        Component::Server => facts.postmaster_hangs = true,
    }
    facts.remarks.push(outage.notice());
    facts.outages.push(outage);
}

/// Returns the member's first outage of this component. [`Facts::has_outage`] can be true without
/// one, as for a standby that has no space for another WAL segment.
pub(crate) fn outage(facts: &Facts, component: Component) -> Option<&Outage> {
    facts.outages.iter().find(|it| it.symptom.component() == component)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::facts::outage::Symptom;

    #[test]
    fn outage_is_read_from_report() {
        for symptom in Symptom::ALL {
            let (sent, mut facts) = (Outage { symptom, error: "a: b".into() }, Facts::default());
            add_outage(&mut facts, sent.clone());
            let read: Facts = serde_json::from_value(json!(facts)).expect("the report is readable");
            assert_eq!(outage(&read, symptom.component()), Some(&sent));
        }
    }

    #[test]
    fn report_has_the_flag_and_the_notice_of_an_outage() {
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
}
