//! Gives [`surus_pure::postgres::wal::position`] access to the segments in pg_wal.
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::os::procfs::blocking;
use crate::postgres::{Server, Wal};
use surus_pure::postgres::delta::control_file;
use surus_pure::postgres::wal::archived::OwnSegments;
use surus_pure::postgres::wal::continuity;
use surus_pure::postgres::wal::position::{Reader, Segments};
use surus_pure::problem::{Problem, ResultExt};

/// Errors from reading a segment that PostgreSQL has just renamed, removed or created.
const NOT_WRITTEN: [ErrorKind; 2] = [ErrorKind::NotFound, ErrorKind::UnexpectedEof];

impl Server {
    /// Runs `work` on another thread, with a reader of the WAL of `timeline` and its ancestors.
    pub(crate) async fn read_wal<T: Send + 'static>(
        &self,
        (timeline, segment_bytes): (u32, u64),
        work: impl FnOnce(&Reader<'_, OwnSegments<Wal<'_>>>) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let server = self.clone();
        blocking(move || {
            let history = server.own_history(timeline)?.unwrap_or_default();
            let path = continuity::Path::new(timeline, &history, segment_bytes);
            let control = server.files().read_bytes(&server.data_dir.join(control_file::PATH))?;
            // The identifier is the first field in every version.
            let system_identifier =
                control.and_then(|it| Some(u64::from_ne_bytes(*it.first_chunk()?)));
            let segments = &OwnSegments { files: server.wal(), system_identifier };
            work(&Reader { path, segments })
        })
        .await?
    }
}

impl Segments for Wal<'_> {
    fn read(&self, file: &str, offset: u64, buffer: &mut [u8]) -> Result<bool, Problem> {
        let path = self.wal_dir().join(file);
        match self.files().at(&path, || open(&path)?.read_exact_at(buffer, offset)) {
            Err(error) if NOT_WRITTEN.contains(&error.kind()) => Ok(false),
            read => read.map(|()| true).context(format_args!("could not read {}", path.display())),
        }
    }
}

/// Opens a file for reading. Without `O_NONBLOCK`, a FIFO in its place would block forever.
pub(super) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)
}
