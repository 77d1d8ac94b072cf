//! Frees space in pg_wal for a node that rejoins the cluster.
//!
//! When a primary's disk is full, the cause is usually WAL retained for an inactive slot or an
//! unavailable archive. WAL must not be removed manually, so the node would stay out of the
//! cluster. Most of that WAL is never read again: crash recovery starts at the last checkpoint, and
//! so does pg_rewind if the leader has that checkpoint too. pg_rewind removes such files itself,
//! but only after it has fetched the leader's WAL.
use std::fs;
use std::path::{Path, PathBuf};

use crate::log::warn_once::OrUnknown;
use crate::os::procfs::blocking;
use crate::postgres::client::session::Session;
use crate::postgres::datadir::remove::remove_durably;
use crate::postgres::{Connection, Server};
use surus_pure::cluster::failover::movable_wal::first_needed;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::format::slot_state;
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt};

/// Default WAL segment size, which initdb can override.
const SEGMENT_BYTES: u64 = 16 << 20;
const WAL_SIZE_QUERY: &str = "SELECT sum(size)::text FROM pg_catalog.pg_ls_waldir()";

/// Returns the size in bytes of the WAL that a server retains, or 0 if it cannot be queried.
pub async fn retained_wal_bytes(to: &Connection) -> u64 {
    let query = async {
        let session = Session::open(to, "Surus size").await?;
        session.value(WAL_SIZE_QUERY).await
    };
    match query.await {
        Ok(size) => size.and_then(|size| size.parse().ok()).unwrap_or(0),
        Err(problem) => {
            tracing::info!(%problem, "could not query the WAL size of the source server");
            0
        }
    }
}

impl Server {
    /// Frees space on the file system of pg_wal. PostgreSQL must be stopped.
    ///
    /// If `wanted` bytes do not fit, removes the WAL from before the last checkpoint, except
    /// segments that are waiting to be archived. `waiting` lists such segments that have no status
    /// file. `divergence` is the LSN at which the local WAL diverges from the leader's; nothing is
    /// removed unless the last checkpoint precedes it.
    ///
    /// # Errors
    /// Returns an error if there is still not enough space for a repair.
    pub async fn free_wal_space(
        &self,
        wanted: u64,
        divergence: Lsn,
        waiting: Vec<String>,
    ) -> Result<(), Problem> {
        let (server, control) = (self.clone(), self.control().await?);
        let make = move || {
            let dir = server.data_dir.join("pg_wal");
            if server.data().check_free_space_in(&dir, wanted, true).is_ok() {
                return Ok(());
            }
            if control.checkpoint < divergence {
                server.remove_old_wal(&dir, &control, waiting)?;
            }
            server.data().check_free_space_in(&dir, 0, true)
        };
        self.held.changing(make).await?
    }

    /// Returns the name of the oldest segment that this stopped server needs for anything but the
    /// archive, or `None` if it may need all. `shared_until` gets the server's timeline.
    pub(crate) async fn first_needed_segment(
        &self,
        shared_until: impl FnOnce(u32) -> Option<Lsn>,
    ) -> Result<Option<String>, Problem> {
        let (control, server) = (self.control().await?, self.clone());
        let keep_mb = self.configured("wal_keep_size").await?;
        let keep_mb: u64 = keep_mb.parse().context("could not read wal_keep_size")?;
        let slots = blocking(move || server.positions_of_readers()).await??;
        let first = first_needed(&control, shared_until(control.timeline), (&slots, keep_mb << 20));
        Ok(first.map(|first| wal::file_name(0, first, control.wal_segment_bytes)))
    }

    /// Returns the positions from which the slots and the WAL summarizer read. This call blocks.
    fn positions_of_readers(&self) -> Result<Vec<Lsn>, Problem> {
        let (files, mut positions) = (self.files(), Vec::new());
        for slot in files.entries(&self.data_dir.join("pg_replslot"))? {
            let state = files.read_bytes(&slot.join("state"))?.unwrap_or_default();
            positions.push(slot_state::parse(&state)?.restart_lsn);
        }
        // The summarizer's position is not known, so all WAL stays.
        let summarizes = !files.entries(&self.data_dir.join("pg_wal/summaries"))?.is_empty();
        positions.extend(summarizes.then_some(Lsn(1)));
        Ok(positions)
    }

    /// Returns false if there is no space for another WAL segment. A promotion creates one, and
    /// would crash PostgreSQL. Returns true if the free space is unknown. This call blocks.
    pub fn has_space_for_segment(&self) -> bool {
        let (files, dir) = (self.files(), self.data_dir.join("pg_wal"));
        let space = files.disk_space(&dir).or_unknown("determine the free space in pg_wal");
        let Some(space) = space else { return true };
        let all = files.entries(&dir).unwrap_or_default();
        let segment = all.iter().find(|path| is_segment(name_of(path)));
        let metadata = segment.and_then(|path| files.at(path, || fs::metadata(path)).ok());
        let bytes = metadata.map_or(SEGMENT_BYTES, |meta| meta.len());
        !space.lacks(bytes)
    }

