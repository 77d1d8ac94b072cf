//! `dsn`: prints a connection string for one member, or for all of them with `--multi`.
use serde_json::{Value, json};

use crate::ctl::Outcome;
use crate::ctl::args::{Dsn, Format, RoleChoice};
use crate::ctl::client::{Client, parse};
use crate::ctl::render::table::{self, line};
use crate::ctl::select::{self, Member};
use surus_pure::api::bodies::cluster::{Cluster, Row};
use surus_pure::config::HostPort;
use surus_pure::problem::ResultExt;

/// The time in seconds after which a client tries the next host. It is libpq's minimum.
const CONNECT_TIMEOUT_S: u32 = 2;

/// A member's name and the address to which clients connect.
type Host = (String, HostPort);

pub fn dsn(client: &Client, task: &Dsn) -> Outcome {
    if task.role.is_some() && task.member.is_some() {
        return Err("--role and --member are mutually exclusive options".into());
    }
    let (_, body) = select::cluster(client, task.cluster.as_deref())?;
    let role = task.role.unwrap_or(RoleChoice::Leader);
    let (text, hosts) = if task.multi {
        let target = target(role, body.surus.standby.is_some())?;
        let hosts = all_hosts(client, &body, task.pooled)?;
        (if task.jdbc { jdbc(&hosts, target) } else { libpq(&hosts, target) }, hosts)
    } else {
        let (name, at) = one_host(&body, task.member.as_deref(), role)
            .ok_or("Can not find a suitable member")?;
        (format!("host={} port={}", quoted(&at.host), at.port), vec![(name, at)])
    };
    let describe = |(name, at): &Host| json!({"member": name, "host": at.host, "port": at.port});
    let document = json!({"dsn": text, "hosts": hosts.iter().map(describe).collect::<Value>()});
    line(&match task.format {
        Format::Pretty | Format::Tsv => text,
        Format::Json | Format::Yaml => table::document(task.format, &document),
    });
    Ok(())
}

fn one_host(body: &Cluster, name: Option<&str>, role: RoleChoice) -> Option<Host> {
    let is_match = |member: &Member| match name {
        Some(name) => member.name == name,
        None => select::has_role(member, role),
    };
    let member = select::all(body).into_iter().find(is_match)?;
    Some((member.name, member.row.address()?))
}

/// Returns the address of every member that is not a witness, ordered by name. Members that are
/// down are included, because the string outlives the outage.
fn all_hosts(client: &Client, body: &Cluster, pooled: bool) -> Outcome<Vec<Host>> {
    let mut hosts = Vec::new();
    for (name, _) in body.surus.members.iter().filter(|(_, member)| !member.witness) {
        let row = body.members.iter().chain(&body.surus.silent_members).find(|it| it.name == *name);
        let at = match row.and_then(Row::address).filter(|_| !pooled) {
            Some(at) => at,
            // `/cluster` has no row for a member that was stopped cleanly, and no pooler address.
            None => {
                let key = client.any(&super::dcs_path(&format!("members/{name}"))).and_then(parse);
                let key = key.context(format_args!("could not get the address of {name}"))?;
                address_in_key(name, &key, pooled)?
            }
        };
        hosts.push((name.clone(), at));
    }
    if hosts.is_empty() {
        return Err("the cluster has no database members yet".into());
    }
    Ok(hosts)
}

/// Returns the address in the value of the DCS key `members/NAME`.
fn address_in_key(name: &str, key: &Value, pooled: bool) -> Result<HostPort, String> {
    let url = key[if pooled { "proxy_url" } else { "conn_url" }].as_str();
    url.and_then(|url| HostPort::of_url(url, 5432)).ok_or_else(|| match pooled {
        false => format!("{name} has no valid postgresql.connect_address"),
        true if key["state"] == "unknown" => {
            format!("the postgresql.proxy_address of {name} is unknown while it is down; start it")
        }
        true => format!("{name} has no postgresql.proxy_address; set it, or omit --pooled"),
    })
}

/// The kind of server that the client selects among the hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Primary,
    Standby,
    Any,
}

