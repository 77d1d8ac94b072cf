//! Findings about client authentication in PostgreSQL.
use super::host::{CERTIFICATE_DAYS_MIN, DAY_S};
use super::{Finding, HostFacts, Severity, critical, warning};
use crate::config::PgUser;

/// An account of `postgresql.authentication`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account {
    Superuser,
    Replication,
    Rewind,
}

/// The attributes of a role in `pg_roles`.
#[derive(Clone, Copy, Debug)]
pub struct Role {
    pub can_log_in: bool,
    pub is_superuser: bool,
    pub can_replicate: bool,
    /// The seconds until the password expires, negative once it has expired.
    pub valid_s: Option<i64>,
}

/// Reports an account whose next login will fail because of its `role`, which is `None` if it does
/// not exist. Open connections hide that, and PostgreSQL reports an expired password as a wrong one.
pub fn unusable_role(account: Account, user: &PgUser, role: Option<Role>) -> Option<Finding> {
    let subject = match account {
        Account::Superuser => "the role of postgresql.authentication.superuser",
        Account::Replication => "the role of postgresql.authentication.replication",
        Account::Rewind => "the role of postgresql.authentication.rewind",
    };
    let Some(role) = role else {
        let remedy = "create the role on the primary, or correct the user name";
        return Some(warning("unusable_role", format!("{subject} does not exist"), remedy));
    };
    let alter = |clause: &str| format!("run ALTER ROLE NAME {clause} on the primary");
    let lacking = match account {
        _ if !role.can_log_in => Some("LOGIN"),
        _ if role.is_superuser => None,
        Account::Superuser => Some("SUPERUSER"),
        Account::Replication => (!role.can_replicate).then_some("REPLICATION"),
        Account::Rewind => None,
    };
    // Without the rewind account, a former primary can still be copied again.
    let failing = |text: String, remedy: String| match account {
        Account::Rewind => warning("unusable_role", text, remedy),
        _ => critical("unusable_role", text, remedy),
    };
    if let Some(attribute) = lacking {
        return Some(failing(
            format!("{subject} lacks the attribute {attribute}"),
            alter(attribute),
        ));
    }
    let days = role.valid_s.filter(|_| user.password.is_some())?.div_euclid(DAY_S);
    let remedy = format!("{}, or set a later date", alter("VALID UNTIL 'infinity'"));
    if days < 0 {
        let text = format!("the password of {subject} has expired, so new connections fail");
        return Some(failing(text, remedy));
    }
    let text = format!("the password of {subject} expires in {days} days");
    (days < CERTIFICATE_DAYS_MIN).then(|| warning("role_expires", text, remedy))
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Secret;

    #[test]
    fn role_whose_next_login_would_fail_is_reported() {
        let password = Some(Secret("x".into()));
        let user = PgUser { username: "u".into(), password, options: Vec::new() };
        let fit =
            Role { can_log_in: true, is_superuser: false, can_replicate: true, valid_s: None };
        let valid = |seconds| Role { valid_s: Some(seconds), ..fit };
        for (account, role, fault) in [
            (Account::Replication, Some(valid(DAY_S)), "expires in 1 days"),
            (Account::Rewind, Some(valid(-1)), "has expired"),
            (Account::Replication, Some(Role { can_replicate: false, ..fit }), "REPLICATION"),
            (Account::Rewind, Some(Role { can_log_in: false, ..fit }), "LOGIN"),
            (Account::Superuser, Some(fit), "SUPERUSER"),
            (Account::Rewind, None, "does not exist"),
        ] {
            let found = unusable_role(account, &user, role).expect(fault);
            assert!(found.sentence.contains(fault), "{}", found.sentence);
        }
        assert_eq!(unusable_role(Account::Replication, &user, Some(valid(14 * DAY_S))), None);
        let by_certificate = PgUser { password: None, ..user };
        assert_eq!(unusable_role(Account::Replication, &by_certificate, Some(valid(-1))), None);
    }
}
