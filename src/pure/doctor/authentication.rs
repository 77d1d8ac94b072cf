//! Findings about client authentication in PostgreSQL.
use super::{Finding, HostFacts, Severity, warning};

/// Reports `trust` rules in pg_hba.conf. Only administrators may see this finding.
pub(super) fn trust_rules(host: &HostFacts) -> Option<Finding> {
    match host.trust_rules.as_ref()? {
        Ok(rules) => {
            let text = format!("pg_hba.conf has trust rules, which require no password: {rules}");
            let remedy = "replace trust with peer or scram-sha-256 in postgresql.pg_hba, or in \
                          pg_hba.conf if that key is not set; then run `surus ctl reload`";
            (!rules.is_empty()).then(|| warning("trust_authentication", text, remedy))
        }
        Err(error) => {
            let text = format!("could not check pg_hba.conf for trust rules: {error}");
            let remedy = "query pg_hba_file_rules on this member";
            Some(Finding::new(Severity::Info, "trust_unchecked", text, remedy))
        }
    }
}