fn target(role: RoleChoice, is_standby_cluster: bool) -> Result<Target, &'static str> {
    match (role, is_standby_cluster) {
        (RoleChoice::StandbyLeader, _) | (RoleChoice::Leader, true) => Err(
            "a client cannot distinguish a standby leader from its replicas; use --role any, or \
             --role primary to connect only after the cluster is promoted",
        ),
        (RoleChoice::Leader | RoleChoice::Primary, _) => Ok(Target::Primary),
        (RoleChoice::Replica | RoleChoice::Standby, _) => Ok(Target::Standby),
        (RoleChoice::Any, _) => Ok(Target::Any),
    }
}

/// Formats a keyword/value string, in which an IPv6 address has no brackets.
fn libpq(hosts: &[Host], target: Target) -> String {
    let names = quoted(&joined(hosts, |at| at.host.clone()));
    let attributes = match target {
        // Unlike `primary`, this value also works with libpq 10 to 13.
        Target::Primary => "read-write",
        Target::Standby => "standby",
        Target::Any => "any",
    };
    let ports = joined(hosts, |at| at.port.to_string());
    format!(
        "host={names} port={ports} target_session_attrs={attributes} \
         connect_timeout={CONNECT_TIMEOUT_S}"
    )
}

/// Quotes a value of a keyword/value string if necessary.
fn quoted(value: &str) -> String {
    match value.contains(|c: char| c.is_whitespace() || matches!(c, '\'' | '\\')) {
        true => format!("'{}'", value.replace('\\', "\\\\").replace('\'', "\\'")),
        false => value.to_owned(),
    }
}

fn jdbc(hosts: &[Host], target: Target) -> String {
    let server_type = match target {
        Target::Primary => "primary",
        Target::Standby => "secondary",
        Target::Any => "any",
    };
    let addresses = joined(hosts, HostPort::to_string);
    format!(
        "jdbc:postgresql://{addresses}/?targetServerType={server_type}\
         &connectTimeout={CONNECT_TIMEOUT_S}"
    )
}

fn joined(hosts: &[Host], part: impl Fn(&HostPort) -> String) -> String {
    hosts.iter().map(|(_, at)| part(at)).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::testing;
    use crate::ctl::testing::typed;

    fn hosts(addresses: &[&str]) -> Vec<Host> {
        addresses.iter().map(|at| (String::new(), at.parse().expect("an address"))).collect()
    }

    #[test]
    fn ipv6_address_has_brackets_only_in_jdbc_url() {
        let hosts = hosts(&["db1:5432", "[fd00::2]:5433"]);
        let wanted =
            "host=db1,fd00::2 port=5432,5433 target_session_attrs=read-write connect_timeout=2";
        assert_eq!(libpq(&hosts, Target::Primary), wanted);
        let wanted = "jdbc:postgresql://db1:5432,[fd00::2]:5433/?targetServerType=secondary&connectTimeout=2";
        assert_eq!(jdbc(&hosts, Target::Standby), wanted);
    }

    #[test]
    fn special_characters_are_quoted_for_libpq() {
        let text = libpq(&hosts(&["a'b:1", "c\\d:2"]), Target::Any);
        assert_eq!(text, r"host='a\'b,c\\d' port=1,2 target_session_attrs=any connect_timeout=2");
    }

    /// A string that asks for a writable server would never connect.
    #[test]
    fn leader_of_standby_cluster_is_not_a_target() {
        assert!(target(RoleChoice::Leader, true).is_err());
        assert_eq!(target(RoleChoice::Primary, true), Ok(Target::Primary));
    }

    #[test]
    fn all_hosts_include_members_that_are_down_but_no_witness() {
        let body = json!({"members": [{"name": "c", "host": "h3", "port": 3}],
            "surus": {"silent_members": [{"name": "b", "host": "h2", "port": 2}],
                "members": {"c": {}, "w": {"witness": true}, "b": {}, "a": {"left": true}}}});
        let key = json!({"conn_url": "postgres://[fd00::1]:1/postgres", "state": "unknown"});
        let client = testing::client(move |_| Some(key.clone()));
        let found = all_hosts(&client, &typed(&body), false).expect("every address is known");
        assert_eq!(joined(&found, HostPort::to_string), "[fd00::1]:1,h2:2,h3:3");
        let error = format!("{:?}", all_hosts(&client, &typed(&body), true));
        assert!(error.contains("is unknown while it is down"), "{error}");
    }
}
