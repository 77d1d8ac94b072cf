//! Plans new members of a running cluster.
use anyhow::{Context, bail};
use serde_json::json;
use surus_pure::quoting::CommandLine;

use super::hba;
use super::hosts::{Host, distinct, servers};
use super::installation::{Installation, Step};
use super::options::{InitArgs, Surroundings};
use super::source::Source;

pub fn plan(
    args: &InitArgs,
    surroundings: &Surroundings,
    source: &Source,
    new: Vec<Host>,
    proxies: Vec<Host>,
) -> anyhow::Result<Installation> {
    let unreachable = "could not read the state of the running cluster";
    let mut members = source.members(surroundings).context(unreachable)?;
    let mut dynamic = (surroundings.get)(&source.config, "/config").context(unreachable)?;
    let lost = args.replace.as_ref().map(|name| take(&mut members, name, &new)).transpose()?;
    let suffix = new.first().or(proxies.first()).context("name a new member or a load balancer")?;
    let name = format!("{}-{}", source.config.scope.replace('/', "_"), suffix.name);
    let existing = members.len();
    let members = distinct([members, new.clone()].concat())?;

    let mut cluster = Installation::new(&name, source.shared(), members, proxies);
    cluster.existing = existing;
    cluster.ports.rest = source.config.restapi.connect_address.port;
    cluster.ports.raft = source.config.raft.self_addr.port;
    source.equip(&mut cluster, args, surroundings)?;
    if new.is_empty() {
        cluster.before.clear();
    } else if source.config.raft.password.is_none() || dynamic["join_requires_token"] == true {
        cluster.before.push(Step::Text(
            "Run `surus ctl members add`, and put its raft.token into the new surus.yml.".into(),
        ));
    }
    if !new.is_empty() && source.config.tags.site().is_some() {
        cluster.before.push(Step::Text("Set `site` in the new surus.yml.".into()));
    }

    let poolers = servers(&new).filter(|_| cluster.ports.pooler.is_some());
    let is_reused = |lost: &&Host| new.iter().any(|host| host.address == lost.address);
    let rules = hba::Change {
        roles: source.roles(),
        servers: servers(&new).map(Host::hba_address).collect(),
        clients: poolers.chain(&cluster.proxies).map(Host::hba_address).collect(),
        lost: lost.as_ref().filter(|it| !is_reused(it)).map(Host::hba_address),
    };
    let (lists, manual) = rules.apply_to_cluster(&mut cluster.shared, &mut dynamic);
    cluster.before.extend(manual.map(Step::Text));
    if !lists.is_empty() {
        cluster.change = Some(json!({"postgresql": lists}));
        cluster
            .before
            .push(Step::ApplyChange("On a member, update pg_hba:", source.config.scope.clone()));
    }
    if let Some((lost, new)) = lost.zip(new.first()) {
        add_replacement(&mut cluster, &lost, new);
    }
    Ok(cluster)
}

/// Removes the member that `new` replaces from the list, and returns it.
fn take(members: &mut Vec<Host>, name: &str, new: &[Host]) -> anyhow::Result<Host> {
    if new.len() != 1 {
        bail!("--replace needs exactly one new member");
    }
    let at = members.iter().position(|member| member.name == name);
    Ok(members.remove(at.with_context(|| format!("the cluster has no member {name:?}"))?))
}

fn add_replacement(cluster: &mut Installation, lost: &Host, new: &Host) {
    let sentence = format!("Make sure that the lost host of {} stays off", lost.name);
    match (lost.name == new.name, lost.address == new.address) {
        // The new node replaces the member automatically.
        (true, true) => cluster.before.push(Step::Text(format!("{sentence}."))),
        (false, false) => {
            let command = CommandLine::new("sudo surus ctl members replace").operand(&lost.name);
            let command = command.option("--with", &new.name);
            cluster
                .after
                .push(Step::Text(format!("{sentence}, and move its vote:\n    {command}")));
        }
        // The new node cannot join while a member has its name or its address.
        _ => {
            let command = CommandLine::new("sudo surus ctl members remove").operand(&lost.name);
            cluster.before.push(Step::Text(format!("{sentence}, and remove it:\n    {command}")));
        }
    }
}
