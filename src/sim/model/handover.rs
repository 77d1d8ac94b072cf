//! The state of two sites that are operated as the manual describes. It accompanies
//! [`RemoteSite`](super::remote_site::RemoteSite), because that released type cannot get a field.
use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::lsn::Lsn;

/// The end of the last role swap of a run, after which this site remains the primary.
pub(crate) const FOREVER: Millis = Millis::MAX;

/// All times are real times in ms.
#[derive(Debug, Default)]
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
    /// The node from which the other site streams, and the end of the WAL that it has received.
    pub stream: Option<(usize, Lsn)>,
}
