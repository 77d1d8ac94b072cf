//! The account of one pause of writes: how long clients have waited for each cause.
use std::collections::BTreeMap;

use surus_pure::cluster::Millis;

/// What clients wait for while no server accepts their writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A pause of the cluster, a cutover or the role of a standby cluster.
    Operator,
    Fault,
    Quorum,
    LeaseExpiry,
    /// The `lease_grant` check limits this wait once a member is eligible.
    Election,
    Detachment,
    Shutdown,
    Recovery,
    Successor,
    Receiver,
    RequestedFailover,
    Pooler,
    /// Anything else that the lease holder does, or fails to do.
    Holder,
}

impl Cause {
    pub fn text(self) -> &'static str {
        match self {
            Cause::Operator => "an operator's request",
            Cause::Fault => "the end of a fault",
            Cause::Quorum => "a majority",
            Cause::LeaseExpiry => "the expiry of the lease",
            Cause::Election => "an eligible member",
            Cause::Detachment => "a standby that must stop streaming",
            Cause::Shutdown => "a clean shutdown",
            Cause::Recovery => "the replay of WAL",
            Cause::Successor => "the transfer of WAL to a successor",
            Cause::Receiver => "a WAL receiver that is not the successor",
            Cause::RequestedFailover => "a leader that the operator has asked to replace",
            Cause::Pooler => "a paused pooler",
            Cause::Holder => "other work of the lease holder",
        }
    }
}

/// All durations are in ms of real time.
#[derive(Debug, Default)]
pub(crate) struct Account {
    total: BTreeMap<Cause, Millis>,
    /// The wait and its highest limit. A new lease can have a shorter ttl than the awaited lease.
    since_fault: BTreeMap<Cause, (Millis, Option<Millis>)>,
    /// The first cause that exceeded its limit, and that limit.
    excess: Option<(Cause, Millis)>,
}

impl Account {
    /// Starts the limits again, because a new fault can undo the work so far.
    pub fn restart_limits(&mut self) {
        self.since_fault.clear();
    }

    /// Adds `ms` to a cause. Returns true when the first limit of this pause is exceeded.
    pub fn charge(&mut self, cause: Cause, ms: Millis, limit_ms: Option<Millis>) -> bool {
        *self.total.entry(cause).or_default() += ms;
        let (waited, highest) = self.since_fault.entry(cause).or_default();
        *waited += ms;
        *highest = limit_ms.max(*highest);
        let exceeded = highest.filter(|limit| *waited > *limit && self.excess.is_none());
        self.excess = self.excess.or(exceeded.map(|limit| (cause, limit)));
        exceeded.is_some()
    }

    /// Ends the pause. Returns its description if a cause has exceeded its limit.
    pub fn close(&mut self) -> Option<String> {
        let Account { total, excess, .. } = std::mem::take(self);
        let (cause, limit_ms) = excess?;
        let parts: Vec<_> =
            total.iter().map(|(it, ms)| format!("{ms} ms for {}", it.text())).collect();
        let (cause, parts) = (cause.text(), parts.join(", "));
        Some(format!("writes waited more than {limit_ms} ms for {cause} (in total: {parts})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_waits_add_up_until_next_fault_or_write() {
        let is_reported = |between: fn(&mut Account)| {
            let mut account = Account::default();
            account.charge(Cause::Holder, 600, Some(1_000));
            between(&mut account);
            account.charge(Cause::Holder, 600, Some(1_000));
            account.restart_limits();
            account.close().is_some()
        };
        assert!(is_reported(|it| assert!(!it.charge(Cause::Recovery, 900_000, None))));
        assert!(!is_reported(Account::restart_limits));
        assert!(!is_reported(|it| assert_eq!(it.close(), None)));
    }
}
