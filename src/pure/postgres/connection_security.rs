//! The meaning of libpq's security keywords, and the settings that cannot take effect.
//!
//! PostgreSQL's programs get the keywords in a connection string. The daemon's own sessions do not
//! use libpq, so they must either implement a keyword or refuse to connect.
//! Source: the PostgreSQL manual, "Parameter Key Words".
use super::version::Version;

/// libpq keywords with their values. The last value of a keyword applies.
pub type Options = [(String, String)];

/// The keywords that have a fixed set of values.
const VALUES: [(&str, &[&str]); 4] = [
    ("sslmode", &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"]),
    ("gssencmode", &["disable", "prefer", "require"]),
    ("channel_binding", &["disable", "prefer", "require"]),
    ("sslnegotiation", &["postgres", "direct"]),
];

/// The restrictions that Surus does not implement, each with the values that it satisfies anyway.
const NOT_IMPLEMENTED: [(&str, &[&str]); 6] = [
    ("require_auth", &[]),
    ("requirepeer", &[]),
    ("requiressl", &["0"]),
    ("sslcertmode", &["allow"]),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
    ("ssl_max_protocol_version", &["TLSv1.3"]),
];

/// The first major version whose libpq reads `sslrootcert=system` as the system's certificates.
const SYSTEM_ROOTS_SINCE: u32 = 16;

/// A setting that cannot take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable {
    /// The libpq keyword.
    pub keyword: &'static str,
    /// The reason and the remedy. It never quotes the value, because an unclosed quote in the
    /// configuration file can make a value include a password.
    pub reason: String,
}

impl Unusable {
    fn new(keyword: &'static str, reason: impl Into<String>) -> Unusable {
        Unusable { keyword, reason: reason.into() }
    }
}

impl core::fmt::Display for Unusable {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}: {}", self.keyword, self.reason)
    }
}

/// Returns the last value of a keyword. An empty value counts as absent.
pub fn value<'a>(options: &'a Options, keyword: &str) -> Option<&'a str> {
    let found = options.iter().rev().find(|(key, _)| key == keyword);
    found.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
}

fn uses_system_roots(options: &Options) -> bool {
    value(options, "sslrootcert") == Some("system")
}

/// Returns the `sslmode` in effect. `sslrootcert=system` changes the default to `verify-full`.
pub fn sslmode(options: &Options) -> &str {
    let default = if uses_system_roots(options) { "verify-full" } else { "prefer" };
    value(options, "sslmode").unwrap_or(default)
}

pub fn requires_channel_binding(options: &Options) -> bool {
    value(options, "channel_binding") == Some("require")
}

pub fn negotiates_directly(options: &Options) -> bool {
    value(options, "sslnegotiation") == Some("direct")
}

/// Returns the first setting with which libpq cannot connect to any server.
pub fn rejected_by_libpq(options: &Options) -> Option<Unusable> {
    for (keyword, valid) in VALUES {
        if value(options, keyword).is_some_and(|value| !valid.contains(&value)) {
            let reason = format!("has an invalid value; use one of {}", valid.join(", "));
            return Some(Unusable::new(keyword, reason));
        }
    }
    let (keyword, reason) = match sslmode(options) {
        mode if mode != "verify-full" && uses_system_roots(options) => {
            ("sslrootcert", "`system` requires sslmode `verify-full`; set that mode")
        }
        "disable" | "allow" | "prefer" if negotiates_directly(options) => {
            ("sslnegotiation", "`direct` requires sslmode `require` or stricter; set such a mode")
        }
        "disable" if requires_channel_binding(options) => {
            ("channel_binding", "`require` needs TLS, but sslmode is `disable`; change one of them")
        }
        _ => return None,
    };
    Some(Unusable::new(keyword, reason))
}

/// Returns the reason to refuse a restriction that Surus does not implement for any connection.
pub fn not_implemented(keyword: &str, value: &str) -> Option<Unusable> {
    let (keyword, satisfied) = NOT_IMPLEMENTED.into_iter().find(|(name, _)| *name == keyword)?;
    let reason = "is a libpq restriction that Surus cannot enforce; remove it";
    (!value.is_empty() && !satisfied.contains(&value)).then(|| Unusable::new(keyword, reason))
}

/// Returns the first setting with which Surus's own sessions must not connect.
pub fn refused_in_own_sessions(options: &Options) -> Option<Unusable> {
    if value(options, "gssencmode") == Some("require") {
        let reason = "`require` is not supported, because Surus's own SQL sessions cannot use \
                      GSSAPI; use `prefer`, and require TLS with sslmode";
        return Some(Unusable::new("gssencmode", reason));
    }
    let mut restrictions = NOT_IMPLEMENTED.into_iter();
    rejected_by_libpq(options).or_else(|| {
        restrictions.find_map(|(keyword, _)| not_implemented(keyword, value(options, keyword)?))
    })
}

/// Returns the first setting that the libpq of this PostgreSQL version does not have.
pub fn unknown_to(version: Version, options: &Options) -> Option<Unusable> {
    let lacks = |keyword| !version.knows_keyword(keyword);
    let (keyword, remedy) = if value(options, "sslcrldir").is_some() && lacks("sslcrldir") {
        ("sslcrldir", "put the revocation lists into one file and name it in sslcrl")
    } else if negotiates_directly(options) && lacks("sslnegotiation") {
        ("sslnegotiation", "remove it")
    } else if uses_system_roots(options) && version.major() < SYSTEM_ROOTS_SINCE {
        ("sslrootcert", "name the file of the root certificates instead of `system`")
    } else {
        return None;
    };
    let major = version.major();
    Some(Unusable::new(keyword, format!("PostgreSQL {major} does not have this setting; {remedy}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::conninfo::parse_conninfo;

    fn options(text: &str) -> Vec<(String, String)> {
        parse_conninfo(text).expect("a connection string")
    }

    #[test]
    fn own_sessions_refuse_settings_they_cannot_honor() {
        for (text, keyword) in [
            ("sslmode=require channel_binding=require sslnegotiation=direct", None),
            ("gssencmode=prefer ssl_min_protocol_version=TLSv1.2 require_auth=''", None),
            ("sslrootcert=system", None),
            ("sslrootcert=system sslmode=require", Some("sslrootcert")),
            ("sslnegotiation=direct", Some("sslnegotiation")),
            ("channel_binding=required", Some("channel_binding")),
            ("channel_binding=require sslmode=disable", Some("channel_binding")),
            ("gssencmode=require", Some("gssencmode")),
            ("require_auth=scram-sha-256", Some("require_auth")),
            ("ssl_min_protocol_version=TLSv1.3", Some("ssl_min_protocol_version")),
        ] {
            let refused = refused_in_own_sessions(&options(text));
            assert_eq!(refused.map(|refused| refused.keyword), keyword, "{text}");
        }
    }

    #[test]
    fn setting_is_unknown_before_its_version() {
        for (text, since) in
            [("sslcrldir=/lists", 14), ("sslrootcert=system", 16), ("sslnegotiation=direct", 17)]
        {
            let is_unknown = |major| unknown_to(Version::major_release(major), &options(text));
            assert!(is_unknown(since - 1).is_some() && is_unknown(since).is_none(), "{text}");
        }
        let default = options("sslnegotiation=postgres");
        assert_eq!(unknown_to(Version::major_release(13), &default), None);
    }
}
