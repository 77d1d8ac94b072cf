//! Updates the parts of the local state that several operations change.
use super::NodeContext;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::standby_cluster::site_record::{SiteRecord, site_id};
use surus_pure::cluster::state::peers::SiteId;
use surus_pure::consensus::recovery::quorum_loss::original_id;
use surus_pure::postgres::guc::recovery_target::RecoveryProgress;
use surus_pure::postgres::state::Role;

impl NodeContext {
    /// Records the version of the configuration that is in PostgreSQL's files. With `None`, the next
    /// housekeeping pass rewrites them.
    pub(crate) fn record_applied_version(&self, version: Option<u64>) {
        self.seen.borrow_mut().versions.applied = version;
    }

    /// Returns the ID by which other sites know this cluster. A recovery does not change it.
    pub(crate) fn site_id(&self) -> SiteId {
        site_id(original_id(&self.view().raft.cluster_id))
    }

    /// Returns the record that PostgreSQL must publish for other sites, which may be empty.
    pub(crate) fn site_record(&self) -> String {
        let view = self.view();
        let record = SiteRecord::of(&view.cluster, self.site_id());
        record.filter(|_| !view.raft.cluster_id.is_empty()).map(|it| it.text()).unwrap_or_default()
    }

    /// Records what the files now publish for other sites.
    pub(crate) fn record_published(&self, site_record: String) {
        self.seen.borrow_mut().versions.site_record = Some(site_record);
    }

    /// Returns true if the record for other sites has changed since it was last written. Without
    /// peers, it changes only with the configuration.
    pub(crate) fn is_site_record_outdated(&self) -> bool {
        self.view().cluster.peers.is_some()
            && self.seen.borrow().versions.site_record.as_ref() != Some(&self.site_record())
    }

    /// Sets the role that this node reports until the next poll of a running server.
    pub(crate) fn show_role(&self, role: Role) {
        self.seen.borrow_mut().shown.role = role;
    }

    /// Records the contents of the data directory after an operation has changed them.
    pub(crate) fn record_data(&self, data: DataDirectory) {
        self.seen.borrow_mut().server.data = data;
    }

    /// Records whether the data is flushed and no server has run on it since. Returns the previous
    /// value.
    pub(crate) fn replace_flushed(&self, is_flushed: bool) -> bool {
        std::mem::replace(&mut self.seen.borrow_mut().local_copy.is_flushed, is_flushed)
    }

    /// Records the progress of a restored cluster's recovery, or that none is awaited. Returns the
    /// previous progress.
    pub(crate) fn replace_recovery_progress(
        &self,
        progress: Option<RecoveryProgress>,
    ) -> Option<RecoveryProgress> {
        std::mem::replace(&mut self.seen.borrow_mut().creation.recovery, progress)
    }

    /// Sets the notice about a backup that the operator has put into the data directory.
    pub(crate) fn report_restored_backup(&self, notice: String) {
        self.seen.borrow_mut().remarks.restored_backup = Some(notice);
    }
}
