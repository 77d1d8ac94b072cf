//! Checks P2 for the loss of a site: if Surus reports that the loss keeps every acknowledged
//! commit, then each of them is on a disk in another site.
use crate::driver::rest::CONFIG;
use crate::engine::world::World;
use crate::model::client::Commit;
use crate::model::host::Host;
use surus_pure::api::sites::losses;
use surus_pure::api::snapshot::Snapshot;
use surus_pure::view::LocalView;

/// Reports a commit that only `site` has, although an up-to-date node claims otherwise. The check
/// does not apply if commits were lost with a disk or by the operator, or in a standby cluster.
pub(crate) fn loses_commit(world: &World, site: &str) -> Option<String> {
    let checks = &world.checks;
    if checks.disks_lost + checks.mistakes > 0 || world.checks.is_standby_cluster() {
        return None;
    }
    let claimant = world.hosts.iter().find(|host| claims_to_keep_commits(world, host, site))?;
    let others = world.hosts.iter().filter(|host| host.member.site() != Some(site));
    let copies: Vec<_> = others.filter_map(|host| host.postgres.cluster()).collect();
    // An asynchronous failover may have given up the commits of earlier leaders.
    let counts = |commit: &&Commit| commit.protected || commit.epoch == checks.epoch;
    let is_lost = |commit: &&Commit| copies.iter().all(|copy| !commit.is_in(&copy.wal));
    let lost = world.client.commits.iter().filter(counts).find(is_lost)?;
    Some(format!(
        "{} reports that losing {site} loses no commit, but only that site has commit {}",
        claimant.name, lost.id
    ))
}

fn claims_to_keep_commits(world: &World, host: &Host, site: &str) -> bool {
    let core = host.daemon.as_ref().map(|daemon| &daemon.core);
    let Some(core) = core.filter(|it| it.cluster().applied >= world.checks.applied) else {
        return false;
    };
    let now = host.local(&world.ctx);
    let (view, local, dynamic) = (core.view(now), LocalView::default(), core.dynamic());
    let snapshot = Snapshot { view: &view, local: &local, dynamic, config: &CONFIG, now };
    losses(&snapshot).iter().any(|loss| loss.name == site && loss.keeps_commits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Plan;
    use crate::postgres::wal::Wal;

    /// Spec: SIT-7, SIT-8.
    #[test]
    fn commit_that_only_lost_site_has_is_reported() {
        let sites = ["a", "a", "b", "b", "c"].map(String::from).into();
        let mut plan = Plan { sites, voters_max: 3, ..Plan::quiet(1, 5) };
        plan.config["synchronous_mode"] = true.into();
        plan.config["synchronous_cross_site"] = "remote_only".into();
        plan.read_config();
        let mut world = World::new(plan);
        while world.ctx.now < 30_000 {
            world.step().expect("every promise holds");
        }
        let site_of = |at: Option<usize>| world.ctx.plan.sites[at.expect("a node")].clone();
        let site = site_of(world.holder());
        assert_ne!(site_of(world.arbiter()), site);
        let core = crate::engine::world::newest(&world.hosts).expect("a daemon");
        let voters = core.group().expect("a Raft group").voters();
        let voting = world.hosts.iter().filter(|host| voters.contains(&host.raft_id));
        assert_eq!(voting.filter_map(|host| host.member.site()).collect::<String>(), "abc");

        assert_eq!(loses_commit(&world, &site), None);
        for host in world.hosts.iter_mut().filter(|it| it.member.site() != Some(site.as_str())) {
            host.postgres.cluster_mut().expect("a data directory").wal = Wal::default();
        }
        assert!(loses_commit(&world, &site).is_some());
    }
}
