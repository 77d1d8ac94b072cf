//! Computes when certificate chains, sets of CAs and revocation lists stop working. Times are
//! seconds since the Unix epoch.
use std::collections::{BTreeMap, BTreeSet};

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::certificate::{expires_at, parsed};

/// Returns the last second at which all certificates of a chain are valid.
pub(crate) fn of_chain(chain: &[CertificateDer<'_>]) -> Option<i64> {
    chain.iter().filter_map(expires_at).min()
}

/// Returns the last second at which `authorities` can verify the `presented` certificates.
///
/// A file of CAs often keeps expired ones, so only the issuers of `presented` and their own issuers
/// count, each with its latest certificate. If there is none, the file expires with its last CA.
pub(crate) fn of_authorities(
    authorities: &[CertificateDer<'_>],
    presented: &[CertificateDer<'_>],
) -> Option<i64> {
    let known: Vec<_> = authorities.iter().filter_map(|it| parsed(it).ok()).collect();
    let end = |it: &X509Certificate<'_>| it.validity().not_after.timestamp();
    let issuer = |it: &X509Certificate<'_>| it.issuer().as_raw().to_vec();
    let mut wanted: Vec<_> =
        presented.iter().filter_map(|it| Some(issuer(&parsed(it).ok()?))).collect();
    let (mut visited, mut ends) = (BTreeSet::new(), Vec::new());
    while let Some(name) = wanted.pop() {
        let named = known.iter().filter(|it| it.subject().as_raw() == name.as_slice());
        if let Some(latest) = named.max_by_key(|it| end(it))
            && visited.insert(name)
        {
            ends.push(end(latest));
            wanted.push(issuer(latest));
        }
    }
    ends.into_iter().min().or_else(|| known.iter().map(end).max())
}

/// Returns the first second at which an issuer has no current list among `lists`.
pub(crate) fn of_revocation_lists(lists: &[CertificateRevocationListDer<'_>]) -> Option<i64> {
    let parsed = lists.iter().filter_map(|it| CertificateRevocationList::from_der(it).ok());
    let mut latest = BTreeMap::new();
    for (_, list) in parsed {
        let Some(end) = list.next_update().map(|it| it.timestamp()) else { continue };
        let known = latest.entry(list.issuer().as_raw().to_vec()).or_insert(end);
        *known = end.max(*known);
    }
    latest.into_values().min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::{P256, Pki};

    #[test]
    fn only_issuers_of_presented_certificates_count() {
        let pki = Pki::new();
        for (name, cn, days) in
            [("old", "a", 1), ("new", "a", 50), ("unused", "b", 2), ("last", "c", 90)]
        {
            let files = format!("-keyout {name}.key -out {name}");
            pki.openssl(&format!(
                "req -x509 -newkey {P256} -nodes -subj /CN={cn} -days {days} {files}"
            ));
        }
        pki.issue("server", P256, "server", "new", "");
        let (all, server) = (pki.chain(&["old", "new", "unused", "last"]), pki.chain(&["server"]));
        assert_eq!(of_authorities(&all, &server), of_chain(&pki.chain(&["new"])));
        assert_eq!(of_authorities(&all, &[]), of_chain(&pki.chain(&["last"])));
        assert_eq!(of_chain(&all), of_chain(&pki.chain(&["old"])));
    }
}
