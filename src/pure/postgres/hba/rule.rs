//! Checks whether PostgreSQL can parse one pg_hba.conf rule.
//!
//! Source: the PostgreSQL manual, "The pg_hba.conf File", and the errors that PostgreSQL 15 reports
//! for each line below (an integration test compares them with a real server). If the version is
//! unknown, a rule is rejected only if every version rejects it.
use core::net::{IpAddr, Ipv4Addr};

use super::options::are_compatible;
use crate::postgres::version::{Feature, Version};

/// Options that are valid only for certain methods, with those methods. Any other combination
/// prevents the server from starting.
const OPTIONS: [(&[&str], &[&str]); 6] = [
    (&["map"], &["ident", "peer", "gss", "cert", "oauth"]),
    (&["krb_realm", "include_realm"], &["gss"]),
    (&["pamservice", "pam_use_hostname"], &["pam"]),
    (
        &[
            "ldapurl",
            "ldaptls",
            "ldapscheme",
            "ldapserver",
            "ldapport",
            "ldapbinddn",
            "ldapbindpasswd",
            "ldapsearchattribute",
            "ldapsearchfilter",
            "ldapbasedn",
            "ldapprefix",
            "ldapsuffix",
        ],
        &["ldap"],
    ),
    (&["radiusservers", "radiussecrets", "radiusidentifiers", "radiusports"], &["radius"]),
    (&["issuer", "scope", "validator", "delegate_ident_mapping"], &["oauth"]),
];

/// Returns true if `fields` form a rule that this PostgreSQL version can parse. If `version` is
/// `None`, any version suffices.
pub fn is_readable(fields: &[String], version: Option<Version>) -> bool {
    validate(fields, version).unwrap_or(false)
}

/// Returns the method and its options, or `None` if the preceding fields are invalid.
pub fn method_and_options(fields: &[String]) -> Option<(&String, &[String])> {
    let [kind, _databases, _users, rest @ ..] = fields else { return None };
    let rest = match kind.as_str() {
        "local" => rest,
        "host" | "hostssl" | "hostnossl" | "hostgssenc" | "hostnogssenc" => after_address(rest)?,
        _ => return None,
    };
    rest.split_first()
}

fn validate(fields: &[String], version: Option<Version>) -> Option<bool> {
    let (kind, (method, options)) = (fields.first()?, method_and_options(fields)?);
    let options: Option<Vec<_>> = options.iter().map(|option| option.split_once('=')).collect();
    let options = options?;
    let fits = options.iter().all(|(name, value)| match *name {
        "clientcert" | "clientname" => {
            kind == "hostssl" && is_valid_certificate_option(method, name, value, version)
        }
        _ => accepts_option(method, name),
    });
    Some(can_use(kind, method, version) && fits && are_compatible(method, &options))
}

/// Returns the fields after the address, and after its mask if the mask is a separate field.
fn after_address(fields: &[String]) -> Option<&[String]> {
    let (address, rest) = fields.split_first()?;
    // Databases and users may be lists, but an address may not.
    if address.contains(',') {
        return None;
    }
    let Some((host, bits)) = address.split_once('/') else {
        let Some(ip) = ip(address) else { return Some(rest) };
        let (mask, rest) = rest.split_first()?;
        return (self::ip(mask)?.is_ipv4() == ip.is_ipv4()).then_some(rest);
    };
    let bits_max = if ip(host)?.is_ipv4() { 32 } else { 128 };
    (bits.parse::<u8>().ok()? <= bits_max).then_some(rest)
}

/// Returns whether an address range contains `client`. `mask` is used if the address is not in CIDR
/// notation. Returns `None` for a host name or a keyword such as `samehost`.
pub fn covers(address: &str, mask: &str, client: IpAddr) -> Option<bool> {
    let (network, mask) = match address.split_once('/') {
        Some((host, bits)) => {
            let network = ip(host)?;
            let width: u32 = if network.is_ipv4() { 32 } else { 128 };
            let free = width.checked_sub(bits.parse().ok()?)?;
            (network, u128::MAX.checked_shl(free).unwrap_or(0))
        }
        None => (ip(address)?, number(ip(mask)?)),
    };
    let differs = (number(network) ^ number(client)) & mask;
    Some(network.is_ipv4() == client.is_ipv4() && differs == 0)
}

