//! Measures the progress of a step by the activity of the data directory's disk.
use crate::os::activity;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::progress::{INTERVAL, RunningStep};
use surus_pure::cluster::progress::{Measure, Step};

impl Server {
    /// Measures the disk of the data directory. Other users of that disk change the result too, so
    /// it suits only work that waits for nothing else.
    pub(crate) async fn disk_work(&self) -> Measure {
        let server = self.clone();
        let measure = move || {
            let dir = &server.data_dir;
            server.files().below(dir, || activity::disk_work(dir)).ok()
        };
        Measure { work: blocking(measure).await.ok().flatten(), share: None }
    }

    /// Awaits `work` as a step whose measure is [`Server::disk_work`].
    pub(super) async fn as_disk_step<T>(&self, step: Step, work: impl Future<Output = T>) -> T {
        RunningStep::begin(step).measure_during(INTERVAL, || self.disk_work(), work).await
    }
}
