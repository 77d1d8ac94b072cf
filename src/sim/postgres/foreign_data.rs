//! Creates data that Surus did not create: a foreign cluster, or an existing cluster to adopt.
use super::data_directory::{Cluster, Data};
use super::wal::Wal;
use crate::model::host::Host;
use crate::plan::{Adopts, Plan};

/// The system identifier of the first foreign cluster.
const FOREIGN: u64 = 5_000_000;
/// The system identifier of the cluster that existed before Surus.
const ADOPTED: u64 = 4_000_000;
/// The number of WAL records in either cluster.
const RECORDS: u64 = 40;

/// Returns an unrelated cluster, which is different for every `number`.
pub fn cluster(number: u64) -> Cluster {
    old_cluster(FOREIGN + 1000 * number, false)
}

/// Creates the data and the running servers that Surus finds at its first start.
pub fn create_existing_data(hosts: &mut [Host], plan: &Plan) {
    if plan.adopts == Adopts::Nothing || plan.standby {
        return;
    }
    hosts[0].postgres.data = Data::Present(old_cluster(ADOPTED, false));
    if plan.adopts == Adopts::RunningWithStandby && hosts.len() > 1 {
        hosts[1].postgres.data = Data::Present(old_cluster(ADOPTED, true));
        hosts[1].postgres.start_unmanaged(Some(0));
    }
    if plan.adopts != Adopts::Stopped {
        hosts[0].postgres.start_unmanaged(None);
    }
}

fn old_cluster(system_identifier: u64, standby: bool) -> Cluster {
    let mut wal = Wal::default();
    (0..RECORDS).for_each(|at| wal.push(1, system_identifier + at));
    Cluster::complete(system_identifier, wal, standby)
}
