//! Generates plans from a seed: settings, link quality and a few faults over about a minute.
//!
//! Each kind of fault uses a separate random generator, so that adding a kind does not change the
//! faults of known seeds.
use super::correlated;
use super::mutate::varied;
use super::{Adopts, Plan, PlanConstraints, config, standby_section};
use crate::engine::rng::{PPM_MAX, Rng};
use crate::fault::random::generate_of_kind;
use crate::fault::{Fault, Target};
use crate::model::link::LinkProfile;

mod operator;

impl Plan {
    /// Generates the entire plan from the seed.
    pub fn generate(seed: u64) -> Plan {
        Plan::generate_with(seed, &PlanConstraints::default())
    }

    /// Generates a plan from the seed, except for the aspects that `wanted` specifies.
    pub fn generate_with(seed: u64, wanted: &PlanConstraints) -> Plan {
        if !wanted.stories.is_empty() {
            return varied(seed, &wanted.stories);
        }
        if wanted.clustered {
            return correlated::plan(seed, wanted);
        }
        let mut rng = Rng::new(seed.wrapping_mul(0x9E37_79B9));
        let nodes = if rng.in_thousand(250) { 5 } else { 3 };
        let mut plan = Plan::quiet(seed, wanted.nodes.unwrap_or(nodes));
        plan.generate_settings(&mut rng);
        plan.poolers = seed % 7 == 3;
        plan.generate_quality(&mut rng);
        plan.generate_faults(&mut rng, &wanted.kinds);
        let methods: &[&str] = [&["initdb"][..], &["pitr"], &["pitr", "initdb"]][rng.below(3)];
        plan.methods = methods.iter().map(|name| name.to_string()).collect();
        if rng.in_thousand(120) || wanted.kinds.iter().any(|kind| kind == "sites_change") {
            plan.follow_another_site(&mut rng);
        }
        plan.let_standbys_lag();
        plan.let_operator_act();
        plan.request_leader_changes();
        plan.add_host_faults();
        plan.slow_operations_down();
        plan.add_operation_faults();
        plan.change_settings();
        plan.change_tags();
        plan.pause();
        plan.lose_witnesses();
        plan.vary_source();
        plan.pair_sites();
        if !wanted.kinds.is_empty() {
            plan.change_members();
            plan.restart_rolling();
        }
        plan.faults.retain(|(_, fault)| fault.is_one_of(&wanted.kinds));
        plan
    }

    fn generate_settings(&mut self, rng: &mut Rng) {
        let ttl_s = [2, 3, 3, 5, 30][rng.below(5)];
        self.ttl_ms = ttl_s * 1000;
        self.synchronous = rng.in_thousand(500);
        self.use_pg_rewind = rng.in_thousand(700);
        let strict = self.synchronous && rng.in_thousand(200);
        let lag_max = if rng.in_thousand(300) { 960 } else { 1_048_576 };
        let two = self.nodes > 3 && rng.in_thousand(400);
        self.config = config(ttl_s, lag_max, self.synchronous);
        if self.synchronous && self.seed.is_multiple_of(3) {
            self.config["synchronous_mode"] = "quorum".into();
        }
        self.config["synchronous_mode_strict"] = strict.into();
        self.config["synchronous_node_count"] = if two { 2 } else { 1 }.into();
        self.mostly_use_default_mode();
        if self.seed % 11 == 4 {
            self.config["postgresql"]["parameters"]["max_connections"] = 2_000.into();
        }
        self.stream_ms_max = [15, 40, 400][rng.below(3)];
        self.write_ms_max = [30, 120, 400][rng.below(3)];
    }

    /// Generates imperfect clocks, links and disks.
    fn generate_quality(&mut self, rng: &mut Rng) {
        self.ppm = (0..self.nodes).map(|_| drift(rng)).collect();
        if rng.in_thousand(400) {
            self.link_profile = bad_links(rng);
        }
        if rng.in_thousand(300) {
            self.operations_fail = rng.between(5, 60);
        }
        if rng.in_thousand(200) {
            self.flush_ms_max = rng.between(50, 400);
        }
    }

    fn generate_faults(&mut self, rng: &mut Rng, kinds: &[String]) {
        let (nodes, ttl_ms) = (self.nodes, self.ttl_ms);
        let mut at = rng.between(3_000, 15_000);
        if rng.in_thousand(150) && nodes > 1 {
            // Partition two nodes while the Raft cluster is being formed.
            let (from, ms) = (rng.below(nodes), rng.between(3_000, 15_000));
            let to = (from + 1 + rng.below(nodes - 1)) % nodes;
            self.faults.push((1, Fault::CutOneWay { from, to, ms }));
        }
        for _ in 0..rng.between(1, 6) {
            self.faults.push((at, generate_of_kind(kinds, rng, nodes, ttl_ms)));
            at += match rng.below(3) {
                0 => rng.between(50, 1500),
                1 => rng.between(500, 2 * ttl_ms),
                _ => rng.between(ttl_ms, 4 * ttl_ms),
            };
        }
        self.heal_at = at + rng.between(100, 3 * ttl_ms);
    }

