//! Parses `restapi.users`: the REST API's users, each with a password or certificate and a role.
use std::collections::BTreeSet;

use serde::Serialize;

use crate::config::parse::reader::Section;
use crate::config::{Credentials, RestApi, Secret, ServerTls, VerifyClient, fingerprint};

/// The role of a REST API user. Each role includes the privileges of the preceding roles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum RestRole {
    /// May read data that requires authentication: a complete dump and the operator requests.
    #[default]
    Viewer,
    /// May perform routine on-call operations: switchover, restart, reinitialization and pause.
    Operator,
    /// May change the membership and configuration, which can run commands, and read its secrets.
    Admin,
}

/// One entry of `restapi.users`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RestUser {
    /// Name and password. A user without a password presents a certificate.
    pub login: Credentials,
    /// The certificate's [`fingerprint`]. `None` for a user with a password.
    pub cert_sha256: Option<String>,
    pub role: RestRole,
}

impl RestApi {
    /// Returns all users that have a password. The user in `restapi.authentication` is an admin.
    pub fn logins(&self) -> impl Iterator<Item = (&Credentials, RestRole)> {
        let first = self.authentication.iter().map(|login| (login, RestRole::Admin));
        // A user without a password would otherwise accept an empty password.
        let others = self.users.iter().filter(|user| user.login.password.is_some());
        first.chain(others.map(|user| (&user.login, user.role)))
    }

    /// Returns true if any user is configured, with a password or a certificate. Unauthenticated
    /// clients can then neither make changes nor see secrets.
    pub fn requires_authentication(&self) -> bool {
        self.authentication.is_some() || !self.users.is_empty()
    }

    /// Returns true if changes must come from a listed address.
    pub fn has_allowlist(&self) -> bool {
        !self.allowlist.is_empty() || self.allowlist_include_members
    }

    /// Returns the requests that require a client certificate.
    pub fn verify_client(&self) -> VerifyClient {
        self.tls.as_ref().map(|tls| tls.verify_client).unwrap_or_default()
    }

    /// Returns true if no login, allowlist or client certificate determines who may make changes.
    pub fn admits_by_default(&self) -> bool {
        let has_certificates = self.verify_client() != VerifyClient::None;
        !(self.requires_authentication() || self.has_allowlist() || has_certificates)
    }
}

pub(crate) fn users(section: &Section, tls: Option<&ServerTls>) -> Vec<RestUser> {
    let mut names: BTreeSet<String> =
        section.child("authentication").text("username").into_iter().collect();
    let (mut users, mut has_admin) = (Vec::new(), !names.is_empty());
    let mut certificates = BTreeSet::new();
    for entry in section.items("users") {
        let user = user(&entry);
        has_admin |= user.role == RestRole::Admin;
        check_certificate(&entry, &user, &mut certificates, tls);
        if !names.insert(user.login.username.clone()) {
            entry.fault("name", format!("`{}` is listed twice", user.login.username));
        }
        users.push(user);
    }
    if !users.is_empty() && !has_admin {
        let text = "has no admin, and restapi.authentication is not set, so no user can change the \
             configuration or the membership from another host; give one user `role: admin`";
        section.warn("users", text);
    }
    users
}

fn user(entry: &Section) -> RestUser {
    for (key, _) in entry.entries() {
        if !["name", "password", "cert_sha256", "role"].contains(&key.as_str()) {
            entry.fault(
                key,
                "is unknown; the keys of a user are name, role, and either password or cert_sha256",
            );
        }
    }
    let username = entry.required_text("name", "grafana");
    if username.contains(':') {
        entry.fault(
            "name",
            "must not contain a colon, which ends the user name in HTTP basic authentication",
        );
    }
    let cert_sha256 = certificate(entry);
    let has_certificate = entry.filled("cert_sha256").is_some();
    let password = (!has_certificate).then(|| Secret(entry.required_text("password", "secret")));
    let role = match entry.word("role", &["viewer", "operator", "admin"]).as_deref() {
        Some("admin") => RestRole::Admin,
        Some("operator") => RestRole::Operator,
        _ => RestRole::Viewer,
    };
    RestUser { login: Credentials { username, password }, cert_sha256, role }
}

/// Reports a certificate that no client can present, or that two users share.
fn check_certificate(
    entry: &Section,
    user: &RestUser,
    seen: &mut BTreeSet<String>,
    tls: Option<&ServerTls>,
) {
    let Some(certificate) = &user.cert_sha256 else { return };
    if tls.is_none_or(|tls| tls.verify_client == VerifyClient::None) {
        let why = "needs restapi.verify_client; otherwise clients are not asked for a certificate";
        entry.fault("cert_sha256", why);
    }
    if !seen.insert(certificate.clone()) {
        entry.fault("cert_sha256", "is already used by another user");
    }
}

