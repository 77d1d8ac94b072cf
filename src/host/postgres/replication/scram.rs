//! Formats SCRAM-SHA-256 verifiers (RFC 5802, section 3) with the server's iteration count.
//! postgres-protocol always uses 4,096 iterations.
use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2, rand};
use base64::prelude::{BASE64_STANDARD, Engine};

use surus_pure::problem::Problem;

/// PostgreSQL's default for `scram_iterations`, and the fixed count before version 16.
pub(super) const ITERATIONS_DEFAULT: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");
/// tokio-postgres refuses to log in with a higher count.
pub(crate) const ITERATIONS_MAX: NonZeroU32 = NonZeroU32::new(100_000).expect("not zero");

/// Returns the iteration count for a value of `scram_iterations`, which may be absent.
pub(super) fn iterations(setting: Option<&str>) -> NonZeroU32 {
    setting.and_then(|it| it.parse().ok()).unwrap_or(ITERATIONS_DEFAULT).min(ITERATIONS_MAX)
}

/// Returns a verifier with a random salt, in the format of `pg_authid.rolpassword`.
pub(super) fn verifier(password: &str, iterations: NonZeroU32) -> Result<String, Problem> {
    let mut salt = [0; 16];
    rand::fill(&mut salt).map_err(|_| "could not generate a random salt")?;
    Ok(verifier_with_salt(password, iterations, &salt))
}

fn verifier_with_salt(password: &str, iterations: NonZeroU32, salt: &[u8]) -> String {
    // As in PostgreSQL, a password that SASLprep rejects is used as it is.
    let prepared = stringprep::saslprep(password).unwrap_or(password.into());
    let mut salted = [0; digest::SHA256_OUTPUT_LEN];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, prepared.as_bytes(), &mut salted);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &salted);
    let stored = digest::digest(&digest::SHA256, hmac::sign(&key, b"Client Key").as_ref());
    let server = hmac::sign(&key, b"Server Key");
    let [salt, stored, server] =
        [salt, stored.as_ref(), server.as_ref()].map(|bytes| BASE64_STANDARD.encode(bytes));
    format!("SCRAM-SHA-256${iterations}:{salt}${stored}:{server}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The passwords are plain, changed by SASLprep, and rejected by SASLprep.
    #[test]
    fn verifier_matches_that_of_postgres_protocol() {
        for password in ["pencil", "I\u{ad}X\u{a0}\u{2168}", "bell\u{7}"] {
            let expected = postgres_protocol::password::scram_sha_256(password.as_bytes());
            let salt = expected.split(['$', ':']).nth(2).expect("a salt");
            let salt = BASE64_STANDARD.decode(salt).expect("base64");
            assert_eq!(verifier_with_salt(password, ITERATIONS_DEFAULT, &salt), expected);
        }
    }

    #[test]
    fn iteration_count_stays_within_what_the_client_accepts() {
        let counts = [None, Some("1"), Some("20000"), Some("600000")].map(iterations);
        assert_eq!(counts.map(NonZeroU32::get), [4096, 1, 20_000, 100_000]);
    }
}
