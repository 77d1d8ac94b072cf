//! The parts of a [`Server`]. Each borrows only the fields that it uses.
//!
//! The methods of a part block, and are spread over the submodules by topic. The methods of
//! `Server` combine them with programs and SQL sessions, and move them to a blocking thread.
use std::path::Path;

use super::Server;
use super::process::pidfd::PostmasterTracker;
use crate::os::account::Account;
use crate::os::fs::Files;

/// The processes and lock files of the server.
#[derive(Clone, Copy)]
pub struct Postmaster<'a> {
    pub(super) data_dir: &'a Path,
    pub(super) run_as: Option<&'a Account>,
    pub(super) held: &'a PostmasterTracker,
}

/// The data directory as a whole: its markers, its external directories, and its removal.
#[derive(Clone, Copy)]
pub struct DataDir<'a> {
    pub(super) data_dir: &'a Path,
    pub(super) state_dir: &'a Path,
    pub(super) run_as: Option<&'a Account>,
    pub(super) held: &'a PostmasterTracker,
}

/// The WAL segments, the timeline history files and the archive status files.
#[derive(Clone, Copy)]
pub struct Wal<'a> {
    pub(super) data_dir: &'a Path,
    pub(super) run_as: Option<&'a Account>,
}

/// The configuration files.
#[derive(Clone, Copy)]
pub struct Conf<'a> {
    pub(super) data_dir: &'a Path,
    /// The directory of the files, which may be the data directory.
    pub(super) dir: &'a Path,
    pub(super) conf_name: &'a str,
    pub(super) run_as: Option<&'a Account>,
}

/// The output of the server.
#[derive(Clone, Copy)]
pub struct ServerLog<'a> {
    pub(super) data_dir: &'a Path,
    pub(super) state_dir: &'a Path,
    pub(super) run_as: Option<&'a Account>,
    pub(super) held: &'a PostmasterTracker,
}

impl Server {
    pub fn postmaster(&self) -> Postmaster<'_> {
        self.data().postmaster()
    }

    pub fn data(&self) -> DataDir<'_> {
        let Server { data_dir, state_dir, held, .. } = self;
        DataDir { data_dir, state_dir, run_as: self.run_as.as_ref(), held }
    }

    pub fn wal(&self) -> Wal<'_> {
        Wal { data_dir: &self.data_dir, run_as: self.run_as.as_ref() }
    }

    pub fn conf(&self) -> Conf<'_> {
        let Server { data_dir, conf_name, .. } = self;
        Conf { data_dir, dir: self.config_dir(), conf_name, run_as: self.run_as.as_ref() }
    }

    pub fn log(&self) -> ServerLog<'_> {
        let Server { data_dir, state_dir, held, .. } = self;
        ServerLog { data_dir, state_dir, run_as: self.run_as.as_ref(), held }
    }
}

impl<'a> DataDir<'a> {
    pub(super) fn postmaster(self) -> Postmaster<'a> {
        Postmaster { data_dir: self.data_dir, run_as: self.run_as, held: self.held }
    }
}

macro_rules! with_files {
    ($($part:ident)*) => {$(
        impl<'a> $part<'a> {
            pub(super) fn files(self) -> Files<'a> {
                Files::of(self.run_as)
            }
        }
    )*};
}

with_files!(Postmaster DataDir Wal Conf ServerLog);
