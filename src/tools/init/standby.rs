//! Plans a standby cluster, and the change with which its source admits it.
use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow, bail};
use serde_json::{Value, json};
use surus_pure::config::yaml_value;

use super::hosts::{Host, servers, slot_name};
use super::installation::{Installation, Step};
use super::options::{InitArgs, Surroundings};
use super::source::Source;
use super::{hba, node_file};

/// The keys that list permanent slots. A slot without its consumer would retain WAL forever.
const SLOT_KEYS: [&str; 3] = ["slots", "permanent_slots", "permanent_replication_slots"];

pub fn plan(
    args: &InitArgs,
    surroundings: &Surroundings,
    source: &Source,
    hosts: Vec<Host>,
    proxies: Vec<Host>,
) -> anyhow::Result<Installation> {
    let mut dynamic = read_dynamic(args.dynamic_config.as_deref().unwrap_or(Path::new("")))?;
    let (remote, caveat) = remote_members(source, surroundings)?;
    source.check_separate(&args.scope, &remote, &hosts)?;
    let (own_slot, source_slot) = (slot_name(&args.scope), slot_name(&source.config.scope));
    check_slot(&own_slot, &remote)?;
    check_slot(&source_slot, &hosts)?;

    let mut shared = source.shared();
    node_file::remove(&mut shared, &["restapi", "raft", "ctl"]);
    node_file::merge(&mut shared, &node_file::identity(&args.scope)?);
    let mut site = Installation::new(&args.scope, shared, hosts, proxies);
    source.equip(&mut site, args, surroundings)?;

    // Both sites get the same rules, so that a handover changes nothing for the clients.
    let poolers = servers(&site.members).filter(|_| site.ports.pooler.is_some());
    let clients = poolers.chain(&site.proxies).map(Host::hba_address);
    let rules = hba::Change {
        roles: source.roles(),
        servers: servers(&remote).chain(servers(&site.members)).map(Host::hba_address).collect(),
        clients: clients.chain(args.clients.iter().cloned()).collect(),
        lost: None,
    };
    let (lists, manual) = rules.apply_to_cluster(&mut site.shared, &mut dynamic);
    let slot = json!({"type": "physical", "cluster_type": "primary"});
    let mut change = json!({"slots": {&own_slot: slot}});
    if !lists.is_empty() {
        change["postgresql"] = lists.into();
    }
    site.change = Some(change);
    site.before.extend(caveat.into_iter().chain(manual).map(Step::Text));
    site.before.push(Step::ApplyChange(
        "On the first site, admit this site and retain WAL for it:",
        source.config.scope.clone(),
    ));
    site.after.extend(omitted_slots(&dynamic, &own_slot));

    node_file::remove(&mut dynamic, &SLOT_KEYS);
    node_file::remove(&mut dynamic, &["pause"]);
    if dynamic["peer_cluster"].is_object() {
        node_file::remove(&mut dynamic, &["peer_cluster"]);
    }
    dynamic["slots"] = json!({source_slot: slot});
    dynamic["standby_cluster"] = json!({
        "host": Vec::from_iter(servers(&remote).map(|it| it.address.as_str())).join(","),
        "port": site.ports.postgresql,
        "primary_slot_name": own_slot,
    });
    site.shared["bootstrap"] = json!({"dcs": dynamic});
    Ok(site)
}

fn read_dynamic(path: &Path) -> anyhow::Result<Value> {
    let name = path.display();
    let text = fs::read_to_string(path).with_context(|| format!("could not read {name}"))?;
    let value = yaml_value(&text).map_err(|error| anyhow!("could not parse {name}: {error}"))?;
    // Every cluster stores `ttl`. A failed `show-config` leaves an empty file.
    let is_section = |key: &str| value[key].is_object() || value[key].is_null();
    if value["ttl"].is_null() || !value["raft"].is_null() || !is_section("postgresql") {
        bail!("{name} is not the output of `surus ctl show-config`");
    }
    if value["standby_cluster"].is_object() {
        bail!("{name} belongs to a standby cluster; use the files of the site that accepts writes");
    }
    Ok(value)
}

/// Returns the source's members. The file is only the second choice, because it does not mark the
/// witnesses and is not updated when members change.
fn remote_members(
    source: &Source,
    surroundings: &Surroundings,
) -> anyhow::Result<(Vec<Host>, Option<String>)> {
    source.members(surroundings).map(|members| (members, None)).or_else(|error| {
        let caveat = format!(
            "Warning: could not ask the first site for its members: {error:#}\n\
             standby_cluster.host in each surus.yml therefore has the addresses in the source's\n\
             file. Correct the list if it has a witness or is outdated."
        );
        Ok((source.listed_hosts()?, Some(caveat)))
    })
}

fn check_slot(slot: &str, members: &[Host]) -> anyhow::Result<()> {
    match members.iter().find(|member| slot_name(&member.name) == slot) {
        Some(member) => bail!(
            "the member {} and the other site's cluster would both use the slot {slot}; choose \
             another name",
            member.name
        ),
        None => Ok(()),
    }
}

fn omitted_slots(dynamic: &Value, own: &str) -> Option<Step> {
    let slots = SLOT_KEYS.iter().filter_map(|key| dynamic[key].as_object()).flatten();
    let names = Vec::from_iter(slots.map(|(name, _)| name.as_str()).filter(|name| *name != own));
    (!names.is_empty()).then(|| {
        Step::Text(format!(
            "This site does not have the first site's slots {}.\n\
             Declare them here when their consumers move to this site.",
            names.join(", ")
        ))
    })
}
