//! The initial state of the model in which the leader has just been promoted.
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::sync::first_standbys::NewPrimary;

use super::SyncModel;
use super::world::{ModelState, Mutation, NAMES, Standby, standby_facts};

impl SyncModel {
    /// Returns the state after the leader has chosen its first standbys and has been promoted.
    pub(super) fn promoted(&self, mut world: ModelState) -> ModelState {
        world.standbys.iter_mut().for_each(|standby| standby.flushed = 0);
        let [b, c] = [0, 1].map(|at| standby_facts(at, &world.standbys[at]));
        let own = standby_facts(0, &Standby { flushed: world.wal, ..world.standbys[0].clone() });
        let primary = NewPrimary {
            name: NAMES[0],
            copy: 3,
            sql: own.sql.as_ref().expect("PostgreSQL responds"),
            is_starting: false,
            cluster: world.log.head(),
            dynamic: &self.dynamic,
            others: &[&b, &c],
        };
        let names = primary.setting_before_promotion(None).expect("replicas are expected").value;
        let Some(Command::SetSync { mut sync, expected, .. }) = primary.first_set(Some(&names), 1)
        else {
            panic!("the first set is proposed")
        };
        if self.mutation == Mutation::NoFloor {
            sync.iter_mut().for_each(|sync| sync.floor = None);
        }
        (world.names, world.waits, world.settled) = (names, true, false);
        world.proposed.push((sync, expected));
        self.poll(&mut world);
        world
    }
}