    fn remove_old_wal(
        &self,
        dir: &Path,
        control: &Control,
        mut waiting: Vec<String>,
    ) -> Result<(), Problem> {
        self.data().refuse_in_use()?;
        let first = wal::file_name(0, control.redo, control.wal_segment_bytes);
        waiting.extend(self.wal().waiting_for_archive()?);
        let is_old = |path: &&PathBuf| {
            let name = name_of(path);
            // The segment number follows the timeline ID.
            let is_before = is_segment(name) && name.get(8..) < first.get(8..);
            is_before && !waiting.iter().any(|file| file == name)
        };
        let all = self.files().entries(dir)?;
        let old: Vec<PathBuf> = all.iter().filter(is_old).cloned().collect();
        if !old.is_empty() {
            tracing::warn!(
                files = old.len(),
                "pg_wal is low on space: removing segments that neither recovery nor pg_rewind \
                 needs"
            );
        }
        remove_durably(self.files(), &old)
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Returns true for the name of a complete segment. No other WAL file name has 24 characters.
pub(super) fn is_segment(name: &str) -> bool {
    name.len() == 24 && wal::is_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::{Process, control_data, with_programs, write_slot};

    /// This cluster's last checkpoint is at 0/3000060, so recovery starts in the third segment.
    #[tokio::test]
    async fn unneeded_wal_is_removed_when_disk_is_low() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("in production");
        let server = with_programs(dir.path(), &[("pg_controldata", control.as_str())]);
        let (wal, segment) = (server.data_dir.join("pg_wal"), "00000001000000000000000");
        let names = ["1", "2", "3"].map(|number| format!("{segment}{number}"));
        fs::create_dir_all(wal.join("archive_status")).expect("mkdir");
        let ready = format!("archive_status/{}.ready", names[1]);
        for name in names.iter().map(String::as_str).chain(["00000002.history", ready.as_str()]) {
            fs::write(wal.join(name), "").expect("written");
        }
        let remaining = async |wanted: u64, divergence: u64, waiting: &[String]| {
            let made = server.free_wal_space(wanted, Lsn(divergence), waiting.to_vec()).await;
            made.expect("the disk has enough space");
            names.each_ref().map(|name| wal.join(name).exists())
        };
        let all = [true; 3];
        assert_eq!(remaining(0, 0x400_0000, &[]).await, all);
        assert_eq!(
            remaining(u64::MAX, 0x300_0060, &[]).await,
            all,
            "pg_rewind starts at an earlier checkpoint"
        );
        assert_eq!(
            remaining(u64::MAX, 0x300_0061, &names[..1]).await,
            all,
            "neither old segment is archived"
        );
        assert_eq!(
            remaining(u64::MAX, 0x300_0061, &[]).await,
            [false, true, true],
            "the second segment is not archived"
        );
        assert!(wal.join("00000002.history").exists());
    }

    /// Without this WAL, a crashed primary could be neither recovered nor rewound. Promise P4.
    #[tokio::test]
    async fn wal_from_redo_point_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut control = control_data("in production");
        // 64 MB segments, and a checkpoint record in the segment after its redo point.
        for (usual, here) in
            [("16777216", "67108864"), ("0/3000028", "0/5000028"), ("0/3000060", "0/8000060")]
        {
            control = control.replace(usual, here);
        }
        let server = with_programs(dir.path(), &[("pg_controldata", control.as_str())]);
        let wal = server.data_dir.join("pg_wal");
        let segments = [0, 1, 2].map(|number| wal.join(format!("0000000100000000{number:08X}")));
        segments.iter().for_each(|path| fs::write(path, "").expect("written"));
        let left = || segments.each_ref().map(|path| path.exists());
        let free_space = async || {
            let divergence = Lsn(0x800_0061);
            server.free_wal_space(u64::MAX, divergence, Vec::new()).await
        };

        let running = Process::start(&server, "postgres", "");
        free_space().await.expect_err("a server is running");
        assert_eq!(left(), [true; 3]);
        drop(running);
        free_space().await.expect("the disk has enough space");
        assert_eq!(left(), [false, true, true]);
    }

    #[test]
    fn segment_fits_only_with_enough_free_space() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        assert!(server.has_space_for_segment(), "the default segment size is assumed");
        let path = server.data_dir.join("pg_wal/000000010000000000000001");
        let made = fs::File::create(path).and_then(|file| file.set_len(4 << 40));
        made.expect("a sparse file");
        assert!(!server.has_space_for_segment());
    }

    /// Older segments are moved out of pg_wal. The checkpoint is in the third segment.
    #[tokio::test]
    async fn first_needed_segment_covers_every_reader() {
        let dir = tempfile::tempdir().expect("a directory");
        let control = control_data("in production");
        // The fake server reports a wal_keep_size of one segment.
        let programs = [("pg_controldata", control.as_str()), ("postgres", "echo 16")];
        let server = with_programs(dir.path(), &programs);
        let first = async |shared: u32| {
            let until = |timeline: u32| (timeline == shared).then_some(Lsn(0x400_0000));
            server.first_needed_segment(until).await.expect("the data is readable")
        };
        let segment = |number: u32| Some(format!("{number:024X}"));
        assert_eq!(first(2).await, None, "the leader lacks the checkpoint");
        assert_eq!(first(1).await, segment(2));
        write_slot(&server, "n2", false, Lsn(0x100_0028));
        assert_eq!(first(1).await, segment(1));
        let summaries = server.data_dir.join("pg_wal/summaries");
        fs::create_dir(&summaries).expect("mkdir");
        fs::write(summaries.join("1.summary"), "").expect("written");
        assert_eq!(first(1).await, segment(0));
    }
}
