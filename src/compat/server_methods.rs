//! The released methods of `Server` that are implemented by one of its parts.
use std::path::PathBuf;

use crate::postgres::Server;
use crate::postgres::conf::files::Signal;
use crate::postgres::datadir::bootstrap_marker::BootstrapMarker;
use crate::postgres::datadir::free_space::MovedAsideDir;
use crate::postgres::datadir::inspect::Presence;
use surus_pure::postgres::format::postmaster_pid::PostmasterPid;
use surus_pure::problem::Problem;

impl Server {
    pub fn conf_file(&self) -> PathBuf {
        self.conf().conf_file()
    }

    pub fn base_conf(&self) -> String {
        self.conf().base_conf()
    }

    pub fn write_signal(&self, signal: Signal) -> Result<(), Problem> {
        self.data().write_signal(signal)
    }

    pub fn bootstrap_marker(&self) -> Result<Option<BootstrapMarker>, Problem> {
        self.data().bootstrap_marker()
    }

    pub fn history_text(&self, timeline: u32) -> Result<Option<String>, Problem> {
        self.wal().history_text(timeline)
    }

    pub fn moved_aside_dirs(&self) -> Vec<MovedAsideDir> {
        self.data().moved_aside_dirs()
    }

    pub fn presence(&self) -> Result<Presence, Problem> {
        self.postmaster().presence()
    }

    pub fn pid_file(&self) -> Result<Option<PostmasterPid>, Problem> {
        self.postmaster().pid_file()
    }

    pub fn unfinished(&self) -> Result<Option<String>, Problem> {
        self.data().unfinished()
    }

    pub fn mark_unfinished(&self, work: &str) -> Result<(), Problem> {
        self.data().mark_unfinished(work)
    }

    pub fn mark_finished(&self) -> Result<(), Problem> {
        self.data().mark_finished()
    }

    pub fn refuse_missing_disk(&self) -> Result<(), Problem> {
        self.data().refuse_missing_disk()
    }

    pub fn log_path(&self) -> PathBuf {
        self.log().log_path()
    }

    pub fn was_started_by_surus(&self, pid: i32) -> Result<bool, Problem> {
        self.data().was_started_by_surus(pid)
    }

    pub fn kill_orphans(&self) -> Result<usize, Problem> {
        self.postmaster().kill_orphans()
    }

    pub fn waiting_for_archive(&self) -> Result<Vec<String>, Problem> {
        self.wal().waiting_for_archive()
    }

    pub fn unarchived_dir(&self) -> PathBuf {
        self.wal().unarchived_dir()
    }
}
