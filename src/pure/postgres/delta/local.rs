//! Derives the baseline of a delta copy from the control file of the stopped local cluster.
use super::baseline::Baseline;
use crate::postgres::format::controldata::Control;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

impl Baseline {
    /// Returns the baseline, or `None` if the control file gives no upper limit for the changes in
    /// the data files, as after the crash of a primary. `history` belongs to the last timeline.
    ///
    /// A standby advances its minimum recovery point before it writes a page. WAL that it has only
    /// received does not count, because the copier replaces `pg_wal`.
    pub fn of(control: &Control, history: Vec<Switch>) -> Option<Baseline> {
        let is_limited = match control.out_of_recovery() {
            true => control.clean(),
            false => control.min_recovery_end > Lsn(0),
        };
        let timeline = control.position().0;
        let has_history = timeline == 1 || !history.is_empty();
        (is_limited && has_history).then(|| Baseline {
            system_identifier: control.system_identifier.clone(),
            catalog_version: control.catalog_version.clone(),
            checksums: control.checksums,
            wal_log_hints: control.wal_log_hints,
            timeline,
            history,
            // Timelines switch between records, so an LSN in the record compares like its end.
            wal_end: control.min_recovery_end.max(Lsn(control.checkpoint.0.saturating_add(1))),
            bound: control.redo,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CPY-7.
    #[test]
    fn baseline_requires_known_end_of_changes() {
        let limits = |state: &str, min_recovery_end, timeline| {
            let control = Control {
                state: state.into(),
                redo: Lsn(100),
                checkpoint: Lsn(200),
                min_recovery_end: Lsn(min_recovery_end),
                timeline,
                ..Control::default()
            };
            Baseline::of(&control, Vec::new()).map(|it| (it.bound.0, it.wal_end.0))
        };
        assert_eq!(limits("shut down", 0, 1), Some((100, 201)));
        assert_eq!(limits("shut down in recovery", 300, 1), Some((100, 300)));
        assert_eq!(limits("in archive recovery", 150, 1), Some((100, 201)));
        for state in ["in production", "in crash recovery", "shutting down"] {
            assert_eq!(limits(state, 300, 1), None, "{state}");
        }
        assert_eq!(limits("shut down in recovery", 0, 1), None, "crash recovery was interrupted");
        assert_eq!(limits("shut down", 0, 2), None, "the history file is missing");
    }
}
