//! The data that the jobs of one transfer share.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::meter::Meter;
use super::source::Address;
use surus_pure::postgres::delta::files::File;
use surus_pure::postgres::delta::page::PageRules;
use surus_pure::postgres::delta::work::Cursor;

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
}

impl Work {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
