//! Converts a member's report in an old dump. Versions 0.5.0 and 0.6.0 reported outages, the
//! SQLSTATE and the reason for an exit only as text.
use crate::cluster::facts::Facts;
use crate::cluster::facts::outage::{Component, Outage, Symptom};

const EXIT_PREFIX: &str = "the daemon exits because it ";
const STORAGE_PREFIX: &str = "storage failure: ";
const SERVER_PREFIX: &str = "clients cannot work: ";
/// The text with which version 0.6.0 described each symptom, after the prefix of its component.
const SYMPTOMS: [(Symptom, &str); 8] = [
    (Symptom::DiskFails, "the disk of the data directory does not accept writes"),
    (Symptom::DiskHangs, "writes to the disk of the data directory are hanging"),
    (Symptom::TablespaceFails, "the disk of a tablespace does not accept writes"),
    (Symptom::TablespaceHangs, "the disk of a tablespace does not respond"),
    (Symptom::LogHangs, "the logging collector blocks every session that logs"),
    (Symptom::PostmasterHangs, "the postmaster does not respond to new connections"),
    (Symptom::LoginFails, "new clients get no session"),
    (Symptom::LoginHangs, "logins do not complete"),
];

/// Sets the typed facts that a report from a dump has only as text. Existing values are kept.
pub fn upgrade_report(facts: &mut Facts) {
    if facts.outages.is_empty() {
        facts.outages = outages(facts);
    }
    if facts.sqlstate.is_none() {
        facts.sqlstate = sqlstate(facts).map(String::from);
    }
    if facts.exit_reason.is_none() {
        let reason = facts.remarks.iter().find_map(|notice| notice.strip_prefix(EXIT_PREFIX));
        facts.exit_reason = reason.map(String::from);
    }
}

fn outages(facts: &Facts) -> Vec<Outage> {
    let described = facts.remarks.iter().filter_map(|notice| outage(notice));
    let mut outages: Vec<_> =
        described.filter(|it| facts.has_outage(it.symptom.component())).collect();
    // Version 0.5.0 has no notice, and reports a failing login in `sql_failure`.
    if let Some(failure) = facts.sql_failure.as_ref().filter(|_| facts.postmaster_hangs)
        && outages.iter().all(|it| it.symptom.component() != Component::Server)
    {
        outages.push(Outage { symptom: Symptom::LoginFails, error: failure.text.clone() });
    }
    outages
}

fn outage(notice: &str) -> Option<Outage> {
    let text = notice.strip_prefix(STORAGE_PREFIX).or(notice.strip_prefix(SERVER_PREFIX))?;
    SYMPTOMS.into_iter().find_map(|(symptom, description)| {
        let rest = text.strip_prefix(description)?;
        Some(Outage { symptom, error: rest.strip_prefix(": ").unwrap_or(rest).to_owned() })
    })
}

fn sqlstate(facts: &Facts) -> Option<&str> {
    facts.sql_failure.as_ref()?.text.rsplit_once("(SQLSTATE ")?.1.get(..5)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFailure;
    use crate::cluster::failover::health::report::add_outage;
    use crate::doctor::disk::report_exit;

    fn upgraded(mut facts: Facts) -> Facts {
        upgrade_report(&mut facts);
        facts
    }

    fn with_refused_login() -> Facts {
        let failure = SqlFailure { text: "FATAL: no (SQLSTATE 28P01)".into(), denied: true };
        Facts { sql_failure: Some(failure), ..Facts::default() }
    }

    #[test]
    fn outage_is_taken_from_its_notice() {
        for symptom in Symptom::ALL {
            let (sent, mut facts) = (Outage { symptom, error: "a: b".into() }, Facts::default());
            add_outage(&mut facts, sent.clone());
            assert_eq!(upgraded(facts.clone()), facts);
            let old = upgraded(Facts { outages: Vec::new(), ..facts });
            assert_eq!(Vec::from_iter(old.outages.iter().map(Outage::notice)), [sent.notice()]);
        }
    }

    #[test]
    fn failed_login_is_an_outage_only_with_the_flag() {
        assert_eq!(upgraded(with_refused_login()).outages, []);
        let old = upgraded(Facts { postmaster_hangs: true, ..with_refused_login() });
        let expected = "new clients get no session: FATAL: no (SQLSTATE 28P01)";
        assert_eq!(Vec::from_iter(old.outages.iter().map(Outage::to_string)), [expected]);
    }

    #[test]
    fn sqlstate_is_taken_from_the_text_only_if_the_report_has_none() {
        assert_eq!(upgraded(with_refused_login()).sqlstate.as_deref(), Some("28P01"));
        let typed = Facts { sqlstate: Some("53300".into()), ..with_refused_login() };
        assert_eq!(upgraded(typed).sqlstate.as_deref(), Some("53300"));
    }

    #[test]
    fn exit_reason_is_taken_from_its_notice() {
        let mut facts = Facts::default();
        report_exit(&mut facts, "could not write".into());
        assert_eq!(upgraded(Facts { exit_reason: None, ..facts.clone() }), facts);
    }
}
