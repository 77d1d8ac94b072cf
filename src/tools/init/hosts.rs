//! Parses and validates the hosts, names and networks given to `surus init`.
use std::net::IpAddr;

use anyhow::{Context, anyhow, bail};

/// The longest name that PostgreSQL accepts for a replication slot or an `application_name`.
const NAME_LENGTH_MAX: usize = 63;

/// A member of the cluster, or the host of a load balancer.
#[derive(Clone, Debug)]
pub struct Host {
    pub name: String,
    /// An IP address in canonical form, or a host name in lower case.
    pub address: String,
    pub is_witness: bool,
}

impl Host {
    /// Returns the address as it is written before a port, with brackets for IPv6.
    pub fn uri_address(&self) -> String {
        match self.address.parse() {
            Ok(IpAddr::V6(ip)) => format!("[{ip}]"),
            _ => self.address.clone(),
        }
    }

    /// Returns the address as it is written in pg_hba.conf.
    pub fn hba_address(&self) -> String {
        self.address.parse().map_or_else(|_| self.address.clone(), single_host)
    }

    fn slot_name(&self) -> String {
        slot_name(&self.name)
    }
}

/// Returns a name as it appears in a replication slot's name, which must be unique.
pub fn slot_name(name: &str) -> String {
    name.to_lowercase().replace(['-', '.'], "_")
}

/// Returns the hosts that run PostgreSQL.
pub fn servers(hosts: &[Host]) -> impl Iterator<Item = &Host> {
    hosts.iter().filter(|host| !host.is_witness)
}

/// Parses the `[NAME=]ADDRESS` arguments of members.
pub fn parse(databases: &[String], witnesses: &[String]) -> anyhow::Result<Vec<Host>> {
    let parse = |(index, text): (usize, &String)| {
        let is_witness = index >= databases.len();
        let default_name = format!("{}{}", if is_witness { "witness" } else { "pg" }, index + 1);
        let host = host(text, default_name).with_context(|| format!("invalid host {text:?}"))?;
        anyhow::Ok(Host { is_witness, ..host })
    };
    let hosts = databases.iter().chain(witnesses).enumerate().map(parse);
    distinct(hosts.collect::<Result<_, _>>()?)
}

/// Parses the `[NAME=]ADDRESS` arguments of load balancers.
pub fn parse_proxies(texts: &[String]) -> anyhow::Result<Vec<Host>> {
    let parse = |(index, text): (usize, &String)| {
        host(text, format!("proxy{}", index + 1)).with_context(|| format!("invalid host {text:?}"))
    };
    distinct(texts.iter().enumerate().map(parse).collect::<Result<_, _>>()?)
}

/// Rejects duplicate names and addresses.
pub fn distinct(hosts: Vec<Host>) -> anyhow::Result<Vec<Host>> {
    for (index, host) in hosts.iter().enumerate() {
        let (earlier, second) = (&hosts[..index], &host.name);
        if let Some(other) = earlier.iter().find(|other| other.address == host.address) {
            let first = &other.name;
            bail!("{first} and {second} have the same address; give each host once, with one name");
        }
        if let Some(other) = earlier.iter().find(|other| other.slot_name() == host.slot_name()) {
            bail!(
                "the names {} and {second} are the same or too similar; choose distinct names \
                 with NAME=ADDRESS",
                other.name
            );
        }
    }
    Ok(hosts)
}

fn host(text: &str, default_name: String) -> anyhow::Result<Host> {
    let (given, rest) = text.split_once('=').map_or((None, text), |(a, b)| (Some(a), b));
    let address = address(rest)?;
    let name = match (given, address.parse::<IpAddr>()) {
        (Some(given), _) => name(given)?,
        (None, Ok(_)) => default_name,
        (None, Err(_)) => name(address.split('.').next().unwrap_or_default())?,
    };
    Ok(Host { name, address, is_witness: false })
}

/// Validates an IP address or a host name, and returns its canonical form.
pub fn address(text: &str) -> anyhow::Result<String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(ip) = bare.parse::<IpAddr>() {
        if ip.is_unspecified() || ip.is_multicast() {
            bail!("{ip} is not the address of a host");
        }
        return Ok(ip.to_string());
    }
    let is_mistyped_ip = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    if is_mistyped_ip || !text.split('.').all(is_word) {
        bail!("expected an IP address or a host name without a port, as in pg1=10.0.0.1");
    }
    Ok(text.to_lowercase())
}

/// Validates a member or cluster name. Both are also used as directory names.
pub fn name(text: &str) -> anyhow::Result<String> {
    if text.len() > NAME_LENGTH_MAX || !text.split('.').all(is_word) {
        bail!(
            "a name must begin with a letter or digit and have at most {NAME_LENGTH_MAX} letters, \
             digits, hyphens, underscores and periods"
        );
    }
    Ok(text.to_owned())
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

/// Validates a network in CIDR notation. An address without a prefix length means one host.
pub fn network(text: &str) -> anyhow::Result<String> {
    let network = text.parse::<ipnet::IpNet>().map(|network| network.trunc().to_string());
    network
        .or_else(|_| text.parse().map(single_host))
        .map_err(|_| anyhow!("expected a network such as 10.0.1.0/24, or an IP address"))
}

fn single_host(ip: IpAddr) -> String {
    ipnet::IpNet::from(ip).to_string()
}
