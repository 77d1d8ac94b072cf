//! The end of a primary's clean shutdown. The postmaster exits only after every WAL sender has
//! delivered the shutdown checkpoint or has been terminated (walsender.c: WalSndDone).
use surus_pure::cluster::Millis;

/// The state of a server that has written its shutdown checkpoint and waits for a slow receiver.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastTransfer {
    /// The real time of the shutdown checkpoint, in ms.
    pub began_at: Millis,
    /// Whether the daemon has terminated the WAL senders.
    pub is_ended: bool,
}
