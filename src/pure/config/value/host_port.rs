//! Parses and formats a host and port as written in configuration and URLs: `db1:5432`,
//! `10.0.0.1:5432`, `[::1]:5432`.
use core::net::{IpAddr, Ipv6Addr};
use std::fmt;
use std::str::FromStr;

use serde::Serialize;

/// An address on which a server listens or can be reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct HostPort {
    /// A host name, an IPv4 address or an IPv6 address without brackets. A comma-separated list if
    /// PostgreSQL listens on several addresses.
    pub host: String,
    /// The port, which is at least 1 in a parsed address.
    pub port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotAnAddress;

impl fmt::Display for NotAnAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not an address; write HOST:PORT or [IPv6]:PORT")
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for HostPort {
    type Err = NotAnAddress;

    fn from_str(text: &str) -> Result<HostPort, NotAnAddress> {
        let (host, port) = parts(text.trim()).ok_or(NotAnAddress)?;
        HostPort::checked(host, Some(port.ok_or(NotAnAddress)?))
    }
}

impl HostPort {
    /// Parses an address whose port is optional. An IPv6 address without brackets has no port.
    ///
    /// # Errors
    /// Returns an error if the text is not a valid address.
    pub fn parse(text: &str, port_default: u16) -> Result<HostPort, NotAnAddress> {
        let (host, port) = parts(text.trim()).ok_or(NotAnAddress)?;
        match port {
            Some(port) => HostPort::checked(host, Some(port)),
            None => HostPort::checked(host, None).map(|at| HostPort { port: port_default, ..at }),
        }
    }

    /// Returns the host and port of a URL, using `port_default` if the URL has no port.
    pub fn of_url(url: &str, port_default: u16) -> Option<HostPort> {
        let (_, rest) = url.split_once(':')?;
        HostPort::parse(rest.strip_prefix("//")?.split('/').next()?, port_default).ok()
    }

    /// Returns true if the addresses are equal, ignoring host name case and IPv6 notation.
    pub fn is_same(&self, other: &HostPort) -> bool {
        self.identity() == other.identity()
    }

    /// Returns a value that is equal for two addresses if [`HostPort::is_same`] is true.
    pub(crate) fn identity(&self) -> (Result<IpAddr, String>, u16) {
        (self.host.parse().map_err(|_| self.host.to_ascii_lowercase()), self.port)
    }

    fn checked(host: &str, port: Option<&str>) -> Result<HostPort, NotAnAddress> {
        let port = match port {
            Some(digits) => digits.parse().ok().filter(|port| *port > 0).ok_or(NotAnAddress)?,
            None => 0,
        };
        // Normalizes spellings such as `::0`, because other code compares with `::`.
        let is_wildcard = host.parse::<Ipv6Addr>().is_ok_and(|ip| ip.is_unspecified());
        let host = if is_wildcard { "::" } else { host };
        let is_invalid = host.is_empty() || host.contains(|c: char| c.is_whitespace() || c == '/');
        if is_invalid { Err(NotAnAddress) } else { Ok(HostPort { host: host.to_owned(), port }) }
    }
}

/// The lowest last group of an unbracketed IPv6 address that is read as a port when ambiguous.
const BARE_PORT_MIN: u16 = 1024;

/// Splits an address into the host, without brackets, and the optional port.
fn parts(text: &str) -> Option<(&str, Option<&str>)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']')?;
        let port = if after.is_empty() { None } else { Some(after.strip_prefix(':')?) };
        return Some((host, port));
    }
    match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.contains(',') => Some((host, Some(port))),
        Some((host, port)) if is_bare_with_port(text, host, port) => Some((host, Some(port))),
        _ => Some((text, None)),
    }
}

