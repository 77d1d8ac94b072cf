//! Parses network specifications: `10.0.0.1`, `10.0.0.0/8`, `10.0.0.0/255.0.0.0`, `fd00::/8`.
use core::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, ipv4_mask_to_prefix};

/// An IP address and a prefix length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// Parses a network. Returns `None` for any other text, which may be a host name.
    pub fn parse(text: &str) -> Option<Network> {
        let (address, length) = text.split_once('/').map_or((text, None), |(a, b)| (a, Some(b)));
        let address: IpAddr = address.trim().parse().ok()?;
        let bits = match length.map(str::trim) {
            None => return Some(Network(address.into())),
            Some(mask) if address.is_ipv4() && mask.contains('.') => mask_length(mask)?,
            Some(bits) => bits.parse().ok()?,
        };
        IpNet::new(address, bits).ok().map(Network)
    }

    /// Returns true if `client` is in this network. An address of the other IP family never is.
    pub fn contains(&self, client: IpAddr) -> bool {
        self.0.contains(&client)
    }
}

/// Returns the prefix length of a mask such as `255.0.0.0` or its complement `0.255.255.255`.
fn mask_length(mask: &str) -> Option<u8> {
    let mask: Ipv4Addr = mask.parse().ok()?;
    ipv4_mask_to_prefix(mask).or_else(|_| ipv4_mask_to_prefix(!mask)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contains(network: &str, client: &str) -> Option<bool> {
        Network::parse(network).map(|found| found.contains(client.parse().expect("an address")))
    }

    #[test]
    fn network_contains_its_addresses() {
        let cases = [
            ("10.1.0.0/16", "10.1.200.3", Some(true)),
            ("10.1.0.0/16", "10.2.0.1", Some(false)),
            ("10.1.2.3", "10.1.2.3", Some(true)),
            ("10.1.2.3", "10.1.2.4", Some(false)),
            ("0.0.0.0/0", "1.2.3.4", Some(true)),
            ("::1/128", "::1", Some(true)),
            ("fd00::/8", "fd12::1", Some(true)),
            ("fd00::/8", "10.0.0.1", Some(false)),
            ("db1.example", "10.0.0.1", None),
            ("10.0.0.0/33", "10.0.0.1", None),
        ];
        for (network, client, expected) in cases {
            assert_eq!(contains(network, client), expected, "{network} {client}");
        }
    }

    /// If a netmask were mistaken for a host name, no client would have access.
    #[test]
    fn netmask_is_equivalent_to_prefix_length() {
        for mask in ["10.0.0.0/255.0.0.0", "10.0.0.0/0.255.255.255", "10.0.0.0 / 8"] {
            assert_eq!(contains(mask, "10.9.9.9"), Some(true), "{mask}");
            assert_eq!(contains(mask, "11.0.0.1"), Some(false), "{mask}");
        }
        assert_eq!(contains("1.2.3.4/255.255.255.255", "1.2.3.5"), Some(false));
        assert_eq!(contains("1.2.3.4/0.0.0.0", "9.9.9.9"), Some(true));
        assert_eq!(contains("10.0.0.0/255.0.255.0", "10.0.0.1"), None);
    }
}
