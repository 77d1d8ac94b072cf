//! A model of the other site, which is the cluster that a simulated standby cluster follows.
use crate::postgres::data_directory::Cluster;
use crate::postgres::wal::Wal;
use surus_pure::cluster::Millis;
use surus_pure::cluster::standby_cluster::site_record::{SiteRecord, TookOver};
use surus_pure::cluster::standby_cluster::survey::Answer;
use surus_pure::cluster::state::peers::SiteId;
use surus_pure::operation::Source;
use surus_pure::postgres::wal::lsn::Lsn;

/// The pseudo node number of the other site, used as a server's upstream.
pub const REMOTE: usize = usize::MAX;
/// The IDs in the records of the two sites.
pub(crate) const THIS_SITE: SiteId = 1;
pub(crate) const OTHER_SITE: SiteId = 2;
/// The number of records that the other site receives in one step while it follows.
const STREAM_BATCH_RECORDS: usize = 60;
/// The end of the last role swap of a run, after which this site remains the primary.
pub(crate) const FOREVER: Millis = Millis::MAX;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoleSwap {
    /// No role swap is in progress.
    #[default]
    None,
    /// The other site has stopped writing, and the `standby_cluster` section is being removed. This
    /// site will be the primary until the given time.
    Leaving(Millis),
    /// This site is the primary until the given real time, in ms.
    Away(Millis),
    /// `standby_cluster` is being restored. The other site is promoted once it has all WAL.
    Returning,
}

/// The state of two sites that are operated as the manual describes. All times are real times in
/// ms.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Handover {
    /// The beginning of the current stage of the role swap.
    pub stage_began_at: Millis,
    /// The expected time at which all members have the WAL of the demoted other site.
    pub caught_up_at: Millis,
    /// The last time at which the operator had work left.
    pub busy_at: Millis,
    /// The earliest time of the operator's next command.
    pub next_command_at: Millis,
    /// The last lease epoch in which this site was a standby cluster.
    pub standby_epoch: u64,
    /// The lease epoch in which this site was lost and the other site took over. It is `None` again
    /// once this site is demoted.
    pub takeover: Option<u64>,
    /// Whether the operator has requested a failover in this site since the last takeover.
    pub has_later_failover: bool,
    /// The number and the timeline of the other site's last takeover. It is still published after
    /// that site's demotion, as by a server that has missed the demotion.
    pub record: Option<(u64, u32)>,
    /// The time until which the other site accepts test writes.
    pub rehearses_until: Millis,
    /// The node from which the other site streams, and the end of the WAL that it has received.
    pub stream: Option<(usize, Lsn)>,
}

#[derive(Clone, Debug)]
pub struct RemoteSite {
    pub system_identifier: u64,
    pub wal: Wal,
    /// Whether the site is reachable.
    pub up: bool,
    /// Whether the site's leader accepts writes.
    pub writable: bool,
    /// Whether a different cluster responds at the site's address.
    pub replaced: bool,
    /// The stage of the role swap.
    pub change: RoleSwap,
    /// Whether the site was promoted while this site was the primary, and this site still writes.
    pub by_mistake: bool,
    pub(crate) handover: Handover,
}

impl Default for RemoteSite {
    fn default() -> RemoteSite {
        RemoteSite {
            system_identifier: 6_000_001,
            wal: Wal::default(),
            up: true,
            writable: true,
            replaced: false,
            change: RoleSwap::None,
            by_mistake: false,
            handover: Handover::default(),
        }
    }
}

impl RemoteSite {
    /// Returns the system identifier that is currently reported at the site's address.
    pub fn identity(&self) -> u64 {
        self.system_identifier + u64::from(self.replaced)
    }

    /// Returns true if the site is reachable and has not been replaced by a different cluster.
    pub fn is_available(&self) -> bool {
        self.up && !self.replaced
    }

    /// Returns the response to a request for the site's record. A cluster that has replaced the
    /// site has taken over from its own source.
    pub(crate) fn answer(&self, now: Millis) -> Result<Answer, String> {
        let (id, from) = if self.replaced { (3, 4) } else { (OTHER_SITE, THIS_SITE) };
        let record = if self.replaced { Some((1, u32::MAX)) } else { self.handover.record };
        let took_over =
            record.map(|(index, timeline)| TookOver { from: [from].into(), index, timeline });
        let answer = Answer {
            system_identifier: self.identity().to_string(),
            accepts_writes: self.writable || now < self.handover.rehearses_until,
            record: Some(SiteRecord { id, took_over, ..SiteRecord::default() }),
        };
        self.up.then_some(answer).ok_or_else(|| "the other site does not respond".into())
    }

    /// Returns true if `source` is the other site and the site is reachable.
    pub fn is_source(&self, source: &Source) -> bool {
        source.is_remote() && self.is_available()
    }

    pub fn copy(&self) -> Cluster {
        Cluster::complete(self.system_identifier, self.wal.clone(), true)
    }

    /// Writes one client transaction, if the site accepts writes.
    pub fn write(&mut self, id: u64) {
        if self.is_available() && self.writable {
            self.wal.push(self.wal.timeline(), id);
        }
    }

    /// Promotes the site to this timeline.
    pub fn promote(&mut self, timeline: u32, id: u64) {
        self.wal.push(timeline, id);
        (self.writable, self.change) = (true, RoleSwap::None);
    }

    /// Streams from the local leader, after a rewind if the histories have diverged.
    pub fn follow(&mut self, leader: &Wal) {
        if leader.is_prefix_of(&self.wal) {
            return;
        }
        self.wal.truncate(self.wal.common(leader));
        self.wal.receive(leader.after(self.wal.len(), STREAM_BATCH_RECORDS));
    }
}
