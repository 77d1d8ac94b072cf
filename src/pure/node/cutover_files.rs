//! Decides which data directory a restore or major upgrade moves or deletes (promise P4).
//!
//! A driver reports what it finds, performs the chosen action, and repeats this until no action is
//! left. The choice depends only on the files, so the same loop continues after a crash.
use crate::cluster::cutover::{Cutover, Stage};

/// The contents of the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    Empty,
    /// The files of a restore method that has not succeeded.
    PartlyRestored,
    /// A restored backup that has not been released for the switch.
    Restored,
    /// The remains of any other operation, such as a base backup, a deletion or a move.
    Unfinished,
    /// A complete cluster, with the timeline in its control file.
    Cluster {
        timeline: u32,
    },
    /// Files that PostgreSQL cannot start on, or an unmounted disk.
    Broken,
}

/// The direction of a move, as seen from the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    Out,
    In,
}

/// What a driver finds in and next to the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    pub contents: Contents,
    /// A move that has begun. Each of its two directories then holds a part of one cluster.
    pub interrupted: Option<Move>,
    /// Whether this operation has moved any of the member's data aside.
    pub has_previous: bool,
    /// Whether this operation has a directory of the new major version that is not installed.
    pub has_upgraded: bool,
}

/// What a step of the operation must achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// The restore method can run, or has succeeded.
    MakeRoom {
        /// Whether the operator has given up the member's data.
        overwrite: bool,
        /// Whether the method can update the files in the data directory in place.
        can_reuse: bool,
    },
    /// The restored data is gone, and any previous data is back in place.
    Return {
        /// The timeline that is reserved for the restore, or 0.
        timeline: u32,
    },
    /// The upgraded data is in the data directory.
    Install,
    /// The upgraded data is gone.
    Revert,
    /// Only the data directory is left.
    Finish,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Move the contents aside, as the previous data.
    MoveAside,
    /// Complete the interrupted move out of the data directory.
    CompleteMove,
    /// Move the previous data, or the rest of it, into the data directory.
    MoveBack,
    /// Move the upgraded data, or the rest of it, into the data directory.
    MoveUpgraded,
    /// Delete the member's data at the operator's request, while another member leads.
    Overwrite,
    /// Give the member's data to the method, under the same conditions.
    Reuse,
    /// Empty the data directory by the rules for the leftovers of a replica build.
    DeleteUnfinished,
    /// Delete what the restore has put into the data directory.
    DeleteRestored,
    DeleteUpgraded,
    DeletePrevious,
}

impl Goal {
    /// Returns the goal of every member once nothing can return to the previous data.
    pub fn after(record: &Cutover) -> Option<Goal> {
        let is_installed = record.origin.as_ref().is_some_and(|origin| origin.copy.is_some());
        (record.stage == Stage::Finished && is_installed).then_some(Goal::Finish)
    }

    /// Returns the next action, or `None` if the goal is reached.
    pub fn next_action(self, found: &Found) -> Option<Action> {
        match self {
            Goal::Revert | Goal::Finish if found.has_upgraded => Some(Action::DeleteUpgraded),
            Goal::Revert => None,
            Goal::Finish => found.has_previous.then_some(Action::DeletePrevious),
            _ if found.interrupted == Some(Move::Out) => Some(Action::CompleteMove),
            Goal::MakeRoom { overwrite, can_reuse } => make_room(found, overwrite, can_reuse),
            Goal::Return { timeline } => take_back(found, timeline),
            Goal::Install => install(found),
        }
    }
}

fn make_room(found: &Found, overwrite: bool, can_reuse: bool) -> Option<Action> {
    let reuses = overwrite && can_reuse;
    match found.contents {
        Contents::Empty | Contents::Restored => None,
        Contents::PartlyRestored => (!reuses).then_some(Action::DeleteRestored),
        // These files are not the member's data. The method refuses to replace a complete cluster.
        _ if found.has_previous => None,
        Contents::Cluster { .. } if reuses => Some(Action::Reuse),
        _ if overwrite => Some(Action::Overwrite),
        Contents::Unfinished => Some(Action::DeleteUnfinished),
        Contents::Cluster { .. } | Contents::Broken => Some(Action::MoveAside),
    }
}

fn take_back(found: &Found, reserved_timeline: u32) -> Option<Action> {
    let is_restored = match found.contents {
        _ if found.interrupted == Some(Move::In) => return Some(Action::MoveBack),
        Contents::Empty => false,
        Contents::PartlyRestored | Contents::Restored => true,
        // The release has removed the marker, but only this restore can have started the timeline.
        Contents::Cluster { timeline } if timeline == reserved_timeline => true,
        Contents::Cluster { .. } | Contents::Unfinished | Contents::Broken => found.has_previous,
    };
    match is_restored {
        true => Some(Action::DeleteRestored),
        false => found.has_previous.then_some(Action::MoveBack),
    }
}

fn install(found: &Found) -> Option<Action> {
    let has_old_data = !found.has_previous && found.contents != Contents::Empty;
    match found.interrupted {
        Some(_) => Some(Action::MoveUpgraded),
        None if !found.has_upgraded => None,
        None if has_old_data => Some(Action::MoveAside),
        None => Some(Action::MoveUpgraded),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Contents = Contents::Cluster { timeline: 2 };

    fn only(contents: Contents) -> Found {
        Found { contents, interrupted: None, has_previous: false, has_upgraded: false }
    }

    /// Spec: RES-2.
    #[test]
    fn member_data_is_given_up_only_with_overwrite() {
        let action = |contents, overwrite, can_reuse| {
            Goal::MakeRoom { overwrite, can_reuse }.next_action(&only(contents))
        };
        for contents in [OWN, Contents::Broken] {
            assert_eq!(action(contents, false, true), Some(Action::MoveAside));
            assert_eq!(action(contents, true, false), Some(Action::Overwrite));
        }
        assert_eq!(action(OWN, true, true), Some(Action::Reuse));
        assert_eq!(action(Contents::PartlyRestored, true, true), None);
        assert_eq!(action(Contents::PartlyRestored, false, true), Some(Action::DeleteRestored));
        assert_eq!(action(Contents::Restored, true, false), None);
    }

    #[test]
    fn only_copy_of_member_data_survives_return_and_install() {
        for contents in [OWN, Contents::Broken, Contents::Unfinished] {
            for goal in [Goal::Return { timeline: 3 }, Goal::Install, Goal::Revert, Goal::Finish] {
                assert_eq!(goal.next_action(&only(contents)), None, "{goal:?} {contents:?}");
            }
        }
    }
}
