//! Generates operator actions: restarts, reinitializations, leader changes, pauses and settings.
use crate::engine::rng::Rng;
use crate::fault::random;
use crate::fault::{Fault, Target};
use crate::plan::Plan;
use surus_pure::cluster::Millis;

impl Plan {
    /// For three seeds in four, adds restarts, stops, canceled reinitializations or failing
    /// operations.
    pub(super) fn let_operator_act(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x0BE8_A7ED);
        (self.pre_promote, self.has_tool) = (rng.in_thousand(200), rng.in_thousand(300));
        for _ in 0..rng.below(4) {
            let at = rng.between(4_000, self.heal_at.max(4_001));
            let target = Target::random(&mut rng, self.nodes);
            match rng.below(6) {
                0 => self.faults.push((at, Fault::Restart { target })),
                1 => {
                    let later = rng.between(20, 3_000);
                    self.faults.push((at, Fault::Reinitialize { target }));
                    self.faults.push((at + later, Fault::CancelBuild { target }));
                }
                2 => self.faults.push((at, Fault::Stop { target, ms: rng.between(500, 20_000) })),
                _ => {
                    let count = 1 + rng.below(3) as u64;
                    self.faults.push((at, Fault::FailOperations { target, count }));
                }
            }
        }
    }

    /// For one seed in three, adds immediate and scheduled switchovers and failovers to a named
    /// member. In half of them the standbys lag and the leader fails before the request is due.
    pub(super) fn request_leader_changes(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x00DE_12ED);
        if self.standby || rng.below(3) != 0 {
            return;
        }
        for _ in 0..rng.between(1, 2) {
            let at = rng.between(6_000, self.heal_at.max(6_001));
            self.faults.push((at, random::order(&mut rng, self.nodes)));
            if rng.in_thousand(500) {
                let ms = rng.between(1_000, 2 * self.ttl_ms);
                self.faults.push((at.saturating_sub(ms / 2), Fault::StallStreams { ms }));
                let end = Fault::PowerCut { target: Target::Holder, ms: 3 * self.ttl_ms };
                self.faults.push((at + rng.between(10, ms / 2), end));
                self.heal_at = self.heal_at.max(at + 2 * self.ttl_ms);
            }
        }
    }

    /// For one seed in eight, pauses the cluster for a while. In 40% of those a standby is promoted
    /// manually, and in 20% a server is killed and started manually.
    pub(super) fn pause(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x9A05_E000);
        if rng.in_thousand(125) {
            let at = rng.between(5_000, self.heal_at.max(5_001));
            let ms = rng.between(500, 6 * self.ttl_ms);
            self.faults.push((at, Fault::Pause { ms }));
            if rng.in_thousand(400) {
                let target = Target::random(&mut rng, self.nodes);
                let at = at + rng.between(200, ms);
                self.faults.push((at, Fault::PromoteByHand { target }));
            }
            if rng.in_thousand(200) {
                let target = Target::random(&mut rng, self.nodes);
                let at = at + rng.between(200, ms);
                self.faults.push((at, Fault::KillPostgres { target }));
                self.faults.push((at + rng.between(500, 4_000), Fault::StartByHand { target }));
            }
        }
    }

    /// For three seeds in eight, changes settings. Often two changes nearly coincide, or a fault
    /// hits the leader or the arbiter just afterwards.
    pub(super) fn change_settings(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x5E77_1465);
        if !rng.in_thousand(375) {
            return;
        }
        for _ in 0..rng.between(1, 3) {
            let at = rng.between(5_000, self.heal_at.max(5_001));
            let standby = self.standby;
            self.faults.push((at, random::patch(&mut rng, standby)));
            if rng.in_thousand(600) {
                let later = at + rng.between(1, 2_500);
                self.faults.push((later, random::patch(&mut rng, standby)));
            }
            if rng.in_thousand(500) {
                self.disturb_a_change(at, &mut rng);
            }
        }
    }

    /// Freezes, isolates or kills the leader's daemon soon after a setting changes, and often kills
    /// the arbiter as well.
    fn disturb_a_change(&mut self, at: Millis, rng: &mut Rng) {
        let ms = rng.between(1_000, 40_000);
        let (target, soon) = (Target::Holder, at + rng.between(1, 4_000));
        self.faults.push(match rng.below(3) {
            0 => (soon, Fault::KillDaemon { target, back_ms: ms / 8 }),
            1 => (soon, Fault::Isolate { target, ms }),
            _ => (soon, Fault::Freeze { target, ms }),
        });
        let (target, back_ms) = (Target::Arbiter, rng.between(100, 3_000));
        if rng.in_thousand(700) {
            let at = soon + rng.between(0, 1_500);
            self.faults.push((at, Fault::KillDaemon { target, back_ms }));
        }
        self.heal_at = self.heal_at.max(soon + ms);
    }

    /// For one seed in five, changes member tags up to four times.
    pub(super) fn change_tags(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x7A65_C4A6);
        if !rng.in_thousand(200) {
            return;
        }
        for _ in 0..rng.between(1, 4) {
            let at = rng.between(5_000, self.heal_at.max(5_001));
            self.faults.push((at, random::tag(&mut rng, self.nodes)));
        }
    }

    /// Starts rolling restarts and cancels some. They are generated only on request,
    /// so that known seeds keep their scenarios.
    pub(super) fn restart_rolling(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x2011_0075);
        for _ in 0..rng.between(2, 6) {
            let at = rng.between(6_000, self.heal_at.max(6_001));
            let (in_place, switch_back) =
                [(true, false), (false, true), (false, false)][rng.below(3)];
            self.faults.push((at, Fault::RollingRestart { in_place, switch_back }));
            if rng.in_thousand(200) {
                self.faults.push((at + rng.between(0, 10_000), Fault::CancelRollingRestart));
            }
        }
    }

    /// Removes running members and moves members to other addresses. These faults are generated
    /// only on request, so that known seeds keep their scenarios.
    pub(super) fn change_members(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x3E3B_E250);
        for _ in 0..rng.between(1, 3) {
            let at = rng.between(6_000, self.heal_at.max(6_001));
            let target = Target::random(&mut rng, self.nodes);
            let ms = rng.between(500, 20_000);
            self.faults.push((at, Fault::RemoveAlive { target, ms }));
            let (at, target) = (at + ms, Target::random(&mut rng, self.nodes));
            self.faults.push((at, Fault::MoveNode { target }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::PlanConstraints;

    #[test]
    fn membership_faults_are_generated_only_on_request() {
        let kinds = ["remove_alive", "move_node"].map(String::from).to_vec();
        let wanted = PlanConstraints { kinds, ..PlanConstraints::default() };
        let changes = |plan: Plan| plan.faults.iter().any(|(_, it)| it.is_one_of(&wanted.kinds));
        for seed in 0..100 {
            assert!(!changes(Plan::generate(seed)), "seed {seed}");
            assert!(changes(Plan::generate_with(seed, &wanted)), "seed {seed}");
        }
    }
}
