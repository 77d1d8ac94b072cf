//! Models the faults of a running server that the health probes detect.
use surus_pure::cluster::failover::health::Symptom;
use surus_pure::cluster::failover::health::errors::{DiskError, LoginError};

/// A fault of a host, as a probe sees it. It affects every server that runs there, but not the
/// sessions that the clients already have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ailment {
    Disk(DiskError),
    Tablespace(DiskError),
    TablespaceHangs,
    LoggerHangs,
    PostmasterHangs,
    Login { error: LoginError<'static>, is_disk_full: bool },
}

impl Ailment {
    /// Returns the symptom that the daemon's rule derives from the probe's result, if any.
    pub(crate) fn symptom(self) -> Option<Symptom> {
        match self {
            Ailment::Disk(error) => error.is_symptom().then_some(Symptom::DiskFails),
            Ailment::Tablespace(error) => error.is_symptom().then_some(Symptom::TablespaceFails),
            Ailment::TablespaceHangs => Some(Symptom::TablespaceHangs),
            Ailment::LoggerHangs => Some(Symptom::LogHangs),
            Ailment::PostmasterHangs => Some(Symptom::PostmasterHangs),
            Ailment::Login { error, is_disk_full } => error.symptom(is_disk_full),
        }
    }
}
