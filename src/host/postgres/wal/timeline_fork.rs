//! Finds a timeline switch in pg_wal, and creates the first segment of the new timeline.
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::position::open;
use crate::os::procfs::blocking;
use crate::postgres::{Server, Wal};
use surus_pure::node::standby::torn_record::Fork;
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, ResultExt};

/// Name of the unfinished segment. PostgreSQL removes files with this prefix after a crash.
const TEMPORARY_SEGMENT: &str = "xlogtemp.surus";

impl Server {
    /// Returns the fork at `replayed` if the newest timeline history in pg_wal has a switch at that
    /// LSN and a record of the old timeline starts there. The flag is true if the record continues
    /// in the next segment, and the new timeline has no first segment.
    pub(crate) async fn fork_at(&self, replayed: Lsn) -> Result<Option<(Fork, bool)>, Problem> {
        let server = self.clone();
        let Some(fork) = blocking(move || server.wal().switch_at(replayed)).await?? else {
            return Ok(None);
        };
        let Some(segment_bytes) = self.segment_bytes().await? else { return Ok(None) };
        let first = self.wal().segment_path(fork.next, replayed, segment_bytes);
        self.read_wal((fork.switch.timeline, segment_bytes), move |old| {
            let is_long = old.complete_end(old.path.segment_end(replayed))? == replayed;
            let leaves_gap = is_long && !old.segments.files.files().exists(&first)?;
            Ok(old.has_record_at(replayed)?.then_some((fork, leaves_gap)))
        })
        .await
    }

    /// Returns true if the old timeline continues after `fork`, and the new one has no segment that
    /// PostgreSQL would prefer.
    pub(crate) async fn would_pass(&self, fork: Fork) -> Result<bool, Problem> {
        let (old, bytes) = (fork.switch, self.control().await?.wal_segment_bytes);
        if self.files().exists(&self.wal().segment_path(fork.next, old.at, bytes))?
            || !self.read_wal((old.timeline, bytes), move |wal| wal.has_record_at(old.at)).await?
        {
            return Ok(false);
        }
        // The bytes may be left over in a recycled file.
        let end = self.end_of_received_wal(old.at).await;
        let log = |problem: &Problem| tracing::warn!("assuming WAL after {}: {problem}", old.at);
        Ok(!end.inspect_err(log).is_ok_and(|end| end <= old.at))
    }

    /// Creates the first segment of the fork's new timeline, unless it exists. Like `XLogFileCopy`
    /// in PostgreSQL, this copies the old timeline's segment up to the switch point and fills the
    /// rest with zeros. No existing file is changed, so PostgreSQL may be running.
    pub(crate) async fn begin_timeline(&self, fork: Fork) -> Result<(), Problem> {
        let (server, segment_bytes) = (self.clone(), self.control().await?.wal_segment_bytes);
        self.held.changing(move || server.wal().copy_to_switch(fork, segment_bytes)).await?
    }
}

impl Wal<'_> {
    fn switch_at(&self, position: Lsn) -> Result<Option<Fork>, Problem> {
        let files = self.files().entries(&self.data_dir.join("pg_wal"))?;
        for path in files.iter().rev() {
            let name = path.file_name().and_then(|name| name.to_str());
            let Some(timeline) = name.and_then(timeline_history::file_number) else { continue };
            let switches = timeline_history::parse(&self.files().read(path)?.unwrap_or_default())?;
            // The history of a skipped timeline is empty.
            if !switches.is_empty() {
                return Ok(Fork::at(position, timeline, &switches));
            }
        }
        Ok(None)
    }

    fn segment_path(&self, timeline: u32, position: Lsn, segment_bytes: u64) -> PathBuf {
        self.data_dir.join("pg_wal").join(wal::file_name(timeline, position, segment_bytes))
    }

    fn copy_to_switch(&self, fork: Fork, segment_bytes: u64) -> Result<(), Problem> {
        let [old, new] = [fork.switch.timeline, fork.next]
            .map(|timeline| self.segment_path(timeline, fork.switch.at, segment_bytes));
        if self.files().exists(&new)? {
            return Ok(());
        }
        let (dir, shared_bytes) = (self.data_dir.join("pg_wal"), fork.switch.at.0 % segment_bytes);
        let temporary = dir.join(TEMPORARY_SEGMENT);
        self.files().remove(&temporary)?;
        let created = self.files().below(&dir, || {
            write_prefix(&old, &temporary, shared_bytes, segment_bytes)?;
            // Unlike a rename, a hard link never replaces a segment that the WAL receiver has just
            // created.
            match fs::hard_link(&temporary, &new) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
                linked => linked,
            }
        });
        let removed = self.files().remove_durably(&temporary);
        created.context(format_args!("could not create {}", new.display())).and(removed)
    }
}

/// Writes the first `shared_bytes` of `from` to the new file `to`, padded to `total_bytes`.
fn write_prefix(from: &Path, to: &Path, shared_bytes: u64, total_bytes: u64) -> io::Result<()> {
    let source = open(from)?;
    let mut target = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;
    target.set_permissions(source.metadata()?.permissions())?;
    if io::copy(&mut source.take(shared_bytes), &mut target)? != shared_bytes {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    io::copy(&mut io::repeat(0).take(total_bytes - shared_bytes), &mut target)?;
    target.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT_BYTES: u64 = 1 << 20;

    /// Runs on a blocking thread, as in the daemon, so that the durability check applies.
    async fn copy(server: &Server, fork: Fork) -> Result<(), Problem> {
        let server = server.clone();
        blocking(move || server.wal().copy_to_switch(fork, SEGMENT_BYTES)).await?
    }

    #[tokio::test]
    async fn first_segment_has_old_wal_up_to_switch_and_replaces_nothing() {
        for offset in [0, 8192, 9000] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = Server::example(dir.path());
            let file = |name: &str| server.data_dir.join("pg_wal").join(name);
            let (old, new) = (file("000000010000000000000003"), file("000000030000000000000003"));
            let at = Lsn(3 * SEGMENT_BYTES + offset as u64);
            fs::write(file("00000003.history"), format!("1\t{at}\tpromoted\n")).expect("written");
            fs::write(file("00000004.history"), timeline_history::PLACEHOLDER_HISTORY)
                .expect("written");
            assert_eq!(server.wal().switch_at(Lsn(at.0 - 8)), Ok(None));
            let fork =
                server.wal().switch_at(at).expect("the history is readable").expect("a switch");

            let mut content = vec![7; offset];
            content.resize(SEGMENT_BYTES as usize, 0);
            fs::write(&old, vec![7; content.len()]).expect("written");

            assert_eq!(copy(&server, fork).await, Ok(()));
            assert!(
                fs::read(&new).expect("the segment was created") == content
                    && !file(TEMPORARY_SEGMENT).exists()
            );
            fs::write(&new, "streamed").expect("written");
            assert_eq!(copy(&server, fork).await, Ok(()));
            assert_eq!(fs::read(&new).expect("the segment exists"), b"streamed");
        }
    }
}
