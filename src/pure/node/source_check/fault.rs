//! Describes why a member of a standby cluster cannot follow its source, and what to do.
use crate::cluster::facts::Facts;
use crate::cluster::facts::contradiction::Contradictions;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Replay has passed `fork`, from which the source continues on `timeline`.
    Diverged { fork: Switch, timeline: u32 },
    /// Like `Diverged`, but the other site may be writing on either branch.
    TwoBranches { fork: Switch, timeline: u32 },
    /// The archive has `timeline`, but lacks the history file of the timeline `missing`.
    MissingHistory { missing: u32, timeline: u32 },
    /// The server was started with an older target than this timeline.
    FixedTarget(u32),
    /// The archive lacks this segment, but has later WAL.
    MissingSegment(String),
    /// The archive has this segment, but PostgreSQL does not replay it.
    UnusableSegment(String),
    /// The archive returns this segment, but PostgreSQL's run of restore_command does not end.
    HungFetch(String),
    /// restore_command returns not even replayed WAL. This is its error.
    Unreadable(Problem),
}

impl Fault {
    /// Returns the fault and its remedy. `reinit` is the advice that replaces the member's data.
    pub fn text(&self, reinit: &str) -> String {
        let forked = |Switch { timeline: parent, at }: &Switch, timeline| {
            format!(
                "the source continues on timeline {timeline}, whose history this member left at \
                 {at} on timeline {parent}"
            )
        };
        match self {
            Fault::Diverged { fork, timeline } => forked(fork, timeline),
            Fault::TwoBranches { fork, timeline } => format!(
                "{}; the archive has both branches, so remove the files of the timeline that the \
                 other site does not use; if that site uses timeline {timeline}, {reinit}",
                forked(fork, timeline)
            ),
            Fault::MissingHistory { missing, timeline } if missing == timeline => format!(
                "the archive continues on timeline {timeline}, but lacks {missing:08X}.history; \
                 archive that file from pg_wal of the other site's primary"
            ),
            Fault::MissingHistory { missing, timeline } => format!(
                "the archive continues on timeline {timeline}, which PostgreSQL does not find \
                 without {missing:08X}.history; archive a file of that name with the lines of \
                 {timeline:08X}.history for the timelines below {missing}"
            ),
            Fault::FixedTarget(timeline) => format!(
                "the archive continues on timeline {timeline}, but PostgreSQL was started with an \
                 older recovery_target_timeline; restart all members with `surus ctl restart`"
            ),
            Fault::MissingSegment(name) => format!(
                "WAL segment {name} is missing in the archive, which has later WAL; archive that \
                 segment, or {reinit}"
            ),
            Fault::UnusableSegment(name) => format!(
                "the archive has WAL segment {name}, but replay does not continue; PostgreSQL's \
                 log has the reason; if the segment is damaged, replace it, or {reinit}"
            ),
            Fault::HungFetch(name) => format!(
                "the archive has WAL segment {name}, but PostgreSQL's restore_command does not \
                 return; give the command a timeout, and restart this member"
            ),
            Fault::Unreadable(error) => format!(
                "the archive returns neither new nor already replayed WAL; check restore_command \
                 and the archive; if that WAL has expired, {reinit}; the last error was: {error}"
            ),
        }
    }
}

/// A fault as a member reports it.
#[derive(Clone, Debug)]
pub struct Reported {
    pub fault: Fault,
    pub text: String,
    /// The replay position to which the fault applies.
    pub position: Lsn,
}

impl Reported {
    /// Adds the fault to the remote's problems in `facts`, and a fork to `known`. Adds nothing if
    /// replay has continued or ended since the check.
    pub fn add_to(&self, facts: &mut Facts, known: &mut Contradictions) {
        if facts.sql.as_ref().is_none_or(|sql| sql.replay_lsn != self.position) {
            return;
        }
        if let Some(remote) = &mut facts.remote {
            remote.problems.push(self.text.clone());
        }
        if let Fault::Diverged { fork, .. } = self.fault {
            known.past_fork = Some(fork);
        }
    }
}
