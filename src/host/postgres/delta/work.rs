//! The data that the jobs of one transfer share.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::meter::Meter;
use super::source::Address;
use surus_pure::postgres::delta::files::File;
use surus_pure::postgres::delta::page::{PAGE_BYTES, PageRules, is_restored_by};
use surus_pure::postgres::delta::wal_range::WalRange;
use surus_pure::postgres::delta::work::Cursor;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

pub(super) struct Work {
    pub address: Address,
    pub data_dir: PathBuf,
    pub file_mode: u32,
    pub files: Vec<File>,
    pub rules: PageRules,
    pub jobs: u32,
    pub meter: Arc<Meter>,
    pub state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub cursor: Cursor,
    /// The indexes of the files that the source has removed since they were listed.
    pub vanished: BTreeSet<usize>,
    /// The LSN, file index and offset of the newest page that was stored with a wrong checksum.
    pub newest_torn: Option<(Lsn, usize, u64)>,
}

impl Work {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that recovery replaces every page that was stored with a wrong checksum.
    pub fn check_torn_pages(&self, wal: &WalRange) -> Result<(), Problem> {
        let damaged = self.state().newest_torn.filter(|(lsn, ..)| !is_restored_by(wal, *lsn));
        damaged.map_or(Ok(()), |(_, file, offset)| Err(self.damaged_source(file, offset)))
    }

    pub fn damaged_source(&self, file: usize, offset: u64) -> Problem {
        problem!(
            "checksum verification failed in the source's file {}, block {}; the source's data is \
             damaged, so repair it or copy from another member",
            self.files[file].path,
            offset / PAGE_BYTES as u64
        )
    }
}
