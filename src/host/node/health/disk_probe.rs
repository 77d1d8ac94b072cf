//! Detects when the disk that holds the data directory stops accepting writes. Commits then hang,
//! while reads and Surus's own queries are still served from memory.
pub mod writer;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::health::hang_detector::{Part, watch};
use crate::node::task::{Schedule, Task};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::external_dirs::DISK_PROBE;
use surus_pure::problem::{Problem, ResultExt};
use writer::Writer;

/// The probe file on the data disk. Backups skip the contents of this directory.
const DATA_PROBE: &str = "pg_dynshmem/surus.disk";

/// Writes a probe block in pg_wal, and on the data disk if that is another, while PostgreSQL is
/// running.
#[derive(Default)]
pub(crate) struct DiskProbe {
    /// The writer of the previous probe, unless that one failed.
    writer: Option<Writer>,
}

impl Task for DiskProbe {
    fn schedule(&self, context: &NodeContext) -> Schedule {
        Schedule::every_loop_wait(context)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if !context.seen.borrow().server.postmaster_alive {
            self.writer = None;
            return Ok(());
        }
        let probed = probe(context, context.server()?, &mut self.writer).await;
        probed.context("could not probe the disk of the data directory")
    }
}

fn has_separate_wal_disk(server: &Server) -> bool {
    let device = |path: &Path| server.files().at(path, || path.metadata()).ok().map(|it| it.dev());
    let wal = device(&server.data_dir.join("pg_wal"));
    device(&server.data_dir.join("global")).zip(wal).is_some_and(|(data, wal)| data != wal)
}

async fn probe(context: &NodeContext, server: Server, idle: &mut Option<Writer>) -> io::Result<()> {
    let mut writer = match idle.take_if(Writer::is_running) {
        Some(writer) => writer,
        None => Writer::start(server.run_as.as_ref())?,
    };
    let path = server.data_dir.join("pg_wal").join(DISK_PROBE);
    let reader = server.clone();
    let write = async {
        let refused = writer.write(&path).await?;
        match blocking(move || has_separate_wal_disk(&reader)).await {
            Ok(true) => writer.write(&server.data_dir.join(DATA_PROBE)).await.map(|_| refused),
            _ => Ok(refused),
        }
    };
    let refused = watch(context, Part::Disk, write).await?;
    *idle = Some(writer);
    // A full, read-only or faulty disk does not hang. PostgreSQL gets the same error, and exits by
    // itself if its WAL is affected.
    if let Some(why) = refused.filter(|_| context.seen.borrow().server.postmaster_alive) {
        let path = path.display();
        context.warn_once(&format!(
            "could not write to the disk of the data directory: {path}: {why}"
        ));
    }
    // The disk has just responded, so this call is unlikely to hang.
    let check = move || {
        server.data().apply_file_mode(&path);
        server.has_space_for_segment()
    };
    let fits = blocking(check).await.unwrap_or(true);
    context.seen.borrow_mut().server.lacks_segment = !fits;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::node::health::hang_detector::STEP;
    use crate::node::task::repeat;
    use crate::node::testing::{FakeNode, within};
    use surus_pure::cluster::facts::sql::SqlFacts;

    /// A disk that is full or was remounted read-only must not be treated as writable.
    #[actix::test]
    async fn failed_probe_write_is_logged() {
        let node = FakeNode::new("");
        let probe = node.dir.path().join("data/pg_wal").join(DISK_PROBE);
        std::fs::create_dir(probe).expect("a directory makes the write fail");
        node.context.dynamic.send_modify(|dynamic| Arc::make_mut(dynamic).loop_wait_ms = 10);
        node.context.seen.borrow_mut().server.postmaster_alive = true;
        actix::spawn(repeat::<DiskProbe>(node.context.clone()));
        let warned = || node.context.seen.borrow().warned.clone();
        let is_logged =
            || warned().contains("could not write to the disk") && warned().contains(DISK_PROBE);
        assert!(within(Duration::from_secs(30), is_logged).await, "{}", warned());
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
        let is_reported = || node.context.facts(0).disk_hangs;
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
