//! Decides when background work may begin, and when it must end because the role for which it was
//! planned has ended.
use crate::flow::node::State;

/// The period for which a piece of background work is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The work only observes, or is right in every role. It is never ended.
    Always,
    /// The work does not run during a promotion or demotion, and ends when this member's role or
    /// own lease changes. It survives a change of leader between two other members.
    Role,
    /// Like [`Scope::Role`], but the work also ends when any member is granted a lease.
    Epoch,
    /// Like [`Scope::Role`], but the work begins only on a primary with a valid lease. It survives
    /// a late renewal and a restart under the same lease.
    Primary,
}

/// The facts that determine a member's role at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standing {
    /// The state of the `node` flow, or `None` until it has started.
    pub state: Option<State>,
    /// The epoch of the cluster's current or last lease.
    pub epoch: u64,
    /// True if the replicated state names this member as the holder.
    pub is_holder: bool,
    /// True if this member holds the lease, and its deadline has not passed.
    pub has_valid_lease: bool,
    /// True if PostgreSQL is running and is not being stopped.
    pub is_running: bool,
    /// `None` if the last poll returned no facts.
    pub in_recovery: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// A promotion, a demotion or a reinitialization has begun.
    Changing,
    Stopped,
    Primary,
    PrimaryWithoutLease,
    Standby,
    /// The server is running, but has not reported its role.
    Unknown,
}

impl Standing {
    /// Returns the role. A failed poll changes no role, so `other` supplies a missing result.
    fn role(self, other: Standing) -> Role {
        let is_changing = match self.state {
            Some(
                State::Promoting
                | State::Withdrawing
                | State::ReturningLease
                | State::Demoting
                | State::ReleasingLease
                | State::FailingOver
                | State::SteppingDown
                | State::Yielding
                | State::Rebuilding,
            ) => true,
            // These flows may serve clients for a long time before they stop the server.
            Some(State::SwitchingOver | State::ShuttingDown | State::FailingOverAtStop) => {
                !self.is_running
            }
            _ => false,
        };
        match self.in_recovery.or(other.in_recovery) {
            _ if is_changing => Role::Changing,
            Some(false) if self.is_holder => Role::Primary,
            _ if !self.is_running => Role::Stopped,
            Some(false) => Role::PrimaryWithoutLease,
            Some(true) => Role::Standby,
            None => Role::Unknown,
        }
    }

    fn own_epoch(self) -> Option<u64> {
        self.is_holder.then_some(self.epoch)
    }
}

impl Scope {
    /// Returns true if work of this scope may begin.
    pub fn may_begin(self, now: Standing) -> bool {
        match self {
            Scope::Always => true,
            Scope::Role | Scope::Epoch => now.role(now) != Role::Changing,
            Scope::Primary => now.role(now) == Role::Primary && now.has_valid_lease,
        }
    }

    /// Returns true if work that `began` under that standing may continue.
    pub fn may_continue(self, began: Standing, now: Standing) -> bool {
        let has_same_role = began.role(now) == now.role(began);
        let is_unchanged = has_same_role && began.own_epoch() == now.own_epoch();
        match self {
            Scope::Always => true,
            Scope::Role | Scope::Primary => is_unchanged,
            Scope::Epoch => is_unchanged && began.epoch == now.epoch,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STANDBY: Standing = Standing {
        state: Some(State::Following),
        epoch: 3,
        is_holder: false,
        has_valid_lease: false,
        is_running: true,
        in_recovery: Some(true),
    };
    const PRIMARY: Standing = Standing {
        state: Some(State::Leading),
        is_holder: true,
        has_valid_lease: true,
        in_recovery: Some(false),
        ..STANDBY
    };

    #[test]
    fn work_ends_when_role_begins_to_change() {
        let stopping = |state| Standing { state: Some(state), is_running: false, ..PRIMARY };
        for (began, now) in [
            (STANDBY, Standing { is_holder: true, epoch: 4, ..STANDBY }),
            (STANDBY, Standing { state: Some(State::Promoting), ..STANDBY }),
            (STANDBY, Standing { in_recovery: Some(false), ..STANDBY }),
            (STANDBY, Standing { is_running: false, in_recovery: None, ..STANDBY }),
            (PRIMARY, Standing { is_holder: false, ..PRIMARY }),
            (PRIMARY, Standing { epoch: 4, ..PRIMARY }),
            (PRIMARY, Standing { state: Some(State::Demoting), ..PRIMARY }),
            (PRIMARY, stopping(State::SwitchingOver)),
            (PRIMARY, stopping(State::ShuttingDown)),
        ] {
            let scopes = [Scope::Always, Scope::Role, Scope::Epoch, Scope::Primary];
            let continues = scopes.map(|scope| scope.may_continue(began, now));
            assert_eq!(continues, [true, false, false, false], "{now:?}");
        }
    }

    /// Promise P9.
    #[test]
    fn useful_work_continues() {
        let restarting = Standing { state: Some(State::Restarting), is_running: false, ..PRIMARY };
        for now in [
            Standing { has_valid_lease: false, ..PRIMARY },
            Standing { state: Some(State::SwitchingOver), ..PRIMARY },
            Standing { in_recovery: None, ..restarting },
        ] {
            assert!(Scope::Primary.may_continue(PRIMARY, now), "{now:?}");
        }
        let unanswered = Standing { in_recovery: None, ..STANDBY };
        assert!(Scope::Epoch.may_continue(STANDBY, unanswered));
        assert!(Scope::Epoch.may_continue(unanswered, STANDBY));
        let retargeting = Standing { state: Some(State::Retargeting), epoch: 4, ..STANDBY };
        assert!(Scope::Role.may_continue(STANDBY, retargeting));
        assert!(!Scope::Epoch.may_continue(STANDBY, retargeting));
    }

    #[test]
    fn work_begins_only_in_its_role() {
        let begins = |now| [Scope::Always, Scope::Role, Scope::Primary].map(|it| it.may_begin(now));
        assert_eq!(begins(PRIMARY), [true; 3]);
        assert_eq!(begins(STANDBY), [true, true, false]);
        assert_eq!(begins(Standing { has_valid_lease: false, ..PRIMARY }), [true, true, false]);
        let promoted = Standing { state: Some(State::Promoting), ..PRIMARY };
        assert_eq!(begins(promoted), [true, false, false]);
    }
}
