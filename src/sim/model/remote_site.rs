//! The other site: the cluster that a simulated standby cluster follows, as one struct.
use crate::postgres::data_directory::Cluster;
use crate::postgres::wal::Wal;
use surus_pure::cluster::Millis;
use surus_pure::operation::Source;

/// Stands for a node's number where a server streams from the other site.
pub const REMOTE: usize = usize::MAX;
/// Records that the other site receives at once while it follows.
const FOLLOWS_AT_ONCE: usize = 60;

/// The steps by which an operator lets the two sites change places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Change {
    /// No exchange is under way.
    #[default]
    None,
    /// The other site writes no more; the section is being taken out. We lead until then.
    Leaving(Millis),
    /// We lead, until then (real time, in ms).
    Away(Millis),
    /// The section is being put back; the other site is promoted when it holds everything.
    Returning,
}

/// A cluster far away.
#[derive(Clone, Debug)]
pub struct RemoteSite {
    /// Its identity.
    pub system_identifier: u64,
    /// Its history.
    pub wal: Wal,
    /// It answers.
    pub up: bool,
    /// Its leader accepts writes.
    pub writable: bool,
    /// Another cluster answers under its address.
    pub replaced: bool,
    /// The exchange of the two sites.
    pub change: Change,
    /// It was promoted while this site led, and this site writes still.
    pub by_mistake: bool,
}

impl Default for RemoteSite {
    fn default() -> RemoteSite {
        RemoteSite {
            system_identifier: 6_000_001,
            wal: Wal::default(),
            up: true,
            writable: true,
            replaced: false,
            change: Change::None,
            by_mistake: false,
        }
    }
}

impl RemoteSite {
    /// The system identifier that is found under its address now.
    pub fn identity(&self) -> u64 {
        self.system_identifier + u64::from(self.replaced)
    }

    /// True when the site answers, and no other cluster in its place.
    pub fn is_itself(&self) -> bool {
        self.up && !self.replaced
    }

    /// True when this source is the other site, and the site answers.
    pub fn is_source(&self, source: &Source) -> bool {
        source.is_remote() && self.is_itself()
    }

    /// A copy of it.
    pub fn copy(&self) -> Cluster {
        Cluster::whole(self.system_identifier, self.wal.clone(), true)
    }

    /// Its clients write one transaction, if they can.
    pub fn write(&mut self, id: u64) {
        if self.is_itself() && self.writable {
            self.wal.push(self.wal.timeline(), id);
        }
    }

    /// Promotes it to this timeline.
    pub fn promote(&mut self, timeline: u32, id: u64) {
        self.wal.push(timeline, id);
        (self.writable, self.change) = (true, Change::None);
    }

    /// Streams from our leader, after a rewind where the two histories differ.
    pub fn follow(&mut self, leader: &Wal) {
        if leader.is_prefix_of(&self.wal) {
            return;
        }
        self.wal.cut(self.wal.common(leader));
        self.wal.receive(leader.after(self.wal.len(), FOLLOWS_AT_ONCE));
    }
}
