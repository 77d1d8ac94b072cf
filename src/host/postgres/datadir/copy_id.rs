//! The copy ID, which identifies this node's copy of the cluster data. It is a random number that
//! is generated when the copy is made.
//!
//! Synchronous standbys are tracked by name, but a name may since have passed to a different copy.
//! The ID is stored in a file in the data directory, so that it moves with the data. A node that
//! copies the data generates its own ID before it starts a server on the copy.
use crate::os::procfs::blocking;
use crate::os::rng::random_id;
use crate::postgres::Server;
use crate::state_files::COPY_ID;
use crate::state_files::SECOND_PRIMARY;
use surus_pure::cluster::state::CopyId;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

const COPY_ID_FILE: &str = "surus.copy";

/// The timeline on which a copy acted as a second primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecondPrimary {
    pub timeline: u32,
    /// The timeline history, oldest switch first and possibly empty; `None` if not read yet.
    pub way: Option<Vec<Switch>>,
}

impl Server {
    /// Generates, stores and returns a new copy ID.
    pub async fn assign_copy_id(&self) -> Result<CopyId, Problem> {
        let (server, id) = (self.clone(), random_id());
        blocking(move || {
            let text = format!("{id:016x}\n");
            server.files().write_state_file(&server.state_dir.join(COPY_ID), &text)?;
            server.files().write(&server.data_dir.join(COPY_ID_FILE), &text)?;
            server.data().record_locations();
            Ok::<_, Problem>(())
        })
        .await??;
        Ok(id)
    }

    /// Returns the copy ID, generating a new one unless this node assigned the current one.
    pub async fn ensure_copy_id(&self) -> Result<CopyId, Problem> {
        match self.copy_id().await? {
            0 => self.assign_copy_id().await,
            known if self.knows_copy(known).await? => Ok(known),
            _ => self.assign_copy_id().await,
        }
    }

    /// Records the ID in the data directory as this node's own, which Surus 0.1.0 did not do. With
    /// a new ID the member would no longer count as part of the synchronous set.
    pub(crate) async fn adopt_copy_id(&self) -> Result<(), Problem> {
        let (server, id) = (self.clone(), self.copy_id().await?);
        if id == 0 || self.knows_copy(id).await? {
            return Ok(());
        }
        let text = format!("{id:016x}\n");
        blocking(move || server.files().write_state_file(&server.state_dir.join(COPY_ID), &text))
            .await?
    }

    /// Returns true if this node assigned `id` to its copy. An ID left by an earlier cluster, an
    /// earlier state directory or the source of the copy is not recognized.
    ///
    /// # Errors
    /// Returns an error if the state file cannot be read.
    pub async fn knows_copy(&self, id: CopyId) -> Result<bool, Problem> {
        let server = self.clone();
        let read = move || server.files().read(&server.state_dir.join(COPY_ID));
        let recorded = blocking(read).await??;
        let recorded = recorded.and_then(|text| CopyId::from_str_radix(text.trim(), 16).ok());
        Ok(id != 0 && recorded == Some(id))
    }

    /// Records that this copy accepts writes on `timeline` while another member is the leader. Once
    /// the server is a standby again, its control file no longer shows this.
    ///
    /// # Errors
    /// Returns an error if the state file cannot be written.
    pub async fn record_second_primary(&self, timeline: u32) -> Result<(), Problem> {
        let text = format!("{:016x} {timeline}\n", self.copy_id().await?);
        let server = self.clone();
        blocking(move || {
            let (files, state_file) = (server.files(), server.state_dir.join(SECOND_PRIMARY));
            let is_known = files.read(&state_file)?.as_ref() == Some(&text);
            if is_known { Ok(()) } else { files.write_state_file(&state_file, &text) }
        })
        .await?
    }

    /// Returns the timeline on which the copy `id` was recorded as a second primary, if any.
    ///
    /// # Errors
    /// Returns an error if the state file cannot be read.
    pub async fn second_primary_timeline(&self, id: CopyId) -> Result<Option<u32>, Problem> {
        let server = self.clone();
        let read = move || server.files().read(&server.state_dir.join(SECOND_PRIMARY));
        let text = blocking(read).await??.unwrap_or_default();
        let recorded = text.trim().split_once(' ');
        let recorded = recorded.filter(|(copy, _)| CopyId::from_str_radix(copy, 16) == Ok(id));
        Ok(recorded.and_then(|(_, timeline)| timeline.parse().ok()))
    }

    /// Returns the copy ID stored in the data directory, or 0 if there is none.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read. Generating a new ID in that case would make the
    /// data look like a different copy.
    pub async fn copy_id(&self) -> Result<CopyId, Problem> {
        let server = self.clone();
        let text =
            blocking(move || server.files().read(&server.data_dir.join(COPY_ID_FILE))).await??;
        Ok(text.and_then(|t| CopyId::from_str_radix(t.trim(), 16).ok()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A base backup contains the copy ID of its source.
    #[tokio::test]
    async fn copy_id_is_valid_only_if_assigned_by_this_node() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!((server.copy_id().await, server.knows_copy(0).await), (Ok(0), Ok(false)));
        let own = server.ensure_copy_id().await.expect("an ID is assigned");
        assert_eq!((server.copy_id().await, server.knows_copy(own).await), (Ok(own), Ok(true)));
        assert_eq!(server.ensure_copy_id().await, Ok(own), "the ID is kept");
        std::fs::write(server.data_dir.join(COPY_ID_FILE), "7\n").expect("written");
        assert_eq!((server.copy_id().await, server.knows_copy(7).await), (Ok(7), Ok(false)));
        let next = server.ensure_copy_id().await.expect("a new ID is assigned");
        assert!(next != own && next != 7 && server.copy_id().await == Ok(next));
    }

    /// The host may reboot without the data directory's disk before the server's first start.
    #[tokio::test]
    async fn new_copy_id_records_data_locations() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.assign_copy_id().await.expect("an ID is assigned");
        assert!(dir.path().join("locations").exists());
    }

    /// The record must not apply to the copy that replaces it.
    #[tokio::test]
    async fn second_primary_record_applies_only_to_its_copy() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let first = server.assign_copy_id().await.expect("an ID is assigned");
        assert_eq!(server.second_primary_timeline(first).await, Ok(None));
        for timeline in [3, 4, 4] {
            server.record_second_primary(timeline).await.expect("noted");
            assert_eq!(server.second_primary_timeline(first).await, Ok(Some(timeline)));
        }
        let next = server.assign_copy_id().await.expect("a new ID is assigned");
        assert_eq!(server.second_primary_timeline(next).await, Ok(None));
    }
}