/// Returns true for addresses such as `:::8008` and `fd00::1:5432`. Patroni accepts an IPv6 address
/// without brackets and treats the last number as the port.
fn is_bare_with_port(text: &str, host: &str, port: &str) -> bool {
    let is_ipv6 = |text: &str| {
        let (address, zone) = text.split_once('%').unwrap_or((text, ""));
        address.parse::<Ipv6Addr>().is_ok() && !zone.contains(':')
    };
    let is_number = !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit());
    let is_port = port.parse::<u16>().is_ok_and(|port| port >= BARE_PORT_MIN);
    is_ipv6(host) && is_number && (is_port || !is_ipv6(text))
}

/// Returns true for `localhost` and for a loopback IP address. Any other name may resolve to an
/// address that other hosts can reach.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_address_forms_are_parsed() {
        let cases = [
            ("a:1", "a", 1),
            ("a", "a", 5432),
            ("[::1]:7", "::1", 7),
            ("[::1]", "::1", 5432),
            ("::1", "::1", 5432),
            ("a,b:9", "a,b", 9),
            ("::1,10.0.0.1:9", "::1,10.0.0.1", 9),
            ("*:5", "*", 5),
            (":::80", "::", 80),
            ("::0:8008", "::", 8008),
            ("[0:0::0]:80", "::", 80),
            ("::1:8008", "::1", 8008),
            ("fd00::1:5433", "fd00::1", 5433),
            ("fe80::1%eth0:80", "fe80::1%eth0", 80),
            ("1:2:3:4:5:6:7:8:9", "1:2:3:4:5:6:7:8", 9),
            ("fd00::1:2", "fd00::1:2", 5432),
            ("fd00::10ab", "fd00::10ab", 5432),
        ];
        for (text, host, port) in cases {
            let expected = HostPort { host: host.into(), port };
            assert_eq!(HostPort::parse(text, 5432), Ok(expected), "{text}");
        }
        for wrong in ["", ":5", "a:", "a:x", "a:0", "a:70000", "[::1", "[::1]x", "a b:1"] {
            assert_eq!(HostPort::parse(wrong, 1), Err(NotAnAddress), "{wrong}");
        }
    }

    #[test]
    fn address_round_trips_and_requires_port() {
        for (host, port) in [("a", 1), ("10.0.0.1", 5432), ("::1", 7)] {
            let at = HostPort { host: host.into(), port };
            assert_eq!(at.to_string().parse(), Ok(at));
        }
        for wrong in ["a", "::1", "[::1]", ""] {
            assert_eq!(wrong.parse::<HostPort>(), Err(NotAnAddress), "{wrong}");
        }
    }

    #[test]
    fn equivalent_spellings_compare_equal() {
        let same = |one: &str, other: &str| {
            let at = |text: &str| HostPort::parse(text, 1).expect("an address");
            at(one).is_same(&at(other))
        };
        assert!(same("DB1.example:5", "db1.example:5") && same("[fd00:0::1]:5", "[FD00::1]:5"));
        assert!(!same("db1:5", "db1:6") && !same("db1:5", "db2:5") && !same("[::1]:5", "[::2]:5"));
    }

    /// Raft runs without a password if all of its addresses are loopback addresses.
    #[test]
    fn host_name_that_starts_with_127_is_not_loopback() {
        for host in ["localhost", "::1", "127.0.0.1", "127.9.8.7"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["127.example", "127.0.0.1.example", "127.0.0.1,10.0.0.1", "127.0.0.256"] {
            assert!(!is_loopback(host), "{host}");
        }
    }

    #[test]
    fn host_and_port_are_extracted_from_url() {
        let host = |url: &str| HostPort::of_url(url, 80).map(|at| at.to_string());
        assert_eq!(host("http://10.0.0.1:8008/patroni").as_deref(), Some("10.0.0.1:8008"));
        assert_eq!(host("http://[::1]:8008/patroni").as_deref(), Some("[::1]:8008"));
        assert_eq!(host("http://db1/patroni").as_deref(), Some("db1:80"));
        assert_eq!((host("nonsense"), host("http:///x"), host("")), (None, None, None));
    }
}
