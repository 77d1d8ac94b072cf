//! Detects a tablespace whose disk hangs or has become read-only. The probe writes nothing, because
//! a file of Surus would prevent `DROP TABLESPACE`.
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::health::detector::{Detector, REPEAT};
use crate::node::health::disk_probe::writer::{Writer, disk_error};
use crate::node::task::{Schedule, Scope, Task};
use crate::os::procfs::blocking;
use crate::postgres::Server;
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::problem::{Problem, ResultExt};

/// The interval while there is no symptom, as a multiple of [`REPEAT`].
const RELAXED_INTERVAL: u32 = 2;

/// Tests the directory of each tablespace while PostgreSQL is running.
#[derive(Default)]
pub(crate) struct TablespaceProbe {
    detector: Detector,
    /// A separate writer, so that a hung tablespace does not delay the probe of the other disks.
    writer: Option<Writer>,
}

impl Task for TablespaceProbe {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(REPEAT * if self.detector.has_symptom() { 1 } else { RELAXED_INTERVAL })
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let probed = self.probe(context, context.server()?).await;
        match &probed {
            Ok(Some(error)) => self.detector.record(context, Symptom::TablespaceFails, error),
            _ => self.detector.clear(context),
        }
        probed.map(drop).context("could not probe the tablespaces")
    }
}

impl TablespaceProbe {
    /// Returns the first error that shows a faulty disk.
    async fn probe(&mut self, context: &NodeContext, server: Server) -> io::Result<Option<String>> {
        let (idle, account) = (self.writer.take(), server.run_as.clone());
        if !context.seen.borrow().server.postmaster_alive {
            return Ok(None);
        }
        let links = blocking(move || server.files().entries(&server.data_dir.join("pg_tblspc")));
        // The probe of the data disk covers a data directory that cannot be read.
        let links: Vec<PathBuf> = links.await.and_then(|it| it).unwrap_or_default();
        if links.is_empty() {
            return Ok(None);
        }
        let mut writer = Writer::reuse_or_start(idle, account.as_ref())?;
        let mut fault = None;
        for link in links {
            let symptom = (Symptom::TablespaceHangs, writer.blocked_check());
            let error = self.detector.wait(context, symptom, writer.test_directory(&link)).await?;
            let error = error.filter(|error| disk_error(error).is_symptom());
            fault = fault.or(error.map(|error| format!("{}: {error}", link.display())));
        }
        self.writer = Some(writer);
        Ok(fault)
    }
}
