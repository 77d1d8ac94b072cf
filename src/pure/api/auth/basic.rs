//! Builds and checks the header of HTTP basic authentication.
use base64::prelude::{BASE64_STANDARD, Engine};
use subtle::ConstantTimeEq;

use crate::config::{Credentials, RestRole};

/// The reason why a request is refused, which determines the response text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Missing,
    Wrong,
}

impl Refusal {
    pub fn text(self) -> &'static str {
        match self {
            Refusal::Missing => "no auth header received",
            Refusal::Wrong => "not authenticated",
        }
    }
}

/// Returns the value of the `Authorization` header for these credentials.
pub fn header(credentials: &Credentials) -> String {
    let password = credentials.password.as_ref().map_or("", |secret| secret.0.as_str());
    let pair = format!("{}:{password}", credentials.username);
    format!("Basic {}", BASE64_STANDARD.encode(pair))
}

/// Checks the header against `credentials`, in a time that does not depend on where they differ.
pub fn check(received: Option<&[u8]>, credentials: &Credentials) -> Result<(), Refusal> {
    let received = received.ok_or(Refusal::Missing)?;
    let expected = header(credentials);
    if received.ct_eq(expected.as_bytes()).into() { Ok(()) } else { Err(Refusal::Wrong) }
}

/// Returns the login that matches the header. All logins are compared, so that the timing does not
/// reveal which users exist.
///
/// # Errors
/// Returns an error if the header is missing or matches no login.
pub fn authenticate<'a>(
    received: Option<&[u8]>,
    logins: impl Iterator<Item = (&'a Credentials, RestRole)>,
) -> Result<(&'a Credentials, RestRole), Refusal> {
    let mut found = Err(if received.is_none() { Refusal::Missing } else { Refusal::Wrong });
    for login in logins {
        if check(received, login.0).is_ok() {
            found = Ok(login);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Secret;

    fn user(name: &str, password: &str) -> Credentials {
        Credentials { username: name.into(), password: Some(Secret(password.into())) }
    }

    #[test]
    fn header_matches_rfc_example() {
        // The example from RFC 7617.
        assert_eq!(header(&user("Aladdin", "open sesame")), "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
    }

    #[test]
    fn only_exact_header_is_accepted() {
        let user = user("u", "p");
        let right = header(&user);
        assert_eq!(check(Some(right.as_bytes()), &user), Ok(()));
        assert_eq!(check(None, &user), Err(Refusal::Missing));
        assert_eq!(check(Some(b""), &user), Err(Refusal::Wrong));
        assert_eq!(check(Some(&right.as_bytes()[..5]), &user), Err(Refusal::Wrong));
        assert_eq!(check(Some(b"Basic dTpx"), &user), Err(Refusal::Wrong));
    }

    #[test]
    fn header_authenticates_its_own_user() {
        let (a, b) = (user("a", "p"), user("b", "p"));
        let logins = || [(&a, RestRole::Admin), (&b, RestRole::Viewer)].into_iter();
        for login in logins() {
            assert_eq!(authenticate(Some(header(login.0).as_bytes()), logins()), Ok(login));
        }
        assert_eq!(
            authenticate(Some(header(&user("c", "p")).as_bytes()), logins()),
            Err(Refusal::Wrong)
        );
        assert_eq!(authenticate(None, logins()), Err(Refusal::Missing));
    }
}
