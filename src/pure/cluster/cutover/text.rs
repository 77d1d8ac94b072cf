//! Describes a cutover to operators.
use super::{Cutover, DrillResult, Job, Stage, TargetKind};
use crate::stored::event::SWITCHED;

impl Job {
    pub(crate) fn noun(&self) -> &'static str {
        match self {
            Job::Restore(restore) if restore.is_drill => "restore drill",
            Job::Restore(_) => "restore",
            Job::Upgrade(_) => "major upgrade",
        }
    }

    /// Returns the command that controls the operation.
    pub(crate) fn command(&self) -> &'static str {
        match self {
            Job::Restore(_) => "surus ctl restore",
            Job::Upgrade(_) => "surus ctl upgrade postgresql",
        }
    }

    pub(crate) fn goal(&self) -> String {
        let restore = match self {
            Job::Upgrade(it) => return format!("PostgreSQL {} to {}", it.from, it.to),
            Job::Restore(it) if it.creates_target => return "recovery to the present".into(),
            // The goal is public, so it names no table.
            Job::Restore(it) if it.before_drop().is_some() => {
                return "recovery to just before the drop or truncation of a table".into();
            }
            Job::Restore(it) if it.is_lost() => return "recovery of the lost commits".into(),
            Job::Restore(restore) => restore,
        };
        let value = &restore.target.value;
        let target = match restore.target.kind {
            TargetKind::Time => value.clone(),
            TargetKind::Lsn => format!("LSN {value}"),
            TargetKind::Xid => format!("transaction {value}"),
            TargetKind::Name => format!("restore point \"{value}\""),
        };
        format!("recovery to {}{target}", if restore.exclusive { "just before " } else { "" })
    }
}

impl Cutover {
    /// Returns the name of the stage that operators see.
    pub(crate) fn state(&self) -> &'static str {
        match self.stage {
            Stage::Archiving | Stage::Draining | Stage::Preparing => "preparing",
            Stage::Ready => "ready",
            Stage::Switching => "switching",
            Stage::Switched => "switched",
            Stage::Finished => "finished",
            Stage::Returning => "returning",
            // `surus ctl` of an earlier version would wait forever in a state that it does not know.
            Stage::Canceled if self.drill_result() == Some(DrillResult::Passed) => "finished",
            Stage::Canceled => "canceled",
        }
    }

    /// Describes what is happening now.
    pub(crate) fn step(&self) -> String {
        let member = &self.member;
        let successor = self.successor.as_ref().map_or(member, |side| &side.member);
        match self.stage {
            Stage::Archiving => "the leader archives its current WAL segment".into(),
            Stage::Draining => format!("{member} leaves service"),
            Stage::Preparing if self.converts() => {
                format!("{member} initializes the new data directory")
            }
            Stage::Preparing => format!("{member} restores the backup"),
            Stage::Ready => format!("the restored data on {member} can be inspected"),
            Stage::Switching if self.converts() => format!("{member} runs pg_upgrade"),
            Stage::Switching => format!("switching to the data on {successor}"),
            Stage::Switched => {
                let (used, kept) = self.sides();
                match &self.reserve {
                    Some(it) => format!("the cluster uses {used}; {} keeps {kept}", it.member),
                    None => format!("the cluster uses {used}"),
                }
            }
            Stage::Finished => format!("the cluster uses {}", self.sides().0),
            Stage::Returning => format!("{member} returns to its previous data"),
            Stage::Canceled if self.drill_result() == Some(DrillResult::Passed) => {
                "the drill has passed; the cluster's data is unchanged".into()
            }
            Stage::Canceled => "the cluster's data is unchanged".into(),
        }
    }

    /// Returns the reason for refusing a request that conflicts with the operation.
    pub(super) fn in_progress(&self) -> String {
        format!("a {} is in the state {}: {}", self.job.noun(), self.state(), self.step())
    }

    /// Returns the names of the data that the cluster uses, and of the other data.
    pub(crate) fn sides(&self) -> (String, String) {
        let (new, old) = match &self.job {
            Job::Restore(_) => {
                ("the restored data".into(), "the data from before the restore".into())
            }
            Job::Upgrade(it) => (
                format!("the data of PostgreSQL {}", it.to),
                format!("the data of PostgreSQL {}", it.from),
            ),
        };
        if self.switches % 2 == 1 { (new, old) } else { (old, new) }
    }

    /// Describes the next switch, to the data on `member`.
    pub(super) fn describe_switch(&self, member: &str, reserve: Option<&str>) -> String {
        let abandoned = match &self.job {
            _ if self.switches > 0 => "; the commits since the previous switch are abandoned",
            Job::Restore(_) => "; the commits after the recovery target are abandoned",
            Job::Upgrade(_) => "",
        };
        let kept = reserve.map(|it| format!("; {it} is the reserve")).unwrap_or_default();
        format!("{SWITCHED}{} on {member}{abandoned}{kept}", self.sides().1)
    }
}
