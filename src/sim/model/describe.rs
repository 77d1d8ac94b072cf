//! Describes the state of a host for a failure report.
use super::host::Host;
use super::network::Network;
use super::remote_site::REMOTE;
use crate::engine::context::Context;
use crate::postgres::data_directory::Data;
use surus_pure::cluster::RaftId;
use surus_pure::consensus::Consensus;

/// Returns a paragraph with one line for each component of `host`, which is one of `hosts`.
pub(crate) fn describe(host: &Host, hosts: &[Host], network: &Network, ctx: &Context) -> String {
    let mut lines = vec![
        match () {
            () if !host.powered => "the host has no power",
            () if network.is_suspended(host.at) => "the host is suspended",
            () if host.daemon.is_none() => "the daemon is not running",
            () if host.frozen => "the daemon is frozen",
            () => "the daemon is running",
        }
        .to_owned(),
    ];
    if let Some(daemon) = &host.daemon {
        lines.extend(daemon.all_flows().map(|flow| {
            let machine = flow.frame.machine();
            format!("flow {}: {} ({})", machine.flow(), machine.state(), machine.waiting_for())
        }));
        lines.push(consensus(&daemon.core, hosts));
    }
    lines.extend(host.guard.process.as_ref().map(|guard| {
        let state = match guard.deadline().checked_sub(host.local(ctx)) {
            _ if guard.fires => String::from("it has fired"),
            Some(ms) => format!("its deadline is in {ms} ms"),
            None => String::from("its deadline has passed"),
        };
        format!("guard: armed for epoch {}; {state}", guard.epoch)
    }));
    lines.push(format!("PostgreSQL: {}; {}", server(host, ctx), data(host)));
    format!("  {}: {}\n", host.name, lines.join("\n      "))
}

fn consensus(core: &Consensus, hosts: &[Host]) -> String {
    let name = |id: RaftId| {
        let host = hosts.iter().find(|host| host.raft_id == id);
        host.map_or_else(|| format!("the former member {id}"), |host| host.name.clone())
    };
    let Some(group) = core.group() else { return String::from("Raft: has not joined a cluster") };
    let voters: Vec<String> = group.voters().iter().map(|id| name(*id)).collect();
    let lease = match &core.cluster().lease {
        Some(lease) => format!("{} holds the lease of epoch {}", name(lease.holder), lease.epoch),
        None => String::from("the lease is free"),
    };
    format!(
        "Raft: {} in term {}; voters {}; {lease}",
        group.role(),
        group.term(),
        voters.join(", ")
    )
}

fn server(host: &Host, ctx: &Context) -> String {
    let Some(server) = &host.postgres.server else { return String::from("not running") };
    let role = match server.upstream {
        _ if !server.in_recovery => String::from("primary"),
        Some(REMOTE) => String::from("standby of the other site"),
        Some(node) => format!("standby of {}", ctx.plan.name_of(node)),
        None => String::from("standby without an upstream"),
    };
    let state = match () {
        () if host.postgres.is_suspended() => "suspended",
        () if server.stopping => "stopping",
        () if !server.accepts => "starting",
        () => "running",
    };
    format!("{state} as a {role}")
}

fn data(host: &Host) -> String {
    match &host.postgres.data {
        Data::Empty => String::from("no data"),
        Data::Incomplete => String::from("incomplete data"),
        Data::Present(cluster) => {
            format!("{} WAL records, timeline {}", cluster.wal.len(), cluster.wal.timeline())
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::quiet_cluster;

    #[test]
    fn state_is_described_with_member_names() {
        let (world, leader) = quiet_cluster();
        let text = world.describe_state();
        let lease = format!("n{leader} holds the lease of epoch");
        let standby = format!("running as a standby of n{leader}");
        assert!(text.contains(&lease) && text.contains(&standby), "{text}");
    }
}
