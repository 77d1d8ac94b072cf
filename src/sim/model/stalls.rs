//! Replication connections that stay silent after a partition, because TCP has doubled the interval
//! between its retransmissions.
use std::collections::BTreeMap;

use surus_pure::cluster::Millis;

use super::power_loss::REPLICATION_TIMEOUT_MS;

/// Identifies a standby's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub from: usize,
    /// The starts of the standby's server and of its upstream server.
    pub generations: (u64, u64),
}

/// One silent connection. The standby can reconnect once both ends are closed, because the WAL
/// sender holds the slot.
#[derive(Debug)]
pub(crate) struct Stall {
    pub link: Link,
    pub has_receiver: bool,
    pub has_sender: bool,
    began_at: Millis,
    restored_at: Option<Millis>,
}

impl Stall {
    fn lasts(&self, now: Millis) -> bool {
        let ms = self.restored_at.map_or(Millis::MAX, |at| 2 * (at - self.began_at));
        (self.has_receiver || self.has_sender)
            && now < self.began_at + ms.min(REPLICATION_TIMEOUT_MS)
    }
}

/// The stalled connections, by standby. All times are real times in ms.
#[derive(Debug, Default)]
pub(crate) struct Stalls(BTreeMap<usize, Stall>);

impl Stalls {
    /// Records whether the network `passes` the packets of a standby's connection, which
    /// `was_streaming` a moment ago. Returns true if the connection is stalled.
    pub(crate) fn observe(
        &mut self,
        (standby, link): (usize, Link),
        passes: bool,
        was_streaming: bool,
        now: Millis,
    ) -> bool {
        let known = self.0.remove(&standby).filter(|it| it.link == link && it.lasts(now));
        let new =
            Stall { link, has_receiver: true, has_sender: true, began_at: now, restored_at: None };
        let Some(mut stall) = known.or((was_streaming && !passes).then_some(new)) else {
            return false;
        };
        stall.restored_at = stall.restored_at.or(Some(now)).filter(|_| passes);
        self.0.insert(standby, stall);
        true
    }

    pub(crate) fn lasting(&self, now: Millis) -> impl Iterator<Item = (usize, &Stall)> {
        self.0.iter().filter(move |(_, stall)| stall.lasts(now)).map(|(at, stall)| (*at, stall))
    }

    /// Returns the stall of the connection from the node `from` to `standby`.
    pub(crate) fn between(&mut self, from: usize, standby: usize) -> Option<&mut Stall> {
        self.0.get_mut(&standby).filter(|stall| stall.link.from == from)
    }
}
