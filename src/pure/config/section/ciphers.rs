//! Parses `restapi.ciphers`, an OpenSSL cipher list, and selects from the supported cipher suites.
//!
//! As in OpenSSL, the list applies to TLS 1.2. All TLS 1.3 suites are enabled unless the list names
//! some of them.
use std::collections::BTreeSet;

use crate::config::parse::reader::Section;

/// The IANA number, the OpenSSL name, and the keywords that select the suite besides [`COMMON`].
type Suite = (u16, &'static str, &'static str);

const TLS12: [Suite; 6] = [
    (0xc02b, "ECDHE-ECDSA-AES128-GCM-SHA256", "aECDSA ECDSA AES AES128 AESGCM"),
    (0xc02c, "ECDHE-ECDSA-AES256-GCM-SHA384", "aECDSA ECDSA AES AES256 AESGCM"),
    (0xc02f, "ECDHE-RSA-AES128-GCM-SHA256", "aRSA AES AES128 AESGCM"),
    (0xc030, "ECDHE-RSA-AES256-GCM-SHA384", "aRSA AES AES256 AESGCM"),
    (0xcca8, "ECDHE-RSA-CHACHA20-POLY1305", "aRSA CHACHA20"),
    (0xcca9, "ECDHE-ECDSA-CHACHA20-POLY1305", "aECDSA ECDSA CHACHA20"),
];
const TLS13: [Suite; 3] = [
    (0x1301, "TLS_AES_128_GCM_SHA256", ""),
    (0x1302, "TLS_AES_256_GCM_SHA384", ""),
    (0x1303, "TLS_CHACHA20_POLY1305_SHA256", ""),
];

/// Keywords that select every TLS 1.2 suite.
const COMMON: &str = "ALL DEFAULT HIGH TLSv1.2 ECDH ECDHE EECDH kECDHE kEECDH";

/// Returns the IANA numbers of the configured suites, or `None` if the key is not set and all
/// suites are enabled.
pub(crate) fn read(section: &Section) -> Option<BTreeSet<u16>> {
    let list = section.filled_text("ciphers")?;
    let (suites, unknown) = chosen(&list);
    if suites.is_empty() {
        let known = TLS12.map(|(_, name, _)| name).join(":");
        let message = format!("selects no cipher that Surus supports; choose from {known}");
        section.fault("ciphers", message);
    } else if !unknown.is_empty() {
        let message = format!(
            "Surus does not support {}; the remaining ciphers are used",
            unknown.join(", ")
        );
        section.warn("ciphers", message);
    }
    Some(suites)
}

/// Returns the suites that the list selects, and the entries that match no suite.
fn chosen(list: &str) -> (BTreeSet<u16>, Vec<&str>) {
    let (mut chosen, mut barred) = (BTreeSet::<u16>::new(), BTreeSet::<u16>::new());
    let mut unknown = Vec::new();
    // The text after `@` is a security level or sort order, which the supported suites do not need.
    let keywords = list.split([':', ',', ' ']).filter_map(|word| word.split('@').next());
    for word in keywords.filter(|word| !word.is_empty()) {
        let found = selected(word.trim_start_matches(['!', '-', '+']));
        match word.as_bytes()[0] {
            b'!' => barred.extend(found),
            b'-' => chosen.retain(|suite| !found.contains(suite)),
            b'+' => {}
            _ if found.is_empty() => unknown.push(word),
            _ => chosen.extend(found),
        }
    }
    let newest = TLS13.map(|(number, ..)| number);
    if !chosen.is_subset(&barred) && newest.iter().all(|number| !chosen.contains(number)) {
        chosen.extend(newest);
    }
    chosen.retain(|suite| !barred.contains(suite));
    (chosen, unknown)
}

/// Returns the suites that match all of the `+`-separated keywords.
fn selected(keywords: &str) -> Vec<u16> {
    let has = |suite: &Suite, word: &str| {
        let common = if TLS12.contains(suite) { COMMON } else { "" };
        let mut names = suite.2.split_whitespace().chain(common.split_whitespace());
        suite.1 == word || names.any(|name| name == word)
    };
    let all = TLS12.iter().chain(&TLS13);
    let found = all.filter(|suite| keywords.split('+').all(|word| has(suite, word)));
    found.map(|suite| suite.0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEWEST: [u16; 3] = [0x1301, 0x1302, 0x1303];

    #[test]
    fn openssl_cipher_list_selects_expected_suites() {
        for (list, wanted) in [
            ("ECDHE-RSA-AES256-GCM-SHA384", vec![0xc030]),
            ("HIGH:!aNULL:!MD5:!SSLv3", vec![0xc02b, 0xc02c, 0xc02f, 0xc030, 0xcca8, 0xcca9]),
            ("ECDHE+AESGCM:!AES128@STRENGTH", vec![0xc02c, 0xc030]),
            ("ALL, -aRSA !AES +HIGH", vec![0xcca9]),
        ] {
            let wanted: BTreeSet<u16> = wanted.into_iter().chain(NEWEST).collect();
            assert_eq!(chosen(list), (wanted, vec![]), "{list}");
        }
        let named = "TLS_AES_256_GCM_SHA384:ECDHE-RSA-AES256-GCM-SHA384";
        assert_eq!(chosen(named).0, BTreeSet::from([0x1302, 0xc030]));
    }

    #[test]
    fn cipher_list_can_be_empty_or_name_unsupported_suites() {
        let old = "AES128-SHA:DHE-RSA-AES256-SHA";
        assert_eq!(chosen(old), (BTreeSet::new(), vec!["AES128-SHA", "DHE-RSA-AES256-SHA"]));
        assert_eq!(chosen("HIGH:!TLSv1.2").0, BTreeSet::new());
        assert_eq!(chosen("AES128-SHA:CHACHA20").1, ["AES128-SHA"]);
    }
}