fn certificate(entry: &Section) -> Option<String> {
    let text = entry.filled_text("cert_sha256")?;
    if entry.filled("password").is_some() {
        entry.fault(
            "cert_sha256",
            "is set together with a password; a user must have only one of them",
        );
    }
    let found = fingerprint(&text);
    if found.is_none() {
        let why = "must be 64 hexadecimal digits, as printed by `openssl x509 -noout -fingerprint \
             -sha256 -in FILE`";
        entry.fault("cert_sha256", why);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load;

    fn read(users: &str) -> Result<RestApi, Vec<String>> {
        let text = format!(
            "scope: s\nname: n\nraft: {{data_dir: /r, self_addr: 127.0.0.1:2380}}\nrestapi:\n  listen: 127.0.0.1\n  \
             authentication: {{username: boss, password: p}}\n  users:\n{users}"
        );
        let config = load("surus.yml".as_ref(), &text, &Default::default())
            .map_err(|faults| faults.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        Ok(config.restapi)
    }

    fn with(users: &str) -> Result<Vec<(String, RestRole)>, Vec<String>> {
        let logins = |restapi: RestApi| {
            restapi.logins().map(|(login, role)| (login.username.clone(), role)).collect()
        };
        read(users).map(logins)
    }

    /// Spec: SEC-26.
    #[test]
    fn users_have_roles_and_authentication_user_is_admin() {
        let users =
            "  - {name: grafana, password: g}\n  - {name: oncall, password: o, role: operator}\n";
        let wanted = [
            ("boss", RestRole::Admin),
            ("grafana", RestRole::Viewer),
            ("oncall", RestRole::Operator),
        ];
        assert_eq!(with(users), Ok(wanted.map(|(name, role)| (name.to_owned(), role)).to_vec()));
    }

    /// Otherwise an empty password would authenticate as that user.
    /// Spec: SEC-26.
    #[test]
    fn certificate_user_has_no_password() {
        let asked = "  certfile: /c\n  cafile: /ca\n  verify_client: optional\n";
        let printed = ["AB"; 32].join(":");
        let user = format!("    - {{name: oncall, cert_sha256: '{printed}', role: operator}}\n");
        let restapi = read(&format!("{user}{asked}")).expect("the file is valid");
        assert_eq!(restapi.users[0].cert_sha256, Some("ab".repeat(32)));
        assert_eq!(restapi.logins().count(), 1, "only the user of restapi.authentication");
        assert!(RestApi { authentication: None, ..restapi }.requires_authentication());
        let other = user.replace("oncall", "other");
        let both = user.replace("role", "password: geheim, role");
        for (users, expected) in [
            (user.clone(), "users[0].cert_sha256: needs restapi.verify_client"),
            (
                format!("{user}{other}{asked}"),
                "users[1].cert_sha256: is already used by another user",
            ),
            (format!("{both}{asked}"), "a user must have only one of them"),
            (format!("    - {{name: a, cert_sha256: 'AB:CD'}}\n{asked}"), "64 hexadecimal digits"),
        ] {
            let faults = read(&users).expect_err(expected).join("\n");
            assert!(
                faults.contains(expected) && !faults.contains("geheim"),
                "{expected}: {faults}"
            );
        }
    }

    /// Until the first user is configured, this host, the members and every client with a signed
    /// certificate may change everything.
    /// Spec: SEC-26.
    #[test]
    fn users_without_admin_cause_warning() {
        let warns = |login: &str, role: &str| {
            let text = format!(
                "scope: s\nname: n\nraft: {{data_dir: /r, self_addr: 127.0.0.1:2380}}\nrestapi:\n  \
                 listen: 127.0.0.1\n  {login}\n  users: [{{name: a, password: p, role: {role}}}]\n"
            );
            let config = load("surus.yml".as_ref(), &text, &Default::default());
            let warnings = config.expect("the file is valid").warnings;
            warnings.iter().any(|warning| warning.contains("restapi.users: has no admin"))
        };
        assert!(warns("", "operator") && !warns("", "admin"));
        assert!(!warns("authentication: {username: boss, password: p}", "viewer"));
    }

    #[test]
    fn every_user_error_is_reported_with_its_line() {
        let users = "  - {name: boss, password: x}\n  - {name: a, role: king, password: x}\n  - {name: 'b:c'}\n";
        let faults = with(users).expect_err("five mistakes").join("\n");
        for part in [
            "`boss` is listed twice",
            "one of viewer, operator, admin",
            "a colon",
            "users[2].password",
        ] {
            assert!(faults.contains(part), "{part}: {faults}");
        }
        assert!(faults.contains("surus.yml:9"), "{faults}");
        let faults = with("    oncall: {password: x}\n").expect_err("a map").join("\n");
        assert!(faults.contains("a list"), "{faults}");
    }
}
