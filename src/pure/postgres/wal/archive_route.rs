//! Decides how retained WAL reaches the archive.
//!
//! PostgreSQL runs one archive_command at a time, so a command may use a fixed temporary file. Surus
//! therefore starts the command only while the server has no archiver and is not about to start one.
//! A killed command can leave a partial file in the archive, which the next attempt may refuse to
//! replace. A running command therefore finishes, while an empty setting keeps the archiver idle.

/// The end of postgresql.conf while Surus runs archive_command. The server accepts writes, and keeps
/// its completed segments.
pub const HOLD: &str = "archive_command = ''  # until Surus has archived its current file\n";

/// Returns true if the files of a server must end with [`HOLD`] while Surus runs archive_command.
pub fn needs_hold(is_primary: bool, archive_mode: Option<&str>) -> bool {
    is_primary || archive_mode.is_some_and(|mode| mode.eq_ignore_ascii_case("always"))
}

/// The effect of [`HOLD`] on this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// ALTER SYSTEM overrides it.
    Overridden,
    /// A promotion or start by Surus will write it.
    Pending,
    Written,
}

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

    /// Returns true if the running command may finish. Otherwise it could overlap with the archiver.
    pub fn may_finish(self, hold: Hold) -> bool {
        match hold {
            Hold::Overridden => self.route() == Route::Command,
            Hold::Pending => self.in_recovery != Some(false),
            Hold::Written => true,
        }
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

    #[test]
    fn command_finishes_unless_archiver_could_run_meanwhile() {
        let holds = [Hold::Overridden, Hold::Pending, Hold::Written];
        let may_finish = |in_recovery| {
            let elected = Circumstances { may_become_primary: true, ..Circumstances::default() };
            holds.map(|hold| Circumstances { in_recovery, ..elected }.may_finish(hold))
        };
        assert_eq!(may_finish(Some(true)), [false, true, true]);
        assert_eq!(may_finish(Some(false)), [false, false, true]);
        assert!(needs_hold(true, Some("on")) && needs_hold(false, Some("Always")));
        assert!(!needs_hold(false, Some("on")));
    }
}
