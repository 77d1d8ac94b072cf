//! Decides how retained WAL reaches the archive.
//!
//! PostgreSQL runs one archive_command at a time, so a command may use a fixed temporary file. Surus
//! therefore runs the command only while the server has no archiver and is not about to start one.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The server's archiver is asked to archive each file.
    Archiver,
    /// Surus runs archive_command.
    Command,
    /// Neither is possible now.
    Wait,
}

/// The facts that determine the route.
#[derive(Clone, Copy, Debug, Default)]
pub struct Circumstances {
    /// True if the server has an archiver process.
    pub has_archiver: bool,
    pub uses_library: bool,
    /// True if archive_mode is `always`, so that a standby has an archiver too.
    pub archives_in_recovery: bool,
    /// True if this member holds the lease of a cluster that accepts writes.
    pub may_become_primary: bool,
    /// True if the server is stopped and has WAL that Surus archives before the next start.
    pub has_pending_wal: bool,
    /// `None` if the last poll returned no facts.
    pub in_recovery: Option<bool>,
}

impl Circumstances {
    pub fn route(self) -> Route {
        let is_primary = self.in_recovery == Some(false);
        if self.has_archiver || self.uses_library && is_primary {
            return Route::Archiver;
        }
        let may_start_archiver = is_primary
            || self.may_become_primary
            || self.archives_in_recovery && self.in_recovery.is_none();
        if self.uses_library || may_start_archiver || self.has_pending_wal {
            return Route::Wait;
        }
        Route::Command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_runs_only_where_no_archiver_can_run() {
        let stopped = Circumstances::default();
        let standby = Circumstances { in_recovery: Some(true), ..stopped };
        let primary = Circumstances { in_recovery: Some(false), ..stopped };
        for (circumstances, route) in [
            (stopped, Route::Command),
            (standby, Route::Command),
            (Circumstances { has_archiver: true, ..standby }, Route::Archiver),
            (Circumstances { has_archiver: true, ..primary }, Route::Archiver),
            (Circumstances { uses_library: true, ..primary }, Route::Archiver),
            (Circumstances { uses_library: true, ..standby }, Route::Wait),
            (Circumstances { may_become_primary: true, ..standby }, Route::Wait),
            (Circumstances { archives_in_recovery: true, ..stopped }, Route::Wait),
            (Circumstances { has_pending_wal: true, ..stopped }, Route::Wait),
            (primary, Route::Wait),
        ] {
            assert_eq!(circumstances.route(), route, "{circumstances:?}");
        }
    }
}
