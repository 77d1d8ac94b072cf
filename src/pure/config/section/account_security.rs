//! Checks the libpq security settings of the accounts in `postgresql.authentication`.
use crate::config::PgUser;
use crate::config::parse::reader::Section;
use crate::config::value::scalar::python_text;
use crate::postgres::connection_security::{
    Unusable, not_implemented, refused_in_own_sessions, rejected_by_libpq, requires_channel_binding,
};

/// Rejects libpq restrictions that no connection of the account would enforce. As unknown keys they
/// would only cause a warning.
pub(crate) fn check_restrictions(account: &Section) {
    for (key, node) in account.entries().iter().filter(|(_, node)| !node.is_null()) {
        if let Some(Unusable { keyword, reason }) =
            not_implemented(key, &python_text(&node.value()))
        {
            account.fault(keyword, reason);
        }
    }
}

/// Rejects settings with which the daemon cannot connect to the local server.
pub(crate) fn check_superuser(account: &Section, user: &PgUser, uses_unix_socket: bool) {
    if let Some(Unusable { keyword, reason }) = refused_in_own_sessions(&user.options) {
        account.fault(keyword, reason);
    } else if uses_unix_socket && requires_channel_binding(&user.options) {
        let reason = "`require` needs TLS, which is not available on a Unix socket; set \
             postgresql.use_unix_socket to false, or use `prefer`";
        account.fault("channel_binding", reason);
    }
}

/// Warns about settings with which libpq will reject every connection of the account.
pub(crate) fn check_libpq_account(account: &Section, user: &PgUser) {
    if let Some(Unusable { keyword, reason }) = rejected_by_libpq(&user.options) {
        account.warn(keyword, format!("{reason}; until then this account cannot connect"));
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::{Fault, read_parts};

    /// Returns the errors and the warnings for a file that has these settings for one account.
    fn check(account: &str, settings: &str, uses_unix_socket: bool) -> (String, String) {
        let accounts = ["superuser", "replication", "rewind"].map(|name| {
            format!("{name}: {{username: u, {}}}", if name == account { settings } else { "" })
        });
        let text = format!(
            "scope: s\nname: n\nrestapi: {{listen: 'h:1'}}\nraft: {{data_dir: /r, self_addr: 'h:2'}}\n\
             postgresql: {{listen: 'h:3', data_dir: /d, use_unix_socket: {uses_unix_socket}, \
             authentication: {{{}}}}}\n",
            accounts.join(", ")
        );
        let reading = read_parts(Path::new("f"), &[("f".into(), text)], &Default::default());
        let lines = |faults: &[Fault]| faults.iter().map(Fault::to_string).collect::<String>();
        (lines(&reading.faults), lines(&reading.warnings))
    }

    #[test]
    fn setting_that_cannot_take_effect_is_refused() {
        for (account, key, value, uses_unix_socket) in [
            ("superuser", "gssencmode", "require", false),
            ("superuser", "channel_binding", "required", false),
            ("superuser", "channel_binding", "require", true),
            ("replication", "require_auth", "scram-sha-256", false),
            ("rewind", "ssl_min_protocol_version", "TLSv1.3", false),
        ] {
            let (faults, _) = check(account, &format!("{key}: {value}"), uses_unix_socket);
            assert!(faults.contains(&format!("authentication.{account}.{key}:")), "{key} {faults}");
        }
    }

    #[test]
    fn setting_that_libpq_enforces_is_accepted() {
        let (faults, warnings) = check("replication", "gssencmode: require", true);
        assert!(faults.is_empty() && !warnings.contains("gssencmode"), "{faults} {warnings}");
        let (faults, warnings) = check("rewind", "sslnegotiation: direct", false);
        assert!(faults.is_empty() && warnings.contains("cannot connect"), "{faults} {warnings}");
    }
}
