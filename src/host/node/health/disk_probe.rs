//! Detects when the disk that holds the data directory stops accepting writes. Commits then hang,
//! while reads and Surus's own queries are still served from memory.
pub mod writer;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::health::detector::{Detector, REPEAT};
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::external_dirs::DISK_PROBE;
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::problem::{Problem, ResultExt};
use writer::{Writer, disk_error};

/// The probe file on the data disk. Backups skip the contents of this directory.
const DATA_PROBE: &str = "pg_dynshmem/surus.disk";

/// Writes a probe block in pg_wal, and on the data disk if that is another, while PostgreSQL is
/// running.
#[derive(Default)]
pub(crate) struct DiskProbe {
    /// The writer of the previous probe, unless that one failed.
    writer: Option<Writer>,
    detector: Detector,
}

impl Task for DiskProbe {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, context: &NodeContext) -> Schedule {
        match self.detector.has_symptom() {
            true => Schedule::Every(REPEAT),
            false => Schedule::every_loop_wait(context),
        }
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if !context.seen.borrow().server.postmaster_alive {
            self.writer = None;
            self.detector.clear(context);
            return Ok(());
        }
        let server = context.server()?;
        let errors =
            self.write(context, &server).await.inspect_err(|_| self.detector.clear(context));
        let errors = errors.context("could not probe the disk of the data directory")?;
        let text = |(path, error): &(PathBuf, io::Error)| format!("{}: {error}", path.display());
        match errors.iter().find(|(_, error)| disk_error(error).is_symptom()) {
            Some(fault) => self.detector.record(context, Symptom::DiskFails, &text(fault)),
            None => self.detector.clear(context),
        }
        if let Some(error) =
            errors.first().filter(|_| context.seen.borrow().server.postmaster_alive)
        {
            let error = text(error);
            context
                .warn_once(&format!("could not write to the disk of the data directory: {error}"));
        }
        // The disk has just responded, so this call is unlikely to hang.
        let check = move || {
            server.data().apply_file_mode(&wal_probe(&server));
            server.has_space_for_segment()
        };
        let fits = blocking(check).await.unwrap_or(true);
        context.seen.borrow_mut().server.lacks_segment = !fits;
        Ok(())
    }
}

impl DiskProbe {
    /// Writes the probe files, and returns those that could not be written.
    async fn write(
        &mut self,
        context: &NodeContext,
        server: &Server,
    ) -> io::Result<Vec<(PathBuf, io::Error)>> {
        let mut writer = Writer::reuse_or_start(self.writer.take(), server.run_as.as_ref())?;
        let (symptom, reader) = ((Symptom::DiskHangs, writer.blocked_check()), server.clone());
        let write = async {
            let is_separate = blocking(move || has_separate_wal_disk(&reader)).await == Ok(true);
            let data_probe = is_separate.then(|| server.data_dir.join(DATA_PROBE));
            let mut errors = Vec::new();
            for path in std::iter::once(wal_probe(server)).chain(data_probe) {
                errors.extend(writer.write(&path).await?.map(|error| (path, error)));
            }
            io::Result::Ok(errors)
        };
        let errors = self.detector.wait(context, symptom, write).await?;
        self.writer = Some(writer);
        Ok(errors)
    }
}

fn wal_probe(server: &Server) -> PathBuf {
    server.data_dir.join("pg_wal").join(DISK_PROBE)
}

fn has_separate_wal_disk(server: &Server) -> bool {
    let device = |path: &Path| server.files().at(path, || path.metadata()).ok().map(|it| it.dev());
    let wal = device(&server.data_dir.join("pg_wal"));
    device(&server.data_dir.join("global")).zip(wal).is_some_and(|(data, wal)| data != wal)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::node::health::detector::STEP;
    use crate::node::task::repeat;
    use crate::node::testing::{FakeNode, within};
    use surus_pure::cluster::facts::sql::SqlFacts;

    /// The error concerns the probe file, and says nothing about the disk.
    #[actix::test]
    async fn unusable_probe_file_is_logged_and_is_no_outage() {
        let node = FakeNode::new("");
        let probe = node.dir.path().join("data/pg_wal").join(DISK_PROBE);
        std::fs::create_dir(probe).expect("a directory makes the write fail");
        node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).ttl_ms = 0);
        node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).loop_wait_ms = 10);
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        actix::spawn(repeat::<DiskProbe>(node.context.clone()));
        let warned = || node.context.seen.borrow().warned.clone();
        let is_logged =
            || warned().contains("could not write to the disk") && warned().contains(DISK_PROBE);
        assert!(within(Duration::from_secs(30), is_logged).await, "{}", warned());
        assert!(!node.context.own_facts().disk_hangs);
    }

    /// Otherwise, with full disks, each member would be chosen in turn once per second. PostgreSQL
    /// would exit during every promotion, and each attempt would use up a timeline.
    #[actix::test]
    async fn standby_without_space_for_wal_segment_is_not_chosen() {
        let node = FakeNode::new("");
        let segment = node.dir.path().join("data/pg_wal/000000010000000000000001");
        let made = std::fs::File::create(&segment).and_then(|file| file.set_len(4 << 40));
        made.expect("a sparse file");
        node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).loop_wait_ms = 10);
        let runs = |in_recovery: bool| {
            let mut seen = node.context.seen.borrow_mut();
            seen.server.postmaster_alive = true;
            seen.server.sql = Some(SqlFacts { in_recovery, ..SqlFacts::default() });
        };
        runs(true);
        actix::spawn(repeat::<DiskProbe>(node.context.clone()));
        let is_reported = || node.context.own_facts().disk_hangs;
        assert!(
            within(Duration::from_secs(30), is_reported).await,
            "the standby is still eligible to lead"
        );
        runs(false);
        assert!(!is_reported(), "a primary continues with its existing segments");
        runs(true);
        std::fs::remove_file(&segment).expect("the segment exists");
        assert!(
            within(Duration::from_secs(30), || !is_reported()).await,
            "free space is available again"
        );
    }

    #[actix::test]
    async fn probe_block_is_written_only_while_postgres_runs() {
        let node = FakeNode::new("");
        let block = node.dir.path().join("data/pg_wal").join(DISK_PROBE);
        node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).loop_wait_ms = 10);
        actix::spawn(repeat::<DiskProbe>(node.context.clone()));
        tokio::time::sleep(STEP).await;
        assert!(!block.exists(), "PostgreSQL is not running");
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        assert!(within(Duration::from_secs(30), || block.exists()).await, "nothing was written");
    }
}
