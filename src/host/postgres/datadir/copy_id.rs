//! Identity of this copy of the cluster: a random number in a file beside the data, drawn when the
//! copy was made.
//!
//! Synchronous standbys are counted by name, and a name may belong to another copy today. The file
//! is in the data directory, so that it moves with the data; a node that copies it draws its own
//! number before a server runs on the copy.
use crate::os::procfs::blocking;
use crate::os::rng::random_id;
use crate::postgres::Server;
use surus_pure::cluster::state::CopyId;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

const FILE: &str = "surus.copy";
/// File with the same number in the state directory, by which this node knows the copy as its own.
const NOTE: &str = "copy";
/// File there with the number of a copy, and the timeline on which that accepted writes while another member led.
const BESIDE: &str = "beside";

/// The timeline on which a copy was a second primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beside {
    /// Its number.
    pub timeline: u32,
    /// Its history, oldest switch first, empty where there is none; `None`: not read yet.
    pub way: Option<Vec<Switch>>,
}

impl Server {
    /// Draws and stores a new number for this copy; returns it.
    pub async fn name_copy(&self) -> Result<CopyId, Problem> {
        let (server, id) = (self.clone(), random_id());
        blocking(move || {
            let text = format!("{id:016x}\n");
            server.files().write_note(&server.state_dir.join(NOTE), &text)?;
            server.files().write(&server.data_dir.join(FILE), &text)?;
            server.note_locations();
            Ok::<_, Problem>(())
        })
        .await??;
        Ok(id)
    }

    /// Number of this copy; a new one where it has none that this node gave.
    pub async fn number_copy(&self) -> Result<CopyId, Problem> {
        match self.copy_id().await? {
            0 => self.name_copy().await,
            known if self.knows_copy(known).await? => Ok(known),
            _ => self.name_copy().await,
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
        blocking(move || server.files().write_note(&server.state_dir.join(NOTE), &text)).await?
    }

    /// True when this node gave the number `id` to its copy. A number left by an earlier cluster,
    /// by an earlier state directory or by the source of the copy does not count.
    ///
    /// # Errors
    /// The note cannot be read.
    pub async fn knows_copy(&self, id: CopyId) -> Result<bool, Problem> {
        let server = self.clone();
        let read = move || server.files().read(&server.state_dir.join(NOTE));
        let noted = blocking(read).await??;
        let noted = noted.and_then(|text| CopyId::from_str_radix(text.trim(), 16).ok());
        Ok(id != 0 && noted == Some(id))
    }

    /// Remembers that this copy accepts writes on this timeline while another member leads. Made a standby again, it
    /// has a control file that says nothing of it.
    ///
    /// # Errors
    /// The note cannot be written.
    pub async fn note_beside(&self, timeline: u32) -> Result<(), Problem> {
        let text = format!("{:016x} {timeline}\n", self.copy_id().await?);
        let server = self.clone();
        blocking(move || {
            let (files, note) = (server.files(), server.state_dir.join(BESIDE));
            let is_known = files.read(&note)?.as_ref() == Some(&text);
            if is_known { Ok(()) } else { files.write_note(&note, &text) }
        })
        .await?
    }

    /// The timeline that was noted so of the copy with this number; `None`: none was.
    ///
    /// # Errors
    /// The note cannot be read.
    pub async fn beside_on(&self, id: CopyId) -> Result<Option<u32>, Problem> {
        let server = self.clone();
        let read = move || server.files().read(&server.state_dir.join(BESIDE));
        let text = blocking(read).await??.unwrap_or_default();
        let noted = text.trim().split_once(' ');
        let noted = noted.filter(|(copy, _)| CopyId::from_str_radix(copy, 16) == Ok(id));
        Ok(noted.and_then(|(_, timeline)| timeline.parse().ok()))
    }

    /// Number in the data directory; 0 where there is none.
    ///
    /// # Errors
    /// The file cannot be read: a new number would make another copy of this one.
    pub async fn copy_id(&self) -> Result<CopyId, Problem> {
        let server = self.clone();
        let text = blocking(move || server.files().read(&server.data_dir.join(FILE))).await??;
        Ok(text.and_then(|t| CopyId::from_str_radix(t.trim(), 16).ok()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A copy brings the number of its source along.
    #[tokio::test]
    async fn a_number_counts_where_this_node_gave_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert_eq!((server.copy_id().await, server.knows_copy(0).await), (Ok(0), Ok(false)));
        let own = server.number_copy().await.expect("it gets one");
        assert_eq!((server.copy_id().await, server.knows_copy(own).await), (Ok(own), Ok(true)));
        assert_eq!(server.number_copy().await, Ok(own), "it keeps it");
        std::fs::write(server.data_dir.join(FILE), "7\n").expect("written");
        assert_eq!((server.copy_id().await, server.knows_copy(7).await), (Ok(7), Ok(false)));
        let next = server.number_copy().await.expect("it gets another");
        assert!(next != own && server.copy_id().await == Ok(next));
    }

    /// Before its first start the machine may boot without the disk of the data directory.
    #[tokio::test]
    async fn it_is_noted_where_a_new_copy_lies() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.name_copy().await.expect("it gets a number");
        assert!(dir.path().join("locations").exists());
    }

    /// It counted for the copy that replaces it, too.
    #[tokio::test]
    async fn what_a_copy_wrote_beside_the_leader_goes_with_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let first = server.name_copy().await.expect("it gets a number");
        assert_eq!(server.beside_on(first).await, Ok(None));
        for timeline in [3, 4, 4] {
            server.note_beside(timeline).await.expect("noted");
            assert_eq!(server.beside_on(first).await, Ok(Some(timeline)));
        }
        let next = server.name_copy().await.expect("it gets another");
        assert_eq!(server.beside_on(next).await, Ok(None));
    }
}