fn number(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u32::from(ip).into(),
        IpAddr::V6(ip) => ip.into(),
    }
}

/// Parses a numeric address. An IPv6 address may have a zone (`fe80::1%eth0`).
fn ip(text: &str) -> Option<IpAddr> {
    text.split('%').next()?.parse().ok().or_else(|| short_ipv4(text).map(IpAddr::V4))
}

/// Parses abbreviated IPv4 addresses such as `10`, `10.1`, `010.0.0.1` and `0x7f.1`, which the C
/// library also accepts (inet_aton(3)).
fn short_ipv4(text: &str) -> Option<Ipv4Addr> {
    let part = |text: &str| match text.to_lowercase().strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None if text.starts_with('0') => u32::from_str_radix(text, 8).ok(),
        None => text.parse().ok(),
    };
    let parts: Option<Vec<u32>> = text.split('.').map(part).collect();
    let (last, first) = parts.as_deref()?.split_last()?;
    let remaining_bits = 32 - 8 * u32::try_from(first.len()).ok().filter(|parts| *parts < 4)?;
    let fits = first.iter().all(|part| *part < 256) && u64::from(*last) < 1 << remaining_bits;
    let upper = || first.iter().enumerate().map(|(at, part)| part << (24 - 8 * at)).sum::<u32>();
    fits.then(|| Ipv4Addr::from(upper() + last))
}

/// Returns true if the connection type `kind` supports `method`.
fn can_use(kind: &str, method: &str, version: Option<Version>) -> bool {
    match method {
        "trust" | "reject" | "scram-sha-256" | "md5" | "password" | "ident" | "pam" | "ldap" => {
            true
        }
        "radius" => version.is_none_or(|version| !version.has(Feature::HBA_WITHOUT_RADIUS)),
        "oauth" => version.is_none_or(|version| version.has(Feature::HBA_OAUTH)),
        "peer" => kind == "local",
        "gss" => kind != "local",
        "cert" => kind == "hostssl",
        _ => false,
    }
}

fn accepts_option(method: &str, option: &str) -> bool {
    OPTIONS.iter().any(|(names, methods)| names.contains(&option) && methods.contains(&method))
}

