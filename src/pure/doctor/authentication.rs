//! Findings about client authentication in PostgreSQL.
use super::host::{CERTIFICATE_DAYS_MIN, DAY_S};
use super::{Finding, HostFacts, Severity, critical, warning};
use crate::config::PgUser;
use crate::config::reload_diff::credentials::Account;
use crate::problem::Problem;
use crate::quoting::identifier;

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
///
/// `grants` are the statements for the privileges that the role lacks in `database`.
pub fn unusable_role(
    account: Account,
    user: &PgUser,
    role: Option<Role>,
    (database, grants): (&str, &[String]),
) -> Option<Finding> {
    let (subject, name) = (format!("the role of {}", account.key()), identifier(&user.username));
    let run = |statements: &[String]| {
        let place =
            if grants.is_empty() { String::new() } else { format!(", in the database {database}") };
        format!("run `{}` on the primary{place}", statements.join("; "))
    };
    let Some(role) = role else {
        let attribute = match account {
            Account::Superuser => " SUPERUSER",
            Account::Replication => " REPLICATION",
            Account::Rewind => "",
        };
        let mut remedy =
            run(&[vec![format!("CREATE ROLE {name} LOGIN{attribute}")], grants.to_vec()].concat());
        if user.password.is_some() {
            remedy += &format!(", and {}", set_password(user));
        }
        let text = format!("{subject} does not exist");
        return Some(warning("unusable_role", text, remedy + "; or correct the user name"));
    };
    let alter = |clause: &str| {
        format!("run `{}` on the primary", format_args!("ALTER ROLE {name} {clause}"))
    };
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
    if !grants.is_empty() {
        let text = format!("{subject} lacks privileges that pg_rewind needs");
        return Some(failing(text, run(grants)));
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

/// Returns the advice to change the role's password. psql's command keeps it out of the logs.
fn set_password(user: &PgUser) -> String {
    let command = format!("\\password {}", identifier(&user.username));
    format!("set the role's password to that of the file with `{command}` in psql on the primary")
}

/// Returns the finding for an account whose new credentials, `user`, fail with `problem`.
pub fn previous_credentials(account: Account, user: &PgUser, problem: &Problem) -> Finding {
    let text = format!(
        "the member uses the previous credentials of {}, which a restart of its daemon would \
         discard, because the new ones do not work: {problem}",
        account.key()
    );
    let check = "check the role and pg_hba";
    let first = match user.password {
        Some(_) => format!("{}; if that is done, {check}", set_password(user)),
        None => check.to_owned(),
    };
    let remedy = format!(
        "{first}. The member then switches by itself. To cancel the change, restore the \
         previous values in the file and reload the member"
    );
    warning("previous_credentials", text, remedy)
}

/// Returns the finding for a rewind account, `user`, that the member `source` does not admit.
pub fn rewind_login_refused(user: &PgUser, source: &str, problem: &Problem) -> Finding {
    let text = format!(
        "pg_rewind could not log in to {source}, so this member would need a new copy \
         after it has diverged: {problem}"
    );
    let remedy = format!(
        "correct postgresql.authentication.rewind on this member or pg_hba on {source}, or {}",
        set_password(user)
    );
    warning("rewind_login", text, remedy)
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

    const NO_GRANTS: (&str, &[String]) = ("postgres", &[]);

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
            let found = unusable_role(account, &user, role, NO_GRANTS).expect(fault);
            assert!(found.sentence.contains(fault), "{}", found.sentence);
        }
        assert_eq!(
            unusable_role(Account::Replication, &user, Some(valid(14 * DAY_S)), NO_GRANTS),
            None
        );
        let by_certificate = PgUser { password: None, ..user };
        assert_eq!(
            unusable_role(Account::Replication, &by_certificate, Some(valid(-1)), NO_GRANTS),
            None
        );
    }

    #[test]
    fn statements_name_the_role() {
        let user = PgUser { username: "Re wind".into(), ..PgUser::default() };
        let grants = [String::from("GRANT x")];
        let remedy = |role| {
            unusable_role(Account::Rewind, &user, role, ("app", &grants)).expect("a finding").remedy
        };
        let role =
            Role { can_log_in: true, is_superuser: false, can_replicate: false, valid_s: None };
        assert_eq!(remedy(Some(role)), "run `GRANT x` on the primary, in the database app");
        assert!(remedy(None).starts_with("run `CREATE ROLE \"Re wind\" LOGIN; GRANT x`"));
        assert!(
            remedy(Some(Role { can_log_in: false, ..role }))
                .contains("`ALTER ROLE \"Re wind\" LOGIN`")
        );
    }
}