    /// For every eighth seed, makes the standbys of an asynchronous cluster fall behind and then
    /// kills the leader. A member that lags too much must not become the leader.
    fn let_standbys_lag(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0xFA11_BE41);
        if self.synchronous || self.standby || self.seed % 8 != 5 {
            return;
        }
        let at = rng.between(6_000, self.heal_at.max(6_001));
        let ms = rng.between(2_000, 2_000 + self.ttl_ms);
        self.faults.push((at, Fault::StallStreams { ms }));
        let target = Target::Holder;
        let end = Fault::PowerCut { target, ms: 4 * self.ttl_ms };
        self.faults.push((at + ms * 3 / 4, end));
        self.heal_at = self.heal_at.max(at + ms + 2 * self.ttl_ms);
    }

    /// Adds host faults: hosts are suspended, lose their state directory, are replaced or start
    /// late. Also slows down polls and configuration reloads.
    fn add_host_faults(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x0B5E_1BED);
        if self.nodes > 3 && rng.in_thousand(300) {
            self.voters_max = 3;
        }
        self.adopts = match rng.below(24) {
            0 => Adopts::Stopped,
            1 => Adopts::Running,
            2 => Adopts::RunningWithStandby,
            _ => Adopts::Nothing,
        };
        self.look_ms_max = [0, 0, 20, 300, 1500][rng.below(5)];
        self.reload_ms_max = [0, 200, 3000][rng.below(3)];
        self.wal_flush_ms_max = [0, 5, 60][rng.below(3)];
        self.one_disk = self.seed.is_multiple_of(2);
        self.silent_power_cuts = !self.seed.is_multiple_of(3);
        if rng.in_thousand(100) {
            let (node, ms) = (rng.below(self.nodes), rng.between(3_000, 30_000));
            self.faults.push((0, Fault::ComesLate { node, ms }));
        }
        for _ in 0..[0, 0, 1, 1, 2][rng.below(5)] {
            let at = rng.between(4_000, self.heal_at.max(4_001));
            let target = Target::random(&mut rng, self.nodes);
            let ms = rng.between(50, 3 * self.ttl_ms);
            self.faults.push(match rng.below(6) {
                5 => (at, Fault::Stranger { target, runs: rng.in_thousand(500) }),
                0 => (at, Fault::WipeState { target, ms }),
                1 => (at, Fault::Replace { target, ms }),
                2 => (at, Fault::Sleep { target, ms: self.ttl_ms * rng.between(90, 120) / 100 }),
                _ => (at, Fault::Sleep { target, ms }),
            });
        }
    }

    /// Makes operations hang for one seed in eight, and removes the data under a running server for
    /// another one in eight. Some clusters are bootstrapped without a script.
    fn add_operation_faults(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x6011_EF11);
        let at = rng.between(4_000, self.heal_at.max(4_001));
        let target = Target::random(&mut rng, self.nodes);
        self.has_script = rng.in_thousand(800);
        match rng.below(8) {
            0 => self.faults.push((at, Fault::RemoveData { target })),
            1 => {
                let count = rng.between(1, 3);
                self.faults.push((at, Fault::HangOperations { target, count }));
            }
            _ => {}
        }
    }

    /// Enables `failsafe_mode` for one seed in four. In half of those, most members are witnesses
    /// that all fail together, so the leader either continues or is replaced.
    fn lose_witnesses(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0xFA11_5AFE);
        if self.standby || !rng.in_thousand(250) {
            return;
        }
        self.config["failsafe_mode"] = true.into();
        if self.adopts != Adopts::Nothing || rng.in_thousand(500) {
            return;
        }
        self.witnesses = (self.nodes / 2 + 1).min(self.nodes - 1);
        for _ in 0..rng.between(1, 2) {
            let at = rng.between(6_000, self.heal_at.max(6_001));
            let ms = self.ttl_ms * rng.between(1, 5);
            let kind = rng.below(5);
            let one = rng.below(self.nodes - self.witnesses);
            for node in self.nodes - self.witnesses..self.nodes {
                let (target, at) = (Target::Node(node), at + rng.between(0, 300));
                let fault = match kind {
                    0 => Fault::Freeze { target, ms },
                    1 => Fault::PowerCut { target, ms },
                    2 => Fault::Isolate { target, ms },
                    // The witnesses still reach each other and the other members, so another leader
                    // may be chosen.
                    _ => {
                        self.faults.push((at, Fault::CutOneWay { from: node, to: one, ms }));
                        Fault::CutOneWay { from: one, to: node, ms }
                    }
                };
                self.faults.push((at, fault));
            }
            self.heal_at = self.heal_at.max(at + ms);
        }
    }

    /// Gives two in three standby clusters a peer, unless their section is removed by mistake. A
    /// third of those lose power during a role swap. One host may survive, and a failover may be in
    /// progress. Another third meet a takeover without a link, or a rehearsal.
    fn pair_sites(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x9EE2_517E);
        let slips = self.faults.iter().any(|(_, it)| matches!(it, Fault::SectionSlips { .. }));
        if !self.standby || slips || !self.can_swap_roles() || rng.below(3) == 0 {
            return;
        }
        self.add_peer();
        let swap = self.faults.iter().find_map(|(at, fault)| match fault {
            Fault::SitesChange { ms } => Some(at + rng.between(ms / 2, *ms)),
            _ => None,
        });
        let Some(at) = swap else { return };
        if rng.below(3) != 0 {
            let ms = rng.between(500, 8_000);
            let faults = [Fault::TakeoverWithoutLink { ms }, Fault::RemoteRehearsal { ms }];
            self.faults.extend(faults.into_iter().nth(rng.below(4)).map(|fault| (at, fault)));
            return;
        }
        let survivor = rng.in_thousand(500).then(|| rng.below(self.nodes));
        let ms_min = if survivor.is_some() { 1_500 } else { 500 };
        for node in (0..self.nodes).filter(|node| survivor != Some(*node)) {
            let ms = rng.between(ms_min, 3 * self.ttl_ms);
            self.faults.push((at, Fault::PowerCut { target: Target::Node(node), ms }));
            self.heal_at = self.heal_at.max(at + ms);
        }
        if rng.in_thousand(400) {
            let target = Target::Node(rng.below(self.nodes));
            let failover = Fault::Order { target, failover: true, in_ms: 0 };
            self.faults.push((at - rng.between(1, 2_500), failover));
        }
    }

    /// Lets the other site fail while `standby_cluster` is removed by mistake, if that happens once.
    fn fail_remote_after_refusal(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x4E1D_517E);
        let is_slip = |fault: &Fault| matches!(fault, Fault::SectionSlips { .. });
        let mut slips = self.faults.iter_mut().filter(|(_, fault)| is_slip(fault));
        let (Some((at, slip)), None) = (slips.next(), slips.next()) else { return };
        let (fails_at, ms) = (*at + rng.between(3_000, 9_000), rng.between(1_000, 6_000));
        *slip = Fault::SectionSlips { ms: fails_at + ms - *at };
        self.faults.push((fails_at, Fault::RemoteDown { ms }));
        self.heal_at = self.heal_at.max(fails_at + ms + 1_000);
    }

    /// Turns the plan into a standby cluster. Either the remote site fails and returns, or the
    /// `standby_cluster` section is removed by mistake. Removing the section while the remote is
    /// down correctly causes a promotion.
    fn follow_another_site(&mut self, rng: &mut Rng) {
        self.standby = true;
        self.config["standby_cluster"] = standby_section();
        let slips = rng.in_thousand(400);
        if !slips && rng.in_thousand(600) {
            let at = rng.between(6_000, self.heal_at.max(6_001));
            self.faults.push((at, Fault::SitesChange { ms: rng.between(4_000, 20_000) }));
            if rng.in_thousand(250) {
                let later = at + rng.between(2_000, 9_000);
                self.faults.push((later, Fault::BothSitesWrite));
            }
            self.heal_at = self.heal_at.max(at + rng.between(5_000, 40_000));
        }
        for _ in 0..rng.between(1, 3) {
            let at = rng.between(8_000, self.heal_at.max(8_001));
            let ms = rng.between(200, 3 * self.ttl_ms);
            let fault = match rng.below(2) {
                _ if slips => Fault::SectionSlips { ms },
                0 => Fault::RemoteDown { ms },
                _ => Fault::RemoteReplaced { ms },
            };
            self.faults.push((at, fault));
        }
        self.fail_remote_after_refusal();
    }
}

/// Returns a random clock drift in parts per million. Half of the clocks drift by the maximum.
fn drift(rng: &mut Rng) -> i64 {
    match rng.below(4) {
        0 => -PPM_MAX,
        1 => PPM_MAX,
        2 => 0,
        _ => rng.between(0, 2 * PPM_MAX as u64) as i64 - PPM_MAX,
    }
}

fn bad_links(rng: &mut Rng) -> LinkProfile {
    LinkProfile {
        delay_min: 1,
        delay_max: rng.between(2, 60),
        lost: rng.between(0, 40),
        doubled: rng.between(0, 30),
        late: rng.between(0, 40),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::world::World;

    #[test]
    fn small_cluster_has_a_server() {
        for (nodes, seed) in (1..=2).flat_map(|nodes| (0..200).map(move |seed| (nodes, seed))) {
            let wanted = PlanConstraints { nodes: Some(nodes), ..PlanConstraints::default() };
            let world = World::new(Plan::generate_with(seed, &wanted));
            assert!(!world.hosts[0].member.witness, "seed {seed}");
        }
    }
}