/// Returns true if `value` is valid for a client certificate option.
fn is_valid_certificate_option(
    method: &str,
    option: &str,
    value: &str,
    version: Option<Version>,
) -> bool {
    let is_new = version.is_none_or(|version| version.has(Feature::HBA_CLIENTNAME));
    let is_old = version.is_none_or(|version| !version.has(Feature::HBA_CLIENTNAME));
    match (option, value) {
        ("clientname", "CN" | "DN") => is_new,
        ("clientcert", "verify-full") => true,
        ("clientcert", "verify-ca") => is_old || method != "cert",
        ("clientcert", "1") => is_old,
        ("clientcert", "0" | "no-verify") => is_old && method != "cert",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads(line: &str) -> bool {
        reads_in(Some(15), line)
    }

    fn reads_in(major: Option<u32>, line: &str) -> bool {
        let fields: Vec<_> = line.split(' ').map(str::to_owned).collect();
        is_readable(&fields, major.map(Version::major_release))
    }

    #[test]
    fn addresses_are_parsed_like_the_c_library() {
        for good in [
            "10.0.0.0/8",
            "10.0.0.1/32",
            "10.1/16",
            "10.16777215/8",
            "::1/128",
            "fe80::1%eth0/64",
            "10.0.0.1 255.0.0.0",
            "010.0.0.1 255.0.0.0",
            "0x7f.1 255.0.0.0",
            "::1 ffff::",
            "samehost",
            "example.org",
        ] {
            assert!(reads(&format!("host all all {good} md5")), "{good}");
        }
        for bad in [
            "10.0.0.1/33",
            "::1/129",
            "example.org/32",
            "10.0.0.256/32",
            "1.2.3.4.5/32",
            "1.2.3.4.0/32",
            "10.16777216/8",
            "10.1.65536/32",
            "256.1/16",
            "255.65535.1/16",
            "10.0.0.1 ::1",
            "10.0.0.1 x",
            "10.0.0.1",
            "samehost,samenet",
            "10.0.0.1/32,10.0.0.2/32",
        ] {
            assert!(!reads(&format!("host all all {bad} md5")), "{bad}");
        }
    }

    /// The last part fills the bytes that the other parts leave.
    #[test]
    fn abbreviated_addresses_match_inet_aton() {
        for (text, ip) in [
            ("16909060", [1_u8, 2, 3, 4]),
            ("10.66051", [10, 1, 2, 3]),
            ("10.1.2", [10, 1, 0, 2]),
            ("010.1", [8, 0, 0, 1]),
            ("0x7f.0", [127, 0, 0, 0]),
        ] {
            assert_eq!(covers(text, "255.255.255.255", ip.into()), Some(true), "{text}");
        }
    }

    #[test]
    fn methods_restrict_connection_types_and_options() {
        for (rule, is_good) in [
            ("local all all peer", true),
            ("local all all gss", false),
            ("local all all cert", false),
            ("host all all all peer", false),
            ("host all all all gss", true),
            ("host all all all cert", false),
            ("hostssl all all all cert", true),
            ("hostx all all all md5", false),
            ("hostssl all all all cert clientcert=verify-full", true),
            ("hostssl all all all cert clientcert=verify-ca", false),
            ("hostssl all all all md5 clientcert=verify-ca", true),
            ("host all all all md5 clientcert=verify-ca", false),
            ("hostssl all all all cert clientname=DN", true),
            ("hostssl all all all cert clientname=XX", false),
            ("host all all all md5 clientname=CN", false),
            ("host all all all ident map=m", true),
            ("host all all all md5 map=m", false),
            ("host all all all pam pamservice=p", true),
            ("host all all all md5 pamservice=p", false),
            ("host all all all md5 unknown=1", false),
            ("host all all all md5 unknown", false),
            ("host all all all ident maps=m", false),
            ("hostssl all all all md5 clientcrt=verify-ca", false),
            ("host all all all gss include_realm=0 krb_realm=R", true),
            ("host all all all md5 include_realm=0", false),
            ("host all all all ldap ldapserver=l ldapbasedn=b", true),
            ("host all all all ldap ldapurl=ldap://l/b", true),
            ("host all all all ldap ldapserver=l", false),
            ("host all all all ldap", false),
            ("host all all all ldap ldapport=389", false),
            ("host all all all radius radiusservers=r radiussecrets=s", true),
            ("host all all all radius radiusservers=r", false),
        ] {
            assert_eq!(reads(rule), is_good, "{rule}");
        }
        let read = |major| reads_in(major, "host all all all oauth issuer=i scope=s");
        assert_eq!([Some(17), Some(18), None].map(read), [false, true, true]);
    }

    /// Rules that are valid in PostgreSQL 13 must not be dropped there, and rules for later
    /// versions would prevent it from starting.
    #[test]
    fn certificate_options_changed_in_postgresql_14() {
        for (options, are_good) in [
            ("md5 clientcert=1", [true, false]),
            ("md5 clientcert=0", [true, false]),
            ("md5 clientcert=no-verify", [true, false]),
            ("md5 clientcert=2", [false, false]),
            ("md5 clientname=DN", [false, true]),
            ("cert clientcert=0", [false, false]),
            ("cert clientcert=verify-ca", [true, false]),
        ] {
            let read = |major| reads_in(major, &format!("hostssl all all all {options}"));
            assert_eq!([13, 14].map(|major| read(Some(major))), are_good, "{options}");
            assert_eq!(
                read(None),
                are_good.contains(&true),
                "{options}: accepted if any version accepts it"
            );
        }
    }

    #[test]
    fn radius_is_refused_from_version_19_on() {
        let is_usable = |major| can_use("host", "radius", Some(Version::major_release(major)));
        assert!(is_usable(18) && !is_usable(19));
    }
}
